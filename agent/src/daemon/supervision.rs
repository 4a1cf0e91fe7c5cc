//! Reports the node to systemd: readiness, a status line, and progress for the watchdog. It also
//! writes the [`UpgradeState`] for the scripts of the packages.
//!
//! The watchdog is fed unless a restart could help: when the async runtime, Raft, the state machine
//! or the runner of attempts hangs. A node that waits for a quorum, its engine or disk space is
//! alive, and says so in its status line.

use std::sync::Arc;
use std::time::Duration;

use agent_core::clock;
use model::store::ReplicatedStore;
use model::{LogIndex, NodeId};
use raft::{RaftStatus, Role};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;
use worker::HeadClient;

use super::Head;
use crate::error::AgentError;
use crate::identity::DataDir;
use crate::package::UpgradeState;
use crate::systemd::Notifier;

/// Maximum interval between two reports.
const INTERVAL: Duration = Duration::from_secs(1);
/// Minimum number of reports within the timeout of the watchdog.
const REPORTS_PER_TIMEOUT: u32 = 4;
/// A node that has waited this long for its engine is reported as ready, so that `systemctl start`
/// and the boot do not hang with the engine.
const ENGINE_WAIT_MAX: Duration = Duration::from_secs(30);
/// With fewer voters, every restart loses the quorum, and there is nothing to wait for.
const REDUNDANT_VOTERS_MIN: usize = 3;

/// What the daemon is doing.
#[derive(Clone)]
pub(super) enum Phase {
    Starting,
    WaitingForEngine(Option<Arc<Head>>),
    Serving(Option<Arc<Head>>, Arc<HeadClient>),
    Stopping,
    WaitingForSpace,
    Failed,
}

impl Phase {
    /// The phase of a node that has failed.
    pub(super) fn after(error: &AgentError) -> Phase {
        match matches!(error, AgentError::DiskFull { .. }) {
            true => Phase::WaitingForSpace,
            false => Phase::Failed,
        }
    }
}

/// The task that reports; it ends when this is dropped.
pub(super) struct Supervision {
    phase: watch::Sender<Phase>,
    _task: Option<AbortOnDropHandle<()>>,
}

impl Supervision {
    /// Starts to report, if systemd has started the process.
    pub(super) fn start(notifier: Option<Notifier>, dir: &DataDir) -> Supervision {
        let (phase, phases) = watch::channel(Phase::Starting);
        let task = notifier.map(|notifier| {
            let (upgrade, states) = watch::channel(UpgradeState::load(dir));
            tokio::spawn(save_changes(states, dir.clone()));
            let reporter = Reporter {
                notifier,
                upgrade,
                status: String::new(),
                is_ready: false,
                applied: LogIndex(0),
            };
            AbortOnDropHandle::new(tokio::spawn(reporter.run(phases)))
        });
        Supervision { phase, _task: task }
    }

    pub(super) fn enter(&self, phase: Phase) {
        self.phase.send_replace(phase);
    }
}

struct Reporter {
    notifier: Notifier,
    /// The input of [`save_changes`].
    upgrade: watch::Sender<UpgradeState>,
    /// The last status line that was sent.
    status: String,
    is_ready: bool,
    /// The last applied entry at the previous report.
    applied: LogIndex,
}

impl Reporter {
    async fn run(mut self, mut phases: watch::Receiver<Phase>) {
        let watchdog = self.notifier.watchdog();
        let interval = watchdog.map_or(INTERVAL, |it| INTERVAL.min(it / REPORTS_PER_TIMEOUT));
        let mut entered = Instant::now();
        loop {
            let phase = phases.borrow_and_update().clone();
            self.report(phase, entered.elapsed()).await;
            match timeout(interval, phases.changed()).await {
                Ok(Ok(())) => entered = Instant::now(),
                Ok(Err(_)) => return,
                Err(_) => {}
            }
        }
    }

    async fn report(&mut self, phase: Phase, in_phase: Duration) {
        let (status, is_ready, head, worker) = match &phase {
            Phase::Starting => ("starting".into(), false, None, None),
            Phase::WaitingForEngine(head) => {
                let status = "waiting for the container engine".into();
                (status, in_phase > ENGINE_WAIT_MAX, head.as_deref(), None)
            }
            Phase::Serving(head, worker) => {
                let head = head.as_deref();
                let status = head.map_or_else(|| worker_status(worker), head_status);
                let attempts = count(worker.attempt_count(), "attempt");
                let status = format!("{status}, {attempts} here");
                (status, true, head, Some(worker))
            }
            // A shutdown that hangs needs the watchdog: the process may be about to restart itself.
            Phase::Stopping => return,
            Phase::WaitingForSpace => ("waiting for disk space".into(), true, None, None),
            Phase::Failed => ("failed, see the log".into(), false, None, None),
        };
        if status != self.status && self.notifier.send(&format!("STATUS={status}")) {
            self.status = status;
        }
        if is_ready && !self.is_ready {
            self.is_ready = self.notifier.send("READY=1");
        }
        let makes_progress = match head {
            Some(head) => self.makes_progress(head).await,
            None => true,
        };
        if makes_progress && self.notifier.watchdog().is_some() {
            self.notifier.send("WATCHDOG=1");
        }
        // From the leader if possible: the state of a head may be behind.
        let version = worker.and_then(|worker| worker.cluster_version());
        let awaited = head.map(awaited_heads).unwrap_or_default();
        self.upgrade.send_modify(|state| {
            state.cluster_version = version.or(state.cluster_version);
            state.awaited_heads = awaited;
        });
    }

