//! Server side of the raft protocol: handles the requests of other heads.

use std::sync::Arc;

use futures_util::{StreamExt, stream};
use openraft::raft::AppendEntriesRequest;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use transport::{Connection, FrameReceiver, Protocol, Stream, TransportError};

use super::RaftNode;
use crate::error::io_error;
use crate::network::message::{PeerHello, PeerHelloAck, ReadIndexResponse, Request};
use crate::network::peers::Priority;
use crate::network::rpc;
use crate::snapshot::transfer::{Assembler, Chunk, FileInfo};
use crate::snapshot::{RaftSnapshot, Snapshot};
use crate::types::{SnapshotMeta, TypeConfig, Vote};
use crate::{layout, limits};

/// Serves a connection until it is closed or this head shuts down.
pub(crate) async fn serve(head: &RaftNode, connection: Connection) {
    if connection.protocol() != Protocol::Raft {
        connection.close("not the raft protocol");
        return;
    }
    let cancel = head.cancel();
    tokio::select! {
        result = serve_streams(head, &connection) => {
            if let Err(error) = result {
                tracing::debug!(%error, peer = ?connection.peer(), "peer connection closed");
            }
        }
        () = cancel.cancelled() => connection.close("shutting down"),
    }
}

async fn serve_streams(head: &RaftNode, connection: &Connection) -> Result<(), TransportError> {
    if !handshake(head, connection).await? {
        return Ok(());
    }
    let permits = Arc::new(Semaphore::new(limits::STREAMS_SERVED_MAX));
    let mut serving = JoinSet::new();
    loop {
        let shutting_down = || TransportError::Closed("shutting down".into());
        let permit = permits
            .clone()
            .acquire_owned()
            .await
            .map_err(|_| shutting_down())?;
        let stream = connection.accept().await?;
        while serving.try_join_next().is_some() {}
        let head = head.clone();
        serving.spawn(async move {
            if let Err(error) = handle(&head, stream).await {
                tracing::debug!(%error, "request of a peer failed");
            }
            drop(permit);
        });
    }
}

/// Accepts a head only with the store incarnation that it had when first seen.
async fn handshake(head: &RaftNode, connection: &Connection) -> Result<bool, TransportError> {
    let mut stream = connection.accept().await?;
    let request = stream.receiver.receive_authorized::<Request>().await?;
    if let Some(Request::Fence(fence)) = request {
        if let Some((sender, fence)) = connection.peer().map(|peer| peer.node).zip(fence) {
            head.obey(sender, fence);
        }
        return respond_last(stream, &()).await;
    }
    let Some(Request::Hello(PeerHello {
        node,
        incarnation,
        known: expected,
    })) = request
    else {
        return Err(TransportError::Malformed("the first request must be hello"));
    };
    if connection.peer().map(|peer| peer.node.0) != Some(node) {
        return Err(TransportError::Malformed(
            "the node id in hello does not match the certificate",
        ));
    }
    if let Some(fence) = head.fence().filter(|it| it.excludes(model::NodeId(node))) {
        tracing::warn!(node, "rejected a head from before the recovery");
        return respond_last(stream, &PeerHelloAck::Fenced(fence)).await;
    }
    let own = head.log().owner().incarnation;
    if expected.is_some_and(|expected| expected != own) {
        head.report_identity_conflict();
    }
    let known = head.log().is_known_incarnation(node, incarnation).await;
    let known = known.map_err(|error| TransportError::Closed(error.to_string()))?;
    let ack = if known {
        PeerHelloAck::Accepted {
            incarnation: own,
            version: head.supported_version(),
        }
    } else {
        tracing::error!(node, "rejected a head with a replaced data directory");
        PeerHelloAck::IdentityConflict
    };
    stream.sender.send(&ack).await?;
    stream.sender.finish()?;
    if !known {
        stream.sender.stopped().await;
    }
    Ok(known)
}

/// Sends the only response on a connection, and waits until the peer has received it.
async fn respond_last(
    mut stream: Stream,
    response: &(impl serde::Serialize + Sync),
) -> Result<bool, TransportError> {
    stream.sender.send(response).await?;
    stream.sender.finish()?;
    stream.sender.stopped().await;
    Ok(false)
}

