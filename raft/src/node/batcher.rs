//! Batches proposals: those that arrive while a batch is in flight form the next one.
//!
//! Each append costs a message to every follower and a sync on every head, whatever its size. With
//! one batch in flight at a time, a busy leader appends as often as it can commit, not as often as
//! it receives commands. A slow batch delays the next one by at most [`limits::BATCH_LINGER`].

use futures_util::StreamExt;
use openraft::base::BoxStream;
use openraft::errors::{ClientWriteError, Fatal};
use openraft::raft::{WriteOption, WriteResult};
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::Raft;
use crate::limits;
use crate::network::message::ProposeResponse;
use crate::types::{Proposal, TypeConfig};

type Outcome = Result<WriteResult<TypeConfig>, Fatal<TypeConfig>>;

/// A proposal and the channel for its outcome.
pub(super) struct PendingProposal {
    proposal: Proposal,
    reply: oneshot::Sender<ProposeResponse>,
}

/// Queue of this head's proposals. It is unbounded:
/// [`AdaptiveLimiter`](super::limiter::AdaptiveLimiter) limits the commands of clients, and the
/// leader's own tasks wait for each outcome.
pub(super) struct ProposalBatcher(mpsc::UnboundedSender<PendingProposal>);

impl ProposalBatcher {
    pub(super) fn new() -> (ProposalBatcher, mpsc::UnboundedReceiver<PendingProposal>) {
        let (sender, receiver) = mpsc::unbounded_channel();
        (ProposalBatcher(sender), receiver)
    }

    /// Writes a proposal in the next batch and returns its outcome, or
    /// [`ProposeResponse::OutcomeUnknown`] if this head stops.
    pub(super) async fn write(&self, proposal: Proposal) -> ProposeResponse {
        let (reply, response) = oneshot::channel();
        if self.0.send(PendingProposal { proposal, reply }).is_err() {
            return ProposeResponse::OutcomeUnknown;
        }
        response.await.unwrap_or(ProposeResponse::OutcomeUnknown)
    }
}

/// Writes queued proposals until cancelled.
pub(super) async fn write(
    mut queue: mpsc::UnboundedReceiver<PendingProposal>,
    raft: Raft,
    tasks: TaskTracker,
    cancel: CancellationToken,
) {
    let mut pending = Vec::new();
    loop {
        let received = tokio::select! {
            received = queue.recv_many(&mut pending, limits::BATCH_MAX) => received,
            () = cancel.cancelled() => return,
        };
        if received == 0 {
            return;
        }
        let (proposals, replies): (Vec<_>, Vec<_>) = pending
            .drain(..)
            .map(|one| (one.proposal, one.reply))
            .unzip();
        match raft
            .client_write_many(proposals, WriteOption::default())
            .await
        {
            Ok(outcomes) => {
                let replied = tasks.spawn(reply_all(outcomes, replies));
                // The next batch starts when this one has finished or takes too long.
                let _ = tokio::time::timeout(limits::BATCH_LINGER, replied).await;
            }
            Err(error) => tracing::debug!(%error, "the outcome of {received} commands is unknown"),
        }
    }
}

/// Sends each outcome to its caller, in order. A dropped sender means that the outcome is unknown.
async fn reply_all(
    mut outcomes: BoxStream<'static, Outcome>,
    replies: Vec<oneshot::Sender<ProposeResponse>>,
) {
    for reply in replies {
        let Some(outcome) = outcomes.next().await else {
            return;
        };
        // The caller may have timed out.
        let _ = reply.send(to_response(outcome));
    }
}

fn to_response(outcome: Outcome) -> ProposeResponse {
    match outcome {
        Ok(Ok(written)) => match written.response.0 {
            Some(reply) => ProposeResponse::Applied {
                index: written.log_id.index,
                reply,
            },
            None => ProposeResponse::OutcomeUnknown,
        },
        Ok(Err(ClientWriteError::ForwardToLeader(_))) => ProposeResponse::NotLeader,
        Ok(Err(error)) => outcome_unknown(&error),
        Err(error) => outcome_unknown(&error),
    }
}

fn outcome_unknown(error: &dyn std::fmt::Display) -> ProposeResponse {
    tracing::debug!(%error, "the outcome of a command is unknown");
    ProposeResponse::OutcomeUnknown
}
