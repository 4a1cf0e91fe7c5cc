//! Converts active and finished jobs.

mod life;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_types::jobs::{self as api, JobState, ReasonCode, TaskGroup, init_step};
use model::jobs::array::{Array, ArraySpec};
use model::jobs::attempt::{Attempt, AttemptResult, ContainerUse, Outcome, Usage};
use model::jobs::execution::InitStepResult;
use model::jobs::index_set::IndexSet;
use model::jobs::plan::{AttemptPlan, Reuse};
use model::jobs::query::ActiveState;
use model::jobs::spec::JobSpec;
use model::jobs::task::{Cancel, FinishedTask, Task};
use model::jobs::{FinishedJob, Job, image};
use model::scheduling::blocked::BlockedReason;
use model::sessions::PortBinding;
use model::{JobRef, Millis, Resources, State, TaskId, Timestamp};
use scheduler::pending_reason::PendingReason;

use super::request::spec_to_api;
use crate::convert::{cpu, time};

/// Maximum length of [`api::Job::parents`].
const PARENTS_MAX: usize = 100;
/// The nodes that the reason of the state `unknown` names.
const DOWN_NODES_MAX: usize = 5;

/// An attempt that ends at most this long before its warning signal is due may have received it.
const WARNING_MARGIN: Millis = Millis::seconds(2);

/// How much of a job is converted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum View {
    /// For lists, without the pending reason, which is expensive to compute.
    Minimal,
    /// For lists.
    Basic,
    /// For lists, with the indices of the tasks of an array.
    Tasks,
    /// All fields.
    Full,
}

/// Converts an active job, or with an index one task of an array.
pub(crate) fn from_active(
    state: &State,
    job: &Job,
    index: Option<u32>,
    now: Timestamp,
    view: View,
) -> api::Job {
    let id = JobRef {
        job: job.id,
        task: index,
    };
    let active = index.map_or_else(
        || state.active_state(job),
        |index| state.task_state(job, index),
    );
    let mut converted = api::Job {
        state: active_state(active),
        cancel: job.cancel.as_deref().map(cancel),
        kept_tasks: kept_tasks(job, index),
        ..from_spec(id, &job.owner.0, job.submitted_at, &job.spec, view)
    };
    if view != View::Minimal {
        let reason = scheduler::pending_reason::explain(state, job, index, now);
        converted.reason_code = reason
            .as_ref()
            .map(|reason| reason_code(state, job, reason));
        let has_unknown = index.is_none() && state.unknown_tasks(job).next().is_some();
        let unknown = (active == ActiveState::Unknown || has_unknown)
            .then(|| unknown_reason(state, job, index));
        converted.reason = unknown
            .into_iter()
            .chain(reason.map(|reason| reason.to_string()))
            .reduce(|first, second| format!("{first}; other tasks: {second}"));
    }
    if let (None, Some(spec), Some(array)) = (index, &job.spec.array, &job.array) {
        let converted = with_array(
            converted,
            spec,
            job.spec.placement().nodes.is_some(),
            array,
            Some((state, job)),
            view,
        );
        return life::with_gang_run(converted, job, now);
    }
    let Some(task) = job.tasks.get(&index.unwrap_or(0)) else {
        return converted;
    };
    let finished = task
        .finished_attempts
        .iter()
        .map(|result| finished_attempt(&job.spec, task.id, result));
    let resources = job.resources_of(Some(task));
    converted.cpu = cpu(resources.cpu);
    converted.memory_bytes = resources.memory.0;
    converted.gpus = Some(resources.rounded_gpus()).filter(|gpus| *gpus > 0);
    let current = task
        .attempt()
        .map(|attempt| current_attempt(state, &job.spec, task.id, attempt, &converted, now));
    converted.started_at = current
        .as_ref()
        .and_then(|attempt| attempt.started_at.clone());
    converted.node = current.as_ref().map(|attempt| attempt.node.clone());
    let condition = task
        .attempt()
        .and_then(|attempt| state.node_condition(attempt.node));
    converted.message = condition.map(|reason| format!("its node has a problem: {reason}"));
    converted.cancel = job.cancel_of(task).map(cancel);
    converted.omitted_attempts = task.finished_attempts.last().and_then(life::omitted);
    converted.attempts = finished.chain(current).collect();
    converted.attempt = converted.attempts.last().map(|attempt| attempt.id.clone());
    match task.attempt() {
        Some(attempt) => with_control(converted, &job.spec, attempt, now),
        None => converted,
    }
}

