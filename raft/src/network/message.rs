//! Messages of the raft protocol. Each stream begins with one [`Request`].

use model::Reply;
use model::cluster::recovery::Fence;
use serde::{Deserialize, Serialize};
use transport::Protocol;
use transport::authz::{Authorize, PeerRole};

use super::rpc::{AppendRequest, TransferRequest, VoteRequest};
use crate::layout::{Applied, Vote};
use crate::snapshot::transfer::FileInfo;
use crate::types::Blob;

/// The first message on a stream.
#[derive(Serialize, Deserialize)]
pub(crate) enum Request {
    /// Required on the first stream of a connection. Response: [`PeerHelloAck`].
    Hello(PeerHello),
    /// Response: `AppendResponse`.
    Append(AppendRequest),
    /// Followed by any number of `AppendRequest`; one `StreamResponse` for each, in order.
    StreamAppend,
    /// Response: `VoteResponse`.
    Vote(VoteRequest),
    /// Response: `VoteResponse`.
    PreVote(VoteRequest),
    /// Response: `TransferResponse`.
    TransferLeader(TransferRequest),
    /// Followed by `Chunk`s until the stream ends. Response: the receiver's vote, once installed.
    Snapshot {
        vote: Vote,
        meta: Applied,
        /// Always empty.
        id: String,
        files: Vec<FileInfo>,
    },
    /// A command for the leader, which does not forward it again. Response: [`ProposeResponse`].
    Propose(Blob),
    /// Requests the index that a linearizable read must wait for. Response: [`ReadIndexResponse`].
    ReadIndex,
    /// Response: the head's uncorrected wall clock, in milliseconds since 1970 (`u64`).
    Clock,
    /// Requests a segment of the history by number. Response: `Option<Blob>` with the encoded
    /// `(Checksums, Segment)`, if the head has it.
    Segment(u64),
    /// Response: the segments before this number that the head lacks (`Vec<Range<u64>>`).
    MissingSegments(u64),
    /// Replaces [`Request::Hello`], and ends the connection. Has the caller's fence, or none if it
    /// only looks for a running head. Response: `()`.
    Fence(Option<Fence>),
}

impl Authorize for Request {
    const PROTOCOL: Protocol = Protocol::Raft;

    fn sender(&self) -> PeerRole {
        match self {
            Request::Hello(_)
            | Request::Append(_)
            | Request::StreamAppend
            | Request::Vote(_)
            | Request::PreVote(_)
            | Request::TransferLeader(_)
            | Request::Snapshot { .. }
            | Request::Propose(_)
            | Request::ReadIndex
            | Request::Segment(_)
            | Request::MissingSegments(_)
            | Request::Fence(_)
            | Request::Clock => PeerRole::Head,
        }
    }
}

/// Identifies the caller and its data directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct PeerHello {
    pub(crate) node: u64,
    pub(crate) incarnation: [u8; 16],
    /// The callee's store incarnation as the caller knows it. The callee detects here that its data
    /// directory was replaced.
    pub(crate) known: Option<[u8; 16]>,
}

/// Response to [`PeerHello`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum PeerHelloAck {
    /// The callee's store incarnation and the newest cluster version that it supports.
    Accepted { incarnation: [u8; 16], version: u8 },
    /// The caller's node id is known with another data directory.
    IdentityConflict,
    /// A recovery has excluded the caller.
    Fenced(Fence),
}

/// Outcome of a forwarded command.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum ProposeResponse {
    Applied {
        index: u64,
        reply: Reply,
    },
    /// The receiver is not the leader; nothing was proposed.
    NotLeader,
    /// Too many commands in flight; nothing was proposed.
    Overloaded,
    /// The leader's disk is nearly full; nothing was proposed.
    NoSpace,
    OutcomeUnknown,
}

/// Response to [`Request::ReadIndex`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum ReadIndexResponse {
    /// The read must wait until this entry is applied.
    Index(u64),
    /// The receiver is not a leader with a quorum.
    NotLeader,
}
