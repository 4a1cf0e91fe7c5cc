//! One session with one head: heartbeats, status updates and commands.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use agent_core::clock;
use agent_core::session_state::SessionState;
use agent_core::trusted_time::CLOCK_TOLERANCE;
use model::jobs::assignment::Assignment;
use model::unit::Millis;
use model::{NodeId, Timestamp};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};
use transport::limits::SESSION_PRIORITY;
use transport::message::{
    HeartbeatAck, Hello, NodeWarnings, StreamRequest, ToHead, ToWorker, WorkerCommand,
};
use transport::{FrameReceiver, FrameSender, Protocol, TransportError};

use model::format::{MIXED_VERSION, UPGRADE_TOGETHER};
use transport::error::Refusal;

use super::client::HeadClient;
use super::data_connection;
use crate::state_db::StateDbError;

/// Lower limit of the heartbeat interval that a head requests.
const HEARTBEAT_INTERVAL_MIN: Millis = Millis(10);
/// The time in a response that took longer is not compared.
const CLOCK_DELAY_MAX: Millis = Millis::seconds(10);

/// Status updates per message: few, so that a heartbeat is not delayed for long on a slow link.
const UPDATES_PER_MESSAGE: usize = 128;
/// While this many attempts are being started, the node has enough work, and collects its status
/// updates. The heads then need fewer log entries and scheduling passes.
const BUSY_STARTS: usize = 4;
/// How long a busy node collects status updates.
const COLLECT_TIME: Duration = Duration::from_millis(50);
/// Interval at which unacknowledged status updates are resent.
const RESEND_INTERVAL: Duration = Duration::from_secs(5);

/// Why a session ended.
pub(super) enum SessionError {
    /// The connection failed, or the head sent an invalid message.
    Transport(TransportError),
    /// The state database failed: the process must exit.
    StateDb(StateDbError),
}

impl From<TransportError> for SessionError {
    fn from(error: TransportError) -> Self {
        SessionError::Transport(error)
    }
}

impl From<StateDbError> for SessionError {
    fn from(error: StateDbError) -> Self {
        SessionError::StateDb(error)
    }
}

struct Session<'a> {
    client: &'a Arc<HeadClient>,
    head: (NodeId, &'a str),
    /// The task of the data connection, if there is one.
    data: JoinSet<()>,
    sender: FrameSender,
    state: SessionState,
    last_heartbeat: Instant,
    /// When the collected status updates are due, if there are any.
    updates_due: Option<Instant>,
    /// How often the outbox has changed since updates were sent.
    collected: usize,
    /// What was last reported to this head.
    warnings: Option<NodeWarnings>,
}

/// Opens a session and runs it until the connection fails.
pub(super) async fn run(
    client: &Arc<HeadClient>,
    node: NodeId,
    addr: &str,
) -> Result<(), SessionError> {
    let connection = client
        .endpoint
        .connect(addr, Some(node), Protocol::Worker)
        .await;
    client.unreachable.send_if_modified(|nodes| {
        if connection.is_ok() {
            nodes.remove(&node)
        } else {
            nodes.insert(node)
        }
    });
    let connection = connection?;
    check_version(connection.version())
        .inspect_err(|error| connection.close(&error.to_string()))?;
    let stream = connection.open().await?;
    let (mut sender, mut receiver) = (stream.sender, stream.receiver);
    sender.set_priority(SESSION_PRIORITY)?;
    sender
        .send(&StreamRequest::Session(Hello {
            info: client.info.clone(),
            instance: client.instance.load(Ordering::Relaxed),
        }))
        .await?;
    tracing::debug!(head = %node, addr, "session open");
    let _secrets_guard = client.secrets.enter(node, connection.clone());
    let session = Session {
        client,
        head: (node, addr),
        data: JoinSet::new(),
        sender,
        state: SessionState::default(),
        last_heartbeat: Instant::now(),
        updates_due: None,
        collected: 0,
        warnings: None,
    };
    let result = session.run(&mut receiver).await;
    if let Err(SessionError::Transport(error)) = &result {
        // The head logs the reason.
        connection.close(&error.to_string());
    }
    result
}

/// Fails for the version of a head or a cluster with which this release cannot work.
fn check_version(version: u8) -> Result<(), TransportError> {
    if version < MIXED_VERSION {
        let phrase = Refusal::IncompatibleRelease.phrase();
        return Err(TransportError::Closed(format!(
            "{phrase}: {UPGRADE_TOGETHER}"
        )));
    }
    Ok(())
}