/// The tasks that have failed and are kept for debugging: of a job, or only the one with `index`.
fn kept_tasks(job: &Job, index: Option<u32>) -> Option<u32> {
    if !job.spec.execution().debug {
        return None;
    }
    let tasks = job
        .tasks
        .range(index.map_or(0..=u32::MAX, |index| index..=index));
    let kept = tasks.filter(|(_, task)| {
        let control = task.attempt().and_then(|attempt| attempt.control.as_ref());
        control.is_some_and(|control| control.kept.is_some()) && !job.is_stopping(task)
    });
    u32::try_from(kept.count()).ok().filter(|count| *count > 0)
}

/// The reason of the state `unknown`, of a job or of one task.
fn unknown_reason(state: &State, job: &Job, index: Option<u32>) -> String {
    let tasks = state.unknown_tasks(job).filter(|task| {
        let chain = task.prefetched();
        index.is_none_or(|index| {
            task.id.index == index || chain.iter().any(|next| next.index == index)
        })
    });
    let nodes = tasks.filter_map(|task| state.node(task.attempt()?.node));
    let nodes = BTreeSet::from_iter(nodes.map(|node| node.name.as_str()));
    let more = (nodes.len() > DOWN_NODES_MAX).then_some("…");
    let names = Vec::from_iter(nodes.into_iter().take(DOWN_NODES_MAX).chain(more)).join(", ");
    format!(
        "the node is down ({names}); the job waits until the node returns or an operator marks it \
         as lost"
    )
}

/// Converts a finished job. With an index, [`finished_task`] must complete the result.
pub(crate) fn from_finished(job: &FinishedJob, index: Option<u32>, view: View) -> api::Job {
    let id = JobRef {
        job: job.id,
        task: index,
    };
    let converted = api::Job {
        state: job_state(job.outcome),
        finished_at: Some(time(job.finished_at)),
        message: non_empty(&job.message),
        cancel: job.cancel.as_ref().map(cancel),
        ..from_spec(id, &job.owner.0, job.submitted_at, &job.spec, view)
    };
    match (index, &job.spec.array, &job.array) {
        (None, Some(spec), Some(array)) => with_array(
            converted,
            spec,
            job.spec.placement().nodes.is_some(),
            array,
            None,
            view,
        ),
        _ => with_attempts(converted, &job.spec, job.id.task(), &job.attempts),
    }
}

/// Adds the result of a finished task of an array. It has a `record` if it had an attempt.
pub(crate) fn finished_task(
    task: api::Job,
    spec: &JobSpec,
    array: &Array,
    index: u32,
    record: Option<&FinishedTask>,
) -> api::Job {
    let outcome = array.outcome_of(index);
    let own_cancel = record
        .and_then(|record| record.cancel.as_deref())
        .map(cancel);
    let task = api::Job {
        state: job_state(outcome),
        finished_at: record.map(|record| time(record.finished_at)),
        reason: None,
        reason_code: None,
        message: non_empty(&array.message)
            .filter(|_| record.is_none() && outcome != Outcome::Cancelled),
        cancel: own_cancel.or(task.cancel.filter(|_| outcome == Outcome::Cancelled)),
        ..task
    };
    match record {
        Some(record) => with_attempts(task, spec, record.id, &record.attempts),
        None => task,
    }
}

/// Adds the attempts of a finished task.
fn with_attempts(
    job: api::Job,
    spec: &JobSpec,
    id: TaskId,
    attempts: &[AttemptResult],
) -> api::Job {
    let Some(last_result) = attempts.last() else {
        return job;
    };
    let results = last_result.results.as_deref();
    let result = results.and_then(|results| serde_json::from_str(&results.json).ok());
    let attempts: Vec<_> = attempts
        .iter()
        .map(|result| finished_attempt(spec, id, result))
        .collect();
    let last = finished_attempt(spec, id, last_result);
    let job = api::Job {
        started_at: last.started_at,
        suspended_seconds: suspended_seconds(last_result.suspended_for),
        node: Some(last.node),
        attempt: Some(last.id),
        exit_code: last.exit_code,
        signal: last.signal,
        oom_killed: last.oom_killed,
        message: job.message.or(last.message),
        cpu: cpu(last_result.cpu_limit),
        memory_bytes: last.memory_bytes,
        usage: last.usage,
        result: result.filter(serde_json::Value::is_object),
        omitted_attempts: life::omitted(last_result),
        time_limit_seconds: last.time_limit_seconds,
        has_summary: results.is_some_and(|results| results.has_summary),
        attempts,
        ..job
    };
    with_last_attempt(job, spec, last_result)
}

