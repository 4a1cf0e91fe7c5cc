//! Tables of tasks with their sample, exit code and last line. Each takes one request.

use api_types::jobs::tasks::{ANY_FAILURE, TaskQuery};
use api_types::jobs::{Job, JobPage};
use maud::{Markup, html};
use notation::format::{self, grouped};
use notation::outcome::{count_tasks, has_failed};

use super::NODE_TIMEOUT;
use crate::error::Result;
use crate::session::Session;
use crate::ui;

/// Failed tasks that are read and grouped.
const FAILED_TASKS_MAX: u32 = 200;
/// Groups of equal failures that are shown.
const GROUPS_MAX: usize = 10;
/// Tasks that a group names.
const NAMED_TASKS_MAX: usize = 6;
/// Characters of a sample in a group.
const SAMPLE_CHARS_MAX: usize = 40;

/// Reads tasks with their last lines, or without them if a node does not respond.
pub(super) async fn read(session: &Session, job: u64, query: TaskQuery) -> Result<JobPage> {
    let request = |last_line| {
        let query = TaskQuery {
            last_line,
            ..query.clone()
        };
        session
            .api
            .get(&["jobs", &job.to_string(), "tasks"])
            .query(&query)
            .json()
    };
    match tokio::time::timeout(NODE_TIMEOUT, request(Some(true))).await {
        Ok(page) => page,
        Err(_) => request(None).await,
    }
}

/// A row for each task.
pub(super) fn table(tasks: &[Job]) -> Markup {
    let has_samples = tasks.iter().any(|task| task.entry.is_some());
    let rows = html! {
        @for task in tasks {
            @let url = format!("/jobs/{}", task.reference());
            tr {
                td { a href=(url) { (task.reference()) } }
                @if has_samples { td .clip { (ui::line(task.entry.as_deref().unwrap_or(""))) } }
                td { (ui::job_state(task.state)) }
                (exit_code(task))
                td .number data-label="ran" { (ui::run_time(task).unwrap_or_default()) }
                (last_line(task))
            }
        }
    };
    let mut columns = vec!["Task"];
    columns.extend(has_samples.then_some("Sample"));
    columns.extend(["State", "#Exit code", "#Run time", "Last line"]);
    html! { div .stacked { (ui::table("List of tasks", &columns, &rows, "No such tasks.")) } }
}

/// The failed tasks of an array, with a row for each group of equal failures.
pub(super) async fn failures(session: &Session, job: &Job) -> Markup {
    let failed = count_tasks(job, has_failed);
    if failed == 0 {
        return html! {};
    }
    let query = TaskQuery {
        state: Some(ANY_FAILURE.into()),
        limit: Some(FAILED_TASKS_MAX),
        ..TaskQuery::default()
    };
    let tasks = match read(session, job.id, query).await {
        Ok(page) => page.items,
        Err(error) => return ui::card("Failed tasks", error),
    };
    let mut groups = notation::failures::group(&tasks);
    groups.truncate(GROUPS_MAX);
    let shown: u64 = groups.iter().map(|group| group.tasks.len() as u64).sum();
    let rows = html! { @for group in &groups { (group_row(&group.tasks)) } };
    let has_samples = tasks.iter().any(|task| task.entry.is_some());
    let names = if has_samples { "Samples" } else { "Tasks" };
    let columns = ["State", "#Exit code", names, "Last line"];
    let content = html! {
        div .stacked { (ui::table("Failed tasks", &columns, &rows, "They are no longer kept.")) }
        p {
            @if shown < failed { "These are " (shown) " of " (grouped(failed)) ". " }
            a href={ "/jobs/" (job.id) "/tasks?failed=true" } { "List all failed tasks" }
        }
    };
    ui::card("Failed tasks", content)
}

fn group_row(tasks: &[&Job]) -> Markup {
    let Some(first) = tasks.first() else {
        return html! {};
    };
    let name = |task: &Job| match task.entry.as_deref().map(str::trim) {
        None | Some("") => task.reference().to_string(),
        Some(sample) => format::sanitize(&ui::clip(sample, SAMPLE_CHARS_MAX)),
    };
    let state = format!("{} {}", tasks.len(), first.state.as_str().replace('_', " "));
    let more = tasks.len().saturating_sub(NAMED_TASKS_MAX);
    html! {
        tr {
            td { (ui::badge(ui::Tone::of(first.state), &state)) }
            (exit_code(first))
            td .wrap.samples {
                @for (index, task) in tasks.iter().take(NAMED_TASKS_MAX).enumerate() {
                    @if index > 0 { ", " }
                    a href={ "/jobs/" (task.reference()) } { (name(task)) }
                }
                @if more > 0 { " and " (more) " more" }
            }
            (last_line(first))
        }
    }
}

fn exit_code(task: &Job) -> Markup {
    html! {
        @if let Some(signal) = task.signal { td .number { "signal " (signal) } }
        @else { td .number data-label="exit code" { (format::or_empty(task.exit_code)) } }
    }
}

/// The last line, after what the node has reported about the end of the task.
fn last_line(task: &Job) -> Markup {
    html! {
        td .wrap.last-line {
            @if let Some(message) = &task.message { p .muted { (ui::line(message)) } }
            @if let Some(line) = &task.last_line { code { (super::log::plain(line.as_bytes())) } }
        }
    }
}
