//! Converts the explanation of a pending task.

use api_types::jobs::{JobState, ReasonCode};
use api_types::scheduling::why as api;
use model::jobs::Job;
use model::scheduling::policy::PolicyKind;
use model::{State, Timestamp};
use scheduler::estimate::StartEstimate;
use scheduler::why::{Change, Explanation, Suggestion};

use super::request::cpu;
use super::{reason, time};

/// The explanation of a job or task that does not wait to start.
pub(crate) fn not_pending(state: JobState, now: Timestamp) -> api::Explanation {
    api::Explanation {
        time: time(now),
        state,
        pending: false,
        task: None,
        blockers: Vec::new(),
        nodes: Vec::new(),
        position: None,
        start: None,
        start_unknown: None,
        suggestion: None,
        is_fallback: false,
    }
}

/// Adds everything but the start to the result of [`not_pending`].
pub(crate) fn with_explanation(
    base: api::Explanation,
    (state, job): (&State, &Job),
    explanation: Explanation,
) -> api::Explanation {
    let blockers = explanation.blockers.iter().map(|blocker| api::Blocker {
        reason_code: reason::code(state, job, blocker),
        reason: blocker.to_string(),
    });
    let blockers: Vec<_> = blockers.collect();
    let is_unsatisfiable = blockers
        .iter()
        .any(|it| it.reason_code == ReasonCode::Unsatisfiable);
    let nodes = explanation.nodes.into_iter().map(|nodes| api::NodeCount {
        code: nodes.code.into(),
        message: nodes.message,
        count: nodes.count as u64,
    });
    let is_array = job.array.is_some() && !job.is_gang();
    api::Explanation {
        pending: true,
        task: is_array.then_some(explanation.task.index),
        blockers,
        nodes: nodes.collect(),
        position: explanation.position.filter(|_| !is_unsatisfiable),
        suggestion: explanation.suggestion.map(|it| suggestion(job, it)),
        is_fallback: matches!(state.policy().scheduler.kind, PolicyKind::Exec(_)),
        ..base
    }
}

/// Converts the expected start of a task.
pub(crate) fn start(estimate: StartEstimate) -> api::StartEstimate {
    api::StartEstimate {
        expected: time(estimate.expected),
        earliest: time(estimate.earliest),
        latest: estimate.latest.map(time),
    }
}

/// Why the start is unknown, for a blocker that does not end by waiting.
pub(crate) fn required_action(code: ReasonCode) -> Option<&'static str> {
    match code {
        ReasonCode::Held => Some("someone must release or resume the job"),
        ReasonCode::QueueStopped => Some("an administrator must start the queue"),
        ReasonCode::NodesUnavailable => Some("it depends on when nodes return"),
        ReasonCode::Unsatisfiable | ReasonCode::Denied => Some("the job cannot start as it is"),
        ReasonCode::Resources
        | ReasonCode::Priority
        | ReasonCode::Dependency
        | ReasonCode::BeginTime
        | ReasonCode::ArrayLimit
        | ReasonCode::Quota
        | ReasonCode::Licenses
        | ReasonCode::Backoff
        | ReasonCode::Reservation
        | ReasonCode::Other => None,
    }
}

fn suggestion(job: &Job, suggestion: Suggestion) -> api::Suggestion {
    let is_update = matches!(suggestion.change, Change::TimeLimit(_) | Change::NotNice);
    let mut new = api::Suggestion {
        starts_now: suggestion.starts_now,
        can_update: is_update && job.placed_count == 0,
        ..api::Suggestion::default()
    };
    match suggestion.change {
        Change::TimeLimit(limit) => new.time_limit_seconds = Some(limit.0 / 1000),
        Change::Cpu(cores) => new.cpu = Some(cpu(cores)),
        Change::Memory(memory) => new.memory_bytes = Some(memory.0),
        Change::CpuAndMemory(cores, memory) => {
            (new.cpu, new.memory_bytes) = (Some(cpu(cores)), Some(memory.0));
        }
        Change::Gpus(gpus) => {
            new.gpus = Some(gpus);
            new.gpu_model = Some(job.spec.gpu_model.clone()).filter(|model| !model.is_empty());
        }
        Change::AnyGpuModel => new.gpus = Some(job.spec.resources.gpus),
        Change::Nodes(nodes) => new.nodes = Some(nodes),
        Change::WithoutConstraint(selector) => new.without_constraint = Some(selector),
        Change::NotExclusive => new.exclusive = Some(false),
        Change::NotNice => new.nice = Some(0),
    }
    new
}
