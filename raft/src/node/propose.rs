//! [`ReplicatedStore`] for [`RaftNode`]: propose commands and query the state.
//!
//! Commands go to the leader, forwarded at most once. A command is retried for a limited time while
//! it has certainly not been proposed. After that it is never retried: a second entry could repeat
//! its effect.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use model::history::PurgedJob;
use model::history::accounting::{UsageQuery, UsageRecord, UsageTotals};
use model::jobs::FinishedJob;
use model::jobs::task::FinishedTask;
use model::store::{
    AuditPage, AuditQuery, CommitResult, FinishedJobPage, FinishedJobQuery, ReplicatedStore,
    StoreError,
};
use model::{Command, EventBatch, JobId, LogIndex, NodeId, Rejection, Reply, State, TaskId};
use openraft::ReadPolicy;
use openraft::async_runtime::WatchReceiver;
use tokio::time::Instant;

use super::check_quorum::quorum_lost;
use super::{RaftMetrics, RaftNode};
use crate::limits;
use crate::network::message::{ProposeResponse, ReadIndexResponse, Request};
use crate::network::peers::{Priority, RpcError};
use crate::state_machine::history::{self, UsageCursor};
use crate::state_machine::segment::MissingSegment;
use crate::state_machine::{StateView, finished_jobs};
use crate::types::{Blob, Proposal};

/// Timeout for connecting to the leader.
const FORWARD_CONNECT_TIMEOUT: Duration = Duration::from_millis(200);

/// Where to send a request for the leader.
enum Route {
    Local,
    Remote { node: u64, addr: String },
    Unknown,
}

#[async_trait::async_trait]
impl ReplicatedStore for RaftNode {
    async fn propose(&self, command: Command) -> Result<CommitResult, StoreError> {
        self.check_running()?;
        let has_space = self.has_space_for(&command);
        let mut encoded = self.encode(&command);
        if matches!(encoded, Err(Rejection::FailedPrecondition { .. })) {
            // This head may not have applied the latest cluster version yet.
            self.barrier().await?;
            encoded = self.encode(&command);
        }
        let command = match encoded {
            Ok(command) => command,
            Err(rejection) => {
                let reply = Reply::Rejected(rejection);
                return Ok(CommitResult {
                    index: self.applied(),
                    reply,
                });
            }
        };
        let permit = self.0.limiter.try_acquire(command.len());
        let permit = permit.ok_or(StoreError::Overloaded)?;
        let deadline = Instant::now() + limits::LEADER_TIMEOUT;
        loop {
            let started = Instant::now();
            let outcome = match self.route() {
                Route::Local if !has_space => ProposeResponse::NoSpace,
                Route::Local => self.write(command.clone()).await,
                Route::Remote { node, addr } => self.forward(node, &addr, command.clone()).await,
                Route::Unknown => ProposeResponse::NotLeader,
            };
            match outcome {
                ProposeResponse::Applied { index, reply } => {
                    permit.record(started.elapsed());
                    return Ok(CommitResult {
                        index: LogIndex(index),
                        reply,
                    });
                }
                ProposeResponse::Overloaded => return Err(StoreError::Overloaded),
                ProposeResponse::NoSpace => return Err(StoreError::NoSpace),
                ProposeResponse::OutcomeUnknown => return Err(StoreError::OutcomeUnknown),
                ProposeResponse::NotLeader => self.wait_before_retry(deadline).await?,
            }
        }
    }

    fn read(&self) -> Arc<State> {
        self.state_machine().view().state.clone()
    }

    fn applied(&self) -> LogIndex {
        self.state_machine().view().index
    }

