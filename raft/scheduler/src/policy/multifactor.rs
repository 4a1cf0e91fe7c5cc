//! The default policy: a weighted sum of factors between 0 and 1, as in Slurm's multifactor plugin.

use model::jobs::Job;
use model::limits::PRIORITY_MAX;
use model::scheduling::policy::Weights;
use model::users::UserName;
use model::{Resources, State, Timestamp};

use super::{PendingJob, PriorityPolicy};
use crate::fair_share::FairShare;

/// The policy `multifactor` at one moment.
pub struct Multifactor<'a> {
    state: &'a State,
    now: Timestamp,
    weights: Weights,
    shares: FairShare<'a>,
}

/// One factor of a priority.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Factor {
    /// `fair_share`, `age`, `size`, `queue` or `project`.
    pub name: &'static str,
    /// 0 to 1.
    pub value: f64,
    /// The points for the value 1.
    pub weight: u32,
}

impl Factor {
    /// What it adds to the priority.
    pub fn points(&self) -> f64 {
        self.value * f64::from(self.weight)
    }
}

impl<'a> Multifactor<'a> {
    /// Creates the policy. Takes as long as [`FairShare::of`].
    pub fn new(state: &'a State, now: Timestamp) -> Multifactor<'a> {
        Multifactor::with_shares(state, now, FairShare::of(state, now))
    }

    pub(super) fn with_shares(state: &'a State, now: Timestamp, shares: FairShare<'a>) -> Self {
        Multifactor {
            state,
            now,
            weights: state.policy().scheduler.weights,
            shares,
        }
    }

    /// The shares that it uses.
    pub fn shares(&self) -> &FairShare<'a> {
        &self.shares
    }

    /// The factors of a job. Its priority is the sum of their points, minus its nice value.
    pub fn factors(&self, job: &Job) -> [Factor; 5] {
        let [age, size, queue, project] = self.job_factors(job.into());
        let fair_share = self.fair_share(&job.owner, &job.spec.project);
        [fair_share, age, size, queue, project]
    }

    fn fair_share(&self, owner: &UserName, project: &str) -> Factor {
        let standing = self.shares.standing(owner, project);
        factor("fair_share", standing.factor, self.weights.fair_share)
    }

    fn job_factors(&self, job: PendingJob<'_>) -> [Factor; 4] {
        let (state, summary, weights) = (self.state, &job.summary, &self.weights);
        let max_age = state.policy().scheduler.max_age;
        let age = self.now.since(summary.aging_since).0 as f64 / max_age.0 as f64;
        let size = (self.shares).dominant_share(&summary.resources.times(summary.width));
        let queue = state.queue(job.queue).map_or(0, |it| it.priority);
        let project = state.project(job.project).map_or(0, |it| it.priority);
        let scaled = |priority: u8| f64::from(priority) / f64::from(PRIORITY_MAX);
        [
            factor("age", age, weights.age),
            factor("size", size, weights.size),
            factor("queue", scaled(queue), weights.queue),
            factor("project", scaled(project), weights.project),
        ]
    }
}

impl PriorityPolicy for Multifactor<'_> {
    fn job_priority(&self, job: PendingJob<'_>) -> f64 {
        let points: f64 = self.job_factors(job).iter().map(Factor::points).sum();
        points - f64::from(job.summary.nice)
    }

    fn association_priority(&self, owner: &UserName, project: &str) -> f64 {
        self.fair_share(owner, project).points()
    }

    fn record_placement(&mut self, job: &Job, resources: &Resources) {
        self.shares.charge(&job.owner, resources);
    }
}

fn factor(name: &'static str, value: f64, weight: u32) -> Factor {
    Factor {
        name,
        value: value.min(1.0),
        weight,
    }
}
