//! The request that runs a job, or some of its tasks, again as a new job.

pub mod changes;
pub mod rows;

use api_types::files::upload::Upload;
use api_types::jobs::lineage::SubmitQuery;
use api_types::jobs::request::JobRequest;
use api_types::jobs::rerun::ResultCounts;
use api_types::jobs::{Job, JobRef, JobState};

use crate::format::grouped;
use crate::outcome::has_failed;
use crate::parse::indices::task_indices;
use crate::parse::selector::ALL_INDICES;

/// The tasks that run again. The default is the whole job.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// These indices, such as `1-5,9`.
    pub tasks: Option<String>,
    /// The finished tasks that neither succeeded nor were cancelled.
    pub failed: bool,
    /// The cancelled tasks.
    pub cancelled: bool,
}

impl Selection {
    /// The selection of a rerun that resumes. Unless the user has chosen tasks of an array, it has
    /// those that have not succeeded, because no other has a checkpoint.
    #[must_use]
    pub fn for_resume(mut self, job: &Job) -> Selection {
        let is_whole = self.tasks.is_none() && !self.failed && !self.cancelled;
        if is_whole && job.array.is_some() && job.state.is_finished() {
            self.failed = true;
            self.cancelled = true;
        }
        self
    }
}

/// Why a job cannot run again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// The job has no `spec`, as in lists.
    NoRequest,
    /// Single tasks of a gang are selected.
    PartOfGang,
    /// Tasks are selected both by index and by state.
    IndicesAndStates,
    /// The job has not finished.
    Unfinished,
    /// A selected task has not finished.
    UnfinishedTask,
    /// No task is in this state: `failed` or `cancelled`.
    NoTasks(&'static str),
    /// See [`check_dependency`].
    DependencyFailed,
    /// The environment with which the job has run was removed, and built again.
    EnvironmentRebuilt,
}

impl Refusal {
    /// The reason in words.
    pub fn message(self, id: JobRef) -> String {
        match self {
            Refusal::EnvironmentRebuilt => {
                format!("the environment of job {id} was built again, and its versions may differ")
            }
            Refusal::NoRequest => format!(
                "the request of job {id} is hidden: a guest never sees it, and a confined job only \
                 if it has submitted it"
            ),
            Refusal::PartOfGang => format!("the tasks of job {id} run only together"),
            Refusal::IndicesAndStates => "--failed and --cancelled apply to a whole job".into(),
            Refusal::Unfinished => format!("job {id} has not finished"),
            Refusal::UnfinishedTask => format!("a selected task of job {id} has not finished"),
            Refusal::NoTasks(state) => format!("job {id} has no {state} tasks"),
            Refusal::DependencyFailed => {
                format!("the dependency of job {id} has failed, and would fail again")
            }
        }
    }
}

/// Returns the request for the selected tasks of `job`, which is a whole job.
///
/// # Errors
/// The selected tasks must exist, and must have finished.
pub fn request(job: &Job, selection: &Selection) -> Result<JobRequest, Refusal> {
    let mut request = whole_request(job).ok_or(Refusal::NoRequest)?;
    let is_gang = request.nodes.is_some();
    let is_by_state = selection.failed || selection.cancelled;
    match &selection.tasks {
        Some(_) if is_gang => return Err(Refusal::PartOfGang),
        Some(_) if is_by_state => return Err(Refusal::IndicesAndStates),
        Some(indices) => {
            let mut unfinished = task_indices(job, indices, |state| !state.is_finished());
            if unfinished.next().is_some() {
                return Err(Refusal::UnfinishedTask);
            }
            request.only_tasks = Some(indices.clone());
        }
        None => {
            if is_by_state {
                let tasks = tasks_by_state(job, selection)?;
                request.only_tasks = if is_gang { None } else { tasks };
            }
            if (is_gang || !is_by_state) && !job.state.is_finished() {
                return Err(Refusal::Unfinished);
            }
        }
    }
    Ok(request)
}

/// The request that runs all tasks of a job again; `None` if the job has no `spec`.
pub fn whole_request(job: &Job) -> Option<JobRequest> {
    let mut request = JobRequest {
        hold: false,
        max_running: job.array.as_ref().and_then(|array| array.max_running),
        ..equal_request(job)?
    };
    remove_implied_requeue(&mut request);
    Some(request)
}

