//! Server side of joining: admits nodes with a valid join token.
//!
//! Callers are unauthenticated. A connection therefore counts only once its request has arrived,
//! and the token is checked against this head's state before anything is proposed: a caller without
//! a valid token cannot write to the Raft log.

use std::sync::Arc;
use std::time::Duration;

use head::head_addresses;
use model::command::RedeemJoinToken;
use model::nodes::NodeRole;
use model::store::ReplicatedStore;
use model::users::TokenId;
use model::{Command, NodeId, Rejection, Reply};
use serde::Serialize;
use serde::de::DeserializeOwned;
use sha2::{Digest, Sha256};
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;
use transport::authz::Authorize;
use transport::message::{JoinAccepted, JoinRequest, JoinResponse};
use transport::tls::Ca;
use transport::{Connection, Stream, TransportError};

use crate::bootstrap::{JOIN_TIMEOUT, rejection_message};

/// Maximum number of nodes with a valid token that are admitted concurrently.
const ADMISSIONS_MAX: usize = 16;
/// Maximum number of other requests that are rechecked concurrently against the leader's state.
const LOOKUPS_MAX: usize = 1;
/// Delay before such a request is rejected: limits the rate of guesses.
const REJECT_DELAY: Duration = Duration::from_millis(50);
/// Timeout for receiving the request, and for the caller to read the response.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// Join service of a head.
pub(crate) struct Joins {
    log: Arc<dyn ReplicatedStore>,
    ca: watch::Receiver<Arc<Ca>>,
    admissions: Semaphore,
    lookups: Semaphore,
}

impl Joins {
    pub(crate) fn new(log: Arc<dyn ReplicatedStore>, ca: watch::Receiver<Arc<Ca>>) -> Joins {
        Joins {
            log,
            ca,
            admissions: Semaphore::new(ADMISSIONS_MAX),
            lookups: Semaphore::new(LOOKUPS_MAX),
        }
    }

    /// Handles one request on a connection of the join protocol.
    pub(crate) async fn serve(&self, connection: Connection) {
        let Ok(Ok((request, stream))) = timeout(REQUEST_TIMEOUT, receive(&connection)).await else {
            connection.close("no join request received");
            return;
        };
        let served = async {
            let response = self.handle(&request).await;
            respond(&connection, stream, &response).await
        };
        if let Ok(Err(error)) = timeout(JOIN_TIMEOUT, served).await {
            tracing::debug!(%error, "join request aborted");
        }
        connection.close("join finished");
    }

    async fn handle(&self, request: &JoinRequest) -> JoinResponse {
        let key_hash = match transport::tls::request_key_hash(&request.request_pem) {
            Ok(hash) => hash,
            Err(error) => return JoinResponse::Rejected(format!("certificate request: {error}")),
        };
        let redeem = RedeemJoinToken {
            id: TokenId(request.token.clone()),
            hash: Sha256::digest(request.secret.as_bytes()).into(),
            key_hash,
            name: request.name.clone(),
            info: request.info.clone(),
        };
        let joined = match self.check(&redeem).await {
            Ok(joined) => joined,
            Err(response) => return *response,
        };
        let _permit = self.admissions.acquire().await;
        if let Some(node) = joined {
            return self.accept(request, node).await;
        }
        match self.log.propose(Command::RedeemJoinToken(redeem)).await {
            Err(error) => JoinResponse::Retry(error.to_string()),
            Ok(applied) => match applied.reply {
                Reply::Joined(node) => self.accept(request, node).await,
                Reply::Rejected(reason) => JoinResponse::Rejected(rejection_message(&reason)),
                Reply::Done
                | Reply::Submitted { .. }
                | Reply::Cancelled(_)
                | Reply::Planned { .. }
                | Reply::Expired(_)
                | Reply::Updated(_) => JoinResponse::Retry("unexpected reply".into()),
            },
        }
    }