async fn handle(head: &RaftNode, mut stream: Stream) -> Result<(), TransportError> {
    let Some(request) = stream.receiver.receive_authorized::<Request>().await? else {
        return Ok(());
    };
    let raft = head.raft();
    let sender = &mut stream.sender;
    match request {
        Request::Hello(_) => return Err(TransportError::Malformed("hello was sent twice")),
        Request::Fence(_) => return Err(TransportError::Malformed("a fence must be sent first")),
        Request::Append(request) => {
            let response = raft.append_entries(request.into()).await.map_err(closed)?;
            sender.send(&rpc::AppendResponse::from(response)).await?;
        }
        Request::StreamAppend => {
            let mut responses = Box::pin(raft.stream_append(requests(stream.receiver)));
            while let Some(response) = responses.next().await {
                let matched = response.map_err(closed)?.map(|last| last.map(Into::into));
                let response: rpc::StreamResponse = matched.map_err(Into::into);
                sender.send(&response).await?;
            }
        }
        Request::Vote(request) => {
            let request = request.received_at(head.metrics().vote);
            let response = raft.vote(request).await.map_err(closed)?;
            sender.send(&rpc::VoteResponse::from(response)).await?;
        }
        Request::PreVote(request) => {
            let request = request.received_at(head.metrics().vote);
            let response = raft.pre_vote(request).await.map_err(closed)?;
            sender.send(&rpc::VoteResponse::from(response)).await?;
        }
        Request::TransferLeader(_) if head.state_machine().unsupported().is_some() => {
            return Err(closed("this head does not support the cluster version"));
        }
        Request::TransferLeader(request) => {
            let handled = raft.handle_transfer_leader(request.into()).await;
            let response: rpc::TransferResponse = handled.map_err(closed)?.map_err(Into::into);
            sender.send(&response).await?;
        }
        Request::Snapshot {
            vote, meta, files, ..
        } => {
            let snapshot = receive(head, files, &mut stream.receiver).await?;
            let response = install(head, vote.into(), meta.into(), snapshot).await?;
            sender.send(&layout::Vote::from(response.vote)).await?;
        }
        Request::Propose(command) => {
            sender.send(&head.propose_locally(command.0).await).await?;
        }
        Request::ReadIndex => {
            let index = head.read_index().await;
            let response = index.map_or(ReadIndexResponse::NotLeader, ReadIndexResponse::Index);
            sender.send(&response).await?;
        }
        Request::Clock => sender.send(&head.env().now().0).await?,
        Request::Segment(number) => {
            sender.set_priority(Priority::Snapshot as i32)?;
            let segment = head.encoded_segment(number, sender.version()).await;
            sender.send(&segment).await?;
        }
        Request::MissingSegments(end) => {
            let ranges = head.state_machine().view().segments.missing_ranges(end);
            sender.send(&ranges).await?;
        }
    }
    sender.finish()
}

fn closed(error: impl std::fmt::Display) -> TransportError {
    TransportError::Closed(error.to_string())
}

/// The append requests on a stream, until it ends or a request is malformed.
fn requests(
    receiver: FrameReceiver,
) -> impl futures_util::Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + 'static {
    stream::unfold(receiver, |mut receiver| async move {
        match receiver.receive::<rpc::AppendRequest>().await {
            Ok(Some(request)) => Some((request.into(), receiver)),
            Ok(None) => None,
            Err(error) => {
                tracing::warn!(%error, "receiving entries from the leader failed");
                None
            }
        }
    })
}

/// Receives a snapshot durably into a new directory, one snapshot at a time.
async fn receive(
    head: &RaftNode,
    files: Vec<FileInfo>,
    receiver: &mut FrameReceiver,
) -> Result<Snapshot, TransportError> {
    let _permit = head
        .receiving()
        .try_acquire()
        .map_err(|_| closed("another snapshot is being received"))?;
    let snapshot = head
        .state_machine()
        .snapshots()
        .receive_into()
        .map_err(closed)?;
    let path = snapshot.path().to_owned();
    let env = head.env();
    let assembler = env.run(move || Assembler::new(&path, files));
    let mut assembler = assembler.await.map_err(closed)?;
    loop {
        let chunk =
            tokio::time::timeout(limits::SNAPSHOT_IDLE_TIMEOUT, receiver.receive::<Chunk>());
        let chunk = chunk
            .await
            .map_err(|_| closed("timed out waiting for a snapshot chunk"))??;
        let Some(chunk) = chunk else {
            break;
        };
        let write = move || assembler.write_chunk(&chunk).map(|()| assembler);
        assembler = env.run(write).await.map_err(closed)?;
    }
    let finished = env.run(move || assembler.finish()).await;
    finished.map_err(closed)?;
    Ok(snapshot)
}

async fn install(
    head: &RaftNode,
    vote: Vote,
    meta: SnapshotMeta,
    snapshot: Snapshot,
) -> Result<openraft::raft::SnapshotResponse<TypeConfig>, TransportError> {
    // Verify before openraft sees the snapshot: it relies on the announced metadata.
    let path = snapshot.path().to_owned();
    let verify = move || crate::state_machine::load::verify(&path).map_err(io_error);
    let actual = head.env().run(verify).await;
    let (actual, version) = actual.map_err(closed)?;
    if actual != meta {
        return Err(closed("the snapshot does not match its announced metadata"));
    }
    if version > head.supported_version() {
        return Err(closed(
            "this head does not support the snapshot's cluster version",
        ));
    }
    let built = RaftSnapshot { meta, snapshot };
    head.raft()
        .install_full_snapshot(vote, built)
        .await
        .map_err(closed)
}
