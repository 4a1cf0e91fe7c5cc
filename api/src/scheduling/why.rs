//! Explains why a job is pending, or would be if it were submitted.
//!
//! An explanation simulates the scheduler, which takes up to about a second of CPU time.

use api_types::jobs::request::JobRequest;
use api_types::jobs::{JobState, ReasonCode};
use api_types::scheduling::why as api;
use model::jobs::Job;
use model::scheduling::policy::PolicyKind;
use model::users::{Role, Scope};
use model::{State, Timestamp};
use scheduler::estimate::StartEstimate;
use scheduler::why::{Change, Explanation, Suggestion};

use crate::convert::{cpu, time};
use crate::front_end::extract::{JobIdPath, Json};
use crate::jobs::view::{View, from_active, reason_code};
use crate::nodes::full::{self, FULL_NODE_REMEDY};
use crate::service::Snapshot;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Why the start is unknown although waiting may be enough.
const NOT_IN_SIMULATION: &str =
    "it is too far ahead to tell, or depends on a job, node or quota that someone must change";

/// Explain why a job or a task is pending, and estimate its start.
///
/// This simulates the scheduler and has a rate limit. To wait for a job, use `/jobs/{id}/wait`.
#[utoipa::path(
    get, path = "/jobs/{id}/why", tag = "jobs",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)")),
    responses((status = 200, body = api::Explanation, headers(
        ("GoDocker-Index" = u64), ("GoDocker-Stale" = bool),
    ))),
)]
pub(crate) async fn explain_job(
    caller: Caller,
    JobIdPath(id): JobIdPath,
) -> Result<Snapshot<api::Explanation>, Error> {
    caller.require(Scope::Read, Role::User)?;
    let turn = caller.simulation_turn().await?;
    let snapshot = caller.service.linearizable_snapshot().await?;
    let record = caller.find_job(&snapshot, id).await?;
    let now = caller.service.now();
    if record.is_finished() {
        let job = record.to_api_as(&snapshot.data, now, View::Minimal);
        return Ok(snapshot.with(not_pending(job.state, now)));
    }
    let state = snapshot.data.clone();
    let work = move || Some(explain(&state, state.job(id.job)?, id.task, now));
    let explanation = turn.run(work).await?;
    Ok(snapshot.with(explanation.ok_or_else(|| caller.job_not_found(id.job))?))
}

/// Explain a job as if it were submitted now, without submitting it.
///
/// A job that would be rejected gets the same error as from `POST /jobs`. The rate limit is that of
/// `/jobs/{id}/why`.
#[utoipa::path(
    post, path = "/jobs:check", tag = "jobs",
    request_body = JobRequest,
    responses((status = 200, body = api::Explanation, headers(
        ("GoDocker-Index" = u64), ("GoDocker-Stale" = bool),
    ))),
)]
pub(crate) async fn check_job(
    caller: Caller,
    Json(request): Json<JobRequest>,
) -> Result<Snapshot<api::Explanation>, Error> {
    caller.require(Scope::Jobs, Role::User)?;
    let turn = caller.simulation_turn().await?;
    let specs = vec![caller.single_spec(request)?];
    let read = |state: &State, id, now, warnings| {
        // Only a failed dependency finishes a job when it is submitted.
        let failed = || not_pending(JobState::DependencyFailed, now);
        let explained = state
            .job(id)
            .map_or_else(failed, |job| explain(state, job, None, now));
        api::Explanation {
            warnings,
            ..explained
        }
    };
    caller.try_submission(turn, specs, read).await
}

fn explain(state: &State, job: &Job, index: Option<u32>, now: Timestamp) -> api::Explanation {
    // The clock of this head may be behind that of the leader.
    let now = now.max(state.now());
    let shown = from_active(state, job, index, now, View::Minimal);
    let base = not_pending(shown.state, now);
    let Some(found) = scheduler::why::explain(state, job, index, now) else {
        return base;
    };
    let task = found.task;
    let mut explanation = with_explanation(base, state, job, found);
    let mut codes = explanation.blockers.iter().map(|it| it.reason_code);
    let start = match codes.find_map(required_action) {
        Some(action) => Err(action),
        None if job
            .spec
            .attachments()
            .build
            .is_some_and(|build| state.job(build).is_some()) =>
        {
            Err("its packages are being installed, which usually takes minutes")
        }
        None if job.is_prefetched(task.index) => {
            Err("it depends on the tasks before it on its node")
        }
        None => scheduler::estimate::start(state, task, now).ok_or(NOT_IN_SIMULATION),
    };
    explanation.start = start.ok().map(start_to_api);
    explanation.start_unknown = start.err().map(String::from);
    explanation
}

/// The explanation of a job or task that does not wait to start.
fn not_pending(state: JobState, now: Timestamp) -> api::Explanation {
    api::Explanation {
        warnings: Vec::new(),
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
fn with_explanation(
    base: api::Explanation,
    state: &State,
    job: &Job,
    explanation: Explanation,
) -> api::Explanation {
    let blockers = explanation.blockers.iter().map(|blocker| api::Blocker {
        reason_code: reason_code(state, job, blocker),
        reason: blocker.to_string(),
    });
    let blockers: Vec<_> = blockers.collect();
    let is_unsatisfiable = blockers
        .iter()
        .any(|it| it.reason_code == ReasonCode::Unsatisfiable);
    let nodes = explanation.nodes.into_iter().map(|nodes| {
        let mut message = nodes.message;
        let in_service = state.nodes().filter(|node| node.drain_reason.is_none());
        if nodes.code == "unavailable"
            && let Some(full) = full::describe(state, in_service)
        {
            message += &format!("; {full}. To free it, {FULL_NODE_REMEDY}");
        }
        api::NodeCount {
            code: nodes.code.into(),
            message,
            count: nodes.count as u64,
        }
    });
    let is_array = job.array.is_some() && !job.is_gang();
    api::Explanation {
        warnings: Vec::new(),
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
fn start_to_api(estimate: StartEstimate) -> api::StartEstimate {
    api::StartEstimate {
        expected: time(estimate.expected),
        earliest: time(estimate.earliest),
        latest: estimate.latest.map(time),
    }
}

/// Why the start is unknown, for a blocker that does not end by waiting.
fn required_action(code: ReasonCode) -> Option<&'static str> {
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
            new.cpu = Some(cpu(cores));
            new.memory_bytes = Some(memory.0);
        }
        Change::Gpus(gpus) => {
            new.gpus = Some(gpus);
            new.gpu_model = Some(job.spec.gpu_model.clone()).filter(|model| !model.is_empty());
        }
        Change::AnyGpuModel => new.gpus = Some(job.spec.gpu_count()),
        Change::Nodes(nodes) => new.nodes = Some(nodes),
        Change::WithoutConstraint(selector) => new.without_constraint = Some(selector),
        Change::NotExclusive => new.exclusive = Some(false),
        Change::NotNice => new.nice = Some(0),
    }
    new
}
