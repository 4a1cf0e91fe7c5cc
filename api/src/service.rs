//! The state that all front ends of a head share, and their access to the replicated log.
//!
//! A front end authenticates a [`Caller`](caller::Caller) for each request. Reads check the scope
//! and role of the caller; those of changes are checked when their command is applied.
//!
//! Changes return once a quorum has committed them and this head has applied them. Reads use the
//! local state of this head unless the operation says otherwise.

pub(crate) mod blocking;
pub(crate) mod caller;
pub(crate) mod error;
mod sealed;

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use api_types::sessions::EndReason;
use axum::Json;
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::response::{AppendHeaders, IntoResponse, Response};
use corrections::sheet_index::SheetCache;
use model::command::{Command, Precondition, Reply};
use model::store::{CommitResult, ReplicatedStore, StoreError};
use model::{LogIndex, NodeId, RecordKey, State, Timestamp};
use results::summary::SummaryCache;
use serde::Serialize;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::error::Error;
use crate::admission::Admission;
use crate::backend::Backend;
use crate::backend::files::BackendNodes;
use crate::history::audit_buffer::AuditBuffer;
use crate::history::hourly_usage::HourlyUsage;
use crate::limits::{
    APPLY_TIMEOUT, BARRIER_TIMEOUT, PROPOSE_TIMEOUT, READY_CACHE_TTL, READY_TIMEOUT,
    SHUTDOWN_TIMEOUT,
};
use crate::users::identity_clients::IdentityClients;

/// The service of one head. Clones share its state.
#[derive(Clone)]
pub(crate) struct Service(Arc<Inner>);

pub(crate) struct Inner {
    backend: Arc<dyn Backend>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) sessions: JobSessions,
    pub(crate) audit_buffer: AuditBuffer,
    pub(crate) identity_clients: IdentityClients,
    pub(crate) ssh_host_key: OnceLock<Option<ssh_key::PrivateKey>>,
    last_quorum_check: tokio::sync::Mutex<Option<QuorumCheck>>,
    pub(crate) hourly_usage: tokio::sync::Mutex<HourlyUsage>,
    pub(crate) results: results::Results,
    pub(crate) sheets: SheetCache,
    pub(crate) summaries: SummaryCache,
    pub(crate) stopping: CancellationToken,
}

#[derive(Clone)]
struct QuorumCheck {
    at: Instant,
    /// The leader when the check began.
    leader: Option<NodeId>,
    applied: LogIndex,
    result: Result<(), StoreError>,
    /// Since when checks have had this result, without a new leader or a new log entry.
    since: Instant,
}

/// Data of the replicated state, and the log index that it reflects.
pub(crate) struct Snapshot<T = Arc<State>> {
    pub(crate) data: T,
    /// The data includes at least this entry.
    pub(crate) index: LogIndex,
    /// True if no quorum has confirmed that the data is up to date.
    pub(crate) stale: bool,
}

/// An object that was created or updated.
pub(crate) struct Stored<T> {
    pub(crate) object: T,
    /// True if it was created.
    pub(crate) is_new: bool,
}

/// The job sessions of this head.
#[derive(Debug, Default)]
pub(crate) struct JobSessions {
    /// The tasks of sessions, and of front ends that have yet to tell clients of their end.
    pub(crate) tasks: TaskTracker,
    ended: Mutex<BTreeMap<EndReason, u64>>,
}

impl Service {
    /// Creates the service. Its streams end when `stopping` is cancelled.
    pub(crate) fn new(backend: Arc<dyn Backend>, stopping: CancellationToken) -> Service {
        let nodes = Arc::new(BackendNodes(backend.clone()));
        let results =
            results::Results::new(Arc::new(backend.store()), nodes, backend.kept_stores());
        Service(Arc::new(Inner {
            backend,
            admission: Arc::default(),
            sessions: JobSessions::default(),
            audit_buffer: AuditBuffer::default(),
            identity_clients: IdentityClients::default(),
            ssh_host_key: OnceLock::new(),
            last_quorum_check: tokio::sync::Mutex::default(),
            hourly_usage: tokio::sync::Mutex::default(),
            results,
            sheets: SheetCache::default(),
            summaries: SummaryCache::default(),
            stopping,
        }))
    }

