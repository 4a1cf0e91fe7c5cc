//! Converts events to their REST form.

use api_types::notifications::event::{Event as ApiEvent, kind};
use model::change::{Event, EventBatch};
use model::users::UserName;
use model::{AttemptId, NodeId, State};

use super::job::job_state;
use super::node::status_name;
use super::time;

/// The owner of the job that an event is about. `None` for events about nodes.
pub(crate) fn owner(event: &Event) -> Option<&UserName> {
    match event {
        Event::JobsSubmitted { owner, .. }
        | Event::CancelRequested { owner, .. }
        | Event::JobUpdated { owner, .. }
        | Event::AttemptPlaced { owner, .. }
        | Event::AttemptStarted { owner, .. }
        | Event::AttemptSuspended { owner, .. }
        | Event::AttemptResumed { owner, .. }
        | Event::AttemptIdle { owner, .. }
        | Event::AttemptFinished { owner, .. }
        | Event::JobFinished { owner, .. } => Some(owner),
        Event::NodeJoined { .. }
        | Event::NodeStatus { .. }
        | Event::NodeDrain { .. }
        | Event::NodeRemoved { .. } => None,
    }
}

/// The type of an event in JSON.
pub(crate) fn kind_of(event: &Event) -> &'static str {
    match event {
        Event::JobsSubmitted { .. } => kind::JOB_SUBMITTED,
        Event::CancelRequested { .. } => kind::JOB_CANCEL_REQUESTED,
        Event::JobUpdated { .. } => kind::JOB_UPDATED,
        Event::JobFinished { .. } => kind::JOB_FINISHED,
        Event::AttemptPlaced { .. } => kind::ATTEMPT_ASSIGNED,
        Event::AttemptStarted { .. } => kind::ATTEMPT_STARTED,
        Event::AttemptSuspended { .. } => kind::ATTEMPT_SUSPENDED,
        Event::AttemptResumed { .. } => kind::ATTEMPT_RESUMED,
        Event::AttemptIdle { .. } => kind::JOB_IDLE,
        Event::AttemptFinished { .. } => kind::ATTEMPT_FINISHED,
        Event::NodeJoined { .. } => kind::NODE_JOINED,
        Event::NodeStatus { .. } => kind::NODE_STATUS,
        Event::NodeDrain { .. } => kind::NODE_DRAIN,
        Event::NodeRemoved { .. } => kind::NODE_REMOVED,
    }
}

/// Converts one event of a log entry. The names of nodes come from `state`.
pub(crate) fn event(state: &State, entry: &EventBatch, sequence: usize, event: &Event) -> ApiEvent {
    let base = ApiEvent {
        index: entry.index.0,
        sequence: u32::try_from(sequence).unwrap_or(u32::MAX),
        time: time(entry.time),
        owner: owner(event).map(|owner| owner.0.clone()),
        kind: kind_of(event).into(),
        ..ApiEvent::default()
    };
    with_details(state, base, event)
}

/// Adds the fields that depend on the type of the event.
fn with_details(state: &State, base: ApiEvent, event: &Event) -> ApiEvent {
    let node_name = |id| Some(state.node(id).map_or(id.to_string(), |it| it.name.clone()));
    let of_attempt = |attempt: AttemptId, node: NodeId| ApiEvent {
        job: Some(attempt.task.job.0),
        attempt: Some(attempt.to_string()),
        node: node_name(node),
        ..base.clone()
    };
    let of_node = |node: Option<String>| ApiEvent {
        node,
        ..base.clone()
    };
    match event {
        Event::JobsSubmitted { first, count, .. } => ApiEvent {
            job: Some(first.0),
            count: Some(*count),
            ..base
        },
        Event::CancelRequested { job, by, tasks, .. } => ApiEvent {
            count: tasks.and_then(|count| count.try_into().ok()),
            job: Some(job.0),
            by: Some(by.0.clone()),
            ..base
        },
        Event::JobUpdated {
            job, by, change, ..
        } => ApiEvent {
            job: Some(job.0),
            by: Some(by.0.clone()),
            change: Some(change.clone()),
            ..base
        },
        Event::JobFinished { job, outcome, .. } => ApiEvent {
            job: Some(job.0),
            state: Some(job_state(*outcome)),
            ..base
        },
        Event::AttemptPlaced { attempt, node, .. }
        | Event::AttemptSuspended { attempt, node, .. }
        | Event::AttemptResumed { attempt, node, .. }
        | Event::AttemptIdle { attempt, node, .. }
        | Event::AttemptStarted { attempt, node, .. } => of_attempt(*attempt, *node),
        Event::AttemptFinished {
            attempt,
            node,
            outcome,
            code,
            requeued,
            ..
        } => ApiEvent {
            state: Some(job_state(*outcome)),
            exit_code: *code,
            requeued: Some(*requeued),
            ..of_attempt(*attempt, *node)
        },
        Event::NodeJoined { name, .. } | Event::NodeRemoved { name, .. } => {
            of_node(Some(name.clone()))
        }
        Event::NodeStatus { node, status } => ApiEvent {
            status: Some(status_name(*status).into()),
            ..of_node(node_name(*node))
        },
        Event::NodeDrain { node, reason } => ApiEvent {
            reason: reason.clone(),
            ..of_node(node_name(*node))
        },
    }
}
