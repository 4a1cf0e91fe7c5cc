//! Tasks in responses. The output of executors and the list of copied files are on the nodes, and
//! are read within limits of time and size. Without them, the response is still complete otherwise.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use api_types::files::FileQuery;
use api_types::jobs::Attempt;
use api_types::query::LogQuery;
use futures_util::StreamExt;
use model::files::staging::{COPIED_FILES_NAME, CopiedFile, CopiedFiles};
use model::limits::COPIED_FILES_BYTES_MAX;
use model::{JobId, JobRef};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use tokio::time::{Instant, timeout_at};

use super::annotations;
use super::layout::{ContainerPath, ROOT};
use super::state::{self, Dialect, has_passed_steps};
use super::storage::split_query;
use super::types::{ExecutorLog, OutputFileLog, Task, TaskLog, TaskView, View};
use crate::files::stream::JobStream;
use crate::jobs::list::JobWithSpec;
use crate::service::caller::Caller;
use crate::service::error::Code;

/// Bytes at the end of each stream of an executor that a response has.
const TAIL_BYTES: u64 = 8 << 10;
/// Bytes of logs and lists of outputs in one response.
const NODE_BYTES_MAX: usize = 4 << 20;
/// Time in which one response reads from nodes. py-tes waits 10 seconds for it.
const NODE_TIME: Duration = Duration::from_secs(6);
/// The exit code of an executor that a signal has ended is this plus its number.
const SIGNAL_EXIT_CODE: i32 = 128;
/// What a file name cannot contain in a URL.
const ENCODED_IN_URLS: &AsciiSet = &CONTROLS.add(b' ').add(b'#').add(b'%').add(b'?');

/// Converts the tasks of one response.
pub(super) struct Viewer<'a> {
    caller: &'a Caller,
    view: View,
    dialect: Dialect,
    deadline: Instant,
    node_bytes: AtomicUsize,
}

/// What the files of one output have in common. Deriving it for each file would take too long.
struct Destination<'a> {
    url: &'a str,
    appended_name: String,
    /// The container path.
    path: String,
}

/// Why something is missing in a response.
type Reason = String;

/// The bytes of an executor in the standard output and error of its attempt. Those of the last
/// executor end at [`u64::MAX`].
type Ranges = [Range<u64>; 2];