    async fn barrier(&self) -> Result<LogIndex, StoreError> {
        self.check_running()?;
        let deadline = Instant::now() + limits::BARRIER_TIMEOUT;
        let index = loop {
            let found = match self.route() {
                Route::Local => self.read_index().await,
                Route::Remote { node, addr } => self.read_index_from(node, &addr).await,
                Route::Unknown => None,
            };
            match found {
                Some(index) => break LogIndex(index),
                None => self.wait_before_retry(deadline).await?,
            }
        };
        let mut applied = self.state_machine().applied_changes();
        let reached = applied.wait_for(|at| *at >= index);
        match tokio::time::timeout_at(deadline, reached).await {
            Ok(Ok(at)) => Ok(*at),
            Ok(Err(_)) => Err(StoreError::Stopped),
            Err(_) => Err(StoreError::NoLeader),
        }
    }

    async fn wait_applied(&self, index: LogIndex) -> LogIndex {
        let mut applied = self.state_machine().applied_changes();
        let found = applied.wait_for(|at| *at > index).await.map(|at| *at);
        match found {
            Ok(at) => at,
            // Dropped: no entry will be applied any more.
            Err(_) => std::future::pending().await,
        }
    }

    async fn finished_job(&self, id: JobId) -> Result<Option<FinishedJob>, StoreError> {
        self.query_history(move |view| finished_jobs::job(view, id))
            .await
    }

    async fn purged_job(&self, id: JobId) -> Result<Option<PurgedJob>, StoreError> {
        self.query_history(move |view| finished_jobs::purged_job(view, id))
            .await
    }

    async fn finished_tasks(
        &self,
        ids: Vec<TaskId>,
    ) -> Result<Vec<Option<FinishedTask>>, StoreError> {
        self.query_history(move |view| finished_jobs::tasks(view, &ids))
            .await
    }

    async fn finished_task(&self, id: TaskId) -> Result<Option<FinishedTask>, StoreError> {
        self.query_history(move |view| finished_jobs::task(view, id))
            .await
    }

    async fn finished_jobs(&self, search: FinishedJobQuery) -> Result<FinishedJobPage, StoreError> {
        self.query_history(move |view| finished_jobs::page(view, &search))
            .await
    }

    async fn events(
        &self,
        after: LogIndex,
        limit: usize,
    ) -> Result<Option<Vec<EventBatch>>, StoreError> {
        self.query(move |view| history::events(view, after, limit))
            .await
    }

    async fn usage(&self, search: UsageQuery) -> Result<BTreeMap<String, UsageTotals>, StoreError> {
        self.query_history(move |view| history::usage(view, &search))
            .await
    }

    async fn audit(&self, search: AuditQuery) -> Result<AuditPage, StoreError> {
        self.query_history(move |view| history::audit(view, &search))
            .await
    }

    fn leader(&self) -> Option<NodeId> {
        self.metrics().current_leader.map(NodeId)
    }
}

impl RaftNode {
    /// Up to `limit` usage records from `cursor` on, in the order in which they were written, and
    /// the position after the last one.
    ///
    /// # Errors
    /// [`StoreError::HistoryUnavailable`].
    pub async fn usage_records(
        &self,
        cursor: UsageCursor,
        limit: usize,
    ) -> Result<(Vec<UsageRecord>, UsageCursor), StoreError> {
        self.query_history(move |view| history::usage_records(view, &cursor, limit))
            .await
    }

    /// Proposes a decision that this head made as leader of `term`. It is never forwarded: another
    /// leader makes its own decisions.
    ///
    /// # Errors
    /// [`StoreError::NoLeader`] if this head is not the leader of `term`: nothing was proposed.
    /// After [`StoreError::OutcomeUnknown`] the command may still be applied.
    pub async fn propose_as_leader(
        &self,
        term: u64,
        command: &Command,
    ) -> Result<CommitResult, StoreError> {
        self.check_running()?;
        if self.term() != term || !matches!(self.route(), Route::Local) {
            return Err(StoreError::NoLeader);
        }
        let response = match self.encode(command) {
            Ok(command) => self.write(command).await,
            Err(rejection) => self.rejected(rejection),
        };
        match response {
            ProposeResponse::Applied { index, reply } => Ok(CommitResult {
                index: LogIndex(index),
                reply,
            }),
            ProposeResponse::NotLeader => Err(StoreError::NoLeader),
            ProposeResponse::Overloaded => Err(StoreError::Overloaded),
            ProposeResponse::NoSpace => Err(StoreError::NoSpace),
            ProposeResponse::OutcomeUnknown => Err(StoreError::OutcomeUnknown),
        }
    }