impl Session<'_> {
    async fn run(mut self, receiver: &mut FrameReceiver) -> Result<(), SessionError> {
        let mut interval = self.client.heartbeat.subscribe();
        let mut heartbeat = ticker(Duration::from_millis(interval.borrow_and_update().0));
        let mut resend = ticker(RESEND_INTERVAL);
        let mut outbox = self.client.runner.outbox_changes();
        let mut unhealthy = self.client.runner.unhealthy_reason();
        // Sent before the attempts: a leader that knows those may assign new ones to this node.
        let reason = unhealthy.borrow_and_update().clone();
        if reason.is_some() {
            self.sender.send(&ToHead::Condition(reason)).await?;
        }
        let mut disk_usage = self.client.runner.disk_usage();
        disk_usage.mark_changed();
        let mut certificate = self.client.endpoint.certificate();
        certificate.mark_changed();
        loop {
            tokio::select! {
                _ = certificate.changed() => {
                    let certificate = *certificate.borrow_and_update();
                    self.sender.send(&ToHead::Certificate(certificate)).await?;
                }
                _ = unhealthy.changed() => {
                    let reason = unhealthy.borrow_and_update().clone();
                    self.sender.send(&ToHead::Condition(reason)).await?;
                }
                _ = disk_usage.changed() => {
                    let usage = disk_usage.borrow_and_update().clone();
                    if let Some(usage) = usage {
                        self.sender.send(&ToHead::DiskUsage(usage)).await?;
                    }
                }
                _ = heartbeat.tick() => self.send_heartbeat().await?,
                _ = interval.changed() => {
                    heartbeat = ticker(Duration::from_millis(interval.borrow_and_update().0));
                }
                message = receiver.receive_authorized::<ToWorker>() => match message? {
                    Some(message) => self.handle_message(message).await?,
                    None => return Ok(()),
                },
                _ = outbox.changed(), if self.state.is_leader() => {
                    outbox.borrow_and_update();
                    self.collected += 1;
                    // Half of its work must be left for the time of the round trip.
                    if self.client.runner.starting() < BUSY_STARTS.max(self.collected) {
                        self.send_updates().await?;
                    } else {
                        self.updates_due.get_or_insert_with(|| Instant::now() + COLLECT_TIME);
                    }
                }
                () = sleep_until(self.updates_due.unwrap_or(self.last_heartbeat)),
                    if self.updates_due.is_some() && self.state.is_leader() =>
                {
                    self.send_updates().await?;
                }
                _ = resend.tick(), if self.state.is_leader() => {
                    self.state.resend();
                    self.send_updates().await?;
                }
            }
        }
    }

    async fn send_heartbeat(&mut self) -> Result<(), SessionError> {
        let Some(number) = self.state.next_heartbeat(clock::boottime()) else {
            return Err(SessionError::Transport(TransportError::Closed(
                "heartbeats are not acknowledged".into(),
            )));
        };
        self.last_heartbeat = Instant::now();
        self.sender.send(&ToHead::Heartbeat(number)).await?;
        Ok(())
    }

    async fn handle_message(&mut self, message: ToWorker) -> Result<(), SessionError> {
        match message {
            ToWorker::HeartbeatAck(ack) => self.on_heartbeat_ack(ack).await,
            ToWorker::ConnectData => {
                self.data.try_join_next();
                if self.data.is_empty() {
                    let (client, (head, addr)) = (self.client.clone(), self.head);
                    self.data
                        .spawn(data_connection::run(client, head, addr.into()));
                }
                Ok(())
            }
            ToWorker::Command { term, command } => {
                if !self.client.check_term(term).await? {
                    tracing::warn!(term, "rejected a command of a stale leader");
                    return Ok(());
                }
                self.handle_command(command).await
            }
        }
    }

    async fn on_heartbeat_ack(&mut self, ack: HeartbeatAck) -> Result<(), SessionError> {
        let sent_at = self.state.heartbeat_acked(ack.number);
        if let Some((time, sent_at)) = ack.time.zip(sent_at)
            && clock::boottime().minus(sent_at) < CLOCK_DELAY_MAX
        {
            self.compare_clocks(time).await?;
        }
        self.client.heartbeat.send_if_modified(|interval| {
            let new = Millis(ack.heartbeat_ms).max(HEARTBEAT_INTERVAL_MIN);
            std::mem::replace(interval, new) != new
        });
        let Some(leader) = ack.leader else {
            self.client.update_heads(&ack.heads, false);
            self.state.on_follower();
            return Ok(());
        };
        if !self.client.check_term(leader.term).await? {
            return Ok(());
        }
        let version = ack.cluster_version.unwrap_or(versioned::FIRST);
        check_version(version)?;
        self.client.update_heads(&ack.heads, true);
        (self.client.cluster_version).send_replace(ack.cluster_version);
        self.client.runner.set_cluster_version(version);
        (self.client.runner.samples().idle_policy)
            .send_replace(Some((ack.idle, ack.app_idle_timeout)));
        let own = self.client.endpoint.certificate().borrow().profile;
        if ack.certificate.supersedes(&own) {
            self.client.endpoint.request_renewal();
        }
        if let Some(sent_at) = sent_at {
            let duration = Millis(leader.lease_ms);
            self.client.runner.extend_shim_lease(sent_at.plus(duration));
            self.client
                .lease
                .renew(sent_at, duration, &self.client.state_db)
                .await?;
        }
        if self.state.on_leader(leader.term) {
            let attempts = self.client.runner.attempts();
            self.sender
                .send(&ToHead::Attempts {
                    term: leader.term,
                    attempts,
                })
                .await?;
            self.send_updates().await?;
        }
        Ok(())
    }

    async fn compare_clocks(&mut self, of_head: Timestamp) -> Result<(), SessionError> {
        if self.head.0 != self.client.node {
            self.client.runner.set_time_of_head(of_head);
        }
        let tolerance = CLOCK_TOLERANCE.0 / 1_000;
        let ahead = (clock::now().0 / 1_000).cast_signed() - (of_head.0 / 1_000).cast_signed();
        let offset = if ahead.unsigned_abs() > tolerance {
            ahead
        } else {
            0
        };
        let lacks_overlays = self.client.runner.lacks_overlays();
        let degraded = self.degradation();
        let disks = self.client.disks.borrow().clone();
        if self.warnings.as_ref().is_some_and(|reported| {
            reported.clock_offset_seconds.abs_diff(offset) <= tolerance
                && reported.lacks_overlays == lacks_overlays
                && reported.degraded == degraded
                && reported.disks == disks
        }) {
            return Ok(());
        }
        let warnings = NodeWarnings {
            clock_offset_seconds: offset,
            degraded,
            lacks_overlays,
            disks,
        };
        self.warnings = Some(warnings.clone());
        Ok(self.sender.send(&ToHead::Warnings(warnings)).await?)
    }

    /// All reasons why this node does not work as it is configured.
    fn degradation(&self) -> Option<String> {
        let mut reasons = Vec::from_iter(self.client.degraded.clone());
        if let Some(watcher) = &self.client.runner.options().watcher {
            reasons.extend(watcher.warnings());
        }
        (!reasons.is_empty()).then(|| model::text::truncated(reasons.join("; ")))
    }

    async fn handle_command(&mut self, command: WorkerCommand) -> Result<(), SessionError> {
        let runner = &self.client.runner;
        match command {
            WorkerCommand::Assign(assignments) => self.assign(assignments).await?,
            WorkerCommand::Recall(attempts) => runner.recall(&attempts),
            WorkerCommand::Stop(stops) => runner.stop(&stops),
            WorkerCommand::AckRunning(attempts) => runner.ack_running(&attempts),
            WorkerCommand::AckExited(attempts) => runner.ack_exited(&attempts),
            WorkerCommand::Control(states) => runner.set_desired(&states),
        }
        Ok(())
    }

    async fn assign(&self, assignments: Vec<Assignment>) -> Result<(), SessionError> {
        let lease_valid = || self.client.lease.is_valid();
        self.client.runner.assign(assignments, lease_valid).await?;
        Ok(())
    }

    /// Sends the status updates that this session has not sent yet, and heartbeats in between: a
    /// long list must not let the lease expire.
    async fn send_updates(&mut self) -> Result<(), SessionError> {
        self.updates_due = None;
        self.collected = 0;
        let updates = self.client.runner.pending_updates(&mut self.state);
        for chunk in updates.chunks(UPDATES_PER_MESSAGE) {
            self.sender
                .send(&ToHead::StatusUpdates(chunk.to_vec()))
                .await?;
            let interval = Duration::from_millis(self.client.heartbeat.borrow().0);
            if self.last_heartbeat.elapsed() >= interval {
                self.send_heartbeat().await?;
            }
        }
        Ok(())
    }
}

fn ticker(every: Duration) -> tokio::time::Interval {
    let mut ticker = interval(every.max(Duration::from_millis(HEARTBEAT_INTERVAL_MIN.0)));
    ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticker
}
