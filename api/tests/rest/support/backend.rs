//! A mock backend whose responses are set by the test.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, Mutex};

use api::Backend;
use api::backend::files::FileBackend;
use api::backend::files::{Backlog, Blobs, UploadBackend};
use api::backend::samples::{AttemptLocation, PointStream, SampleBackend};
use api::backend::sessions::{NodeSession, OpenSession, Output, SessionError, SessionInfo};
use api::backend::{
    BackendError, ClusterCa, Counters, LogRequest, LogResponse, LogStart, LogStream, RaftMember,
    RaftRole, RaftStatus,
};
use api_types::cluster::health::NodeDiagnostics;
use bytes::Bytes;
use futures_util::stream;
use model::files::upload::{Blob, Digest};
use model::id::FIRST_HEAD_ID;
use model::jobs::assignment::AttemptRef;
use model::jobs::attempt::Usage;
use model::jobs::usage_series::UsagePoint;
use model::nodes::NodeRole;
use model::store::ReplicatedStore;
use model::users::{TokenId, UserName};
use model::{AttemptId, LogIndex, NodeId, Timestamp};
use tokio::sync::mpsc;

use super::NOW;
use super::files::MockFiles;
use super::store::MemoryStore;

/// A year after [`NOW`].
pub const CA_EXPIRES_AT: Timestamp = Timestamp(NOW.0 + 365 * 86_400_000);

/// The request with its input, and the output.
pub type MockSession = (OpenSession, mpsc::Sender<Output>);

pub type ImageSizes = Vec<(String, u64)>;

pub struct MockBackend {
    store: Arc<MemoryStore>,
    /// The stdout of every attempt, or the error of reading it.
    pub output: Mutex<Result<Vec<u8>, BackendError>>,
    /// The stderr of every attempt, if it differs from `output`.
    pub stderr: Mutex<Option<Vec<u8>>>,
    pub files: MockFiles,
    /// The head whose history the others still need.
    pub history_source: Mutex<Option<NodeId>>,
    /// Segments of the history that this head has not fetched.
    pub missing_segments: Mutex<u64>,
    pub usage: Mutex<Result<Option<Usage>, BackendError>>,
    pub transfer: Mutex<Result<(), BackendError>>,
    pub counters: Mutex<Counters>,
    /// A live stdout stream, which replaces `output` for the next request.
    pub follow: Mutex<Option<mpsc::Receiver<Result<Bytes, BackendError>>>>,
    /// Receives the node's side of each session. Without it, the attempt is not running.
    pub sessions: Mutex<Option<mpsc::UnboundedSender<MockSession>>>,
    /// How the backend treats requests to nodes.
    pub mode: Mutex<BackendMode>,
    /// The current time. Changes only if a test sets it.
    pub now: Mutex<Timestamp>,
    pub is_clock_confirmed: Mutex<bool>,
    /// The images of the nodes that respond.
    pub images: Mutex<BTreeMap<NodeId, ImageSizes>>,
    /// The log requests received.
    pub requested: Mutex<Vec<LogRequest>>,
    /// The job owners of the usage requests received.
    pub usage_requests: Mutex<Vec<UserName>>,
}

/// How the backend treats requests to nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum BackendMode {
    #[default]
    Respond,
    Hang,
    Panic,
}

impl MockBackend {
    async fn hang_or_panic(&self) {
        let mode = *self.mode.lock().unwrap();
        match mode {
            BackendMode::Respond => {}
            BackendMode::Hang => std::future::pending().await,
            BackendMode::Panic => panic!("mock backend panic"),
        }
    }

    pub fn new(store: Arc<MemoryStore>) -> MockBackend {
        MockBackend {
            store,
            output: Mutex::new(Ok(Vec::new())),
            stderr: Mutex::default(),
            history_source: Mutex::default(),
            missing_segments: Mutex::default(),
            files: MockFiles::default(),
            usage: Mutex::new(Ok(None)),
            transfer: Mutex::new(Ok(())),
            counters: Mutex::default(),
            follow: Mutex::new(None),
            sessions: Mutex::default(),
            mode: Mutex::default(),
            now: Mutex::new(NOW),
            is_clock_confirmed: Mutex::new(true),
            images: Mutex::default(),
            requested: Mutex::default(),
            usage_requests: Mutex::default(),
        }
    }
}

#[async_trait::async_trait]
impl Backend for MockBackend {
    fn kept_stores(&self) -> api::backend::store::Stores {
        api::backend::store::Stores {
            heads: Arc::new(api::backend::store::Memory::default()),
            bucket: None,
        }
    }

