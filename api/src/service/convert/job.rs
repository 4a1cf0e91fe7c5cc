//! Converts active and finished jobs.

use api_types::job as api;
use api_types::job::{JobState, ReasonCode};
use model::job::{Attempt, AttemptResult, Cancel, FinishedJob, Job, Outcome, Usage};
use model::port::PortBinding;
use model::query::ActiveState;
use model::{AttemptId, JobId, State, Timestamp, image};

use super::request::{cpu, request};
use super::{convert_enum, time};

/// How much of a job is converted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum View {
    /// For lists, without the pending reason, which is expensive to compute.
    Minimal,
    /// For lists.
    Basic,
    /// All fields.
    Full,
}

/// Converts an active job.
pub(crate) fn from_active(state: &State, job: &Job, now: Timestamp, view: View) -> api::Job {
    let job_state = active_state(state.active_state(job));
    let attempt = job.attempt();
    let finished = job
        .finished_attempts
        .iter()
        .map(|result| finished_attempt(job.id, result));
    let current = attempt.map(|attempt| current_attempt(state, job, attempt));
    let last = current.clone().or_else(|| finished.clone().next_back());
    let (reason_code, reason) = match view {
        View::Minimal => (None, None),
        View::Basic | View::Full => reason(state, job, now),
    };
    api::Job {
        state: job_state,
        started_at: current
            .as_ref()
            .and_then(|attempt| attempt.started_at.clone()),
        node: current.as_ref().map(|attempt| attempt.node.clone()),
        attempt: last.map(|attempt| attempt.id),
        reason,
        reason_code,
        cancel: job.cancel.as_deref().map(cancel),
        attempts: finished.chain(current).collect(),
        ..from_spec(job.id, &job.owner.0, job.submitted_at, &job.spec, view)
    }
}

/// Converts a finished job.
pub(crate) fn from_finished(job: &FinishedJob, view: View) -> api::Job {
    let last = job.attempts.last();
    let last_attempt = last.map(|result| finished_attempt(job.id, result));
    api::Job {
        state: job_state(job.outcome),
        started_at: last_attempt
            .as_ref()
            .and_then(|attempt| attempt.started_at.clone()),
        finished_at: Some(time(job.finished_at)),
        node: last_attempt.as_ref().map(|attempt| attempt.node.clone()),
        attempt: last_attempt.as_ref().map(|attempt| attempt.id.clone()),
        exit_code: last.and_then(|result| result.exit.code),
        signal: last.and_then(|result| result.exit.signal),
        oom_killed: last.is_some_and(|result| result.exit.oom_killed),
        message: non_empty(&job.message).or(last_attempt.and_then(|attempt| attempt.message)),
        cancel: job.cancel.as_ref().map(cancel),
        usage: last.map(|result| usage(&result.usage)),
        attempts: job
            .attempts
            .iter()
            .map(|result| finished_attempt(job.id, result))
            .collect(),
        ..from_spec(job.id, &job.owner.0, job.submitted_at, &job.spec, view)
    }
}

/// Converts the parts of a job that come from its specification. The caller sets the state.
fn from_spec(
    id: JobId,
    owner: &str,
    submitted_at: Timestamp,
    spec: &model::spec::JobSpec,
    view: View,
) -> api::Job {
    api::Job {
        id: id.0,
        name: spec.name.clone(),
        tags: spec.tags.clone(),
        owner: owner.into(),
        project: spec.project.clone(),
        queue: spec.queue.clone(),
        state: JobState::Pending,
        image: image::familiar(&spec.image),
        cpu: cpu(spec.resources.cpu),
        memory_bytes: spec.resources.memory.0,
        time_limit_seconds: spec.time_limit.map(|limit| limit.0.div_ceil(1000)),
        submitted_at: time(submitted_at),
        started_at: None,
        finished_at: None,
        node: None,
        attempt: None,
        exit_code: None,
        signal: None,
        oom_killed: false,
        reason: None,
        reason_code: None,
        message: None,
        cancel: None,
        usage: None,
        attempts: Vec::new(),
        spec: (view == View::Full).then(|| request(spec)),
    }
}

/// Why a job is pending, as code and as text.
fn reason(state: &State, job: &Job, now: Timestamp) -> (Option<ReasonCode>, Option<String>) {
    if let Some(pending_reason) = scheduler::pending_reason::explain(state, job, now) {
        let code = super::reason::code(state, job, &pending_reason);
        return (Some(code), Some(pending_reason.to_string()));
    }
    let text = match state.active_state(job) {
        ActiveState::Unknown => Some(
            "the node is down; the job waits until the node returns or an operator marks it as lost"
                .into(),
        ),
        ActiveState::Pending
        | ActiveState::Starting
        | ActiveState::Running
        | ActiveState::Stopping => None,
    };
    (None, text)
}

