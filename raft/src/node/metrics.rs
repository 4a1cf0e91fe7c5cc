//! Status and metrics of one head's replicated log.

use std::collections::BTreeMap;
use std::time::Duration;

use model::histogram::Histogram;
use model::jobs::attempt::Outcome;
use model::{LogIndex, NodeId};
use openraft::async_runtime::WatchReceiver;
use openraft::{Instant, ServerState};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::{RaftMetrics, RaftNode};
use crate::error::RaftError;
use crate::types::TypeConfig;
use crate::{Member, RaftStatus, Role};

pub(super) type MetricsReceiver = openraft::alias::WatchReceiverOf<TypeConfig, RaftMetrics>;

/// Counters of a head since its start.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Metrics {
    /// Latency from proposal to outcome, of the commands proposed on this head.
    pub commits: Histogram,
    /// Commands in flight on this head.
    pub in_flight: usize,
    /// Finished jobs applied on this head, by outcome.
    pub finished_jobs: BTreeMap<Outcome, u64>,
    /// True if the state violated an invariant when it was loaded.
    pub is_inconsistent: bool,
    /// True while the disk is nearly full.
    pub has_disk_pressure: bool,
    /// How far the clock is ahead of those of the other heads; 0 while it needs no correction.
    pub clock_offset_millis: i64,
}

impl RaftNode {
    /// Counters of this head since its start.
    pub fn counters(&self) -> Metrics {
        Metrics {
            commits: self.0.limiter.latency(),
            in_flight: self.0.limiter.in_flight(),
            finished_jobs: self.state_machine().finished_jobs_count(),
            is_inconsistent: self.state_machine().is_inconsistent(),
            has_disk_pressure: (self.0.disk_pressure).load(std::sync::atomic::Ordering::Acquire),
            clock_offset_millis: self.0.clock.millis().saturating_neg(),
        }
    }

    /// The directory of the log and the state.
    pub fn dir(&self) -> &std::path::Path {
        &self.0.config.dir
    }

    /// The current raft status.
    pub fn status(&self) -> RaftStatus {
        let mut status = to_status(&self.metrics());
        let view = self.state_machine().view();
        status.applied = view.index;
        status.history_bytes = view.catalog.bytes();
        status.missing_segments = view.missing_segments();
        status
    }

    /// Notifies when the term, leader, role, members or newest snapshot change. The log positions
    /// in the value are those at the last such change, and the fields about the history are 0.
    pub fn status_changes(&self) -> watch::Receiver<RaftStatus> {
        self.0.status.subscribe()
    }

    /// Waits until the task of Raft has handled a request, or has ended. Needs no other head.
    pub async fn ping(&self) {
        let _ = self.0.raft.with_raft_state(|_| ()).await;
    }

    /// True while a snapshot of the leader is verified and loaded. No entry is applied meanwhile.
    pub fn is_installing_snapshot(&self) -> bool {
        self.state_machine().is_installing()
    }

    /// The current term.
    pub fn term(&self) -> u64 {
        self.0.raft.metrics().borrow_watched().current_term
    }

    /// True if this head is leader and a quorum has responded within an election timeout. This
    /// limits how long two heads can both consider themselves leader.
    pub fn is_leading(&self) -> bool {
        // Not cloned: this runs for each heartbeat of a worker.
        let receiver = self.0.raft.metrics();
        let metrics = receiver.borrow_watched();
        let fresh =
            since_quorum_ack(&metrics).is_some_and(|age| age <= self.0.config.election_timeout_max);
        self.is_running() && metrics.state == ServerState::Leader && fresh
    }

    /// True unless this head has failed or is shutting down.
    pub(crate) fn is_running(&self) -> bool {
        !self.0.stopping.load(std::sync::atomic::Ordering::Acquire)
            && self.0.failed.borrow().is_none()
    }
}

/// Time since a quorum last responded. Zero for a leader that is the only voter: openraft updates
/// the value there only when something is proposed.
pub(super) fn since_quorum_ack(metrics: &RaftMetrics) -> Option<Duration> {
    let alone = metrics.membership_config.voter_ids().eq([metrics.id]);
    if alone && metrics.state == ServerState::Leader {
        return Some(Duration::ZERO);
    }
    metrics.last_quorum_acked.as_ref().map(|at| at.elapsed())
}

