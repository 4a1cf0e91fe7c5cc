//! Shows the priority of a job, and the fair share of projects and users.

use std::collections::{BTreeMap, BTreeSet};

use api_types::scheduling::priority::{
    FairShareQuery, FairShareReport, FairShareResources, FairShareRow, Priority, PriorityFactor,
};
use model::jobs::Job;
use model::projects::Project;
use model::scheduling::policy::PolicyKind;
use model::users::{Role, Scope, UserName};
use model::{JobRef, State, Timestamp};
use scheduler::fair_share::FairShare;
use scheduler::policy::multifactor::{Factor, Multifactor};
use scheduler::policy::original::OriginalFairShare;

use super::Snapshot;
use super::caller::Caller;
use super::error::Error;

impl Caller {
    /// Returns the priority of an unfinished job. This is a linearizable read.
    pub(crate) async fn job_priority(&self, id: JobRef) -> Result<Snapshot<Priority>, Error> {
        self.require(Scope::Read, Role::User)?;
        let turn = self.simulation_turn().await?;
        let snapshot = self.service.linearizable_snapshot().await?;
        self.find_job(&snapshot, id).await?;
        let (state, now) = (snapshot.data.clone(), self.service.now());
        let work = move || Some(priority(&state, state.job(id.job)?, now));
        let priority = turn.run(work).await?.ok_or_else(|| {
            let hint = "only unfinished jobs have a priority";
            Error::conflict(format!("job {} has finished", id.job), hint)
        })?;
        Ok(snapshot.with(priority))
    }

    /// Returns the projects and users that the caller may see, with their shares and usage.
    pub(crate) async fn fair_share(&self, query: FairShareQuery) -> Result<FairShareReport, Error> {
        self.require(Scope::Read, Role::User)?;
        let turn = self.simulation_turn().await?;
        let (caller, state, now) = (self.clone(), self.service.state(), self.service.now());
        let policy = &state.policy().scheduler;
        let is_used = policy.kind == PolicyKind::Multifactor && policy.weights.fair_share > 0;
        let half_life_seconds = policy.half_life.0 / 1000;
        let only = query.project.clone();
        let rows = move || caller.fair_share_rows(&state, now, only.as_deref());
        let items = turn.run(rows).await?;
        if let Some(name) = query.project.filter(|_| items.is_empty()) {
            return Err(Error::unknown("project", &name).with_field("project"));
        }
        Ok(FairShareReport {
            half_life_seconds,
            is_used,
            items,
        })
    }

    fn fair_share_rows(
        &self,
        state: &State,
        now: Timestamp,
        only: Option<&str>,
    ) -> Vec<FairShareRow> {
        let shares = FairShare::of(state, now);
        let mut users_by_project = users_by_project(state, &shares);
        let mut rows = Vec::new();
        for project in state.projects() {
            let name = project.name.as_str();
            let mut users = users_by_project.remove(name).unwrap_or_default();
            let is_member = project.can_submit(self.name());
            users.extend(is_member.then_some(self.name()));
            let views_all = self.can_view_all() || state.manages(self.name(), name);
            let is_visible = views_all || users.contains(self.name());
            if !is_visible || only.is_some_and(|only| only != name) {
                continue;
            }
            let of_users = users
                .iter()
                .map(|user| user_row(state, &shares, user, name));
            let mut of_users: Vec<_> = of_users.collect();
            // A former member still sees their own usage.
            if is_member || views_all {
                rows.push(project_row(&shares, project, &of_users));
            }
            of_users.retain(|row| views_all || row.user.as_ref() == Some(&self.name().0));
            rows.append(&mut of_users);
        }
        rows
    }
}

fn priority(state: &State, job: &Job, now: Timestamp) -> Priority {
    let kind = &state.policy().scheduler.kind;
    let mut priority = Priority {
        policy: kind.to_string(),
        nice: job.spec.nice,
        ..Priority::default()
    };
    match kind {
        PolicyKind::Fifo => {}
        PolicyKind::FairshareOriginal => {
            priority.ticket_share = Some(OriginalFairShare::new(state, now).ticket_share(job));
        }
        PolicyKind::Multifactor | PolicyKind::Exec(_) => {
            let factors = Multifactor::new(state, now).factors(job);
            let points: f64 = factors.iter().map(Factor::points).sum();
            priority.policy = PolicyKind::Multifactor.to_string();
            priority.is_fallback = *kind != PolicyKind::Multifactor;
            priority.points = Some(points - f64::from(job.spec.nice));
            priority
                .factors
                .extend(factors.map(|factor| PriorityFactor {
                    name: factor.name.into(),
                    value: factor.value,
                    weight: factor.weight,
                    points: factor.points(),
                }));
        }
    }
    priority
}

/// The users who have usage or jobs in each project.
fn users_by_project<'a>(
    state: &'a State,
    shares: &FairShare<'a>,
) -> BTreeMap<&'a str, BTreeSet<&'a UserName>> {
    let with_usage = state.users_with_usage().flat_map(|user| {
        let associations = state.associations_of(user);
        associations.map(move |(project, _)| (project, user))
    });
    let mut users: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for (project, user) in with_usage.chain(shares.active()) {
        users.entry(project).or_default().insert(user);
    }
    users
}

fn user_row(state: &State, shares: &FairShare<'_>, user: &UserName, project: &str) -> FairShareRow {
    let standing = shares.standing(user, project);
    let running = state.association(user, project);
    let running = running.map(|it| it.usage.allocated()).unwrap_or_default();
    #[allow(clippy::cast_precision_loss, reason = "the amounts are for display")]
    let running = running.amounts().map(|amount| amount as f64);
    let resources = |[millicpus, memory_bytes, gpus]: [f64; 3]| FairShareResources {
        cpu: millicpus / 1000.0,
        memory_bytes: memory_bytes.round(),
        gpus,
    };
    FairShareRow {
        project: project.into(),
        user: Some(user.0.clone()),
        shares: None,
        active: standing.is_active,
        entitled: standing.share,
        usage: Some(standing.usage),
        factor: Some(standing.factor),
        average: resources(shares.average(user, project)),
        running: resources(running),
    }
}

fn project_row(shares: &FairShare<'_>, project: &Project, users: &[FairShareRow]) -> FairShareRow {
    let sum = |of: fn(&FairShareRow) -> FairShareResources| {
        let resources = users.iter().map(of);
        resources.fold(FairShareResources::default(), |sum, it| {
            FairShareResources {
                cpu: sum.cpu + it.cpu,
                memory_bytes: sum.memory_bytes + it.memory_bytes,
                gpus: sum.gpus + it.gpus,
            }
        })
    };
    FairShareRow {
        project: project.name.clone(),
        shares: Some(project.shares),
        active: users.iter().any(|user| user.active),
        entitled: shares.project_share(&project.name),
        average: sum(|user| user.average),
        running: sum(|user| user.running),
        ..FairShareRow::default()
    }
}
