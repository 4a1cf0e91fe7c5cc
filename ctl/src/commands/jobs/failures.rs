//! Says why a job has failed: by the end of its output, its failed tasks, or its environment.

use std::time::Duration;

use api_types::jobs::tasks::{ANY_FAILURE, TaskQuery};
use api_types::jobs::{Job, JobPage, JobRef, JobState};
use api_types::query::LogQuery;
use notation::efficiency::efficiency_of;
use notation::failures::{self, Group};
use notation::sheet::formats::SheetFile;

use super::outcome::{self, has_failed};
use crate::client::{Client, Request, response_interrupted};
use crate::error::CliError;
use crate::output::table::{Column, ColumnPriority, Layout};
use crate::output::{View, fields, format};
use crate::resolve;
use crate::session::Session;

/// Time for a node to deliver what a command can do without.
const NODE_TIMEOUT: Duration = Duration::from_secs(4);
/// How much of the end of a log is read, and shown.
const TAIL_BYTES_MAX: i64 = 4 << 10;
const TAIL_LINES_MAX: usize = 10;
/// Solvers explain a conflict in many lines.
const BUILD_LINES_MAX: usize = 25;
/// Failed tasks that are read, and groups of them that are shown.
const TASKS_MAX: u32 = 1_000;
const GROUPS_MAX: usize = 10;
/// Tasks and samples that a group names, and the length of each.
const EXAMPLES_MAX: usize = 3;
const EXAMPLE_CHARS_MAX: usize = 30;

