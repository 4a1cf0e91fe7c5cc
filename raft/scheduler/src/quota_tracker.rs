//! Tracks quota usage while a plan is being made: usage in the state plus what the plan has placed.

use alloc::collections::BTreeMap;

use model::account::UserName;
use model::blocked::BlockedReason;
use model::job::Job;
use model::quota_usage::{QuotaUsage, UsageScopes};
use model::{Resources, State, Timestamp};

/// Owner, project and queue of a job.
type Scope<'a> = (&'a UserName, &'a str, &'a str);

/// Quota usage during one scheduling pass, read from the state on first use.
pub(crate) struct QuotaTracker<'a> {
    state: &'a State,
    now: Timestamp,
    users: BTreeMap<&'a UserName, QuotaUsage>,
    queues: BTreeMap<(&'a UserName, &'a str), QuotaUsage>,
    projects: BTreeMap<&'a str, QuotaUsage>,
    /// The licenses that this pass has taken.
    licenses: BTreeMap<&'a str, u64>,
    /// Caches whether a scope has no quota, so that its jobs can skip the comparison.
    unlimited: BTreeMap<Scope<'a>, bool>,
}

impl<'a> QuotaTracker<'a> {
    pub(crate) fn of(state: &'a State, now: Timestamp) -> QuotaTracker<'a> {
        QuotaTracker {
            state,
            now,
            users: BTreeMap::new(),
            queues: BTreeMap::new(),
            projects: BTreeMap::new(),
            licenses: BTreeMap::new(),
            unlimited: BTreeMap::new(),
        }
    }

    /// Returns what blocks a task with these resources from starting now.
    pub(crate) fn blocked_by(
        &mut self,
        job: &'a Job,
        resources: Resources,
    ) -> Option<BlockedReason> {
        self.blocked_by_policy(job, resources).or_else(|| {
            let taken = |name: &str| self.licenses.get(name).copied().unwrap_or_default();
            let in_use = |name: &str| self.state.licenses_in_use(name) + taken(name);
            self.state.missing_license(&job.spec, in_use)
        })
    }

    fn blocked_by_policy(&mut self, job: &'a Job, resources: Resources) -> Option<BlockedReason> {
        let (state, spec) = (self.state, &*job.spec);
        let scope: Scope<'a> = (&job.owner, &spec.project, &spec.queue);
        let unlimited = || is_unlimited(state, scope);
        if *self.unlimited.entry(scope).or_insert_with(unlimited) {
            return state
                .spec_denial(&job.owner, spec)
                .map(BlockedReason::Denied);
        }
        let user = self.users.entry(&job.owner);
        let queue = self.queues.entry((&job.owner, &spec.queue));
        let project = self.projects.entry(&spec.project);
        let usage = UsageScopes {
            user: user.or_insert_with(|| state.user_usage(&job.owner)),
            in_queue: queue.or_insert_with(|| state.queue_usage(&job.owner, &spec.queue)),
            project: project.or_insert_with(|| state.project_usage(&spec.project)),
        };
        state.blocked_by(job, resources, usage, self.now)
    }

    /// Adds a task that this pass has placed.
    pub(crate) fn add(&mut self, job: &'a Job, resources: Resources) {
        let (usage, spec) = (QuotaUsage::started(&job.spec, resources), &*job.spec);
        let scopes = [
            self.users.get_mut(&job.owner),
            self.queues.get_mut(&(&job.owner, spec.queue.as_str())),
            self.projects.get_mut(spec.project.as_str()),
        ];
        for total in scopes.into_iter().flatten() {
            *total = total.plus(&usage);
        }
        for (name, count) in &spec.licenses {
            *self.licenses.entry(name).or_default() += u64::from(*count);
        }
    }
}

/// True if jobs in this scope can only be blocked by their own spec.
fn is_unlimited(state: &State, (owner, project, queue): Scope<'_>) -> bool {
    let denial = state.owner_denial(owner, project);
    let queue = state.queue(queue);
    let project = state.project(project);
    denial.is_none()
        && queue.is_some_and(|queue| queue.started && queue.max_running_per_user.is_none())
        && project.is_some_and(|project| !project.quota.applies_at_start())
        && !state.quota_of(owner).applies_at_start()
}