    fn store(&self) -> Arc<dyn ReplicatedStore> {
        self.store.clone()
    }

    fn now(&self) -> Timestamp {
        *self.now.lock().unwrap()
    }

    async fn open_log(&self, request: LogRequest) -> Result<LogResponse, BackendError> {
        self.requested.lock().unwrap().push(request.clone());
        self.hang_or_panic().await;
        if let Some(receiver) = self.follow.lock().unwrap().take() {
            let next = |mut receiver: mpsc::Receiver<_>| async move {
                let chunk = receiver.recv().await?;
                Some((chunk, receiver))
            };
            let (offset, chunks) = (0, Box::pin(stream::unfold(receiver, next)));
            return Ok(LogResponse { offset, chunks });
        }
        let stdout = self.output.lock().unwrap().clone()?;
        let bytes = match request.stream {
            LogStream::Stdout => stdout,
            LogStream::Stderr => self.stderr.lock().unwrap().clone().unwrap_or(stdout),
        };
        let length = bytes.len() as u64;
        let offset = match request.position {
            LogStart::Offset(offset) => offset.min(length),
            LogStart::BeforeEnd(count) => length.saturating_sub(count),
        };
        let rest = bytes[usize::try_from(offset).unwrap()..].to_vec();
        let chunks: Vec<_> = rest
            .chunks(3)
            .map(|c| Ok(Bytes::copy_from_slice(c)))
            .collect();
        Ok(LogResponse {
            offset,
            chunks: Box::pin(stream::iter(chunks)),
        })
    }

    async fn open_session(&self, request: OpenSession) -> Result<NodeSession, SessionError> {
        let node = self.sessions.lock().unwrap().clone();
        let (sender, mut output) = mpsc::channel(1);
        let info = SessionInfo {
            attempt: request.attempt.to_string(),
            ..SessionInfo::default()
        };
        let node = node.ok_or(SessionError::NotRunning)?;
        node.send((request, sender)).unwrap();
        let output = Box::pin(stream::poll_fn(move |context| output.poll_recv(context)));
        Ok(NodeSession { info, output })
    }

    fn uploads(&self) -> &dyn UploadBackend {
        self
    }

    fn files(&self) -> &dyn FileBackend {
        &self.files
    }

    fn samples(&self) -> &dyn SampleBackend {
        self
    }

    async fn usage(
        &self,
        _: AttemptId,
        _: NodeId,
        owner: UserName,
    ) -> Result<Option<Usage>, BackendError> {
        self.usage_requests.lock().unwrap().push(owner);
        let usage = self.usage.lock().unwrap().clone();
        self.hang_or_panic().await;
        usage
    }

    async fn diagnostics(&self, _: NodeId) -> Result<NodeDiagnostics, BackendError> {
        Ok(NodeDiagnostics::default())
    }

    async fn images(&self, node: NodeId) -> Option<ImageSizes> {
        self.hang_or_panic().await;
        self.images.lock().unwrap().get(&node).cloned()
    }

    async fn check_clock(&self) -> bool {
        *self.is_clock_confirmed.lock().unwrap()
    }

    fn counters(&self) -> Counters {
        self.counters.lock().unwrap().clone()
    }

    async fn state_hash(&self) -> Result<(LogIndex, [u8; 32]), BackendError> {
        Ok((LogIndex(9), [0xab; 32]))
    }

    async fn save_snapshot(
        &self,
        _: String,
        _: bool,
    ) -> Result<api::backend::SnapshotStream, BackendError> {
        Ok(Box::pin(futures_util::stream::empty()))
    }

    fn raft_status(&self) -> RaftStatus {
        let member = RaftMember {
            node: FIRST_HEAD_ID,
            addr: "head1.lab:8444".into(),
            voter: true,
            matched: Some(9),
            lag: Some(0),
        };
        RaftStatus {
            node: FIRST_HEAD_ID,
            term: 3,
            leader: Some(FIRST_HEAD_ID),
            role: RaftRole::Leader,
            last_log: LogIndex(9),
            committed: LogIndex(9),
            applied: LogIndex(9),
            snapshot: None,
            millis_since_quorum_ack: Some(12),
            history_bytes: 4_096,
            missing_segments: *self.missing_segments.lock().unwrap(),
            members: vec![member],
        }
    }

    async fn is_history_source(&self, node: NodeId) -> bool {
        *self.history_source.lock().unwrap() == Some(node)
    }

    async fn transfer_leadership(&self, _: Option<NodeId>) -> Result<(), BackendError> {
        let result = self.transfer.lock().unwrap().clone();
        self.hang_or_panic().await;
        result
    }

