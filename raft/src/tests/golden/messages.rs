//! Golden samples of all messages between heads.

use bytes::Bytes;
use model::Reply;
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest, VoteResponse};

use super::frame::framed;
use super::harness::{Samples, variants};
use super::{entries, golden, log_id, membership};
use crate::layout;
use crate::network::message::{
    PeerHello, PeerHelloAck, ProposeResponse, ReadIndexResponse, Request,
};
use crate::network::rpc::{self, AppendError, AppendResponse as Appended, TransferError};
use crate::snapshot::transfer::{Chunk, FileInfo};
use crate::types::{Blob, SnapshotMeta, StoredMembership, TypeConfig, Vote};

const FENCE: model::cluster::recovery::Fence = model::cluster::recovery::Fence {
    index: model::LogIndex(300),
    head: model::NodeId(17),
};

fn vote() -> Vote {
    Vote::new_committed(7, 17)
}

fn append() -> rpc::AppendRequest {
    rpc::AppendRequest::from(&AppendEntriesRequest {
        vote: vote(),
        prev_log_id: Some(log_id(3, 299)),
        entries: entries(),
        leader_commit: Some(log_id(3, 298)),
    })
}

fn vote_request() -> rpc::VoteRequest {
    rpc::VoteRequest::from(VoteRequest {
        leadership_transfer_from: Some(vote()),
        ..VoteRequest::new(Vote::new(8, 17), Some(log_id(3, 300)))
    })
}

#[test]
fn message_encoding_matches_golden_files() {
    let mut samples = Samples::default();
    requests(&mut samples);
    responses(&mut samples);
    openraft_responses(&mut samples);
    samples.check(&golden(), "messages");
}

fn requests(samples: &mut Samples) {
    let hello = PeerHello {
        node: 17,
        incarnation: [7; 16],
        known: Some([8; 16]),
    };
    let meta = SnapshotMeta {
        last_log_id: Some(log_id(3, 300)),
        last_membership: StoredMembership::new(Some(log_id(1, 2)), membership()),
    };
    let file = FileInfo {
        name: "000012.sst".into(),
        bytes: 70_000,
    };
    let requests = [
        Request::Hello(hello),
        Request::Append(append()),
        Request::StreamAppend,
        Request::Vote(vote_request()),
        Request::PreVote(vote_request()),
        Request::TransferLeader(TransferLeaderRequest::new(vote(), 1, Some(log_id(3, 300))).into()),
        Request::Snapshot {
            vote: vote().into(),
            meta: meta.into(),
            id: String::new(),
            files: vec![file],
        },
        Request::Propose(Blob(Bytes::from_static(&[1, 20]))),
        Request::ReadIndex,
        Request::Clock,
        Request::Segment(300),
        Request::MissingSegments(300),
        Request::Fence(Some(FENCE)),
    ];
    let all = variants!(Request: Hello, Append, StreamAppend, Vote, PreVote, TransferLeader,
        Snapshot, Propose, ReadIndex, Clock, Segment, MissingSegments, Fence);
    samples.put_all(all, &requests, &framed());
    samples.put("append", &append(), &framed());
    let chunk = Chunk {
        file: 2,
        offset: 1 << 20,
        checksum: 0xdead_beef,
        bytes: Blob(Bytes::from_static(b"bytes")),
    };
    samples.put("chunk", &chunk, &framed());
}

fn responses(samples: &mut Samples) {
    let acks = [
        PeerHelloAck::Accepted {
            incarnation: [7; 16],
            version: 2,
        },
        PeerHelloAck::IdentityConflict,
        PeerHelloAck::Fenced(FENCE),
    ];
    samples.put_all(
        variants!(PeerHelloAck: Accepted, IdentityConflict, Fenced),
        &acks,
        &framed(),
    );
    let proposed = [
        ProposeResponse::Applied {
            index: 300,
            reply: Reply::Done,
        },
        ProposeResponse::NotLeader,
        ProposeResponse::Overloaded,
        ProposeResponse::NoSpace,
        ProposeResponse::OutcomeUnknown,
    ];
    let all = variants!(ProposeResponse: Applied, NotLeader, Overloaded, NoSpace, OutcomeUnknown);
    samples.put_all(all, &proposed, &framed());
    let indexes = [ReadIndexResponse::Index(300), ReadIndexResponse::NotLeader];
    samples.put_all(
        variants!(ReadIndexResponse: Index, NotLeader),
        &indexes,
        &framed(),
    );
}

fn openraft_responses(samples: &mut Samples) {
    let appended = [
        Appended::Success,
        Appended::PartialSuccess(Some(log_id(3, 299).into())),
        Appended::Conflict,
        Appended::HigherVote(vote().into()),
    ];
    let all = variants!(Appended: Success, PartialSuccess, Conflict, HigherVote);
    samples.put_all(all, &appended, &framed());
    let rejected = [
        AppendError::Conflict(log_id(3, 299).into()),
        AppendError::HigherVote(vote().into()),
    ];
    samples.put_all(
        variants!(AppendError: Conflict, HigherVote),
        &rejected,
        &framed(),
    );
    let streamed: rpc::StreamResponse = Ok(Some(log_id(3, 300).into()));
    samples.put("streamed", &streamed, &framed());
    let streamed: rpc::StreamResponse = Err(AppendError::HigherVote(vote().into()));
    samples.put("streamed.rejected", &streamed, &framed());
    let voted: VoteResponse<TypeConfig> = VoteResponse::new(vote(), Some(log_id(3, 300)), true);
    samples.put("voted", &rpc::VoteResponse::from(voted), &framed());
    let transferred: rpc::TransferResponse = Ok(());
    samples.put("transferred", &transferred, &framed());
    let not = [
        TransferError::VoteChanged {
            expected: vote().into(),
            actual: Vote::new(8, 1).into(),
        },
        TransferError::LogNotFlushed {
            expected: Some(log_id(3, 300).into()),
            actual: None,
        },
    ];
    samples.put_all(
        variants!(TransferError: VoteChanged, LogNotFlushed),
        &not,
        &framed(),
    );
    let installed = layout::Vote::from(vote());
    samples.put("installed", &installed, &framed());
}