    pub(crate) fn backend(&self) -> &dyn Backend {
        &*self.backend
    }

    /// Number of open streams and long polls, including file transfers.
    pub(crate) fn open_streams(&self) -> usize {
        self.admission.streams.in_use()
    }

    pub(crate) fn store(&self) -> Arc<dyn ReplicatedStore> {
        self.backend.store()
    }

    pub(crate) fn now(&self) -> Timestamp {
        self.backend.now()
    }

    /// The local state of this head, which may be stale.
    pub(crate) fn state(&self) -> Arc<State> {
        self.store().read()
    }

    /// The local state of this head, and its log index.
    pub(crate) fn local_snapshot(&self) -> Snapshot {
        let store = self.store();
        // Read the index first: the state may then include later entries, but never lacks one.
        let index = store.applied();
        Snapshot {
            data: store.read(),
            index,
            stale: true,
        }
    }

    /// Linearizable read. Falls back to a stale local read if there is no quorum.
    pub(crate) async fn linearizable_snapshot(&self) -> Result<Snapshot, Error> {
        let stale = match self.barrier(BARRIER_TIMEOUT).await {
            Ok(_) => false,
            Err(StoreError::NoLeader | StoreError::Overloaded | StoreError::OutcomeUnknown) => true,
            Err(
                error @ (StoreError::NoSpace
                | StoreError::Storage(_)
                | StoreError::HistoryUnavailable
                | StoreError::Stopped),
            ) => {
                return Err(error.into());
            }
        };
        Ok(Snapshot {
            stale,
            ..self.local_snapshot()
        })
    }

    /// Waits until this head has applied an entry after the snapshot, or until the deadline.
    pub(crate) async fn next_snapshot(
        &self,
        snapshot: &Snapshot,
        deadline: Instant,
    ) -> Result<Snapshot, Error> {
        let store = self.store();
        tokio::select! {
            () = self.stopping.cancelled() => return Err(StoreError::Stopped.into()),
            _ = timeout_at(deadline, store.wait_applied(snapshot.index)) => {}
        }
        Ok(Snapshot {
            stale: snapshot.stale,
            ..self.local_snapshot()
        })
    }

    pub(crate) async fn barrier(&self, within: Duration) -> Result<LogIndex, StoreError> {
        let store = self.store();
        timeout(within, store.barrier())
            .await
            .unwrap_or(Err(StoreError::NoLeader))
    }

    /// Checks that a quorum responds.
    pub(crate) async fn check_quorum(&self) -> Result<(), StoreError> {
        self.recent_quorum_check().await.result
    }

    /// True if no quorum has responded for [`BARRIER_TIMEOUT`]. Waits until that is known, so that
    /// an election or a busy leader gives users no warning.
    pub(crate) async fn is_stale(&self) -> bool {
        let deadline = Instant::now() + BARRIER_TIMEOUT;
        loop {
            let check = self.recent_quorum_check().await;
            if check.result.is_ok() {
                return false;
            }
            let is_current = check.leader == self.store().leader();
            if check.at >= deadline || (is_current && check.at >= check.since + BARRIER_TIMEOUT) {
                return true;
            }
            tokio::time::sleep_until(check.at + READY_CACHE_TTL).await;
        }
    }

    /// A check is cached for [`READY_CACHE_TTL`], so that frequent probes cost nothing, but not
    /// beyond an election.
    async fn recent_quorum_check(&self) -> QuorumCheck {
        let mut cached = self.last_quorum_check.lock().await;
        let leader = self.store().leader();
        let last = cached.clone().filter(|last| last.leader == leader);
        if let Some(last) = &last
            && last.at.elapsed() < READY_CACHE_TTL
        {
            return last.clone();
        }
        let began = Instant::now();
        let result = self.barrier(READY_TIMEOUT).await.map(drop);
        let applied = self.store().applied();
        let since = last
            .filter(|last| last.result.is_ok() == result.is_ok() && last.applied == applied)
            .map_or(began, |last| last.since);
        cached
            .insert(QuorumCheck {
                at: Instant::now(),
                leader,
                applied,
                result,
                since,
            })
            .clone()
    }

