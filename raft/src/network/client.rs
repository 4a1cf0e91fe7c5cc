//! Client side of the raft protocol: openraft's network traits.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{BasicNode, OptionalSend};
use serde::de::DeserializeOwned;
use tokio_util::task::AbortOnDropHandle;
use transport::{FrameReceiver, FrameSender, TransportError};

use super::message::Request;
use super::peers::{Peers, Priority, RpcError};
use super::rpc;
use crate::log_store::cache;
use crate::snapshot::transfer::{self, Chunk, Reader};
use crate::snapshot::{RaftSnapshot, Snapshot};
use crate::types::{TypeConfig, Vote};
use crate::{layout, limits};

type Appended = AppendResult<TypeConfig>;
type Rpc<T> = Result<T, RPCError<TypeConfig>>;

/// Creates the clients for openraft.
#[derive(Clone)]
pub(crate) struct Factory {
    pub(crate) peers: Arc<Peers>,
    pub(crate) heartbeat_timeout: Duration,
}

/// Client for one peer and one kind of traffic.
pub(crate) struct Client {
    peers: Arc<Peers>,
    node: u64,
    addr: String,
    priority: Priority,
    heartbeat_timeout: Duration,
    /// The stream on which the last heartbeat was accepted.
    heartbeats: Option<Heartbeats>,
}

/// A stream with at most one heartbeat that has no response.
struct Heartbeats(transport::Stream);