    /// True if Raft responds and committed entries are applied. Neither needs another head.
    async fn makes_progress(&mut self, head: &Head) -> bool {
        // Like the start, this has no time limit: a restart would only begin again.
        if head.raft.is_installing_snapshot() {
            return true;
        }
        let status = head.raft.status();
        let before = std::mem::replace(&mut self.applied, status.applied);
        // A head that is too old for the log stops applying it, and a restart changes nothing.
        let is_applying = status.applied >= status.committed
            || status.applied != before
            || head.raft.is_outdated();
        is_applying && timeout(INTERVAL, head.raft.ping()).await.is_ok()
    }
}

/// Writes the state when it differs from the file, until the sender is dropped. A task of its own,
/// so that a slow disk does not delay the reports for the watchdog.
async fn save_changes(mut states: watch::Receiver<UpgradeState>, dir: DataDir) {
    let mut saved = UpgradeState::load(&dir);
    while states.changed().await.is_ok() {
        let (state, dir) = (states.borrow_and_update().clone(), dir.clone());
        if state == saved {
            continue;
        }
        match tokio::task::spawn_blocking(move || state.save(&dir).map(|()| state)).await {
            Ok(Ok(state)) => saved = state,
            Ok(Err(error)) => tracing::debug!(%error, "cannot save the upgrade state"),
            Err(error) => tracing::debug!(%error, "cannot save the upgrade state"),
        }
    }
}

fn count(number: usize, noun: &str) -> String {
    let plural = if number == 1 { "" } else { "s" };
    format!("{number} {noun}{plural}")
}

fn worker_status(worker: &HeadClient) -> String {
    match worker.has_lease() {
        true => "worker".into(),
        false => "worker without a leader".into(),
    }
}

fn head_status(head: &Head) -> String {
    let (state, status) = (head.raft.read(), head.raft.status());
    if head.raft.is_installing_snapshot() {
        return "head, installing a snapshot".into();
    }
    if !state.is_initialized() {
        return "new head, waiting for the log".into();
    }
    let cluster = state.meta().name.escape_debug();
    let nodes = count(state.nodes().count(), "node");
    let role = status.role.as_str();
    match status.role {
        Role::Leader if head.raft.is_leading() => format!("leader of {cluster}, {nodes}"),
        Role::Follower | Role::Learner if status.leader.is_some() => {
            format!("{role} of {cluster}, {nodes}")
        }
        Role::Leader | Role::Follower | Role::Candidate | Role::Learner | Role::Stopped => {
            format!("head of {cluster} without a quorum")
        }
    }
}

/// Followers have no Raft connections with each other, but every node sends heartbeats to every
/// head.
fn awaited_heads(head: &Head) -> Vec<String> {
    let state = head.raft.read();
    let silence_max = state.policy().timeouts.suspect_after.0;
    let now = clock::monotonic().0;
    let is_present = |node| {
        let session = head.sessions.get(node);
        session.is_some_and(|it| now.saturating_sub(it.last_heartbeat().0) <= silence_max)
    };
    let awaited = awaited_voters(&head.raft.status(), is_present).into_iter();
    let name = |id| state.node(id).map(|node| node.name.clone());
    awaited.filter_map(name).collect()
}

/// The missing voters, if the cluster has a quorum only with this head.
fn awaited_voters(status: &RaftStatus, is_present: impl Fn(NodeId) -> bool) -> Vec<NodeId> {
    let voters = status.members.iter().filter(|member| member.voter);
    let voters: Vec<NodeId> = voters.map(|member| member.node).collect();
    let others = voters.iter().copied().filter(|node| *node != status.node);
    let missing: Vec<NodeId> = others.filter(|node| !is_present(*node)).collect();
    let is_needed = voters.len() >= REDUNDANT_VOTERS_MIN
        && voters.contains(&status.node)
        && voters.len() - missing.len() == voters.len() / 2 + 1;
    if is_needed { missing } else { Vec::new() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_head_waits_only_if_the_quorum_depends_on_it() {
        // This head, the number of voters, the number of present nodes, the awaited voters.
        let cases: [(u64, u64, u64, &[u64]); 9] = [
            (1, 1, 1, &[]),
            (1, 2, 1, &[]),
            (1, 3, 3, &[]),
            (1, 3, 2, &[3]),
            (1, 3, 1, &[]),
            (1, 4, 3, &[4]),
            (1, 5, 4, &[]),
            (1, 5, 3, &[4, 5]),
            (6, 3, 2, &[]),
        ];
        for (node, voters, present, expected) in cases {
            let member = |id| raft::Member {
                node: NodeId(id),
                voter: id <= voters,
                ..raft::Member::default()
            };
            let status = RaftStatus {
                node: NodeId(node),
                members: (1..=6).map(member).collect(),
                ..RaftStatus::default()
            };
            let awaited = awaited_voters(&status, |node| node.0 <= present);
            let awaited: Vec<u64> = awaited.iter().map(|node| node.0).collect();
            assert_eq!(awaited, expected, "head {node}, {present} of {voters}");
        }
    }
}
