//! The sent form of openraft's requests and responses. See [`crate::layout`].

use openraft::raft;
use serde::{Deserialize, Serialize};

use crate::layout::{Entry, LogId, Vote};
use crate::types::TypeConfig;

#[derive(Serialize, Deserialize)]
pub(crate) struct AppendRequest {
    vote: Vote,
    prev_log_id: Option<LogId>,
    entries: Vec<Entry>,
    leader_commit: Option<LogId>,
}

/// Response to a single [`AppendRequest`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum AppendResponse {
    Success,
    PartialSuccess(Option<LogId>),
    Conflict,
    HigherVote(Vote),
}

/// Response to an [`AppendRequest`] in a stream: the last entry that matches the leader's log.
pub(crate) type StreamResponse = Result<Option<LogId>, AppendError>;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum AppendError {
    Conflict(LogId),
    HigherVote(Vote),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct VoteRequest {
    vote: Vote,
    last_log_id: Option<LogId>,
    leadership_transfer: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct VoteResponse {
    vote: Vote,
    vote_granted: bool,
    last_log_id: Option<LogId>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct TransferRequest {
    leader: Vote,
    target: u64,
    last_log_id: Option<LogId>,
}

pub(crate) type TransferResponse = Result<(), TransferError>;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum TransferError {
    VoteChanged {
        expected: Vote,
        actual: Vote,
    },
    LogNotFlushed {
        expected: Option<LogId>,
        actual: Option<LogId>,
    },
}

impl From<&raft::AppendEntriesRequest<TypeConfig>> for AppendRequest {
    fn from(from: &raft::AppendEntriesRequest<TypeConfig>) -> Self {
        Self {
            vote: from.vote.into(),
            prev_log_id: from.prev_log_id.map(Into::into),
            entries: from.entries.iter().map(Into::into).collect(),
            leader_commit: from.leader_commit.map(Into::into),
        }
    }
}

impl From<AppendRequest> for raft::AppendEntriesRequest<TypeConfig> {
    fn from(from: AppendRequest) -> Self {
        Self {
            vote: from.vote.into(),
            prev_log_id: from.prev_log_id.map(Into::into),
            entries: from.entries.into_iter().map(Into::into).collect(),
            leader_commit: from.leader_commit.map(Into::into),
        }
    }
}

impl From<raft::AppendEntriesResponse<TypeConfig>> for AppendResponse {
    fn from(from: raft::AppendEntriesResponse<TypeConfig>) -> Self {
        match from {
            raft::AppendEntriesResponse::Success => Self::Success,
            raft::AppendEntriesResponse::PartialSuccess(last) => {
                Self::PartialSuccess(last.map(Into::into))
            }
            raft::AppendEntriesResponse::Conflict => Self::Conflict,
            raft::AppendEntriesResponse::HigherVote(vote) => Self::HigherVote(vote.into()),
        }
    }
}

impl From<AppendResponse> for raft::AppendEntriesResponse<TypeConfig> {
    fn from(from: AppendResponse) -> Self {
        match from {
            AppendResponse::Success => Self::Success,
            AppendResponse::PartialSuccess(last) => Self::PartialSuccess(last.map(Into::into)),
            AppendResponse::Conflict => Self::Conflict,
            AppendResponse::HigherVote(vote) => Self::HigherVote(vote.into()),
        }
    }
}

impl From<raft::StreamAppendError<TypeConfig>> for AppendError {
    fn from(from: raft::StreamAppendError<TypeConfig>) -> Self {
        match from {
            raft::StreamAppendError::Conflict(at) => Self::Conflict(at.into()),
            raft::StreamAppendError::HigherVote(vote) => Self::HigherVote(vote.into()),
        }
    }
}

impl From<AppendError> for raft::StreamAppendError<TypeConfig> {
    fn from(from: AppendError) -> Self {
        match from {
            AppendError::Conflict(at) => Self::Conflict(at.into()),
            AppendError::HigherVote(vote) => Self::HigherVote(vote.into()),
        }
    }
}

impl From<raft::VoteRequest<TypeConfig>> for VoteRequest {
    fn from(from: raft::VoteRequest<TypeConfig>) -> Self {
        Self {
            vote: from.vote.into(),
            last_log_id: from.last_log_id.map(Into::into),
            leadership_transfer: from.leadership_transfer,
        }
    }
}

impl From<VoteRequest> for raft::VoteRequest<TypeConfig> {
    fn from(from: VoteRequest) -> Self {
        Self {
            vote: from.vote.into(),
            last_log_id: from.last_log_id.map(Into::into),
            leadership_transfer: from.leadership_transfer,
        }
    }
}

impl From<raft::VoteResponse<TypeConfig>> for VoteResponse {
    fn from(from: raft::VoteResponse<TypeConfig>) -> Self {
        Self {
            vote: from.vote.into(),
            vote_granted: from.vote_granted,
            last_log_id: from.last_log_id.map(Into::into),
        }
    }
}

impl From<VoteResponse> for raft::VoteResponse<TypeConfig> {
    fn from(from: VoteResponse) -> Self {
        Self {
            vote: from.vote.into(),
            vote_granted: from.vote_granted,
            last_log_id: from.last_log_id.map(Into::into),
        }
    }
}

impl From<raft::TransferLeaderRequest<TypeConfig>> for TransferRequest {
    fn from(from: raft::TransferLeaderRequest<TypeConfig>) -> Self {
        Self {
            leader: (*from.from_leader()).into(),
            target: *from.to_node_id(),
            last_log_id: from.last_log_id().copied().map(Into::into),
        }
    }
}

impl From<TransferRequest> for raft::TransferLeaderRequest<TypeConfig> {
    fn from(from: TransferRequest) -> Self {
        Self::new(
            from.leader.into(),
            from.target,
            from.last_log_id.map(Into::into),
        )
    }
}

impl From<raft::TransferLeaderError<TypeConfig>> for TransferError {
    fn from(from: raft::TransferLeaderError<TypeConfig>) -> Self {
        match from {
            raft::TransferLeaderError::VoteChanged { expected, actual } => Self::VoteChanged {
                expected: expected.into(),
                actual: actual.into(),
            },
            raft::TransferLeaderError::LogNotFlushed { expected, actual } => Self::LogNotFlushed {
                expected: expected.map(Into::into),
                actual: actual.map(Into::into),
            },
        }
    }
}

impl From<TransferError> for raft::TransferLeaderError<TypeConfig> {
    fn from(from: TransferError) -> Self {
        match from {
            TransferError::VoteChanged { expected, actual } => Self::VoteChanged {
                expected: expected.into(),
                actual: actual.into(),
            },
            TransferError::LogNotFlushed { expected, actual } => Self::LogNotFlushed {
                expected: expected.map(Into::into),
                actual: actual.map(Into::into),
            },
        }
    }
}
