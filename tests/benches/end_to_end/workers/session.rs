//! The session of a simulated worker with one head. It sends what
//! `agent/worker/src/head_client/session.rs` sends, but has no state database and no runtime: an
//! attempt succeeds as soon as it is assigned.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use agent_core::clock;
use agent_core::session_state::SessionState;
use anyhow::Context;
use model::cluster::policy::Timeouts;
use model::files::disk_usage::DiskUsage;
use model::jobs::assignment::{Assignment, AttemptEvent, ExitReport, StatusUpdate};
use model::jobs::attempt::{ExitStatus, Outcome, StartInfo, Usage};
use model::{JobId, NodeId};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep};
use transport::limits::SESSION_PRIORITY;
use transport::message::{HeadAddr, Hello, StreamRequest, ToHead, ToWorker, WorkerCommand};
use transport::{Protocol, Stream};

use super::worker::Worker;

/// Delay before a lost session is opened again: the longest backoff of a real worker.
const RECONNECT_DELAY: Duration = Duration::from_secs(2);

/// What all workers have received.
pub(super) struct Observed {
    /// Responses to heartbeats, by head.
    pub(super) answered: BTreeMap<NodeId, AtomicUsize>,
    /// Those with a lease.
    pub(super) leases: AtomicUsize,
    /// Sessions that ended or could not be opened.
    pub(super) lost_sessions: AtomicUsize,
    assigned: mpsc::Sender<(JobId, Instant)>,
}

impl Observed {
    /// Also returns the receiver of each assigned job, with the time at which its worker got it.
    pub(super) fn new(heads: Vec<NodeId>) -> (Arc<Observed>, mpsc::Receiver<(JobId, Instant)>) {
        let (assigned, receiver) = mpsc::channel(1);
        let observed = Observed {
            answered: heads.into_iter().map(|head| (head, 0.into())).collect(),
            leases: 0.into(),
            lost_sessions: 0.into(),
            assigned,
        };
        (Arc::new(observed), receiver)
    }
}

/// Spawns the sessions of the workers with all heads, and waits until each is open.
pub(super) async fn open_all(
    workers: &[Arc<Worker>],
    observed: &Arc<Observed>,
    sessions: &mut JoinSet<()>,
) {
    let mut waiting = Vec::new();
    for worker in workers {
        for head in worker.heads.iter().cloned() {
            let (opened, is_open) = oneshot::channel();
            waiting.push(is_open);
            sessions.spawn(keep_open(worker.clone(), head, observed.clone(), opened));
        }
    }
    futures_util::future::join_all(waiting).await;
}

async fn keep_open(
    worker: Arc<Worker>,
    head: HeadAddr,
    observed: Arc<Observed>,
    opened: oneshot::Sender<()>,
) {
    let mut opened = Some(opened);
    loop {
        if let Ok(stream) = Box::pin(open(&worker, &head)).await {
            if let Some(opened) = opened.take() {
                let _ = opened.send(());
            }
            // Counted below, whatever the reason is.
            let _ = run(stream, head.node, &observed).await;
        }
        observed.lost_sessions.fetch_add(1, Ordering::Relaxed);
        sleep(RECONNECT_DELAY).await;
    }
}

async fn open(worker: &Worker, head: &HeadAddr) -> anyhow::Result<Stream> {
    let (endpoint, info) = (&worker.endpoint, worker.info.clone());
    let connecting = endpoint.connect(&head.addr, Some(head.node), Protocol::Worker);
    let mut stream = connecting.await?.open().await?;
    stream.sender.set_priority(SESSION_PRIORITY)?;
    let hello = StreamRequest::Session(Hello { info, instance: 0 });
    stream.sender.send(&hello).await?;
    let disk_usage = ToHead::DiskUsage(DiskUsage::default());
    stream.sender.send(&disk_usage).await?;
    Ok(stream)
}

async fn run(mut stream: Stream, head: NodeId, observed: &Observed) -> anyhow::Result<()> {
    let mut state = SessionState::default();
    let mut heartbeat = interval(Duration::from_millis(Timeouts::default().heartbeat.0));
    // With `Delay`, each stall of this process would make more workers send at the same moment.
    heartbeat.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        let message = tokio::select! {
            _ = heartbeat.tick() => {
                let number = state.next_heartbeat(clock::boottime());
                number.map(ToHead::Heartbeat).context("heartbeats are not acknowledged")?
            }
            message = stream.receiver.receive_authorized::<ToWorker>() => {
                let message = message?.context("the head ended the session")?;
                match handle(message, &mut state, head, observed) {
                    Some(response) => response,
                    None => continue,
                }
            }
        };
        stream.sender.send(&message).await?;
    }
}

/// Returns the response to a message, if it needs one.
fn handle(
    message: ToWorker,
    state: &mut SessionState,
    head: NodeId,
    observed: &Observed,
) -> Option<ToHead> {
    match message {
        ToWorker::HeartbeatAck(ack) => {
            state.heartbeat_acked(ack.number);
            observed.answered[&head].fetch_add(1, Ordering::Relaxed);
            let Some(lease) = ack.leader else {
                state.on_follower();
                return None;
            };
            observed.leases.fetch_add(1, Ordering::Relaxed);
            state.on_leader(lease.term).then(|| ToHead::Attempts {
                term: lease.term,
                attempts: Vec::new(),
            })
        }
        ToWorker::ConnectData => None,
        ToWorker::Command { command, .. } => {
            let WorkerCommand::Assign(assignments) = command else {
                return None;
            };
            for assignment in &assignments {
                // Only one job is submitted at a time, so there is room.
                let job = assignment.attempt.task.job;
                let _ = observed.assigned.try_send((job, Instant::now()));
            }
            let updates = assignments.iter().map(succeeded).collect();
            Some(ToHead::StatusUpdates(updates))
        }
    }
}

fn succeeded(assignment: &Assignment) -> StatusUpdate {
    let start = StartInfo {
        at: clock::now(),
        container: String::new(),
        image_digest: String::new(),
        reuse: None,
        pin: None,
    };
    StatusUpdate {
        attempt: assignment.attempt,
        fencing_token: assignment.fencing_token,
        event: AttemptEvent::Exited(ExitReport {
            exited_at: start.at,
            start_info: Some(start),
            outcome: Outcome::Succeeded,
            status: ExitStatus::default(),
            usage: Usage::default(),
            message: String::new(),
            results: None,
            not_started: None,
        }),
    }
}