    /// Checks a request against the local state; see [`model::State::check_join`].
    async fn check(&self, redeem: &RedeemJoinToken) -> Result<Option<NodeId>, Box<JoinResponse>> {
        let check = || {
            let state = self.log.read();
            let joined = state.check_join(redeem, state.now())?;
            match (redeem.info.cluster_versions).incompatibility(state.meta().version) {
                Some(what) => Err(Rejection::FailedPrecondition { what }),
                None => Ok(joined),
            }
        };
        if let Ok(joined) = check() {
            return Ok(joined);
        }
        // The token may be newer than the last entry applied here.
        let _permit = self.lookups.acquire().await;
        let barrier = self.log.barrier().await;
        barrier.map_err(|error| JoinResponse::Retry(error.to_string()))?;
        let checked = check();
        if checked.is_err() {
            tokio::time::sleep(REJECT_DELAY).await;
        }
        Ok(checked.map_err(|reason| JoinResponse::Rejected(rejection_message(&reason)))?)
    }

    /// Issues the node's certificate.
    async fn accept(&self, request: &JoinRequest, node: NodeId) -> JoinResponse {
        // The leader may have applied the admission first; after the barrier it is visible here.
        if let Err(error) = self.log.barrier().await {
            return JoinResponse::Retry(error.to_string());
        }
        let (state, ca) = (self.log.read(), self.ca.borrow().clone());
        if ca.is_outdated() {
            return JoinResponse::Retry("this head has not yet received the new CA".into());
        }
        let Some(record) = state.node(node) else {
            return JoinResponse::Retry("the node is not known to this head yet".into());
        };
        let head = record.role == NodeRole::Head;
        let signed = ca.sign(
            &request.request_pem,
            node,
            record.role,
            &request.names,
            state.authority().lifetime,
        );
        match signed {
            Err(error) => JoinResponse::Rejected(format!("certificate request: {error}")),
            Ok(certificate_pem) => JoinResponse::Accepted(JoinAccepted {
                cluster: state.meta().cluster,
                node,
                head,
                certificate_pem,
                ca_pem: ca.cert_pem(),
                ca_key_pem: head.then(|| ca.key_pem()),
                heads: head_addresses(&state),
            }),
        }
    }
}

/// Receives the one request of a connection.
pub(super) async fn receive<T: DeserializeOwned + Authorize>(
    connection: &Connection,
) -> Result<(T, Stream), TransportError> {
    let mut stream = connection.accept().await?;
    let request = stream.receiver.receive_authorized::<T>().await?;
    let request = request.ok_or_else(|| TransportError::Closed("no request".into()))?;
    Ok((request, stream))
}

