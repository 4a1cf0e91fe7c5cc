//! Tables of tasks with their sample, fields, exit code and last line. Each takes one request.

use api_types::files::results::fields::{self, Order, ROW_PREFIX};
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
/// Columns of the rows that a table shows, and as many of the results.
const SHOWN_FIELDS_MAX: usize = 12;

/// Stands for an empty table.
pub(super) const NO_TASKS: &str = "No such tasks.";

/// A field that has a column.
struct Field<'a> {
    name: &'a str,
    is_numeric: bool,
}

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

/// A row for each task. `sort_url` returns the address of the table in another order.
pub(super) fn table(
    page: &JobPage,
    order: Option<&Order>,
    sort_url: &dyn Fn(String) -> String,
) -> Markup {
    let tasks = &page.items;
    if tasks.is_empty() {
        return html! { p .empty { (NO_TASKS) } };
    }
    let shown = shown_fields(page, order);
    let has_sample = |field: &Field<'_>| {
        let value = |task| fields::value(task, field.name).and_then(|value| value.as_str());
        tasks
            .iter()
            .all(|task| value(task) == task.entry.as_deref())
    };
    let has_samples = tasks.iter().any(|task| task.entry.is_some())
        && (order.is_some_and(|order| order.name == "sample") || !shown.iter().any(has_sample));
    let heading = |label: &str, name: &str, is_numeric: bool| {
        let (state, arrow, sign) = match order.filter(|order| order.name == name) {
            None => (None, "", ""),
            Some(order) if order.is_descending => (Some("descending"), " ↓", ""),
            Some(_) => (Some("ascending"), " ↑", "-"),
        };
        html! {
            th .sortable.number[is_numeric] scope="col" aria-sort=[state] {
                a href=(sort_url(format!("{sign}{name}"))) {
                    (ui::line(label)) span aria-hidden="true" { (arrow) }
                }
            }
        }
    };
    html! {
        div #task-list .stacked {
            div .table role="group" aria-label="List of tasks" tabindex="0" { table {
                caption .hidden-label { "List of tasks" }
                thead { tr {
                    (heading("Task", "task", false))
                    @if has_samples { (heading("Sample", "sample", false)) }
                    th scope="col" { "State" }
                    @for field in &shown { (heading(field.name, field.name, field.is_numeric)) }
                    th .number scope="col" { "Exit code" }
                    th .number scope="col" { "Run time" }
                    th scope="col" { "Last line" }
                } }
                tbody { @for task in tasks { (task_row(task, has_samples, &shown)) } }
            } }
        }
        @if shown.len() < page.fields.len() {
            p .muted {
                "These are " (shown.len()) " of " (page.fields.len()) " fields. The CSV has all."
            }
        }
    }
}

/// The first fields of the rows and of the results, and the one by which the tasks are sorted.
fn shown_fields<'a>(page: &'a JobPage, order: Option<&Order>) -> Vec<Field<'a>> {
    let names = &page.fields;
    let rows = names.partition_point(|name| name.starts_with(ROW_PREFIX));
    let shown = names.iter().enumerate().filter(|(position, name)| {
        position.checked_sub(rows).unwrap_or(*position) < SHOWN_FIELDS_MAX
            || order.is_some_and(|order| order.name == **name)
    });
    let field = |(_, name): (usize, &'a String)| Field {
        name,
        is_numeric: fields::is_numeric(&page.items, name),
    };
    shown.map(field).collect()
}

fn task_row(task: &Job, has_samples: bool, shown: &[Field<'_>]) -> Markup {
    html! {
        tr {
            td { a href={ "/jobs/" (task.reference()) } { (task.reference()) } }
            @if has_samples { td .clip { (ui::line(task.entry.as_deref().unwrap_or(""))) } }
            td { (ui::job_state(task.state)) }
            @for field in shown {
                td .clip.number[field.is_numeric] data-label=(ui::line(field.name)) {
                    (ui::line(&fields::text(fields::value(task, field.name))))
                }
            }
            (exit_code(task))
            td .number data-label="ran" { (ui::run_time(task).unwrap_or_default()) }
            (last_line(task))
        }
    }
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