impl Factory {
    fn client(&self, node: u64, at: &BasicNode, priority: Priority) -> Client {
        Client {
            peers: self.peers.clone(),
            node,
            addr: at.addr.clone(),
            priority,
            heartbeat_timeout: self.heartbeat_timeout,
            heartbeats: None,
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Factory {
    type Network = Client;

    async fn new_client(&mut self, node: u64, at: &BasicNode) -> Client {
        self.client(node, at, Priority::Append)
    }

    async fn new_heartbeat_client(&mut self, node: u64, at: &BasicNode) -> Client {
        self.client(node, at, Priority::Heartbeat)
    }

    async fn new_snapshot_client(&mut self, node: u64, at: &BasicNode) -> Client {
        self.client(node, at, Priority::Snapshot)
    }
}

impl Client {
    async fn call<T: DeserializeOwned>(
        &self,
        priority: Priority,
        request: &Request,
        option: &RPCOption,
    ) -> Rpc<T> {
        let timeout = option.soft_ttl();
        let response = self
            .peers
            .call(self.node, &self.addr, priority, request, timeout)
            .await;
        response.map_err(|error| match error {
            RpcError::NotSent(error) => unreachable(error),
            RpcError::NoResponse(error) => network_error(error),
        })
    }

    /// Opens a stream and sends its first request.
    async fn open_stream(&self, request: &Request, timeout: Duration) -> Rpc<transport::Stream> {
        let connection = self.peers.connection(self.node, &self.addr, timeout).await;
        let connection = connection.map_err(unreachable)?;
        let open = async {
            let mut stream = connection.open().await?;
            stream.sender.set_priority(self.priority as i32)?;
            stream.sender.send(request).await?;
            Ok(stream)
        };
        match tokio::time::timeout(timeout, open).await {
            Ok(result) => result.map_err(network_error),
            Err(_) => Err(network_error(TransportError::Closed(
                "timed out opening a stream".into(),
            ))),
        }
    }

    /// Sends a heartbeat. They share a stream, because a new one wakes several tasks on both heads.
    /// Returns `None` if the response is overdue: openraft sends no further heartbeat until then.
    async fn send_heartbeat(&mut self, request: &rpc::AppendRequest) -> Option<Rpc<Appended>> {
        let deadline = tokio::time::Instant::now() + self.heartbeat_timeout;
        if let Some(stream) = self.heartbeats.take() {
            let sent = tokio::time::timeout_at(deadline, self.exchange(stream, request));
            // After an error, there may be a new connection.
            if let Ok(response) = sent.await.ok()? {
                return Some(Ok(response));
            }
        }
        let opened = self.open_stream(&Request::StreamAppend, self.heartbeat_timeout);
        let stream = match opened.await {
            Ok(stream) => Heartbeats(stream),
            Err(error) => return Some(Err(error)),
        };
        let sent = tokio::time::timeout_at(deadline, self.exchange(stream, request));
        Some(sent.await.ok()?.map_err(network_error))
    }

    /// Keeps the stream unless the peer ends it, which it does after a rejection.
    async fn exchange(
        &mut self,
        mut stream: Heartbeats,
        request: &rpc::AppendRequest,
    ) -> Result<Appended, TransportError> {
        stream.0.sender.send(request).await?;
        let response: Option<rpc::StreamResponse> = stream.0.receiver.receive().await?;
        let response = response.ok_or_else(|| TransportError::Closed("no response".into()))?;
        if response.is_ok() {
            self.heartbeats = Some(stream);
        }
        Ok(to_appended(response))
    }

    async fn send_snapshot(
        &self,
        vote: Vote,
        snapshot: RaftSnapshot,
    ) -> Rpc<SnapshotResponse<TypeConfig>> {
        let io_failed =
            |error: std::io::Error| network_error(TransportError::Closed(error.to_string()));
        let readable = self.peers.check_reads_state(self.node, &self.addr).await;
        readable.map_err(unreachable)?;
        // Not earlier: attempts to reach a head that is down must not postpone snapshots.
        let snapshots = self.peers.snapshots();
        let _transfer = snapshots.sending.begin();
        // The entries after it may have been purged while connecting. openraft tries again.
        if snapshots.newest().map(|(meta, _)| meta.last_log_id) > Some(snapshot.meta.last_log_id) {
            let outdated = TransportError::Closed("there is a newer snapshot".into());
            return Err(network_error(outdated));
        }
        let (sent, env) = (snapshot.snapshot.clone(), self.peers.env());
        let list = env.run(move || {
            sent.check()?;
            transfer::list(sent.path())
        });
        let files = list.await.map_err(io_failed)?;
        let mut reader = Reader::new(snapshot.snapshot.path(), files.clone());
        let request = Request::Snapshot {
            vote: vote.into(),
            meta: snapshot.meta.clone().into(),
            id: String::new(),
            files,
        };
        let mut stream = self
            .open_stream(&request, limits::SNAPSHOT_IDLE_TIMEOUT)
            .await?;
        loop {
            let read = env.run(move || {
                let chunk = reader.next_chunk()?;
                Ok((reader, chunk))
            });
            let (returned, chunk) = read.await.map_err(io_failed)?;
            reader = returned;
            let Some(chunk) = chunk else {
                break;
            };
            send_chunk(&mut stream.sender, &chunk)
                .await
                .map_err(network_error)?;
        }
        stream.sender.finish().map_err(network_error)?;
        let vote: Option<layout::Vote> = stream.receiver.receive().await.map_err(network_error)?;
        let refused = || TransportError::Closed("the peer did not install the snapshot".into());
        let vote = vote.ok_or_else(|| network_error(refused()))?;
        snapshots.sending.installed(self.node);
        Ok(SnapshotResponse::new(vote.into()))
    }
}

async fn send_chunk(sender: &mut FrameSender, chunk: &Chunk) -> Result<(), TransportError> {
    match tokio::time::timeout(limits::SNAPSHOT_IDLE_TIMEOUT, sender.send(chunk)).await {
        Ok(sent) => sent,
        Err(_) => Err(TransportError::Closed(
            "timed out sending a snapshot chunk".into(),
        )),
    }
}

impl RaftNetworkV2<TypeConfig> for Client {
    type SnapshotData = Snapshot;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<Appended> {
        let mut responses = self.stream_append(stream::iter([request]), option).await?;
        let ended = || network_error(TransportError::Closed("the peer did not respond".into()));
        responses.next().await.ok_or_else(ended)?
    }

    /// Pipelined: requests are sent without waiting for earlier responses.
    ///
    /// The timeout in the option is the heartbeat interval, which is too short for slow links.
    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Rpc<BoxStream<'s, Rpc<Appended>>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            if matches!(self.priority, Priority::Heartbeat) {
                let mut responses = Vec::new();
                while let Some(request) = input.next().await {
                    responses.extend(self.send_heartbeat(&(&request).into()).await);
                }
                return Ok(stream::iter(responses).boxed());
            }
            let stream = self
                .open_stream(&Request::StreamAppend, self.heartbeat_timeout)
                .await?;
            let unanswered = Arc::new(Unanswered::default());
            let sender_task = tokio::spawn(send_loop(
                self.node,
                input,
                stream.sender,
                unanswered.clone(),
            ));
            let responses = ResponseStream {
                receiver: stream.receiver,
                unanswered,
                late: false,
                _sender: AbortOnDropHandle::new(sender_task),
            };
            let responses = stream::unfold(Some(responses), |responses| async move {
                let mut responses = responses?;
                match responses.next().await {
                    Ok(Some(response)) => {
                        let rest = response.is_ok().then_some(responses);
                        Some((Ok(to_appended(response)), rest))
                    }
                    Ok(None) => None,
                    Err(error) => Some((Err(network_error(error)), None)),
                }
            });
            Ok(responses.boxed())
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<TypeConfig>> {
        let request = Request::Vote(request.into());
        let response: rpc::VoteResponse = self.call(Priority::Heartbeat, &request, &option).await?;
        Ok(response.into())
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<TypeConfig>> {
        let request = Request::PreVote(request.into());
        let response: rpc::VoteResponse = self.call(Priority::Heartbeat, &request, &option).await?;
        Ok(response.into())
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: RaftSnapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let send = tokio::time::timeout(option.soft_ttl(), self.send_snapshot(vote, snapshot));
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = send => match sent {
                Ok(Ok(response)) => Ok(response),
                Ok(Err(RPCError::Unreachable(error))) => Err(StreamingError::Unreachable(error)),
                Ok(Err(RPCError::Timeout(error))) => Err(StreamingError::Timeout(error)),
                Ok(Err(RPCError::Network(error))) => Err(StreamingError::Network(error)),
                Ok(Err(RPCError::RemoteError(error))) => {
                    Err(StreamingError::Network(NetworkError::from_string(error)))
                }
                Err(_) => Err(StreamingError::Network(NetworkError::from_string("timed out"))),
            },
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<TransferLeaderResponse<TypeConfig>> {
        let request = Request::TransferLeader(request.into());
        let response: rpc::TransferResponse =
            self.call(Priority::Heartbeat, &request, &option).await?;
        Ok(response.map_err(Into::into))
    }
}

impl Drop for Heartbeats {
    /// A reset would discard a heartbeat that is still on its way.
    fn drop(&mut self) {
        // An error means that it is closed already.
        let _ = self.0.sender.finish();
    }
}

/// Sends the queued requests. After a failure the response stream ends.
async fn send_loop<S>(node: u64, mut input: S, mut sender: FrameSender, unanswered: Arc<Unanswered>)
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin,
{
    while let Some(request) = input.next().await {
        unanswered.timeouts().push_back(response_timeout(&request));
        if let Err(error) = sender.send(&rpc::AppendRequest::from(&request)).await {
            tracing::warn!(node, %error, "replication to peer failed");
            return;
        }
    }
    if let Err(error) = sender.finish() {
        tracing::debug!(%error, "append stream closed");
    }
}

/// How long the response to a request may take once all earlier ones have theirs.
///
/// It includes the time to send the entries. A request that times out is sent again from its start,
/// so with a fixed timeout a large one would never cross a slow link.
fn response_timeout(request: &AppendEntriesRequest<TypeConfig>) -> Duration {
    let bytes: usize = request.entries.iter().map(cache::size).sum();
    let seconds = bytes / limits::APPEND_BYTES_PER_SECOND_MIN;
    limits::APPEND_TIMEOUT + Duration::from_secs(seconds as u64)
}

/// The timeouts of a stream's requests without a response, oldest first. Flow control limits their
/// number.
#[derive(Default)]
struct Unanswered(Mutex<VecDeque<Duration>>);

impl Unanswered {
    fn timeouts(&self) -> MutexGuard<'_, VecDeque<Duration>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct ResponseStream {
    receiver: FrameReceiver,
    unanswered: Arc<Unanswered>,
    /// True if the last response took longer than [`limits::APPEND_TIMEOUT`], and more are due.
    late: bool,
    _sender: AbortOnDropHandle<()>,
}

impl ResponseStream {
    /// The next response; an error if one is overdue, or the last one was late.
    ///
    /// openraft purges no entries that a running stream has yet to send, until it gets an error.
    /// A peer that is connected but does not respond delays the purge by one [`response_timeout`].
    async fn next(&mut self) -> Result<Option<rpc::StreamResponse>, TransportError> {
        if self.late {
            return Err(TransportError::Closed("the peer is slow".into()));
        }
        loop {
            let began = tokio::time::Instant::now();
            let oldest = self.unanswered.timeouts().front().copied();
            let timeout = oldest.unwrap_or(limits::APPEND_TIMEOUT);
            match tokio::time::timeout(timeout, self.receiver.receive()).await {
                Ok(response) => {
                    let slow = oldest.is_some() && began.elapsed() > limits::APPEND_TIMEOUT;
                    let mut timeouts = self.unanswered.timeouts();
                    timeouts.pop_front();
                    // A peer that has answered all requests holds back no entries.
                    self.late = slow && !timeouts.is_empty();
                    return response;
                }
                Err(_) if oldest.is_some() => {
                    return Err(TransportError::Closed(
                        "timed out waiting for a response".into(),
                    ));
                }
                Err(_) => {}
            }
        }
    }
}

fn to_appended(response: rpc::StreamResponse) -> Appended {
    let matched = response.map(|last| last.map(Into::into));
    matched.map_err(Into::into)
}

fn unreachable(error: TransportError) -> RPCError<TypeConfig> {
    RPCError::Unreachable(Unreachable::from_string(error))
}

fn network_error(error: TransportError) -> RPCError<TypeConfig> {
    RPCError::Network(NetworkError::from_string(error))
}
