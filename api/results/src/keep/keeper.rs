//! Decides which kept jobs the leader works on, and when it tries again.

use std::collections::BTreeMap;
use std::time::Duration;

use model::files::kept::KeepStatus;
use model::users::UserName;
use model::{JobId, NodeId};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep};

use super::settle::is_due;
use crate::cluster::Results;

/// The delay before a job is tried again. It doubles up to the maximum.
const RETRY_INTERVAL_MIN: Duration = Duration::from_secs(2);
const RETRY_INTERVAL_MAX: Duration = Duration::from_secs(6 * 3_600);
/// Users whose jobs are copied at once, one job each. A copy holds up to 24 MiB.
const CONCURRENT_COPIES_MAX: usize = 4;

/// The work of one leader. Dropping it ends that work.
pub struct Keeper {
    results: Results,
    tasks: JoinSet<()>,
    running: BTreeMap<UserName, (JobId, AbortHandle)>,
    tries: BTreeMap<JobId, Try>,
    /// The nodes that were ready at the last step.
    ready: Vec<NodeId>,
}

/// The last try of a job.
struct Try {
    ended_at: Instant,
    /// The delay before the next.
    delay: Duration,
}

impl Keeper {
    /// Begins nothing yet.
    pub fn new(results: Results) -> Keeper {
        Keeper {
            results,
            tasks: JoinSet::new(),
            running: BTreeMap::new(),
            tries: BTreeMap::new(),
            ready: Vec::new(),
        }
    }

    /// Starts the work that is due. Returns true while some is running.
    pub fn step(&mut self) -> bool {
        while self.tasks.try_join_next().is_some() {}
        for (_, (job, _)) in self
            .running
            .extract_if(.., |_, (_, task)| task.is_finished())
        {
            let earlier = self.tries.get(&job);
            let delay = earlier.map_or(RETRY_INTERVAL_MIN, |earlier| {
                RETRY_INTERVAL_MAX.min(2 * earlier.delay)
            });
            self.tries.insert(
                job,
                Try {
                    ended_at: Instant::now(),
                    delay,
                },
            );
        }
        let state = self.results.log.state();
        let mut earlier = std::mem::take(&mut self.tries);
        let has_new_node = !earlier.is_empty() && self.has_new_node(&state);
        let mut due = Vec::new();
        for (job, kept) in state.unsettled_kept_jobs() {
            // A node that returns may have what a repair has lacked.
            if !(has_new_node && kept.damage.is_some()) {
                self.tries.extend(earlier.remove_entry(&job));
            }
            let last = self.tries.get(&job);
            let is_requested = kept.status == KeepStatus::Pending && kept.draft.is_none();
            let is_time = last.is_none_or(|last| last.ended_at.elapsed() >= last.delay);
            if (is_requested || is_time) && is_due(&state, job, kept) {
                due.push((last.map(|last| last.ended_at), job, &kept.owner));
            }
        }
        // Jobs that fail again and again must not keep the others from their turn.
        due.sort_unstable();
        for (_, job, owner) in due {
            if self.running.len() < CONCURRENT_COPIES_MAX && !self.running.contains_key(owner) {
                let task = self.tasks.spawn(settle(self.results.clone(), job));
                self.running.insert(owner.clone(), (job, task));
            }
        }
        !self.running.is_empty()
    }

    /// Forgets the delays, because a cause of failures has ended.
    pub fn retry_all(&mut self) {
        self.tries.clear();
    }

    fn has_new_node(&mut self, state: &model::State) -> bool {
        let ready = state
            .nodes()
            .filter(|node| node.status == model::nodes::NodeStatus::Ready);
        let earlier = std::mem::replace(&mut self.ready, ready.map(|node| node.id).collect());
        self.ready
            .iter()
            .any(|node| earlier.binary_search(node).is_err())
    }
}

async fn settle(results: Results, job: JobId) {
    if let Err(error) = results.settle(job).await {
        tracing::warn!(%job, %error, "cannot settle a kept job");
        sleep(RETRY_INTERVAL_MIN).await;
    }
}