    /// Waits [`limits::RETRY_INTERVAL`] before a retry; fails after the deadline.
    async fn wait_before_retry(&self, deadline: Instant) -> Result<(), StoreError> {
        self.check_running()?;
        if Instant::now() >= deadline {
            return Err(StoreError::NoLeader);
        }
        tokio::select! {
            () = self.cancel().cancelled() => Err(StoreError::Stopped),
            () = tokio::time::sleep(limits::RETRY_INTERVAL) => Ok(()),
        }
    }

    fn check_running(&self) -> Result<(), StoreError> {
        if let Some(error) = &*self.0.failed.borrow() {
            return Err(StoreError::Storage(error.to_string()));
        }
        if self.is_running() {
            Ok(())
        } else {
            Err(StoreError::Stopped)
        }
    }

    fn route(&self) -> Route {
        let metrics = self.0.raft.metrics();
        let metrics = metrics.borrow_watched();
        match metrics.current_leader {
            // A leader that cannot commit or apply the command.
            Some(leader)
                if leader == self.me().0
                    && (self.has_lost_quorum(&metrics)
                        || self.state_machine().unsupported().is_some()) =>
            {
                Route::Unknown
            }
            Some(leader) if leader == self.me().0 => Route::Local,
            Some(node) => match metrics.membership_config.membership().get_node(&node) {
                Some(at) => Route::Remote {
                    node,
                    addr: at.addr.clone(),
                },
                None => Route::Unknown,
            },
            None => Route::Unknown,
        }
    }

    fn has_lost_quorum(&self, metrics: &RaftMetrics) -> bool {
        quorum_lost(metrics, self.0.config.election_timeout_max)
    }

    /// Proposes a command forwarded by another head; it is not forwarded again.
    pub(crate) async fn propose_locally(&self, command: Bytes) -> ProposeResponse {
        if self.check_running().is_err() || !matches!(self.route(), Route::Local) {
            return ProposeResponse::NotLeader;
        }
        // An undecodable command must not enter the log: no head could apply it.
        let encoded = match model::format::decode::<Command>(&command) {
            Ok(command) if self.has_space_for(&command) => self.encode(&command),
            Ok(_) => return ProposeResponse::NoSpace,
            Err(reason) => Err(Rejection::Invalid {
                field: "command".into(),
                message: reason.to_string(),
            }),
        };
        let command = match encoded {
            Ok(command) => command,
            Err(rejection) => return self.rejected(rejection),
        };
        let Some(permit) = self.0.limiter.try_acquire(command.len()) else {
            return ProposeResponse::Overloaded;
        };
        let started = Instant::now();
        let outcome = self.write(command).await;
        if matches!(outcome, ProposeResponse::Applied { .. }) {
            permit.record(started.elapsed());
        }
        outcome
    }

    /// Encodes a command that may enter the log. An entry larger than a frame could never be
    /// replicated, and would block all entries after it.
    fn encode(&self, command: &Command) -> Result<Bytes, Rejection> {
        let encoded = model::command::encode_command(self.read().meta().version, command)?;
        if encoded.len() > limits::COMMAND_BYTES_MAX {
            return Err(Rejection::LimitExceeded {
                name: "command bytes".into(),
                limit: limits::COMMAND_BYTES_MAX as u64,
            });
        }
        Ok(encoded.into())
    }

    /// The response to a command that a head should not have proposed.
    fn rejected(&self, rejection: Rejection) -> ProposeResponse {
        tracing::error!(?rejection, "a command cannot enter the log");
        ProposeResponse::Applied {
            index: self.applied().0,
            reply: Reply::Rejected(rejection),
        }
    }

