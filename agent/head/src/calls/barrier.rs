//! Lets the ranks of a gang start together.
//!
//! Each rank repeats its call at every head until one has seen all, so a head needs to store
//! nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use model::jobs::Job;
use model::jobs::assignment::AttemptRef;
use model::{FencingToken, JobId, State};
use tokio::sync::watch;
use tokio::time::timeout;

/// How long one call waits.
const WAIT_TIMEOUT: Duration = Duration::from_secs(2);

/// The barriers of unfinished jobs.
#[derive(Default)]
pub(super) struct Barriers(Mutex<BTreeMap<(JobId, FencingToken), Barrier>>);

#[derive(Default)]
struct Barrier {
    arrived: BTreeSet<u32>,
    is_open: watch::Sender<bool>,
}

impl Barriers {
    /// Records that an attempt is ready. Resolves to true if it may start.
    pub(super) fn arrive(
        &self,
        state: &State,
        job: &Job,
        own: AttemptRef,
    ) -> impl Future<Output = bool> + use<> {
        let mut barriers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (job.id, own.fencing_token);
        if !barriers.contains_key(&key) {
            barriers.retain(|(other, _), _| *other != job.id && state.job(*other).is_some());
        }
        let barrier = barriers.entry(key).or_default();
        barrier.arrived.insert(own.attempt.task.index);
        let is_ready = |rank| match job.tasks.get(&rank) {
            Some(task) => task.attempt().is_some_and(|attempt| {
                barrier.arrived.contains(&rank)
                    || attempt.started().is_some()
                    || state.is_down(attempt.node)
            }),
            None => job.cancel.is_none(),
        };
        // Nodes of version 1 do not call.
        if state.meta().version < 2 || (0..job.spec.width()).all(is_ready) {
            barrier.is_open.send_replace(true);
        }
        let mut is_open = barrier.is_open.subscribe();
        async move {
            matches!(
                timeout(WAIT_TIMEOUT, is_open.wait_for(|is_open| *is_open)).await,
                Ok(Ok(_))
            )
        }
    }
}
