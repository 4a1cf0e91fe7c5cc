//! The fair share of the original GO-Docker, with its default weights and its peculiarities:
//!
//! - An attempt counts only when it has finished, and its CPUs and memory regardless of its time.
//! - Usage is summed from today back to the first day without any.
//! - The project `default` counts as having the highest usage, and the priority 50.

use alloc::collections::BTreeMap;

use model::limits::{PRIORITY_DEFAULT, PRIORITY_MAX};
use model::projects::DEFAULT;
use model::projects::quota::QuotaSubject;
use model::users::UserName;
use model::{State, Timestamp};

use super::{PendingJob, PriorityPolicy};

const WAIT_WEIGHT: f64 = 0.1;
/// The weights of time, CPU and memory.
const USER_WEIGHTS: Usage = [1.0, 0.2, 0.2];
const PROJECT_WEIGHTS: Usage = [0.1, 0.01, 0.01];
/// More than any ticket share, so that a higher nice value always comes later.
const NICE_WEIGHT: f64 = 10.0;

/// Seconds, CPUs and GiB.
type Usage = [f64; 3];

/// The policy `fairshare-original` at one moment.
pub struct OriginalFairShare<'a> {
    state: &'a State,
    now: Timestamp,
    /// In seconds.
    longest_wait: f64,
    users: Usages<'a>,
    projects: Usages<'a>,
}

/// The usage of the users or projects with pending jobs.
#[derive(Default)]
struct Usages<'a> {
    by_name: BTreeMap<&'a str, Usage>,
    lowest: Usage,
    highest: Usage,
}

impl<'a> OriginalFairShare<'a> {
    /// Creates the policy for the schedulable jobs.
    pub fn new(state: &'a State, now: Timestamp) -> OriginalFairShare<'a> {
        OriginalFairShare::for_jobs(
            state,
            now,
            state.first_jobs_of_classes().map(PendingJob::from),
        )
    }

    /// `first_jobs` are those of all classes.
    pub(super) fn for_jobs(
        state: &'a State,
        now: Timestamp,
        first_jobs: impl Iterator<Item = PendingJob<'a>>,
    ) -> OriginalFairShare<'a> {
        let mut policy = OriginalFairShare {
            state,
            now,
            longest_wait: 0.0,
            users: Usages::default(),
            projects: Usages::default(),
        };
        policy.projects.add(DEFAULT, || [0.0; 3]);
        for first in first_jobs {
            let (owner, project) = (first.owner, first.project);
            let usage = |subject| usage(state, &subject, now);
            (policy.users).add(&owner.0, || usage(QuotaSubject::User(owner.clone())));
            (policy.projects).add(project, || usage(QuotaSubject::Project(project.into())));
            policy.longest_wait = policy.longest_wait.max(policy.wait(first));
        }
        let highest = policy.projects.highest;
        policy.projects.by_name.insert(DEFAULT, highest);
        policy
    }

    /// The original's `ticket_share` of a job. The lowest starts first.
    pub fn ticket_share<'j>(&self, job: impl Into<PendingJob<'j>>) -> f64 {
        let job = job.into();
        let (owner, project) = (job.owner, job.project);
        let mut share = WAIT_WEIGHT * (1.0 - normalize(self.wait(job), 0.0, self.longest_wait));
        let of_user = self.users.normalized(&owner.0).zip(USER_WEIGHTS);
        let of_project = self.projects.normalized(project).zip(PROJECT_WEIGHTS);
        for (usage, weight) in of_user.chain(of_project) {
            share += weight * usage;
        }
        for priority in self.priorities(owner, project) {
            let priority = priority.unwrap_or(PRIORITY_DEFAULT);
            share += 1.0 - f64::from(priority) / f64::from(PRIORITY_MAX);
        }
        share
    }

    fn priorities(&self, owner: &UserName, project: &str) -> [Option<u8>; 2] {
        let of_user = self.state.policy().scheduler.user_priorities.get(owner);
        let project = self.state.project(project).filter(|it| it.name != DEFAULT);
        [of_user.copied(), project.map(|project| project.priority)]
    }

    fn wait(&self, job: PendingJob<'_>) -> f64 {
        self.now.since(job.summary.submitted_at).0 as f64 / 1000.0
    }
}

impl PriorityPolicy for OriginalFairShare<'_> {
    fn job_priority(&self, job: PendingJob<'_>) -> f64 {
        -self.ticket_share(job) - NICE_WEIGHT * f64::from(job.summary.nice)
    }
}

impl<'a> Usages<'a> {
    fn add(&mut self, name: &'a str, usage: impl FnOnce() -> Usage) {
        let is_first = self.by_name.is_empty();
        let usage = *self.by_name.entry(name).or_insert_with(usage);
        for (index, value) in usage.into_iter().enumerate() {
            self.lowest[index] = if is_first {
                value
            } else {
                value.min(self.lowest[index])
            };
            self.highest[index] = value.max(self.highest[index]);
        }
    }

    fn normalized(&self, name: &str) -> impl Iterator<Item = f64> {
        let usage = self.by_name.get(name).unwrap_or(&self.lowest);
        (0..3).map(move |index| normalize(usage[index], self.lowest[index], self.highest[index]))
    }
}

fn usage(state: &State, subject: &QuotaSubject, now: Timestamp) -> Usage {
    let days = state.policy().jobs.usage_window_days;
    let sum = state.daily_usage(subject);
    let sum = sum
        .map(|it| it.since_last_gap(now, days))
        .unwrap_or_default();
    [
        sum.elapsed.0 as f64 / 1000.0,
        sum.requested.cpu.0 as f64 / 1000.0,
        sum.requested.memory.0 as f64 / f64::from(1_u32 << 30),
    ]
}

fn normalize(value: f64, lowest: f64, highest: f64) -> f64 {
    match highest - lowest < 1.0 {
        true => 0.5,
        false => (value - lowest) / (highest - lowest),
    }
}