/// Adds the progress of an array. `active` is set unless it has finished.
fn with_array(
    job: api::Job,
    spec: &ArraySpec,
    is_gang: bool,
    array: &Array,
    active: Option<(&State, &Job)>,
    view: View,
) -> api::Job {
    let states = if matches!(view, View::Tasks | View::Full) {
        task_groups(tasks_by_state(spec, array, active))
    } else {
        let unfinished = active
            .into_iter()
            .flat_map(|(state, job)| unfinished_counts(state, job));
        let unsuccessful = array
            .unsuccessful
            .iter()
            .map(|(outcome, tasks)| (job_state(*outcome), tasks.len()));
        task_counts(spec, unsuccessful.chain(unfinished).collect())
    };
    let listed = active.filter(|_| matches!(view, View::Tasks | View::Full));
    let requeued = listed
        .into_iter()
        .flat_map(|(state, job)| state.requeued_tasks_of(job.id));
    let requeued = Vec::from_iter(requeued.map(|task| task.index));
    let never_started = listed.filter(|_| !requeued.is_empty()).map(|(_, job)| {
        job.unfinished()
            .difference(&spec.indices.subset(job.tasks.keys().copied()))
            .to_string()
    });
    let exit_code = match job.state {
        JobState::Succeeded => Some(0),
        state => array.exit_code_max.filter(|_| state.is_finished()),
    };
    api::Job {
        array: Some(api::ArrayStatus {
            count: spec.tasks().len(),
            max_running: array.max_running.map(u32::from),
            states,
            hosts: match view {
                View::Tasks | View::Full => {
                    array.hosts.iter().map(|host| host.name.clone()).collect()
                }
                View::Minimal | View::Basic => Vec::new(),
            },
            is_gang,
            requeued,
            never_started,
        }),
        started_at: array
            .gang_run
            .map(|(at, _)| at)
            .or(array.started_at)
            .map(time),
        suspended_seconds: array.gang_run.and_then(|(_, time)| suspended_seconds(time)),
        exit_code,
        ..job
    }
}

/// Like [`unfinished_tasks`], for lists: tasks that start or stop count as running.
fn unfinished_counts(state: &State, job: &Job) -> [(JobState, u64); 4] {
    let attempts = || state.unknown_tasks(job).filter_map(Task::attempt);
    let unknown = attempts().count() as u64;
    let prefetched = state.unknown_prefetched(job).count() as u64;
    let frozen = attempts().filter_map(Attempt::frozen_at).count() as u64;
    let suspended = u64::from(job.control_totals().frozen).saturating_sub(frozen);
    let running = u64::from(job.placed_count).saturating_sub(suspended + unknown);
    [
        (
            JobState::Pending,
            job.pending_count().saturating_sub(prefetched),
        ),
        (JobState::Running, running),
        (JobState::Suspended, suspended),
        (JobState::Unknown, unknown + prefetched),
    ]
}

/// The unfinished tasks of an array by state.
fn unfinished_tasks(state: &State, job: &Job) -> BTreeMap<JobState, IndexSet> {
    let mut placed: BTreeMap<ActiveState, BTreeSet<u32>> = BTreeMap::new();
    for index in state.unknown_prefetched(job) {
        placed
            .entry(ActiveState::Unknown)
            .or_default()
            .insert(index);
    }
    for (index, _) in job
        .tasks
        .iter()
        .filter(|(_, task)| task.attempt().is_some())
    {
        placed
            .entry(state.task_state(job, *index))
            .or_default()
            .insert(*index);
    }
    let mut groups = BTreeMap::new();
    let mut pending = job.unfinished();
    for (task_state, indices) in placed {
        let tasks = pending.subset(indices);
        pending = pending.difference(&tasks);
        groups.insert(active_state(task_state), tasks);
    }
    if let Some((first, _)) = pending.bounds() {
        groups.insert(active_state(state.task_state(job, first)), pending);
    }
    groups
}

