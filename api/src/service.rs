//! What a caller can do, whatever the protocol. Front ends such as [`crate::v1`] authenticate a
//! [`Caller`](caller::Caller), call its methods, and convert the results to responses.
//!
//! Operations take and return types of the REST API, or fail with an [`Error`]. Reads check the
//! scope and role of the caller; those of changes are checked when their command is applied.
//!
//! Changes return once a quorum has committed them and this head has applied them. Reads use the
//! local state of this head unless the operation says otherwise.

pub(crate) mod blocking;
mod ca;
pub(crate) mod caller;
pub(crate) mod convert;
pub(crate) mod error;
pub(crate) mod pool;

mod audit_buffer;
mod command_rate;
mod concurrency;
mod identity_clients;
mod simulation_limits;
mod throttle;

pub(crate) mod audit;
pub(crate) mod events;
pub(crate) mod files;
pub(crate) mod health;
pub(crate) mod logs;
pub(crate) mod sessions;

mod accounts;
mod auth;
mod choices;
mod cluster;
mod file_changes;
mod identity_providers;
mod import;
mod job_counts;
mod job_list;
mod job_record;
pub(crate) mod job_search;
mod job_specs;
pub(crate) mod job_stream;
mod job_updates;
mod jobs;
mod join_tokens;
pub(crate) mod key_login;
mod keys;
mod login;
mod login_code;
mod nodes;
mod overview;
mod pagination;
mod parents;
mod policy;
mod priority;
mod projects;
mod purged;
mod queues;
mod raft;
mod reservations;
mod results;
mod secrets;
mod snapshots;
mod submit;
mod templates;
mod tokens;
mod top;
mod upgrade;
mod usage;
mod usage_series;
mod users;
mod volumes;
mod why;

use std::ops::Deref;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use model::command::{Command, Precondition, Reply};
use model::store::{CommitResult, ReplicatedStore, StoreError};
use model::{LogIndex, NodeId, RecordKey, State, Timestamp};
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

use self::audit_buffer::AuditBuffer;
use self::command_rate::CommandRate;
use self::concurrency::ConcurrencyLimits;
use self::error::Error;
use self::identity_clients::IdentityClients;
use self::sessions::JobSessions;
use self::simulation_limits::SimulationLimits;
use self::throttle::LoginThrottle;
use crate::backend::Backend;
use crate::limits::{
    APPLY_TIMEOUT, BARRIER_TIMEOUT, PROPOSE_TIMEOUT, READY_CACHE_TTL, READY_TIMEOUT,
};

/// The service of one head. Clones share its state.
#[derive(Clone)]
pub(crate) struct Service(Arc<Inner>);

pub(crate) struct Inner {
    backend: Arc<dyn Backend>,
    concurrency: ConcurrencyLimits,
    pub(crate) sessions: JobSessions,
    simulations: SimulationLimits,
    throttle: Mutex<LoginThrottle>,
    command_rate: CommandRate,
    audit_buffer: AuditBuffer,
    identity_clients: IdentityClients,
    ssh_host_key: OnceLock<Option<ssh_key::PrivateKey>>,
    last_quorum_check: tokio::sync::Mutex<Option<QuorumCheck>>,
    hourly_usage: tokio::sync::Mutex<overview::HourlyUsage>,
    stopping: CancellationToken,
}

#[derive(Clone)]
struct QuorumCheck {
    at: Instant,
    /// The leader when the check began.
    leader: Option<NodeId>,
    result: Result<(), StoreError>,
    /// Since when frequent checks with this leader have had this result.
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

impl Deref for Service {
    type Target = Inner;

    fn deref(&self) -> &Inner {
        &self.0
    }
}

impl<T> Snapshot<T> {
    /// Data that was derived from this snapshot.
    fn with<U>(&self, data: U) -> Snapshot<U> {
        let (index, stale) = (self.index, self.stale);
        Snapshot { data, index, stale }
    }
}

impl Service {
    /// Creates the service. Its streams end when `stopping` is cancelled.
    pub(crate) fn new(backend: Arc<dyn Backend>, stopping: CancellationToken) -> Service {
        Service(Arc::new(Inner {
            backend,
            concurrency: ConcurrencyLimits::default(),
            sessions: JobSessions::default(),
            simulations: SimulationLimits::default(),
            throttle: Mutex::default(),
            command_rate: CommandRate::default(),
            audit_buffer: AuditBuffer::default(),
            identity_clients: IdentityClients::default(),
            ssh_host_key: OnceLock::new(),
            last_quorum_check: tokio::sync::Mutex::default(),
            hourly_usage: tokio::sync::Mutex::default(),
            stopping,
        }))
    }

    pub(crate) fn backend(&self) -> &dyn Backend {
        &*self.backend
    }

    /// Number of open streams and long polls, including file transfers.
    pub(crate) fn open_streams(&self) -> usize {
        self.concurrency.streams.in_use()
    }

    fn store(&self) -> Arc<dyn ReplicatedStore> {
        self.backend.store()
    }

    fn now(&self) -> Timestamp {
        self.backend.now()
    }

    /// The local state of this head, which may be stale.
    fn state(&self) -> Arc<State> {
        self.store().read()
    }

    /// The local state of this head, and its log index.
    fn local_snapshot(&self) -> Snapshot {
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
    async fn linearizable_snapshot(&self) -> Result<Snapshot, Error> {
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
    async fn next_snapshot(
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

    async fn barrier(&self, within: Duration) -> Result<LogIndex, StoreError> {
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
        let since = last
            .filter(|last| {
                last.result.is_ok() == result.is_ok() && began < last.at + BARRIER_TIMEOUT
            })
            .map_or(began, |last| last.since);
        cached
            .insert(QuorumCheck {
                at: Instant::now(),
                leader,
                result,
                since,
            })
            .clone()
    }

    /// The precondition that a record does not change. This is a linearizable read: with a stale
    /// record, clients would overwrite newer changes.
    pub(crate) async fn precondition(&self, key: RecordKey) -> Result<Precondition, Error> {
        let record = self.linearizable_snapshot().await?.data.record(&key);
        Ok(Precondition { key, record })
    }

    /// Proposes a command of this head, which has no caller.
    async fn propose_internal(&self, command: Command) -> Result<CommitResult, Error> {
        let store = self.store();
        let applied = timeout(PROPOSE_TIMEOUT, store.propose(command)).await;
        applied
            .unwrap_or(Err(StoreError::OutcomeUnknown))
            .map_err(Error::from)
    }

    /// The state that includes a committed command.
    async fn read_applied(&self, committed: CommitResult) -> Result<Arc<State>, Error> {
        if self.applied(committed).await? {
            Ok(self.state())
        } else {
            Err(Error::not_yet_applied())
        }
    }

    /// Waits for a committed command. Returns true if this head has applied it.
    async fn applied(&self, committed: CommitResult) -> Result<bool, Error> {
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
    async fn wait_applied(&self, index: LogIndex) -> bool {
        let (store, before) = (self.store(), LogIndex(index.0.saturating_sub(1)));
        let reached = store.applied() >= index;
        reached
            || timeout(APPLY_TIMEOUT, store.wait_applied(before))
                .await
                .is_ok()
    }
}