fn current_attempt(state: &State, job: &Job, attempt: &Attempt) -> api::Attempt {
    let started = attempt.started();
    let node = state.node(attempt.node);
    api::Attempt {
        id: attempt_id(job.id, attempt.number),
        number: attempt.number,
        node: node.map_or_else(|| attempt.node.to_string(), |node| node.name.clone()),
        state: active_state(state.active_state(job)),
        assigned_at: time(attempt.placed_at),
        started_at: started.map(|started| time(started.at)),
        finished_at: None,
        container: started.and_then(|started| non_empty(&started.container)),
        image_digest: started.and_then(|started| non_empty(&started.image_digest)),
        ports: state.ports_of(job.id).iter().map(port).collect(),
        exit_code: None,
        signal: None,
        oom_killed: false,
        usage: None,
        message: None,
    }
}

fn port(port: &PortBinding) -> api::PublishedPort {
    api::PublishedPort {
        container: port.container,
        host: port.host,
    }
}

fn finished_attempt(job: JobId, result: &AttemptResult) -> api::Attempt {
    let started = result.started.as_ref();
    api::Attempt {
        id: attempt_id(job, result.number),
        number: result.number,
        node: result.node_name.clone(),
        state: job_state(result.outcome),
        assigned_at: time(result.placed_at),
        started_at: started.map(|started| time(started.at)),
        finished_at: Some(time(result.finished_at)),
        container: started.and_then(|started| non_empty(&started.container)),
        image_digest: started.and_then(|started| non_empty(&started.image_digest)),
        ports: Vec::new(),
        exit_code: result.exit.code,
        signal: result.exit.signal,
        oom_killed: result.exit.oom_killed,
        usage: Some(usage(&result.usage)),
        message: non_empty(&result.message),
    }
}

fn attempt_id(job: JobId, number: u32) -> String {
    let id: AttemptId = job.task().attempt(number);
    id.to_string()
}

fn non_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.into())
}

fn cancel(cancel: &Cancel) -> api::Cancel {
    api::Cancel {
        by: cancel.by.0.clone(),
        time: time(cancel.at),
        reason: cancel.reason.clone(),
    }
}

/// Converts the resource usage of an attempt.
pub(crate) fn usage(usage: &Usage) -> api::Usage {
    api::Usage {
        cpu_seconds: std::time::Duration::from_micros(usage.cpu_micros).as_secs_f64(),
        memory_bytes: usage.memory.0,
        memory_peak_bytes: usage.memory_peak.0,
        processes: usage.processes,
        processes_peak: usage.processes_peak,
        io_read_bytes: usage.io_read.0,
        io_written_bytes: usage.io_written.0,
    }
}

convert_enum! {
    active_state: ActiveState => JobState,
    [Pending, Starting, Running, Stopping, Unknown]
}

/// Converts the outcome of a job or attempt.
pub(crate) fn job_state(job_state: Outcome) -> JobState {
    match job_state {
        Outcome::Succeeded => JobState::Succeeded,
        Outcome::Failed => JobState::Failed,
        Outcome::Cancelled => JobState::Cancelled,
        Outcome::TimedOut => JobState::TimedOut,
        Outcome::OutOfMemory => JobState::OutOfMemory,
        Outcome::ImagePullFailed => JobState::ImagePullFailed,
        Outcome::StartFailed => JobState::StartFailed,
        Outcome::SystemError | Outcome::NotStarted => JobState::SystemError,
        Outcome::NodeFailed => JobState::NodeFailed,
        Outcome::QuotaExceeded => JobState::QuotaExceeded,
        Outcome::OutputLimitExceeded => JobState::OutputLimitExceeded,
        Outcome::DiskLimitExceeded => JobState::DiskLimitExceeded,
    }
}

/// Converts a state in a request, to the state of an active job or the outcome of a finished one.
pub(crate) fn state_from_api(state: JobState) -> Result<ActiveState, Outcome> {
    match state {
        JobState::Pending => Ok(ActiveState::Pending),
        JobState::Starting => Ok(ActiveState::Starting),
        JobState::Running => Ok(ActiveState::Running),
        JobState::Stopping => Ok(ActiveState::Stopping),
        JobState::Unknown => Ok(ActiveState::Unknown),
        JobState::Succeeded => Err(Outcome::Succeeded),
        JobState::Failed => Err(Outcome::Failed),
        JobState::Cancelled => Err(Outcome::Cancelled),
        JobState::TimedOut => Err(Outcome::TimedOut),
        JobState::OutOfMemory => Err(Outcome::OutOfMemory),
        JobState::ImagePullFailed => Err(Outcome::ImagePullFailed),
        JobState::StartFailed => Err(Outcome::StartFailed),
        JobState::SystemError => Err(Outcome::SystemError),
        JobState::NodeFailed => Err(Outcome::NodeFailed),
        JobState::QuotaExceeded => Err(Outcome::QuotaExceeded),
        JobState::OutputLimitExceeded => Err(Outcome::OutputLimitExceeded),
        JobState::DiskLimitExceeded => Err(Outcome::DiskLimitExceeded),
    }
}
