//! Evaluates the dependencies of waiting jobs.
//!
//! The end of a parent only marks its dependents. The scheduler names them in its next plans, so
//! that the work of one log entry does not depend on their number.

use super::State;
use super::job_id_bitmap::{WORD_BITS, bit};
use crate::id::JobId;
use crate::jobs::Job;
use crate::jobs::dependency::{After, Condition, Parent};
use crate::jobs::index_set::IndexSet;
use crate::jobs::spec::JobSpec;
use crate::table::RecordKey;
use crate::unit::{Millis, Timestamp};
use crate::users::UserName;

/// The result of a condition or a whole dependency. The order is such that "and" is the maximum and
/// "or" the minimum.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum DependencyStatus {
    /// Satisfied from this time on.
    Satisfied(Timestamp),
    /// This condition is not decided yet.
    Undecided(Condition),
    /// This condition can never be satisfied.
    Failed(Condition),
}

const SATISFIED: DependencyStatus = DependencyStatus::Satisfied(Timestamp(0));

impl State {
    /// The status of a job's dependency. `aftercorr` counts as satisfied: it is decided by task.
    pub fn dependency_status(&self, job: &Job) -> DependencyStatus {
        let Some(dependency) = &job.spec.dependency else {
            return SATISFIED;
        };
        let conditions = dependency.conditions.iter();
        let statuses = conditions.map(|condition| self.condition_status(job, *condition));
        let status = if dependency.any {
            statuses.min()
        } else {
            statuses.max()
        };
        status.unwrap_or(SATISFIED)
    }

    /// The status of one condition of a job's dependency.
    pub fn condition_status(&self, job: &Job, condition: Condition) -> DependencyStatus {
        let undecided = DependencyStatus::Undecided(condition);
        let Condition::After(Parent::Job(id), after) = condition else {
            let is_first = self.first_job_named(&job.owner, &job.spec.name) == Some(job.id);
            return if is_first { SATISFIED } else { undecided };
        };
        match (after, self.job(id)) {
            (After::Start(minutes), parent) => {
                let finished = self
                    .finished_parents
                    .get(&id)
                    .map(|parent| parent.started_at);
                let delay = Millis::seconds(u64::from(minutes) * 60);
                let started_at = parent.map_or(finished, Job::started_at);
                match started_at {
                    // Without a delay, a start time from a leader's wrong clock must not matter.
                    Some(_) if minutes == 0 => SATISFIED,
                    Some(at) => DependencyStatus::Satisfied(at.plus(delay)),
                    None => undecided,
                }
            }
            (After::Corresponding, _) | (After::Any, None) => SATISFIED,
            (After::Ok | After::NotOk | After::Any, Some(_)) => undecided,
            (After::Ok, None) if !self.is_unsuccessful(id) => SATISFIED,
            (After::NotOk, None) if self.has_failed(id) => SATISFIED,
            (After::Ok | After::NotOk, None) => DependencyStatus::Failed(condition),
        }
    }

    /// The tasks of an `aftercorr` parent that finished and did not succeed.
    pub(crate) fn unsuccessful_tasks(&self, parent: JobId) -> IndexSet {
        let tasks = match self.job(parent) {
            Some(job) => job.array.as_ref().map(|array| array.all_unsuccessful()),
            None => self
                .finished_parents
                .get(&parent)
                .map(|parent| parent.unsuccessful.clone()),
        };
        tasks.unwrap_or_default()
    }

    /// The oldest unfinished job of a user with this name.
    pub(crate) fn first_job_named(&self, owner: &UserName, name: &str) -> Option<JobId> {
        self.user_indexes.get(owner)?.names.get(name)?.first()
    }

    /// True if a job has finished and did not succeed.
    pub(crate) fn is_unsuccessful(&self, id: JobId) -> bool {
        let word = self.unsuccessful_jobs.get(&(id.0 / WORD_BITS));
        word.is_some_and(|word| word & bit(id) != 0)
    }

    /// True if a job did not run because it was not needed.
    pub(crate) fn is_unneeded(&self, id: JobId) -> bool {
        let word = self.unneeded_jobs.get(&(id.0 / WORD_BITS));
        word.is_some_and(|word| word & bit(id) != 0)
    }

    fn has_failed(&self, id: JobId) -> bool {
        self.is_unsuccessful(id) && !self.is_unneeded(id)
    }

    /// True if a dependency has failed only because it waited for a failure that did not happen,
    /// directly or through unneeded jobs.
    pub(crate) fn awaits_absent_failure(&self, spec: &JobSpec) -> bool {
        let mut is_unneeded = false;
        for (id, after) in spec.parents().filter(|(id, _)| self.job(*id).is_none()) {
            match after {
                After::Ok | After::Corresponding if self.has_failed(id) => return false,
                After::Ok | After::Corresponding => is_unneeded |= self.is_unneeded(id),
                After::NotOk => is_unneeded |= !self.has_failed(id),
                After::Any | After::Start(_) => {}
            }
        }
        is_unneeded
    }

    /// Records that a job was not needed, and returns the key of the changed record.
    pub(crate) fn set_unneeded(&mut self, id: JobId) -> RecordKey {
        let index = id.0 / WORD_BITS;
        let word = self.unneeded_jobs.get(&index).copied().unwrap_or(0);
        self.unneeded_jobs.insert_mut(index, word | bit(id));
        RecordKey::UnneededJobs(index)
    }

    /// Records that a job did not succeed, and returns the key of the changed record.
    pub(crate) fn set_unsuccessful(&mut self, id: JobId) -> RecordKey {
        let index = id.0 / WORD_BITS;
        let word = self.unsuccessful_jobs.get(&index).copied().unwrap_or(0);
        self.unsuccessful_jobs.insert_mut(index, word | bit(id));
        RecordKey::UnsuccessfulJobs(index)
    }

    /// Waiting jobs whose time has come or whose parents may have changed. The latter begin at a
    /// job that varies with `now`, so that the dependents of a busy array cannot starve the others.
    pub fn jobs_to_evaluate(&self, now: Timestamp) -> impl Iterator<Item = JobId> {
        let due = self
            .wait_timers
            .iter()
            .take_while(move |(until, _)| *until <= now);
        let jobs = &self.unevaluated;
        // The multiplication by a prime spreads consecutive times over the jobs.
        let position = now.0.wrapping_mul(1_000_003) % (jobs.len() as u64).max(1);
        let start = jobs
            .iter()
            .nth(position.try_into().unwrap_or(0))
            .unwrap_or_default();
        due.map(|(_, id)| *id)
            .chain(jobs.range(start..))
            .chain(jobs.range(..start))
    }
}