/// Links the rerun of a job to it. One of selected tasks is a repair, and so is that of a repair.
pub fn link(job: &Job, selection: &Selection) -> SubmitQuery {
    let is_repair = job.lineage.iter().any(|lineage| lineage.repairs.is_some());
    let has_failed = job.array.is_none() && job.state != JobState::Succeeded;
    let is_partial = selection.tasks.is_some() || selection.failed || selection.cancelled;
    SubmitQuery {
        rerun_of: Some(job.id),
        repair: Some(is_repair || has_failed || is_partial),
        ..SubmitQuery::default()
    }
}

/// The request that gives an equal job. A response has `requeue: false` also if the user has said
/// nothing, and in a request that forbids the reruns of automatic memory.
pub fn equal_request(job: &Job) -> Option<JobRequest> {
    let mut request = job.full_request()?.clone();
    let sizing = job.sizing.as_ref();
    let may_rerun = sizing.is_some_and(|it| it.memory_max_bytes.is_some() && !it.no_rerun);
    request.requeue.take_if(|requeue| !*requeue && may_rerun);
    Some(request)
}

/// Removes `requeue` from the request of a job if the retry cause `node` implies it. It would
/// otherwise remain after the retries are changed.
pub fn remove_implied_requeue(request: &mut JobRequest) {
    let retries_nodes = request.retry.as_ref().is_some_and(|it| it.contains("node"));
    request.requeue.take_if(|_| retries_nodes);
}

/// Checks a request that keeps the dependency of `job`.
///
/// # Errors
/// The dependency of a selected task has failed.
pub fn check_dependency(job: &Job, request: &JobRequest) -> Result<(), Refusal> {
    let selected = request.only_tasks.as_deref().unwrap_or(ALL_INDICES);
    // Without a dependency of its own, it has waited for the build of its environment.
    if request.dependency.is_some() && has_tasks(job, JobState::DependencyFailed, selected) {
        return Err(Refusal::DependencyFailed);
    }
    Ok(())
}

/// Whether one of the listed tasks is in a state. For a plain job, whether the job is.
pub fn has_tasks(job: &Job, wanted: JobState, list: &str) -> bool {
    match job.array {
        Some(_) => task_indices(job, list, |state| state == wanted)
            .next()
            .is_some(),
        None => job.state == wanted,
    }
}

/// The indices of the failed or cancelled tasks; `None` for a plain job in such a state.
fn tasks_by_state(job: &Job, selection: &Selection) -> Result<Option<String>, Refusal> {
    let matches = |state: JobState| match state {
        JobState::Cancelled => selection.cancelled,
        other => selection.failed && has_failed(other),
    };
    let groups = job.array.iter().flat_map(|array| &array.states);
    let indices: Vec<&str> = groups
        .filter(|group| matches(group.state))
        .filter_map(|group| group.indices.as_deref())
        .collect();
    match &job.array {
        Some(_) if !indices.is_empty() => Ok(Some(indices.join(","))),
        None if matches(job.state) => Ok(None),
        Some(_) | None if selection.failed => Err(Refusal::NoTasks("failed")),
        Some(_) | None => Err(Refusal::NoTasks("cancelled")),
    }
}

/// Checks that a rerun gets the packages with which the job has run.
///
/// # Errors
/// [`Refusal::EnvironmentRebuilt`].
pub fn check_environment(job: &Job, environment: &Upload) -> Result<(), Refusal> {
    if job.started_at.is_some() && environment.build != job.environment_build {
        return Err(Refusal::EnvironmentRebuilt);
    }
    Ok(())
}

/// The warning for the rerun of a job that has a later repair.
pub fn lacks_repair(job: u64, repair: u64) -> String {
    format!(
        "job {repair} is a repair of job {job}; this rerun lacks any corrections of that, unless \
         you name them again or use goctl rerun --changed {job}"
    )
}

/// The warning for a repair whose results join those of tasks that had other code.
pub fn older_results(old: &JobRequest, new: &JobRequest, original: u64) -> Option<String> {
    let changes = [
        ("script", old.script != new.script || old.args != new.args),
        ("files", old.uploads != new.uploads),
        ("packages", old.environment != new.environment),
        ("image", old.image != new.image),
    ];
    let changed = changes.into_iter().filter(|(_, differs)| *differs);
    let changed = Vec::from_iter(changed.map(|(what, _)| what)).join(" and ");
    if changed.is_empty() {
        return None;
    }
    Some(format!(
        "the other tasks keep their results from the earlier {changed}; if your change affects \
         them, rerun all of job {original}"
    ))
}