/// Sends the response, and waits until the caller has read it.
pub(super) async fn respond(
    connection: &Connection,
    mut stream: Stream,
    response: &(impl Serialize + Sync),
) -> Result<(), TransportError> {
    stream.sender.send(response).await?;
    stream.sender.finish()?;
    // After the timeout the connection is closed, and the response is lost.
    let _ = timeout(REQUEST_TIMEOUT, connection.closed()).await;
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]

    use std::collections::BTreeMap;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use model::cluster::policy::Timeouts;
    use model::command::{CreateJoinToken, InitCluster};
    use model::history::PurgedJob;
    use model::history::accounting::{UsageQuery, UsageTotals};
    use model::jobs::FinishedJob;
    use model::jobs::task::FinishedTask;
    use model::nodes::NodeInfo;
    use model::store::{
        AuditPage, AuditQuery, CommitResult, FinishedJobPage, FinishedJobQuery, StoreError,
    };
    use model::{ClusterId, EntryMeta, EventBatch, JobId, LogIndex, State, TaskId, Timestamp};
    use transport::tls::NodeKey;

    use super::*;

    /// A store that counts proposals and commits none.
    struct CountingStore {
        state: Arc<State>,
        proposed: AtomicUsize,
    }

    #[async_trait::async_trait]
    impl ReplicatedStore for CountingStore {
        async fn propose(&self, _: Command) -> Result<CommitResult, StoreError> {
            self.proposed.fetch_add(1, Ordering::Relaxed);
            Err(StoreError::NoLeader)
        }

        fn read(&self) -> Arc<State> {
            self.state.clone()
        }

        fn applied(&self) -> LogIndex {
            LogIndex(2)
        }

        async fn barrier(&self) -> Result<LogIndex, StoreError> {
            Ok(LogIndex(2))
        }

        async fn wait_applied(&self, _: LogIndex) -> LogIndex {
            std::future::pending().await
        }

        async fn finished_job(&self, _: JobId) -> Result<Option<FinishedJob>, StoreError> {
            Err(StoreError::Stopped)
        }

        async fn purged_job(&self, _: JobId) -> Result<Option<PurgedJob>, StoreError> {
            Err(StoreError::Stopped)
        }

        async fn finished_task(&self, _: TaskId) -> Result<Option<FinishedTask>, StoreError> {
            Err(StoreError::Stopped)
        }

        async fn finished_jobs(&self, _: FinishedJobQuery) -> Result<FinishedJobPage, StoreError> {
            Err(StoreError::Stopped)
        }

        async fn events(
            &self,
            _: LogIndex,
            _: usize,
        ) -> Result<Option<Vec<EventBatch>>, StoreError> {
            Err(StoreError::Stopped)
        }

        async fn usage(&self, _: UsageQuery) -> Result<BTreeMap<String, UsageTotals>, StoreError> {
            Err(StoreError::Stopped)
        }

        async fn audit(&self, _: AuditQuery) -> Result<AuditPage, StoreError> {
            Err(StoreError::Stopped)
        }

        fn leader(&self) -> Option<NodeId> {
            None
        }
    }

    /// A cluster with the join token `t`, whose secret is `secret`.
    fn cluster() -> State {
        let mut state = State::default();
        let first = Command::InitCluster(InitCluster {
            cluster: ClusterId([7; 16]),
            name: "test".into(),
            head_name: "h1".into(),
            head_key: [1; 32],
            head_info: NodeInfo::default(),
            admin: "root".into(),
            admin_password: String::new(),
            timeouts: Timeouts::default(),
        });
        let token = Command::CreateJoinToken(CreateJoinToken {
            id: TokenId("t".into()),
            hash: Sha256::digest(b"secret").into(),
            role: NodeRole::Worker,
            by: "root".into(),
            expires_at: Timestamp(1_000),
        });
        for (index, command) in (1..).map(LogIndex).zip([first, token]) {
            let time = Timestamp(10);
            state.apply(EntryMeta { index, time }, command);
        }
        state
    }

    #[tokio::test]
    async fn only_valid_tokens_write_to_the_raft_log() {
        let log = Arc::new(CountingStore {
            state: Arc::new(cluster()),
            proposed: AtomicUsize::new(0),
        });
        let ca = Ca::create(ClusterId([7; 16])).unwrap();
        let joins = Joins::new(log.clone(), watch::channel(Arc::new(ca)).1);
        let request = |token: &str, secret: &str, name: &str| JoinRequest {
            token: token.into(),
            secret: secret.into(),
            name: name.into(),
            request_pem: NodeKey::generate().unwrap().csr_pem().unwrap(),
            names: Vec::new(),
            info: NodeInfo::default(),
        };
        let mut oversized = request("t", "secret", "n1");
        oversized.info.version = "x".repeat(100_000);
        let mut too_new = request("t", "secret", "n1");
        too_new.info.cluster_versions.oldest = u8::MAX;
        let rejected = [
            too_new,
            request("nobody's", "secret", "n1"),
            request("t", "guessed", "n1"),
            request("t", "secret", "h1"),
            request("t", "secret", &"x".repeat(100_000)),
            oversized,
        ];
        for request in rejected {
            let response = joins.handle(&request).await;
            assert!(
                matches!(response, JoinResponse::Rejected(_)),
                "{response:?}"
            );
        }
        assert_eq!(log.proposed.load(Ordering::Relaxed), 0);
        let response = joins.handle(&request("t", "secret", "n1")).await;
        assert!(matches!(response, JoinResponse::Retry(_)), "{response:?}");
        assert_eq!(log.proposed.load(Ordering::Relaxed), 1);
    }
}