/// Converts the parts of a job that come from its specification. The caller sets the state.
fn from_spec(
    id: JobRef,
    owner: &str,
    submitted_at: Timestamp,
    spec: &Arc<JobSpec>,
    view: View,
) -> api::Job {
    let entries = spec.array.as_ref().map(|array| &array.entries);
    let request = (view == View::Full).then(|| match id.task {
        Some(_) => spec_to_api(&spec.for_task()),
        None => spec_to_api(spec),
    });
    api::Job {
        id: id.job.0,
        task: id.task,
        entry: id
            .task
            .and_then(|index| entries?.get(index as usize))
            .map(|entry| model::row::sample(&spec.attachments().columns, entry).into()),
        array: None,
        producers: spec
            .attachments()
            .lineage()
            .producers()
            .take(PARENTS_MAX)
            .map(|id| id.0)
            .collect(),
        parents: spec
            .parents()
            .take(PARENTS_MAX)
            .map(|(id, _)| id.0)
            .collect(),
        name: spec.name.clone(),
        tags: spec.tags.clone(),
        owner: owner.into(),
        project: spec.project.clone(),
        queue: spec.queue.clone(),
        state: JobState::Pending,
        image: image::familiar(&spec.image),
        workdir: spec.execution().paths.workdir.clone(),
        cpu: cpu(spec.resources.cpu),
        memory_bytes: spec.resources.memory.0,
        gpus: Some(spec.gpu_count()).filter(|gpus| *gpus > 0),
        time_limit_seconds: spec.time_limit.map(|limit| limit.0.div_ceil(1000)),
        submitted_at: time(submitted_at),
        started_at: None,
        suspended_seconds: None,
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
        result: None,
        has_summary: false,
        directory: None,
        idle_since: None,
        delivery_failures: Vec::new(),
        attempts: Vec::new(),
        request: None,
        spec: request.map(Box::new),
        environment_build: spec
            .attachments()
            .build
            .map(|job| job.0)
            .or(spec.attachments().is_build.then_some(id.job.0)),
        schedule: spec.submitter.as_ref().and_then(|by| by.schedule.clone()),
        submitted_by_job: spec.lineage(id.job).nth(1).map(|job| job.0),
        last_line: None,
        fields: None,
        kept_tasks: None,
        omitted_attempts: None,
        reuse_prevented: reuse_prevented(spec, view),
        lineage: None,
        sizing: super::sizing::to_api(spec).filter(|_| view == View::Full),
    }
}

fn reuse_prevented(spec: &JobSpec, view: View) -> BTreeMap<String, String> {
    if view != View::Full {
        return BTreeMap::new();
    }
    let plan = AttemptPlan::of_job(spec);
    let kinds = [
        ("warm_containers", plan.warm_container),
        ("prefetching", plan.prefetch),
        ("silent_tasks", plan.silent_task),
    ];
    BTreeMap::from_iter(kinds.into_iter().filter_map(|(kind, reuse)| match reuse {
        // Without an image, there is no container.
        _ if kind == "warm_containers" && spec.image.is_empty() => None,
        Reuse::Prevented(reason) => Some((kind.into(), reason.into())),
        Reuse::Unwanted | Reuse::Allowed => None,
    }))
}