    /// Appends the result of [`RaftNode::encode`] to the log; every command takes this path.
    async fn write(&self, command: Bytes) -> ProposeResponse {
        let version = self.read().meta().version;
        let proposal = Proposal::new(self.now(), version, command);
        let written = self.0.batcher.write(proposal);
        let outcome = tokio::time::timeout(limits::OUTCOME_TIMEOUT, written).await;
        outcome.unwrap_or(ProposeResponse::OutcomeUnknown)
    }

    async fn forward(&self, node: u64, addr: &str, command: Bytes) -> ProposeResponse {
        let request = Request::Propose(Blob(command));
        let timeout = limits::OUTCOME_TIMEOUT;
        // Connect with a short timeout, then look up the leader again: it may have changed.
        let connection = self
            .0
            .peers
            .connection(node, addr, FORWARD_CONNECT_TIMEOUT)
            .await;
        if connection.is_err() {
            return ProposeResponse::NotLeader;
        }
        let peers = &self.0.peers;
        let response = tokio::select! {
            response = peers.call(node, addr, Priority::Request, &request, timeout) => response,
            // A dead head does not respond: stop waiting once another head is leader.
            () = self.wait_for_other_leader(node) => return ProposeResponse::OutcomeUnknown,
        };
        match response {
            Ok(proposed) => proposed,
            Err(RpcError::NotSent(_)) => ProposeResponse::NotLeader,
            Err(RpcError::NoResponse(error)) => {
                tracing::debug!(%error, "the outcome of a forwarded command is unknown");
                ProposeResponse::OutcomeUnknown
            }
        }
    }

    /// Returns when a head other than `head` is leader.
    async fn wait_for_other_leader(&self, head: u64) {
        let mut changes = self.status_changes();
        let other = changes.wait_for(|now| now.leader.is_some_and(|leader| leader.0 != head));
        if other.await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// The read index: a linearizable read must wait until this entry is applied. `None` if no
    /// quorum confirms that this head is leader.
    pub(crate) async fn read_index(&self) -> Option<u64> {
        let read = self.raft().get_read_linearizer(ReadPolicy::ReadIndex);
        let read = tokio::time::timeout(limits::READ_INDEX_TIMEOUT, read)
            .await
            .ok()?
            .ok()?;
        Some(read.read_log_id().index())
    }

    async fn read_index_from(&self, node: u64, addr: &str) -> Option<u64> {
        let (peers, timeout) = (&self.0.peers, limits::READ_INDEX_TIMEOUT);
        let response = peers
            .call(node, addr, Priority::Request, &Request::ReadIndex, timeout)
            .await;
        match response {
            Ok(ReadIndexResponse::Index(index)) => Some(index),
            Ok(ReadIndexResponse::NotLeader) => None,
            Err(error) => {
                tracing::debug!(error = %error.into_inner(), "read index request failed");
                None
            }
        }
    }

    async fn query<T: Send + 'static>(
        &self,
        read: impl FnOnce(&StateView) -> std::io::Result<T> + Send + 'static,
    ) -> Result<T, StoreError> {
        let view = self.state_machine().view();
        let response = self.env().run(move || read(&view)).await;
        response.map_err(|error| StoreError::Storage(error.to_string()))
    }

    /// Another head can answer what this one lacks or cannot read.
    pub(super) async fn query_history<T: Send + 'static>(
        &self,
        read: impl FnOnce(&StateView) -> std::io::Result<T> + Send + 'static,
    ) -> Result<T, StoreError> {
        self.query(move |view| Ok(read(view)))
            .await?
            .map_err(|error| {
                let is_missing = error.get_ref().is_some_and(|it| it.is::<MissingSegment>());
                if !is_missing && self.is_running() {
                    tracing::error!(%error, "cannot read the history");
                }
                StoreError::HistoryUnavailable
            })
    }
}
