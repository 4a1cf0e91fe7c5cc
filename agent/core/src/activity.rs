//! The log lines by which a job or a request is followed from node to node.
//!
//! Heads and workers use the same fields: `job`, `attempt`, `user`, `node` and `request_id`. The
//! lines contain nothing that a user has written, such as commands, paths or variables.

use model::jobs::assignment::{Assignment, AttemptEvent};
use model::{AttemptId, NodeId};
use tracing::field::display;
use transport::message::{SamplesRequest, StreamRequest};

/// The target of these lines. The daemon limits their rate.
pub const TARGET: &str = "activity";

/// Logs an assignment. A head names the node to which it sends it.
pub fn assignment(message: &str, node: Option<NodeId>, assignment: &Assignment) {
    let (attempt, user) = (assignment.attempt, &assignment.owner);
    let (job, node) = (attempt.task.job.0, node.map(|node| node.0));
    tracing::info!(target: TARGET, job, %attempt, %user, node, "{message}");
}

/// Logs the start or the end of an attempt. A head names the node that has reported it.
pub fn attempt_event(node: Option<NodeId>, attempt: AttemptId, event: &AttemptEvent) {
    let (job, node) = (attempt.task.job.0, node.map(|node| node.0));
    match event {
        AttemptEvent::Running(_) => {
            tracing::info!(target: TARGET, job, %attempt, node, "attempt started");
        }
        AttemptEvent::Exited(exit) => {
            let outcome = exit.outcome.as_str();
            tracing::info!(target: TARGET, job, %attempt, node, outcome, "attempt ended");
        }
        AttemptEvent::PortsBound(..) | AttemptEvent::Control(_) => {}
    }
}

/// Logs a request of a head to a node, unless clients poll with it. A head names the node.
pub fn node_request(
    message: &str,
    request_id: &str,
    node: Option<NodeId>,
    request: &StreamRequest,
) {
    let (kind, attempt, user) = match request {
        StreamRequest::Log { request, .. } => {
            ("log", Some(request.attempt), Some(&request.requester))
        }
        StreamRequest::Files(request) => ("files", Some(request.attempt), Some(&request.requester)),
        StreamRequest::JobSession(request) => {
            ("session", Some(request.attempt), Some(&request.owner))
        }
        StreamRequest::Samples(SamplesRequest::Follow {
            attempt, requester, ..
        }) => ("usage", Some(*attempt), Some(requester)),
        StreamRequest::Diagnostics => ("diagnostics", None, None),
        StreamRequest::Samples(SamplesRequest::Series { .. } | SamplesRequest::Latest(_))
        | StreamRequest::Usage { .. }
        | StreamRequest::Images
        | StreamRequest::ImageIds(_)
        | StreamRequest::OomKill(_)
        | StreamRequest::Session(_)
        | StreamRequest::Secrets(_)
        | StreamRequest::RequestId(_) => return,
    };
    let (job, node) = (attempt.map(|it| it.task.job.0), node.map(|node| node.0));
    let (attempt, user) = (attempt.map(display), user.map(display));
    tracing::info!(target: TARGET, request_id, kind, job, attempt, user, node, "{message}");
}