fn current_attempt(
    state: &State,
    spec: &JobSpec,
    task: TaskId,
    attempt: &Attempt,
    job: &api::Job,
    now: Timestamp,
) -> api::Attempt {
    let started = attempt.started();
    let node = state.node(attempt.node);
    api::Attempt {
        id: task.attempt(attempt.number).to_string(),
        number: attempt.number,
        node: node.map_or_else(|| attempt.node.to_string(), |node| node.name.clone()),
        state: job.state,
        assigned_at: time(attempt.placed_at),
        started_at: started.map(|started| time(started.at)),
        finished_at: None,
        container: started.and_then(|started| non_empty(&started.container)),
        image_digest: started.and_then(|started| non_empty(&started.image_digest)),
        warm: started.is_some_and(|started| started.reuse == Some(ContainerUse::Warm)),
        fresh_reason: started.and_then(|started| non_empty(started.fresh_reason()?)),
        ports: attempt.ports.iter().map(port).collect(),
        gpus: attempt.gpus.clone(),
        steps: step_results(attempt.steps()),
        outputs_copied: None,
        eligible_at: Some(time(attempt.eligible_at)),
        suspensions: life::current_suspensions(attempt, now),
        cpu: Some(job.cpu),
        time_limit_seconds: attempt.enforced_time_limit(spec).map(life::limit_seconds),
        exit_code: None,
        signal: None,
        oom_killed: false,
        memory_bytes: job.memory_bytes,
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

/// True for the attempt of a job of another scheduler. No node has its ID, and nothing measured it.
pub(crate) fn is_imported(result: &AttemptResult) -> bool {
    result.node == model::NodeId::default()
}

fn finished_attempt(spec: &JobSpec, task: TaskId, result: &AttemptResult) -> api::Attempt {
    let started = result.started.as_ref();
    api::Attempt {
        id: task.attempt(result.number).to_string(),
        number: result.number,
        node: result.node_name.clone(),
        state: job_state(result.outcome),
        assigned_at: time(result.placed_at),
        started_at: started.map(|started| time(started.at)),
        finished_at: Some(time(result.finished_at)),
        container: started.and_then(|started| non_empty(&started.container)),
        image_digest: started.and_then(|started| non_empty(&started.image_digest)),
        warm: started.is_some_and(|started| started.reuse == Some(ContainerUse::Warm)),
        fresh_reason: started.and_then(|started| non_empty(started.fresh_reason()?)),
        ports: Vec::new(),
        gpus: result
            .record
            .as_ref()
            .map(|record| record.gpus.clone())
            .unwrap_or_default(),
        steps: step_results(result.results.as_ref().map_or(&[], |it| &it.steps)),
        outputs_copied: result
            .results
            .as_ref()
            .and_then(|results| results.outputs_copied),
        eligible_at: result
            .record
            .as_ref()
            .map(|record| time(record.eligible_at)),
        suspensions: life::suspensions(result.life()),
        cpu: Some(cpu(result.cpu_limit)),
        time_limit_seconds: result.time_limit(spec.time_limit).map(life::limit_seconds),
        exit_code: result.exit.code,
        signal: result.exit.signal,
        oom_killed: result.exit.oom_killed,
        memory_bytes: result.memory_limit.0,
        usage: (!is_imported(result)).then(|| usage_to_api(&result.usage)),
        message: non_empty(&result.message),
    }
}

fn non_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.into())
}

fn cancel(cancel: &Cancel) -> api::Cancel {
    api::Cancel {
        by: cancel.by.as_ref().map(|user| user.0.clone()),
        time: time(cancel.at),
        reason: cancel.reason.clone(),
    }
}

/// Converts the resource usage of an attempt.
pub(crate) fn usage_to_api(usage: &Usage) -> api::Usage {
    api::Usage {
        cpu_seconds: std::time::Duration::from_micros(usage.cpu_micros).as_secs_f64(),
        memory_bytes: usage.memory.0,
        memory_peak_bytes: usage.memory_peak.0,
        processes: usage.processes,
        processes_peak: usage.processes_peak,
        gpu_percent: usage.gpu_percent,
        io_read_bytes: usage.io_read.0,
        io_written_bytes: usage.io_written.0,
    }
}

/// Converts the state of an unfinished job or task.
pub(crate) fn active_state(state: ActiveState) -> JobState {
    match state {
        ActiveState::Pending => JobState::Pending,
        ActiveState::Held => JobState::Held,
        ActiveState::Starting => JobState::Starting,
        ActiveState::Running => JobState::Running,
        ActiveState::Suspended => JobState::Suspended,
        ActiveState::Stopping => JobState::Stopping,
        ActiveState::Unknown => JobState::Unknown,
    }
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
        Outcome::DependencyFailed => JobState::DependencyFailed,
        Outcome::InputFailed => JobState::InputFailed,
        Outcome::OutputFailed => JobState::OutputFailed,
        Outcome::Preempted => JobState::Preempted,
        Outcome::Requeued => JobState::Requeued,
    }
}