fn to_status(metrics: &RaftMetrics) -> RaftStatus {
    let index = |at: Option<u64>| LogIndex(at.unwrap_or(0));
    // Until a change is committed, the old voters: a new one adds no fault tolerance yet.
    let voters = metrics
        .committed_membership_config
        .get_joint_config()
        .first();
    let matched = |node: u64| {
        let replication = metrics.replication.as_ref()?;
        replication.get(&node)?.as_ref().map(|at| at.index)
    };
    let members = metrics.membership_config.nodes().map(|(node, at)| {
        let matched = matched(*node);
        Member {
            node: NodeId(*node),
            addr: at.addr.clone(),
            voter: voters.is_some_and(|voters| voters.contains(node)),
            matched,
            lag: matched.map(|at| metrics.last_log_index.unwrap_or(0).saturating_sub(at)),
        }
    });
    RaftStatus {
        node: NodeId(metrics.id),
        term: metrics.current_term,
        leader: metrics.current_leader.map(NodeId),
        role: match metrics.state {
            ServerState::Leader => Role::Leader,
            ServerState::Follower => Role::Follower,
            ServerState::Candidate => Role::Candidate,
            ServerState::Learner => Role::Learner,
            ServerState::Shutdown => Role::Stopped,
        },
        last_log: index(metrics.last_log_index),
        committed: index(metrics.local_committed.as_ref().map(|at| at.index)),
        applied: index(metrics.last_applied.as_ref().map(|at| at.index)),
        snapshot: metrics.snapshot.as_ref().map(|at| LogIndex(at.index)),
        millis_since_quorum_ack: since_quorum_ack(metrics)
            .map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX)),
        members: members.collect(),
        ..RaftStatus::default()
    }
}

/// Publishes status changes and failures from openraft's metrics until cancelled.
pub(super) async fn watch_metrics(
    mut metrics: MetricsReceiver,
    status: watch::Sender<RaftStatus>,
    failed: watch::Sender<Option<RaftError>>,
    cancel: CancellationToken,
) {
    loop {
        let now = metrics.borrow_watched().clone();
        let running = now.running_state.clone();
        let new = to_status(&now);
        status.send_if_modified(|current| {
            let changed = change_key(current) != change_key(&new);
            *current = new;
            changed
        });
        if let Err(fatal) = running
            && !cancel.is_cancelled()
        {
            tracing::error!(error = %fatal, "raft failed, stopping this head");
            super::fatal(fatal).report(&failed);
            return;
        }
        tokio::select! {
            changed = metrics.changed() => if changed.is_err() {
                // The raft task ended without reporting an error: it panicked.
                if !cancel.is_cancelled() {
                    super::fatal("the raft task has ended").report(&failed);
                }
                return;
            },
            () = cancel.cancelled() => return,
        }
    }
}

/// The fields whose changes are published.
fn change_key(status: &RaftStatus) -> impl PartialEq + '_ {
    let members: Vec<_> = status
        .members
        .iter()
        .map(|m| (m.node, m.addr.as_str(), m.voter))
        .collect();
    (
        status.node,
        status.term,
        status.leader,
        status.role,
        status.snapshot,
        members,
    )
}

#[cfg(test)]
mod tests {
    use openraft::type_config::TypeConfigExt;

    use super::*;

    #[tokio::test]
    async fn ended_raft_task_is_a_failure() {
        let (metrics, metrics_rx) = TypeConfig::watch_channel(RaftMetrics::new_initial(1));
        let (status, failed) = (
            watch::Sender::new(RaftStatus::default()),
            watch::Sender::new(None),
        );
        let cancel = CancellationToken::new();
        let watcher = tokio::spawn(watch_metrics(metrics_rx, status, failed.clone(), cancel));
        drop(metrics);
        watcher.await.unwrap();
        assert!(matches!(*failed.borrow(), Some(RaftError::Fatal(_))));
    }
}
