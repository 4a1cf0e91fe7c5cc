//! The sent form of openraft's requests and responses. See [`crate::layout`].

use openraft::raft;
use serde::{Deserialize, Serialize};

use crate::layout::{Entry, LogId, Vote};
use crate::types::{self, TypeConfig};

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

impl From<raft::AppendResult<TypeConfig>> for AppendResponse {
    fn from(from: raft::AppendResult<TypeConfig>) -> Self {
        match from {
            Ok(_) => Self::Success,
            Err(raft::AppendError::Conflict { .. }) => Self::Conflict,
            Err(raft::AppendError::HigherVote(vote)) => Self::HigherVote(vote.into()),
        }
    }
}

impl From<raft::AppendError<TypeConfig>> for AppendError {
    /// Without the hint, the leader finds the last matching entry by binary search.
    fn from(from: raft::AppendError<TypeConfig>) -> Self {
        match from {
            raft::AppendError::Conflict { log_id, hint: _ } => Self::Conflict(log_id.into()),
            raft::AppendError::HigherVote(vote) => Self::HigherVote(vote.into()),
        }
    }
}

impl From<AppendError> for raft::AppendError<TypeConfig> {
    fn from(from: AppendError) -> Self {
        match from {
            AppendError::Conflict(at) => Self::Conflict {
                log_id: at.into(),
                hint: None,
            },
            AppendError::HigherVote(vote) => Self::HigherVote(vote.into()),
        }
    }
}

impl From<raft::VoteRequest<TypeConfig>> for VoteRequest {
    fn from(from: raft::VoteRequest<TypeConfig>) -> Self {
        Self {
            vote: from.vote.into(),
            last_log_id: from.last_log_id.map(Into::into),
            leadership_transfer: from.leadership_transfer_from.is_some(),
        }
    }
}

impl VoteRequest {
    /// The request as openraft takes it, on a head whose own vote is `current`.
    ///
    /// A transfer overrides only the lease of the leader that has ordered it. The message need not
    /// name that leader: a term has only one, and its successor campaigns for the next term.
    pub(crate) fn received_at(self, current: types::Vote) -> raft::VoteRequest<TypeConfig> {
        let vote = types::Vote::from(self.vote);
        let is_next_term = current.leader_id.term.checked_add(1) == Some(vote.leader_id.term);
        let is_ordered_by_leader = self.leadership_transfer && is_next_term;
        raft::VoteRequest {
            vote,
            last_log_id: self.last_log_id.map(Into::into),
            leadership_transfer_from: is_ordered_by_leader.then_some(current),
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

#[cfg(test)]
mod tests {
    use super::*;

    fn received(from: Option<types::Vote>, current: types::Vote) -> Option<types::Vote> {
        let sent = VoteRequest::from(raft::VoteRequest {
            leadership_transfer_from: from,
            ..raft::VoteRequest::new(types::Vote::new(8, 2), None)
        });
        sent.received_at(current).leadership_transfer_from
    }

    #[test]
    fn transfer_overrides_only_the_lease_of_its_own_leader() {
        let leader = types::Vote::new_committed(7, 1);
        assert_eq!(received(Some(leader), leader), Some(leader));
        assert_eq!(received(None, leader), None);
        for term in [6, 8, u64::MAX] {
            let other = types::Vote::new_committed(term, 3);
            assert_eq!(received(Some(leader), other), None, "lease of term {term}");
        }
    }
}
