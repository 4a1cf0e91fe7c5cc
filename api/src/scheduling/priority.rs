//! Shows the priority of a job, and the fair share of projects and users.

use std::collections::{BTreeMap, BTreeSet};

use api_types::scheduling::priority::{
    FairShareQuery, FairShareReport, FairShareResources, FairShareRow, Priority, PriorityFactor,
};
use model::jobs::Job;
use model::projects::Project;
use model::scheduling::policy::PolicyKind;
use model::users::{Role, Scope, UserName};
use model::{State, Timestamp};
use scheduler::fair_share::FairShare;
use scheduler::policy::multifactor::{Factor, Multifactor};
use scheduler::policy::original::OriginalFairShare;

use crate::front_end::extract::{JobIdPath, Json, Query};
use crate::service::Snapshot;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Show the priority of an unfinished job, and its factors.
#[utoipa::path(
    get, path = "/jobs/{id}/priority", tag = "jobs",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)")),
    responses((status = 200, body = Priority, headers(
        ("GoDocker-Index" = u64), ("GoDocker-Stale" = bool),
    ))),
)]
pub(crate) async fn job_priority(
    caller: Caller,
    JobIdPath(id): JobIdPath,
) -> Result<Snapshot<Priority>, Error> {
    caller.require(Scope::Read, Role::User)?;
    let turn = caller.simulation_turn().await?;
    let snapshot = caller.service.linearizable_snapshot().await?;
    caller.find_job(&snapshot, id).await?;
    let state = snapshot.data.clone();
    let now = caller.service.now();
    let work = move || Some(priority(&state, state.job(id.job)?, now));
    let priority = turn.run(work).await?.ok_or_else(|| {
        let hint = "only unfinished jobs have a priority";
        Error::conflict(format!("job {} has finished", id.job), hint)
    })?;
    Ok(snapshot.with(priority))
}

/// Show the fair share of projects and their users.
///
/// Users see their own rows and the totals of their projects, project managers also the users of
/// their projects, operators everything.
#[utoipa::path(
    get, path = "/fairshare", tag = "usage", params(FairShareQuery),
    responses((status = 200, body = FairShareReport)),
)]
pub(crate) async fn fair_share(
    caller: Caller,
    Query(query): Query<FairShareQuery>,
) -> Result<Json<FairShareReport>, Error> {
    caller.require(Scope::Read, Role::User)?;
    let turn = caller.simulation_turn().await?;
    let state = caller.service.state();
    let now = caller.service.now();
    let policy = &state.policy().scheduler;
    let is_used = policy.kind == PolicyKind::Multifactor && policy.weights.fair_share > 0;
    let half_life_seconds = policy.half_life.0 / 1000;
    let only = query.project.clone();
    let rows = move || fair_share_rows(&caller, &state, now, only.as_deref());
    let items = turn.run(rows).await?;
    if let Some(name) = query.project.filter(|_| items.is_empty()) {
        return Err(Error::unknown("project", &name).with_field("project"));
    }
    Ok(Json(FairShareReport {
        half_life_seconds,
        is_used,
        items,
    }))
}

fn fair_share_rows(
    caller: &Caller,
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
        let is_member = project.can_submit(caller.name());
        users.extend(is_member.then_some(caller.name()));
        let views_all = caller.can_view_all() || state.manages(caller.name(), name);
        let is_visible = views_all || users.contains(caller.name());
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
        of_users.retain(|row| views_all || row.user.as_ref() == Some(&caller.name().0));
        rows.append(&mut of_users);
    }
    rows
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
    let running = scheduler::fair_share::fractional_amounts(&running);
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
        resources.fold(FairShareResources::default(), |sum, user| {
            FairShareResources {
                cpu: sum.cpu + user.cpu,
                memory_bytes: sum.memory_bytes + user.memory_bytes,
                gpus: sum.gpus + user.gpus,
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
