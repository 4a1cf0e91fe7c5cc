//! The position of a pending job in the queue, counted by classes.

use model::jobs::Job;
use model::state::JobIdBitmap;
use model::{JobId, State};

use crate::pending_queue::Ranking;

/// What goes before a task by the priorities of this moment.
#[derive(Clone, Copy, Default)]
pub(crate) struct Ahead {
    pub(crate) jobs: u64,
    /// Approximate: the arrays of a class are taken to have the same size, except for the first.
    pub(crate) tasks: u64,
}

/// Counts what is ahead of a task of a schedulable job. Ignores promotions.
pub(crate) fn ahead_of(state: &State, ranking: &Ranking<'_>, job: &Job, index: u32) -> Ahead {
    let rank = ranking.rank(job.into(), false);
    let own_tasks = job.array.as_ref().map(|it| it.eligible.count_below(index));
    let mut ahead = Ahead {
        jobs: 0,
        tasks: own_tasks.unwrap_or_default(),
    };
    for (_, jobs) in state.pending_classes() {
        let is_ahead = |id| match jobs.contains(job.id) {
            true => id < job.id,
            false => (state.job(id)).is_some_and(|other| ranking.rank(other.into(), false) > rank),
        };
        let Some(last) = last_where(jobs, is_ahead) else {
            continue;
        };
        let tasks_of = |id: Option<JobId>| Some(state.job(id?)?.pending_count());
        let [first_tasks, last_tasks] = [jobs.first(), Some(last)].map(tasks_of);
        let count = jobs.range(..=last).count() as u64;
        ahead.jobs += count;
        ahead.tasks += first_tasks.unwrap_or(0) + (count - 1) * last_tasks.unwrap_or(0);
    }
    ahead
}

/// Binary search for the last job with a property that earlier jobs have too.
fn last_where(jobs: &JobIdBitmap, holds: impl Fn(JobId) -> bool) -> Option<JobId> {
    let mut found = jobs.first().filter(|first| holds(*first))?;
    let mut limit = jobs.iter().next_back()?.0;
    while found.0 < limit {
        let middle = found.0 + (limit - found.0).div_ceil(2);
        match jobs.range(JobId(middle)..).next() {
            Some(job) if job.0 <= limit && holds(job) => found = job,
            Some(_) | None => limit = middle - 1,
        }
    }
    Some(found)
}