    /// The precondition that a record does not change. This is a linearizable read: with a stale
    /// record, clients would overwrite newer changes.
    pub(crate) async fn precondition(&self, key: RecordKey) -> Result<Precondition, Error> {
        let record = self
            .linearizable_snapshot()
            .await?
            .data
            .compared_record(&key);
        Ok(Precondition { key, record })
    }

    /// Proposes a command of this head, which has no caller.
    pub(crate) async fn propose_internal(&self, command: Command) -> Result<CommitResult, Error> {
        let store = self.store();
        let applied = timeout(PROPOSE_TIMEOUT, store.propose(command)).await;
        applied
            .unwrap_or(Err(StoreError::OutcomeUnknown))
            .map_err(Error::from)
    }

    /// The state that includes a committed command.
    pub(crate) async fn read_applied(&self, committed: CommitResult) -> Result<Arc<State>, Error> {
        if self.applied(committed).await? {
            Ok(self.state())
        } else {
            Err(Error::not_yet_applied())
        }
    }

    /// Waits for a committed command. Returns true if this head has applied it.
    pub(crate) async fn applied(&self, committed: CommitResult) -> Result<bool, Error> {
        match committed.reply {
            Reply::Rejected(reason) => Err(reason.into()),
            Reply::Done
            | Reply::Submitted { .. }
            | Reply::Cancelled(_)
            | Reply::Planned { .. }
            | Reply::Joined(_)
            | Reply::Expired(_)
            | Reply::Updated(_) => Ok(self.wait_applied(committed.index).await),
        }
    }

    /// Waits for a limited time until this head has applied an entry. Returns false on timeout.
    pub(crate) async fn wait_applied(&self, index: LogIndex) -> bool {
        let store = self.store();
        let before = LogIndex(index.0.saturating_sub(1));
        let reached = store.applied() >= index;
        reached
            || timeout(APPLY_TIMEOUT, store.wait_applied(before))
                .await
                .is_ok()
    }
}

impl Deref for Service {
    type Target = Inner;

    fn deref(&self) -> &Inner {
        &self.0
    }
}

impl<T> Snapshot<T> {
    /// Data that was derived from this snapshot.
    pub(crate) fn with<U>(&self, data: U) -> Snapshot<U> {
        let index = self.index;
        let stale = self.stale;
        Snapshot { data, index, stale }
    }
}

impl<T: Serialize> IntoResponse for Snapshot<T> {
    /// Adds headers with the log index of the data, and whether it is stale.
    fn into_response(self) -> Response {
        let index = HeaderName::from_static("godocker-index");
        let mut headers = vec![(index, HeaderValue::from(self.index.0))];
        if self.stale {
            let stale = HeaderName::from_static("godocker-stale");
            headers.push((stale, HeaderValue::from_static("true")));
        }
        (AppendHeaders(headers), Json(self.data)).into_response()
    }
}

impl<T: Serialize> IntoResponse for Stored<T> {
    /// 201 if the object was created, 200 if it was updated.
    fn into_response(self) -> Response {
        let status = if self.is_new {
            StatusCode::CREATED
        } else {
            StatusCode::OK
        };
        (status, Json(self.object)).into_response()
    }
}

impl JobSessions {
    /// Number of sessions that have ended, by reason.
    pub(crate) fn ended(&self) -> MutexGuard<'_, BTreeMap<EndReason, u64>> {
        self.ended.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for a limited time until all sessions of a stopping head have ended.
    pub(crate) async fn wait_ended(&self) {
        self.tasks.close();
        let _ = timeout(SHUTDOWN_TIMEOUT, self.tasks.wait()).await;
    }
}