    /// Inverts the bytes. Not secure, but shows that no secret is stored in plain text.
    fn encrypt(&self, secret: &[u8]) -> Option<Vec<u8>> {
        Some(secret.iter().map(|byte| !byte).collect())
    }

    fn encrypt_for(&self, context: &str, secret: &[u8]) -> Option<Vec<u8>> {
        let key = context.bytes().cycle();
        Some(secret.iter().zip(key).map(|(a, b)| !(a ^ b)).collect())
    }

    fn decrypt(&self, encrypted: &[u8]) -> Option<Vec<u8>> {
        Some(encrypted.iter().map(|byte| !byte).collect())
    }

    fn decrypt_for(&self, context: &str, encrypted: &[u8]) -> Option<Vec<u8>> {
        let key = context.bytes().cycle();
        Some(encrypted.iter().zip(key).map(|(a, b)| !a ^ b).collect())
    }

    fn identity_programs(&self) -> &Path {
        Path::new("/")
    }

    fn ssh_host_key(&self) -> Option<[u8; 32]> {
        Some([0xcd; 32])
    }

    fn cluster_ca(&self) -> ClusterCa {
        ClusterCa {
            pem: "-----BEGIN CERTIFICATE-----\n".into(),
            sha256: [0xab; 32],
            generation: 1,
            expires_at: CA_EXPIRES_AT,
        }
    }

    fn retired_cas(&self) -> Vec<[u8; 32]> {
        Vec::new()
    }

    fn create_ca(&self) -> Result<model::cluster::certificate::CaRotation, BackendError> {
        Ok(model::cluster::certificate::CaRotation {
            generation: 2,
            ..Default::default()
        })
    }

    fn is_connected_to(&self, _: NodeId) -> bool {
        true
    }

    fn encode_join_token(&self, id: &TokenId, secret: &str, role: NodeRole) -> String {
        format!("GOJ1-{}-{secret}-{role:?}", id.0)
    }
}

/// The sample of an attempt: it uses as many CPUs as its job ID says.
fn sample(attempt: AttemptId) -> UsagePoint {
    UsagePoint {
        length: model::Millis::seconds(1),
        cpu_micros: attempt.task.job.0 * 1_000_000,
        ..UsagePoint::default()
    }
}

#[async_trait::async_trait]
impl SampleBackend for MockBackend {
    async fn series(&self, at: AttemptLocation) -> Result<Vec<UsagePoint>, BackendError> {
        self.hang_or_panic().await;
        Ok(vec![sample(at.attempt)])
    }

    async fn follow(&self, at: AttemptLocation, _: UserName) -> Result<PointStream, BackendError> {
        let points = self.series(at).await?.into_iter().map(Ok);
        Ok(Box::pin(stream::iter(points)) as PointStream)
    }

    async fn latest(
        &self,
        _: NodeId,
        attempts: Vec<AttemptRef>,
    ) -> Result<Vec<Option<UsagePoint>>, BackendError> {
        self.hang_or_panic().await;
        Ok(attempts.iter().map(|it| Some(sample(it.attempt))).collect())
    }
}

#[async_trait::async_trait]
impl UploadBackend for MockBackend {
    async fn missing(&self, user: UserName, id: Digest) -> Result<Vec<Blob>, BackendError> {
        let state = self.store().read();
        let stored = self.files.blobs.lock().unwrap();
        let missing = state
            .uploads()
            .get(&user, id)
            .unwrap()
            .blobs()
            .filter(|blob| !stored.contains_key(&(user.clone(), *blob)))
            .collect();
        Ok(missing)
    }

    async fn write(&self, user: UserName, blob: Blob, content: Bytes) -> Result<(), BackendError> {
        self.files
            .blobs
            .lock()
            .unwrap()
            .insert((user, blob), content);
        Ok(())
    }

    async fn read(&self, user: UserName, blob: Blob) -> Result<Bytes, BackendError> {
        let content = self.files.blobs.lock().unwrap().get(&(user, blob)).cloned();
        content.ok_or(BackendError::Missing)
    }

    async fn backlog_of(&self, _: NodeId) -> Option<Backlog> {
        Some(self.counters.lock().unwrap().backlog)
    }

    /// The first head has all blobs, and the others have none.
    async fn only_on(&self, head: NodeId, _: BTreeSet<NodeId>) -> Blobs {
        let stored = self.files.blobs.lock().unwrap();

        stored
            .keys()
            .filter(|_| head == FIRST_HEAD_ID)
            .cloned()
            .collect()
    }
}