/// Converts a state in a request, to the state of an active job or the outcome of a finished one.
pub(crate) fn state_from_api(state: JobState) -> Result<ActiveState, Outcome> {
    match state {
        JobState::Pending => Ok(ActiveState::Pending),
        JobState::Held => Ok(ActiveState::Held),
        JobState::Starting => Ok(ActiveState::Starting),
        JobState::Running => Ok(ActiveState::Running),
        JobState::Suspended => Ok(ActiveState::Suspended),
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
        JobState::DependencyFailed => Err(Outcome::DependencyFailed),
        JobState::InputFailed => Err(Outcome::InputFailed),
        JobState::OutputFailed => Err(Outcome::OutputFailed),
        JobState::Preempted => Err(Outcome::Preempted),
        JobState::Requeued => Err(Outcome::Requeued),
    }
}

/// Adds the suspension and the extension of the current attempt.
fn with_control(job: api::Job, spec: &JobSpec, attempt: &Attempt, now: Timestamp) -> api::Job {
    let Some(control) = &attempt.control else {
        return job;
    };
    let reason = match (attempt.stop(), attempt.suspension()) {
        (Some(stop), _) if job.cancel.is_none() => Some(stop.reason.to_string()),
        _ if attempt.is_timed_out() => Some("it has reached its time limit".into()),
        _ if job.state == JobState::Stopping => None,
        (_, None) => control.kept.map(|(code, at)| {
            let allowed = attempt
                .time_limit(spec)
                .map(|limit| limit.minus(attempt.elapsed(now)));
            let left = at.plus(model::limits::DEBUG_TIME).since(now);
            let minutes = allowed.into_iter().fold(left, Ord::min).0.div_ceil(60_000);
            format!(
                "failed with exit code {code}, and is kept for {minutes} more min: \
                 goctl exec {}",
                job.reference()
            )
        }),
        (_, Some(suspension)) if suspension.resuming => Some(format!(
            "resumes when {} cpu are free on its node",
            attempt.whole_node.unwrap_or(spec.resources).cpu
        )),
        (_, Some(suspension)) => Some(match (suspension.frozen_at, suspension.max_length) {
            (None, _) => format!("being suspended by {}", suspension.by),
            (Some(_), None) => format!("suspended by {}", suspension.by),
            (Some(at), Some(max)) => {
                let minutes = at.plus(max).since(now).0.div_ceil(60_000);
                format!(
                    "suspended by {}, for at most {minutes} more min",
                    suspension.by
                )
            }
        }),
    };
    api::Job {
        time_limit_seconds: attempt.enforced_time_limit(spec).map(life::limit_seconds),
        suspended_seconds: suspended_seconds(attempt.suspended_for(now)),
        idle_since: control.idle.since.map(time),
        reason: job.reason.or(reason),
        message: match &control.own_requeue {
            Some(Err(reason)) => Some(format!("not requeued: {reason}")),
            Some(Ok(())) | None => non_empty(&control.message),
        },
        ..job
    }
}

/// Explains an end by the warning signal.
fn with_last_attempt(mut job: api::Job, spec: &JobSpec, last: &AttemptResult) -> api::Job {
    let Some(limit) = last.time_limit(spec.time_limit) else {
        return job;
    };
    let warning = spec.warning_signal.filter(|warning| {
        let number = warning.signal.number();
        last.outcome == Outcome::Failed
            && (last.exit.signal == Some(number) || last.exit.code == Some(128 + i32::from(number)))
            && last.elapsed().plus(warning.before).plus(WARNING_MARGIN) >= limit
    });
    if let Some(warning) = warning {
        let name = warning.signal.as_str();
        let text = format!("ended by {name}, the warning of its time limit (--signal {warning})");
        let own = job.message.map(|own| format!("{own}; "));
        job.message = Some(own.unwrap_or_default() + &text);
    }
    job
}

/// `None` if the attempt was never suspended.
fn suspended_seconds(time: Millis) -> Option<u64> {
    (time > Millis(0)).then_some(time.0 / 1000)
}

