//! Tracks quota usage while a plan is being made: usage in the state plus what the plan has placed.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use model::jobs::Job;
use model::projects::quota::QuotaSubject;
use model::projects::quota_usage::{QuotaUsage, UsageScopes};
use model::scheduling::blocked::BlockedReason;
use model::users::UserName;
use model::{Resources, State, Timestamp};

/// Owner, project and queue of a job.
type Scope<'a> = (&'a UserName, &'a str, &'a str);

/// Quota usage during one scheduling pass, read from the state on first use.
#[derive(Clone)]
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

    /// Returns everything that blocks a task with these resources, or its gang, from starting now.
    pub(crate) fn blocked_by(&mut self, job: &'a Job, resources: Resources) -> Vec<BlockedReason> {
        let mut reasons = self.blocked_by_policy(job, resources);
        let taken = |name: &str| self.licenses.get(name).copied().unwrap_or_default();
        let in_use = |name: &str| self.state.licenses_in_use(name) + taken(name);
        reasons.extend(self.state.missing_licenses(&job.spec, in_use));
        reasons
    }

    /// True if the queue and the quotas let an exclusive task have a node of this size now.
    pub(crate) fn allows_whole_node(&mut self, job: &'a Job, whole: Resources) -> bool {
        let queue = self.state.queue(&job.spec.queue);
        queue.is_some_and(|queue| queue.allows(&whole)) && self.blocked_by(job, whole).is_empty()
    }

    /// Like [`QuotaTracker::allows_whole_node`], if nothing else ran.
    pub(crate) fn ever_allows_whole_node(&self, job: &Job, whole: Resources) -> bool {
        let (state, spec) = (self.state, &job.spec);
        state.queue(&spec.queue).is_some_and(|it| it.allows(&whole))
            && state.exceeds_alone(&job.owner, spec, whole).is_none()
    }

    fn blocked_by_policy(&mut self, job: &'a Job, resources: Resources) -> Vec<BlockedReason> {
        let (state, spec) = (self.state, &*job.spec);
        let scope: Scope<'a> = (&job.owner, &spec.project, &spec.queue);
        let unlimited = || is_unlimited(state, scope);
        if *self.unlimited.entry(scope).or_insert_with(unlimited) {
            let denial = state.spec_denial(&job.owner, spec);
            return denial.map(BlockedReason::Denied).into_iter().collect();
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
        self.add_up_to(Extent::Cluster, job, resources);
    }

    /// Keeps room for a task that starts later. A task that a limit of its owner or project blocks
    /// takes no room in wider limits, such as those of the cluster.
    pub(crate) fn keep_room(&mut self, job: &'a Job, resources: Resources) {
        let blockers = self.blocked_by(job, resources);
        let extent = blockers.iter().map(Extent::of).min();
        for _ in 0..job.spec.width() {
            self.add_up_to(extent.unwrap_or(Extent::Cluster), job, resources);
        }
    }

    fn add_up_to(&mut self, extent: Extent, job: &'a Job, resources: Resources) {
        let (usage, spec) = (QuotaUsage::started(&job.spec, resources), &*job.spec);
        let (state, queue) = (self.state, spec.queue.as_str());
        let user = self.users.entry(&job.owner);
        let in_queue = self.queues.entry((&job.owner, queue));
        let project = self.projects.entry(&spec.project);
        let totals = [
            Some(user.or_insert_with(|| state.user_usage(&job.owner))),
            Some(in_queue.or_insert_with(|| state.queue_usage(&job.owner, queue))),
            (extent >= Extent::Project)
                .then(|| project.or_insert_with(|| state.project_usage(&spec.project))),
        ];
        for total in totals.into_iter().flatten() {
            *total = total.plus(&usage);
        }
        for (name, count) in spec.licenses.iter().filter(|_| extent == Extent::Cluster) {
            *self.licenses.entry(name).or_default() += u64::from(*count);
        }
    }
}

/// Who shares a limit.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Extent {
    User,
    Project,
    Cluster,
}

impl Extent {
    fn of(reason: &BlockedReason) -> Extent {
        match reason {
            BlockedReason::License { .. } => Extent::Cluster,
            BlockedReason::Quota {
                subject: QuotaSubject::Project(_),
                ..
            } => Extent::Project,
            BlockedReason::Quota { .. }
            | BlockedReason::QueueRunning { .. }
            | BlockedReason::QueueStopped(_)
            | BlockedReason::TimeLimitRequired(_)
            | BlockedReason::Denied(_) => Extent::User,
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