/// The name of the uploaded script, if `script` is what `goctl` writes to start one.
pub fn name_in_place(script: &str) -> Option<String> {
    let line = script
        .strip_prefix("#!/bin/sh\nexec ")?
        .strip_suffix(" \"$@\"\n")?;
    let (_, name) = line.split_once(" \"$GO_JOBDIR\"/")?;
    let [name] = shlex::split(name)?.try_into().ok()?;
    Some(name)
}

/// True if the code of a job is in its upload, and not in this script.
pub fn runs_in_place(script: &str) -> bool {
    name_in_place(script).is_some()
}

/// The name of a file as an argument in a command that a user can copy.
pub fn as_argument(file: &str) -> String {
    let prefix = if file.starts_with('-') { "./" } else { "" };
    let path = format!("{prefix}{file}");
    shlex::try_quote(&path).map_or(path.clone(), Into::into)
}

/// Leaves the options that all tasks have in common.
pub fn remove_sheet(request: &mut JobRequest) {
    request.array = None;
    request.only_tasks = None;
    request.entries_upload = None;
    request.entries.clear();
    request.columns.clear();
    request.rows.clear();
}

/// Sets the memory and the time limit of a rerun, as far as they are given.
pub fn resize(request: &mut JobRequest, memory_bytes: Option<u64>, seconds: Option<u64>) {
    request.memory_bytes = memory_bytes.or(request.memory_bytes);
    request.time_limit_seconds = seconds.or(request.time_limit_seconds);
    // The old maximum must not reject more memory.
    let max = request.retry_memory_max_bytes;
    request.retry_memory_max_bytes = max.map(|max| max.max(memory_bytes.unwrap_or(0)));
}

/// False if a client need not ask whether the results of a job are outdated.
pub fn may_be_outdated(job: &Job) -> bool {
    let has_later_jobs = job.lineage.iter().any(|own| {
        own.corrected_by.is_some() || !own.repaired_by.is_empty() || own.study.is_some()
    });
    // A task does not list the repairs, and a guest does not see the inputs.
    has_later_jobs || job.task.is_some() || job.is_for_guest() || !job.producers.is_empty()
}

/// The state of a finished job together with its repairs. A repair has its own.
pub fn joint_state(job: &Job) -> JobState {
    let lineage = job.lineage.as_ref().filter(|own| own.repairs.is_none());
    match lineage.and_then(|own| own.counts) {
        _ if !job.state.is_finished() => job.state,
        Some(counts) if counts.unfinished > 0 => JobState::Running,
        Some(counts) if counts.succeeded == counts.tasks => JobState::Succeeded,
        Some(_) if job.state == JobState::Succeeded => JobState::Failed,
        Some(_) | None => job.state,
    }
}

/// `12 of 12 tasks done, 2 repaired`.
pub fn describe_counts(job: &Job, counts: ResultCounts) -> String {
    if job.array.is_none() {
        let text = match counts {
            ResultCounts {
                unfinished: 1.., ..
            } => "a repair has not finished",
            ResultCounts { repaired: 1.., .. } => "a repair has succeeded",
            _ => "no repair has succeeded",
        };
        return text.into();
    }
    let mut text = format!(
        "{} of {} tasks done",
        grouped(counts.succeeded),
        grouped(counts.tasks)
    );
    for (count, word) in [
        (counts.repaired, "repaired"),
        (counts.inherited, "inherited"),
        (counts.unfinished, "unfinished"),
    ] {
        if count > 0 {
            text += &format!(", {} {word}", grouped(count));
        }
    }
    text
}

/// What a rerun of only this job leaves out or leaves behind, for those without a terminal.
pub fn caveats(job: &Job) -> Vec<String> {
    let lineage = job.lineage.clone().unwrap_or_default();
    let mut caveats = Vec::new();
    if let Some(later) = lineage.corrected_by.or(lineage.repaired_by.last().copied()) {
        caveats.push(format!("a rerun lacks the corrections of job {later}"));
    }
    if let Some(producer) = job.producers.last() {
        caveats.push(format!(
            "a rerun takes the results of job {producer} and its repairs, not those of a new run"
        ));
    }
    if let Some(consumer) = lineage.consumers.last() {
        caveats.push(format!(
            "job {consumer}, which takes its results, is not connected to a rerun"
        ));
    }
    if lineage.edited_before.is_some() {
        caveats.push("a rerun does not get the files that were put into its directory".into());
    }
    caveats
}