/// The reason code for a pending reason.
pub(crate) fn reason_code(state: &State, job: &Job, reason: &PendingReason) -> ReasonCode {
    match reason {
        PendingReason::Held(_) | PendingReason::Suspended => ReasonCode::Held,
        PendingReason::Dependency(_) => ReasonCode::Dependency,
        PendingReason::BeginTime(_) => ReasonCode::BeginTime,
        PendingReason::ArrayLimit(_) => ReasonCode::ArrayLimit,
        PendingReason::Backoff { .. }
        | PendingReason::TooManyRequeued
        | PendingReason::GangRestart => ReasonCode::Backoff,
        PendingReason::Blocked(blocked) => blocked_code(blocked),
        PendingReason::NodesUnavailable { .. } => ReasonCode::NodesUnavailable,
        PendingReason::WrongRuntime { .. }
        | PendingReason::MissingLabel(_)
        | PendingReason::NoListedNode
        | PendingReason::MissingImage
        | PendingReason::MissingVolume(_)
        | PendingReason::MissingResource(_)
        | PendingReason::MissingGpus { .. }
        | PendingReason::TooFewNodes { .. } => no_node_code(state, job, &job.spec.resources),
        PendingReason::Unsatisfiable { requested, .. } => no_node_code(state, job, requested),
        PendingReason::NodesTooLarge(true) => ReasonCode::Unsatisfiable,
        PendingReason::NodesTooLarge(false) => ReasonCode::Quota,
        PendingReason::Reservation(_) => ReasonCode::Reservation,
        PendingReason::Resources(_) | PendingReason::Preempting(_) => ReasonCode::Resources,
        PendingReason::Prefetched | PendingReason::Priority => ReasonCode::Priority,
    }
}

fn blocked_code(blocked: &BlockedReason) -> ReasonCode {
    match blocked {
        BlockedReason::QueueStopped(_) => ReasonCode::QueueStopped,
        BlockedReason::Denied(_) => ReasonCode::Denied,
        // The job alone exceeds the limit, whatever else runs.
        blocked if blocked.is_unsatisfiable() => ReasonCode::Unsatisfiable,
        BlockedReason::License { .. } => ReasonCode::Licenses,
        BlockedReason::TimeLimitRequired(_)
        | BlockedReason::QueueRunning { .. }
        | BlockedReason::Quota { .. } => ReasonCode::Quota,
    }
}

/// The code for a request that too few ready nodes can run. It depends on the other nodes.
fn no_node_code(state: &State, job: &Job, requested: &Resources) -> ReasonCode {
    let nodes = state
        .nodes()
        .filter(|node| node.can_run(&job.spec, requested));
    let needed = job.spec.width() as usize;
    if nodes.take(needed).count() == needed {
        ReasonCode::NodesUnavailable
    } else {
        ReasonCode::Unsatisfiable
    }
}

/// The tasks of an array by state. `active` is set unless it has finished.
pub(crate) fn tasks_by_state(
    spec: &ArraySpec,
    array: &Array,
    active: Option<(&State, &Job)>,
) -> BTreeMap<JobState, IndexSet> {
    let mut groups = active
        .map(|(state, job)| unfinished_tasks(state, job))
        .unwrap_or_default();
    for (outcome, tasks) in &array.unsuccessful {
        groups.entry(job_state(*outcome)).or_default().extend(tasks);
    }
    let succeeded = groups
        .values()
        .fold(spec.tasks().clone(), |rest, tasks| rest.difference(tasks));
    groups.insert(JobState::Succeeded, succeeded);
    groups
}

fn task_groups(groups: BTreeMap<JobState, IndexSet>) -> Vec<TaskGroup> {
    let groups = groups.into_iter().filter(|(_, tasks)| !tasks.is_empty());
    groups
        .map(|(state, tasks)| TaskGroup {
            state,
            count: tasks.len(),
            indices: Some(tasks.to_string()),
        })
        .collect()
}

/// Like [`task_groups`], without the indices.
fn task_counts(spec: &ArraySpec, mut counts: BTreeMap<JobState, u64>) -> Vec<TaskGroup> {
    let succeeded = spec.tasks().len().saturating_sub(counts.values().sum());
    counts.insert(JobState::Succeeded, succeeded);
    let counts = counts.into_iter().filter(|(_, count)| *count > 0);
    counts
        .map(|(state, count)| TaskGroup {
            state,
            count,
            indices: None,
        })
        .collect()
}

/// Converts the results of init steps.
fn step_results(results: &[InitStepResult]) -> Vec<init_step::InitStepResult> {
    let convert = |result: &InitStepResult| init_step::InitStepResult {
        started_at: time(result.started_at),
        finished_at: time(result.finished_at),
        exit_code: result.exit_code,
        stdout_end: result.stdout_end.0,
        stderr_end: result.stderr_end.0,
    };
    results.iter().map(convert).collect()
}