/// The name and the value of a line.
type Field = (&'static str, Option<String>);

/// Prints why an array or the environment of a finished job has failed. With `has_printed_output`,
/// the user has seen the output of the build.
pub async fn report(session: &Session, job: &Job, has_printed_output: bool) {
    let output = &session.output;
    // The output of such a job does not show that it has failed.
    let has_failed_silently = matches!(
        job.state,
        JobState::ImagePullFailed
            | JobState::InputFailed
            | JobState::StartFailed
            | JobState::OutputFailed
            | JobState::NodeFailed
            | JobState::SystemError
    );
    if output.quiet && has_failed_silently {
        crate::output::print_stderr(&outcome::describe(job));
    }
    let Some(client) = session.client().ok().filter(|_| !output.quiet) else {
        return;
    };
    let lines = match failed_build(client, job).await {
        Some(build) if !has_printed_output => of_build(client, &build).await,
        None if job.array.is_some() => of_array(client, job, output.view).await,
        Some(_) | None => return,
    };
    if !lines.is_empty() {
        output.status(fields::format_fields(&lines).trim_end());
    }
}

/// The lines of `show` about the cause of a failure. Empty if nothing has failed.
pub(in crate::commands) async fn explain(client: &Client, job: &Job, view: View) -> Vec<Field> {
    match failed_build(client, job).await {
        Some(build) => of_build(client, &build).await,
        None if job.array.is_some() => of_array(client, job, view).await,
        None if has_failed(job.state) || job.oom_killed => {
            let rerun = larger_limit(job).map(|(what, option)| {
                format!(
                    "it needs more {what}, for example: goctl rerun {option} {}",
                    job.reference()
                )
            });
            vec![
                end_of_output(client, job, TAIL_LINES_MAX).await,
                ("advice", rerun),
            ]
        }
        None => Vec::new(),
    }
}

/// Gives up on a read from a node that does not respond.
pub(super) async fn from_node<T>(
    read: impl Future<Output = Result<T, CliError>>,
) -> Result<T, CliError> {
    let result = tokio::time::timeout(NODE_TIMEOUT, read).await;
    result.unwrap_or_else(|_elapsed| Err(CliError::failed("its node does not respond")))
}

/// The build job whose failure has kept a job from running.
async fn failed_build(client: &Client, job: &Job) -> Option<Job> {
    let id = job
        .environment_build
        .filter(|id| *id != job.id && has_failed(job.state) && job.started_at.is_none())?;
    let build = resolve::job(client, id.into()).await.ok()?;
    (build.state.is_finished() && build.state != JobState::Succeeded).then_some(build)
}

async fn of_build(client: &Client, build: &Job) -> Vec<Field> {
    let cause = format!(
        "its environment was not built: {}",
        outcome::describe(build)
    );
    vec![
        ("cause", Some(cause)),
        end_of_output(client, build, BUILD_LINES_MAX).await,
        (
            "advice",
            build
                .oom_killed
                .then(|| "a build gets the --mem of its job, up to 32G".into()),
        ),
    ]
}

/// The end of the error output, or else of the output.
async fn end_of_output(client: &Client, job: &Job, lines_max: usize) -> Field {
    let id = job.reference();
    for stream in ["stderr", "stdout"]
        .into_iter()
        .filter(|_| job.started_at.is_some())
    {
        let text = match from_node(Box::pin(read_end(client, id, stream))).await {
            Ok(text) => text,
            Err(error) => {
                return (
                    stream,
                    Some(format!("unavailable: {}", format::sanitize(&error.message))),
                );
            }
        };
        // A progress bar redraws its line after a carriage return.
        let lines = text
            .lines()
            .filter_map(|line| line.trim_end().rsplit('\r').next());
        let lines = Vec::from_iter(lines.filter(|line| !line.is_empty()).map(format::sanitize));
        if !lines.is_empty() {
            let end = lines[lines.len().saturating_sub(lines_max)..].join("\n");
            return (
                stream,
                Some(format!("{end}\n(all output: goctl logs {id})")),
            );
        }
    }
    ("stderr", None)
}

async fn read_end(client: &Client, id: JobRef, stream: &str) -> Result<String, CliError> {
    let query = LogQuery {
        stream: Some(stream.into()),
        offset: Some(-TAIL_BYTES_MAX),
        follow: None,
        attempt: None,
    };
    let response = client
        .send(&Request::get(format!("/jobs/{id}/logs")).query(&query)?)
        .await?;
    let bytes = response
        .bytes()
        .await
        .map_err(|error| response_interrupted(&error))?;
    Ok(String::from_utf8_lossy(&bytes).into())
}

/// What a job has run out of, and an option that gives it more.
fn larger_limit(job: &Job) -> Option<(&'static str, String)> {
    let (what, option) = match job.state {
        JobState::TimedOut => ("time", "--time"),
        _ if job.oom_killed => ("memory", "--mem"),
        _ => return None,
    };
    let mut suggested = efficiency_of(job)?.suggested.into_iter();
    Some((what, suggested.find(|it| it.starts_with(option))?))
}

async fn of_array(client: &Client, job: &Job, view: View) -> Vec<Field> {
    let count = outcome::count_tasks(job, has_failed);
    if count == 0 {
        return Vec::new();
    }
    let id = job.id;
    let (tasks, has_lines) = match from_node(Box::pin(failed_tasks(client, id, true))).await {
        Ok(tasks) => (tasks, true),
        Err(_) => (
            failed_tasks(client, id, false).await.unwrap_or_default(),
            false,
        ),
    };
    let mut groups = failures::group(&tasks);
    groups.truncate(GROUPS_MAX);
    let table = table(&groups, view).map(|mut table| {
        let shown: u64 = groups.iter().map(|group| group.tasks.len() as u64).sum();
        if shown < count {
            table += &format!(
                "and {} more: goctl ps '{id}_*'\n",
                format::grouped(count - shown)
            );
        }
        if !has_lines {
            table += "last lines are unavailable: a node does not respond\n";
        }
        table
            + &format!(
                "(all output of a task: goctl logs {})",
                groups[0].tasks[0].reference()
            )
    });
    let limits = std::collections::BTreeMap::from_iter(tasks.iter().filter_map(larger_limit));
    let options: String = limits.into_values().map(|option| option + " ").collect();
    let is_gang = job.spec.as_ref().is_some_and(|spec| spec.nodes.is_some());
    let only_failed = match (is_gang, has_lost_tasks(job)) {
        (true, _) => "",
        (false, true) => "--missing ",
        (false, false) => "--failed ",
    };
    let mut checkpoints = job.lineage.iter().flat_map(|own| &own.checkpoints);
    let resume = if checkpoints.any(|own| own.tasks > 0) {
        "--resume "
    } else {
        ""
    };
    let is_step = job.lineage.iter().any(|own| own.study.is_some());
    let rerun = job.state.is_finished().then(|| match is_step {
        true => format!("goctl study run {options}FILE"),
        false => format!("goctl rerun {resume}{only_failed}{options}{id}"),
    });
    let mut correction = None;
    // A task that has reached a limit needs the options of the rerun, not another row.
    if rerun.is_some()
        && options.is_empty()
        && resume.is_empty()
        && let Some(lineage) = job.lineage.as_ref().filter(|own| own.sheet.is_some())
        && let Some(request) = job.full_request().filter(|own| !own.columns.is_empty())
    {
        let file = SheetFile {
            format: lineage.sheet_format.as_ref(),
            columns: &request.columns,
        };
        let sheet = file.options();
        let command = format!("goctl rerun --changed {id} {sheet} --with-consumers");
        correction = Some(format!("{command} [EDITED_SCRIPT]"));
    }
    vec![
        ("failures", table),
        ("rerun", rerun),
        ("correct", correction),
    ]
}

/// True if an array has lost tasks with a node, which may also have had the output of others.
pub(in crate::commands) fn has_lost_tasks(job: &Job) -> bool {
    job.array.as_ref().is_some_and(|array| !array.is_gang)
        && outcome::count_tasks(job, |state| state == JobState::NodeFailed) > 0
}

async fn failed_tasks(client: &Client, id: u64, last_line: bool) -> Result<Vec<Job>, CliError> {
    let query = TaskQuery {
        state: Some(ANY_FAILURE.into()),
        limit: Some(TASKS_MAX),
        last_line: Some(last_line),
        ..TaskQuery::default()
    };
    let page: JobPage = client
        .request_json(&Request::get(format!("/jobs/{id}/tasks")).query(&query)?)
        .await?;
    Ok(page.items)
}

/// One row for each group; `None` if there is none.
fn table(groups: &[Group<'_>], view: View) -> Option<String> {
    use ColumnPriority::{Always, Wide};
    let samples = if groups.first()?.tasks[0].entry.is_some() {
        Always
    } else {
        Wide
    };
    let columns: [Column<Group<'_>>; 6] = [
        Column::right("count", Always, |group, _| group.tasks.len().to_string()),
        Column::left("tasks", Always, |group, _| {
            examples(group, |task| format::or_empty(task.task))
        }),
        Column::left("samples", samples, |group, _| examples(group, sample)),
        Column::left("state", Always, |group, _| {
            group.tasks[0].state.as_str().into()
        }),
        Column::right("exit", Always, |group, _| match group.tasks[0].signal {
            Some(signal) => format!("signal {signal}"),
            None => format::or_empty(group.tasks[0].exit_code),
        }),
        Column::left("last line", Always, |group, _| {
            format::sanitize(failures::line(group.tasks[0]))
        }),
    ];
    let layout = Layout {
        names: &[],
        wide: false,
        header: true,
        width: None,
        view,
    };
    layout.table(groups, &columns).ok()
}

fn examples(group: &Group<'_>, name: fn(&Job) -> String) -> String {
    let names = group.tasks.iter().take(EXAMPLES_MAX).map(|task| name(task));
    let more = (group.tasks.len() > EXAMPLES_MAX).then(|| "…".into());
    Vec::from_iter(names.chain(more)).join(",")
}

/// The sample of a task, or the end of a long one: paths differ there.
fn sample(task: &Job) -> String {
    let sample = format::sanitize(task.entry.as_deref().unwrap_or_default());
    match sample.char_indices().nth_back(EXAMPLE_CHARS_MAX - 1) {
        Some((start @ 1.., _)) => format!("…{}", &sample[start..]),
        Some(_) | None => sample,
    }
}