impl<'a> Viewer<'a> {
    pub(super) fn new(caller: &'a Caller, view: View, dialect: Dialect) -> Viewer<'a> {
        Viewer {
            caller,
            view,
            dialect,
            deadline: Instant::now() + NODE_TIME,
            node_bytes: AtomicUsize::new(0),
        }
    }

    pub(super) async fn task(&self, found: JobWithSpec) -> TaskView {
        let mut shown = TaskView {
            id: found.job.id.to_string(),
            state: state::of(&found, self.dialect),
            task: Task::default(),
            logs: None,
            creation_time: None,
        };
        if self.view == View::Minimal {
            return shown;
        }
        shown.task = self.submitted_task(&found);
        let mut logs = Vec::new();
        for attempt in &found.job.attempts {
            logs.push(self.task_log(&found, &shown.task, attempt).await);
        }
        if self.view == View::Full {
            add_job_messages(&found, &mut logs);
        }
        shown.logs = Some(logs);
        shown.creation_time = Some(found.job.submitted_at);
        shown
    }

    fn submitted_task(&self, JobWithSpec { spec, .. }: &JobWithSpec) -> Task {
        let mut task: Task = annotations::parse(spec, annotations::TASK).unwrap_or_default();
        task.name = spec.annotations.get(annotations::NAME).cloned();
        task.tags = annotations::parse(spec, annotations::TAGS);
        task.executors.get_or_insert_default();
        let staged = spec.staging.iter().flat_map(|staging| &staging.inputs);
        let staged = staged.filter_map(|it| Some((&it.path, it.content.as_ref()?)));
        let mut contents: BTreeMap<&String, &String> = staged.collect();
        for input in task.inputs.iter_mut().flatten() {
            let is_shown = input.content.take().is_some() && self.view == View::Full;
            if let Some(path) = ContainerPath::parse(&input.path).filter(|_| is_shown) {
                // Removed, so that repeated paths do not multiply it.
                input.content = contents.remove(&path.in_work()).cloned();
            }
        }
        task
    }

    async fn task_log(&self, found: &JobWithSpec, task: &Task, attempt: &Attempt) -> TaskLog {
        let id = JobRef::from(JobId(found.job.id));
        let mut log = TaskLog {
            start_time: Some(attempt.assigned_at.clone()),
            end_time: attempt.finished_at.clone(),
            ..TaskLog::default()
        };
        let mut complete = Ok(());
        let has_outputs = task.outputs.as_ref().is_some_and(|it| !it.is_empty());
        if has_outputs && attempt.finished_at.is_some() && attempt.started_at.is_some() {
            let listed = self.list_outputs(found, task, attempt, &mut log.outputs);
            complete = self.in_time(listed).await;
        }
        for (mut executor, [stdout, stderr]) in executor_logs(found, attempt) {
            let streams = [
                ("stdout", stdout, &mut executor.stdout),
                ("stderr", stderr, &mut executor.stderr),
            ];
            for (name, range, text) in streams {
                if self.view == View::Full {
                    match self.in_time(self.tail(id, attempt, name, range)).await {
                        Ok(tail) => *text = Some(tail),
                        Err(reason) => complete = complete.and(Err(reason)),
                    }
                }
            }
            log.logs.push(executor);
        }
        let metadata = [("attempt", &attempt.id), ("node", &attempt.node)].into_iter();
        let metadata = metadata.chain(complete.as_ref().err().map(|it| ("incomplete", it)));
        log.metadata = Some(metadata.map(|(key, it)| (key.into(), it.clone())).collect());
        if self.view == View::Full {
            let message = attempt.message.iter();
            let messages = message.map(|it| format!("{}: {it}", attempt.state.as_str()));
            log.system_logs = Some(messages.collect());
        }
        log
    }

    /// Reads from a node, unless the response has used up its time or its size.
    async fn in_time<T>(&self, read: impl Future<Output = Result<T, Reason>>) -> Result<T, Reason> {
        self.count(0)?;
        let late = || "the node has not responded in time".to_owned();
        if Instant::now() >= self.deadline {
            return Err(late());
        }
        let result = timeout_at(self.deadline, Box::pin(read)).await;
        result.unwrap_or_else(|_| Err(late()))
    }

    fn count(&self, bytes: usize) -> Result<(), Reason> {
        if self.node_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes > NODE_BYTES_MAX {
            Err("the response is too large: request fewer tasks".into())
        } else {
            Ok(())
        }
    }

    async fn list_outputs(
        &self,
        found: &JobWithSpec,
        task: &Task,
        attempt: &Attempt,
        outputs: &mut Vec<OutputFileLog>,
    ) -> Result<(), Reason> {
        let query = FileQuery {
            path: COPIED_FILES_NAME.into(),
            attempt: Some(attempt.number),
        };
        let file = match self
            .caller
            .open_file(JobId(found.job.id).into(), query)
            .await
        {
            // The attempt has not copied its outputs, for example because it was cancelled.
            Err(error) if error.code == Code::FileNotFound => return Ok(()),
            opened => opened.map_err(|error| error.detail.clone())?,
        };
        let length = file.file.length.min(COPIED_FILES_BYTES_MAX as u64);
        let json = read(file.read(0, length), length).await?;
        let list = serde_json::from_slice::<CopiedFiles>(&json);
        let list = list.map_err(|_| "the list of outputs is damaged")?;
        let destinations = Destination::all(found, task);
        for file in &list.files {
            let Some(Some(destination)) = destinations.get(file.output) else {
                continue;
            };
            let file = destination.log(file);
            self.count(file.url.len() + file.path.len() + size_of::<OutputFileLog>())?;
            outputs.push(file);
        }
        if list.truncated {
            Err("only the first files of the outputs are listed".into())
        } else {
            Ok(())
        }
    }

    /// Reads the end of a range of a stream.
    async fn tail(
        &self,
        id: JobRef,
        attempt: &Attempt,
        stream: &str,
        range: Range<u64>,
    ) -> Result<String, Reason> {
        if range.is_empty() {
            return Ok(String::new());
        }
        let offset = match range.end {
            u64::MAX => 0_i64.saturating_sub_unsigned(TAIL_BYTES),
            end => 0_i64.saturating_add_unsigned(end.saturating_sub(TAIL_BYTES).max(range.start)),
        };
        let query = LogQuery {
            stream: Some(stream.into()),
            offset: Some(offset),
            follow: None,
            attempt: Some(attempt.number),
        };
        let log = self.caller.job_log(id, query).await;
        let log = log.map_err(|error| error.detail.clone())?;
        let Some(content) = log.content else {
            return Ok(String::new());
        };
        let length = range.end.saturating_sub(log.offset).min(TAIL_BYTES);
        let bytes = read(content, length).await?;
        let skipped = usize::try_from(range.start.saturating_sub(log.offset));
        let bytes = bytes
            .get(skipped.unwrap_or(usize::MAX)..)
            .unwrap_or_default();
        self.count(bytes.len())?;
        Ok(String::from_utf8_lossy(bytes).into_owned())
    }
}

/// Reads at most `length` bytes.
async fn read(mut content: JobStream, length: u64) -> Result<Vec<u8>, Reason> {
    let mut bytes = Vec::new();
    let length = usize::try_from(length).unwrap_or(usize::MAX);
    while bytes.len() < length
        && let Some(chunk) = content.next().await
    {
        bytes.extend_from_slice(&chunk.map_err(|error| error.to_string())?);
    }
    bytes.truncate(length);
    Ok(bytes)
}

/// The executors of an attempt that have ended, without their output.
fn executor_logs(found: &JobWithSpec, attempt: &Attempt) -> Vec<(ExecutorLog, Ranges)> {
    let mut logs = Vec::new();
    let mut starts = [0, 0];
    let mut time = &attempt.started_at;
    let last_end = attempt.steps.last().map(|step| step.finished_at.clone());
    for step in &attempt.steps {
        let log = ExecutorLog {
            start_time: Some(step.started_at.clone()),
            end_time: Some(step.finished_at.clone()),
            exit_code: step.exit_code.unwrap_or(-1),
            ..ExecutorLog::default()
        };
        logs.push((
            log,
            [starts[0]..step.stdout_end, starts[1]..step.stderr_end],
        ));
        (starts, time) = ([step.stdout_end, step.stderr_end], &last_end);
    }
    let by_signal = attempt.signal.map(|it| SIGNAL_EXIT_CODE + i32::from(it));
    let exit_code = attempt.exit_code.or(by_signal);
    if let Some(exit_code) = exit_code.filter(|_| has_passed_steps(found, attempt)) {
        let log = ExecutorLog {
            start_time: time.clone(),
            end_time: attempt.finished_at.clone(),
            exit_code,
            ..ExecutorLog::default()
        };
        logs.push((log, starts.map(|start| start..u64::MAX)));
    }
    logs
}

impl<'a> Destination<'a> {
    /// One for each output; `None` if the annotation does not belong to the job.
    fn all(found: &JobWithSpec, task: &'a Task) -> Vec<Option<Destination<'a>>> {
        let staged = found.spec.staging.iter().flat_map(|it| &it.outputs);
        let pairs = task.outputs.iter().flatten().zip(staged);
        let all = pairs.map(|(output, staged)| {
            let staged = staged.for_task(JobId(found.job.id).task());
            Some(Destination {
                url: output.url.as_str(),
                appended_name: staged.appended_name().to_owned(),
                path: staged.path.strip_prefix(ROOT)?.to_owned(),
            })
        });
        all.collect()
    }

    /// The URL and the container path of a copied file.
    fn log(&self, file: &CopiedFile) -> OutputFileLog {
        let join = |base: &str, name: &str| match name {
            "" => base.to_owned(),
            name => format!("{}/{name}", base.trim_end_matches('/')),
        };
        let name = join(&self.appended_name, &file.path);
        let name = name.trim_start_matches('/');
        let (base, query) = split_query(self.url);
        let url = match base.split_once("://").unwrap_or_default().0 {
            "file" | "http" | "https" => join(
                base,
                &utf8_percent_encode(name, ENCODED_IN_URLS).to_string(),
            ),
            _ => join(base, name),
        };
        OutputFileLog {
            url: url + query,
            path: join(&self.path, &file.path),
            size_bytes: file.size_bytes.to_string(),
        }
    }
}

/// Adds the messages that belong to no attempt to the last log.
fn add_job_messages(JobWithSpec { job, spec }: &JobWithSpec, logs: &mut Vec<TaskLog>) {
    let last_message = job.attempts.last().and_then(|it| it.message.as_ref());
    let message = job.message.as_ref().filter(|it| Some(*it) != last_message);
    let warning = spec.annotations.get(annotations::WARNING);
    for text in [warning, job.reason.as_ref(), message]
        .into_iter()
        .flatten()
    {
        if logs.is_empty() {
            logs.push(TaskLog::default());
        }
        if let Some(log) = logs.last_mut() {
            log.system_logs.get_or_insert_default().push(text.clone());
        }
    }
}
