//! Context of the leader loops: Raft, the sessions, and the term in which they run.

use std::sync::Arc;
use std::time::Duration;

use super::expiry_clock::ExpiryClock;
use super::scheduler_metrics::SchedulerMetrics;
use crate::sessions::Sessions;

/// Delay after a rejected proposal, before a loop reads the state again.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Context of the leader loops in one term.
#[derive(Clone)]
pub(super) struct LeaderContext {
    pub(super) raft: raft::RaftNode,
    pub(super) sessions: Arc<Sessions>,
    pub(super) scheduler_metrics: Arc<SchedulerMetrics>,
    pub(super) expiry_clock: Arc<ExpiryClock>,
    pub(super) results: results::Results,
    pub(super) term: u64,
}

impl LeaderContext {
    /// Proposes a command. On failure returns `None` after a delay; the caller reads the state
    /// again.
    pub(super) async fn propose(&self, command: model::Command) -> Option<model::Reply> {
        match self.raft.propose_as_leader(self.term, &command).await {
            Ok(applied) => Some(applied.reply),
            Err(error) => {
                tracing::debug!(%error, "proposal of a leader loop failed");
                tokio::time::sleep(RETRY_INTERVAL).await;
                None
            }
        }
    }
}
