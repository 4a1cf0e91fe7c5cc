//! The tab *Tasks*: a grid with a cell for each task or range of an array, and a table.

use std::collections::BTreeMap;

use api_types::jobs::tasks::{ANY_FAILURE, TaskQuery};
use api_types::jobs::{ArrayStatus, Job, JobState};
use api_types::limits::TASK_INDEX_MAX;
use axum::extract::Path;
use maud::{Markup, Render, html};
use notation::outcome::has_failed;
use notation::parse::indices::{self, IndexRange};
use serde::{Deserialize, Serialize};

use super::{Tab, frame, load, task_table};
use crate::api::with_query;
use crate::error::{Error, Result};
use crate::form::Query;
use crate::limits::ROWS_PER_PAGE;
use crate::page::Page;
use crate::session::Session;
use crate::ui::{self, Tone};

/// Cells of the grid.
const CELLS_MAX: u64 = 1_000;
/// Cells up to which each shows its index.
const NUMBERED_CELLS_MAX: usize = 200;
/// Characters of the indices in one state.
const INDICES_CHARS_MAX: usize = 80;
/// A cell has the first of these tones that one of its tasks has.
const TONES: [Tone; 5] = [
    Tone::Bad,
    Tone::Active,
    Tone::Warn,
    Tone::Neutral,
    Tone::Good,
];

/// The tasks that are shown: in a state, and from an index up to and including another.
#[derive(Clone, Copy, Default, PartialEq, Deserialize, Serialize)]
pub(super) struct Window {
    state: Option<JobState>,
    /// In place of a state: all that count as failures.
    failed: Option<bool>,
    from: Option<u64>,
    to: Option<u64>,
    /// The index with which the table begins, or in a sorted one the number of tasks before it.
    cursor: Option<u32>,
    /// Sort also if the result of a task could not be read.
    allow_missing_results: Option<bool>,
}

/// The order of the table, as in the API: `-result.auc`.
#[derive(Deserialize, Serialize)]
pub(super) struct Sort {
    pub(super) sort: Option<String>,
}

/// The indices `first`, `first + step` and so on.
#[derive(Clone, Copy)]
struct Run {
    state: JobState,
    first: u64,
    count: u64,
    step: u64,
}

struct Grid {
    /// Indices per cell, a power of ten.
    width: u64,
    /// The number of tasks in each state, by the first index of the cell.
    cells: BTreeMap<u64, BTreeMap<JobState, u64>>,
}

pub(super) async fn show(
    session: Session,
    Path(id): Path<String>,
    Query(window): Query<Window>,
    Query(sort): Query<Sort>,
) -> Result<Page> {
    let job = load(&session, &id).await?;
    let array = job.array.as_ref();
    let array = array.ok_or_else(|| Error::not_found(format!("job {id} is not an array")))?;
    let table = Box::pin(table(&session, job.id, window, sort)).await;
    let content = html! {
        (states(&job))
        (ui::card(&heading(window), cells(job.id, window, &Grid::new(array, window))))
        (table.unwrap_or_else(|error| error.render()))
    };
    let page = frame(&session, &job, Tab::Tasks, ui::live("tasks", content)).await;
    Ok(page.command(["show", &job.id.to_string()]))
}

async fn table(session: &Session, job: u64, window: Window, sort: Sort) -> Result<Markup> {
    let Some(selected) = window.query() else {
        return Ok(html! { p .empty { (task_table::NO_TASKS) } });
    };
    let sort_anyway = Window {
        allow_missing_results: Some(true),
        ..window
    };
    let sort_anyway = sorted_address(job, "tasks", sort_anyway, sort.sort.clone());
    let mut sort = sort.sort;
    let mut query = TaskQuery {
        cursor: window.cursor.map(|cursor| cursor.to_string()),
        limit: Some(ROWS_PER_PAGE),
        fields: Some(true),
        sort: sort.clone(),
        ..selected
    };
    let mut problems = Vec::new();
    // A list that cannot be sorted is shown by index, and without its repairs if they are gone.
    let page = loop {
        match task_table::read(session, job, query.clone()).await {
            Ok(page) => break page,
            Err(error) if query.fields.is_none() => return Err(error),
            Err(error) => problems.push(error),
        }
        if sort.take().is_some() {
            (query.sort, query.cursor) = (None, None);
        } else {
            query.fields = None;
        }
    };
    // A live page goes on at its position, also if the order has changed.
    let next = page.next_cursor.as_deref();
    let next = next.and_then(|cursor| cursor.split('.').next()?.parse().ok());
    let url = |end: &str, cursor, sort| sorted_address(job, end, Window { cursor, ..window }, sort);
    let sort_url = |sort| url("tasks", None, Some(sort));
    let order = sort.as_deref().and_then(|sort| sort.parse().ok());
    let has_repairs = page.items.iter().any(|task| task.id != job);
    let lacks_tasks = page.items.is_empty() && (window.state.is_some() || window.failed.is_some());
    Ok(html! {
        @for problem in &problems {
            @if problem.0.field.as_deref() == Some("allow_missing_results") {
                (problem.clone().hint("correct and repeat these tasks, or sort the others"))
                p { a .button href=(sort_anyway) { "Sort the other tasks" } }
            } @else { (problem) }
        }
        @for warning in &page.warnings { p .alert.warn { span .sentence { (warning) "." } } }
        (task_table::table(&page, order.as_ref(), &sort_url))
        @if has_repairs || lacks_tasks {
            p .muted { "A repaired task is listed with the ID, state and values of its repair." }
        }
        nav .row aria-label="Pages" {
            @if query.cursor.is_some() {
                a .button href=(url("tasks", None, sort.clone())) { "First page" }
            }
            @if next.is_some() {
                a .button rel="next" href=(url("tasks", next, sort.clone())) { "Next page" }
            }
            a .button href=(url("tasks.csv", None, sort.clone())) { "Export CSV" }
        }
    })
}

fn address(job: u64, window: Window) -> String {
    with_query(&format!("/jobs/{job}/tasks"), &window)
}

fn sorted_address(job: u64, end: &str, window: Window, sort: Option<String>) -> String {
    let address = with_query(&format!("/jobs/{job}/{end}"), &window);
    let sort = with_query("", &Sort { sort });
    let separator = if address.contains('?') { "&" } else { "?" };
    address + &sort.replacen('?', separator, 1)
}

fn name(state: JobState) -> String {
    state.as_str().replace('_', " ")
}

/// A row for each state that has tasks.
pub(super) fn states(job: &Job) -> Markup {
    let rows = html! {
        @for group in job.array.iter().flat_map(|array| &array.states) {
            @let window = Window { state: Some(group.state), ..Window::default() };
            tr {
                th scope="row" { (ui::job_state(group.state)) }
                td .number { (group.count) }
                td .wrap.task-indices {
                    a href=(address(job.id, window)) {
                        (ui::clip(group.indices.as_deref().unwrap_or_default(), INDICES_CHARS_MAX))
                    }
                }
            }
        }
    };
    ui::table("Tasks by state", &["State", "#Tasks", "Indices"], &rows, "")
}

fn heading(window: Window) -> String {
    let mut text = String::from(if window.failed == Some(true) {
        "Failed tasks"
    } else {
        "Tasks"
    });
    text.extend(window.from.map(|from| format!(" from {from}")));
    text.extend(window.to.map(|to| format!(" to {to}")));
    text.extend(window.state.map(|state| format!(": {}", name(state))));
    text
}

fn cells(job: u64, window: Window, grid: &Grid) -> Markup {
    let is_numbered = grid.width == 1 && grid.cells.len() <= NUMBERED_CELLS_MAX;
    let cell = |first: u64, counts: &BTreeMap<JobState, u64>| {
        let (link, label) = if grid.width == 1 {
            let state: String = counts.keys().copied().map(name).collect();
            (
                format!("/jobs/{job}_{first}"),
                format!("Task {first}: {state}"),
            )
        } else {
            let last = first + grid.width - 1;
            let part = Window {
                from: Some(first),
                to: Some(last),
                cursor: None,
                ..window
            };
            let counts = counts
                .iter()
                .map(|(it, count)| format!("{count} {}", name(*it)));
            let counts = counts.collect::<Vec<_>>().join(", ");
            (
                address(job, part),
                format!("Tasks {first} to {last}: {counts}"),
            )
        };
        let has = |tone: &Tone| counts.keys().any(|state| Tone::of(*state) == *tone);
        let tone = TONES.into_iter().find(has).unwrap_or(Tone::Neutral);
        html! {
            a .(tone.class()) href=(link) title=(label) aria-label=(label) {
                @if is_numbered { (first) }
            }
        }
    };
    html! {
        @if grid.width > 1 {
            p .muted {
                "A square stands for " (grid.width) " indices, and is red if one of their tasks "
                "has failed. Open it to see them."
            }
        }
        div .task-grid.numbered[is_numbered] {
            @for (first, counts) in &grid.cells { (cell(*first, counts)) }
        }
        @if window != Window::default() {
            p { a href=(address(job, Window::default())) { "Show all tasks" } }
        }
    }
}

impl Window {
    /// Selects its tasks on all pages. `None` if its range is empty.
    pub(super) fn query(self) -> Option<TaskQuery> {
        let first = self.from.unwrap_or(0);
        let last = self.to.unwrap_or(u64::MAX).min(TASK_INDEX_MAX.into());
        let failures = (self.failed == Some(true)).then_some(ANY_FAILURE);
        let state = self.state.map(JobState::as_str).or(failures);
        (first <= last).then(|| TaskQuery {
            tasks: self.from.or(self.to).map(|_| format!("{first}-{last}")),
            state: state.map(String::from),
            allow_missing_results: self.allow_missing_results,
            ..TaskQuery::default()
        })
    }
}

impl Run {
    /// The part of a range that is in the window, if there is one.
    fn new(state: JobState, range: IndexRange, window: Window) -> Option<Run> {
        let [first, last, step] = [range.first, range.last, range.step].map(u64::from);
        let from = window.from.unwrap_or(0).clamp(first, last + 1);
        let first = first + (from - first).div_ceil(step) * step;
        let count = last.min(window.to.unwrap_or(last)).checked_sub(first)? / step + 1;
        Some(Run {
            state,
            first,
            count,
            step,
        })
    }

    fn last(&self) -> u64 {
        self.first + (self.count - 1) * self.step
    }
}

impl Grid {
    /// Takes time in proportion to the ranges and cells, not to the tasks.
    fn new(array: &ArrayStatus, window: Window) -> Grid {
        let groups = array.states.iter();
        let groups = groups.filter(|group| match window.state {
            Some(state) => state == group.state,
            None => window.failed != Some(true) || has_failed(group.state),
        });
        let runs = groups.flat_map(|group| {
            let ranges = group.indices.as_deref().and_then(indices::parse);
            let ranges = ranges.into_iter().flatten();
            ranges.filter_map(move |range| Run::new(group.state, range, window))
        });
        let runs: Vec<Run> = runs.collect();
        let first = runs.iter().map(|run| run.first).min().unwrap_or(0);
        let last = runs.iter().map(Run::last).max().unwrap_or(0);
        let is_small = runs.iter().map(|run| run.count).sum::<u64>() <= CELLS_MAX;
        let mut width = 1;
        while !is_small && last / width - first / width >= CELLS_MAX {
            width *= 10;
        }
        let mut cells = BTreeMap::<u64, BTreeMap<JobState, u64>>::new();
        for mut run in runs {
            while run.count > 0 {
                let cell = run.first / width * width;
                let count = (cell + width - run.first).div_ceil(run.step).min(run.count);
                *cells.entry(cell).or_default().entry(run.state).or_default() += count;
                (run.first, run.count) = (run.first + count * run.step, run.count - count);
            }
        }
        Grid { width, cells }
    }
}

#[cfg(test)]
mod tests {
    use api_types::jobs::TaskGroup;

    use super::*;

    fn grid(indices: &str, from: Option<u64>, to: Option<u64>) -> (u64, Vec<(u64, u64)>) {
        let (state, indices) = (JobState::Failed, Some(indices.into()));
        let array = ArrayStatus {
            requeued: Vec::new(),
            never_started: None,
            count: 0,
            max_running: None,
            states: vec![TaskGroup {
                state,
                count: 0,
                indices,
            }],
            hosts: Vec::new(),
            is_gang: false,
        };
        let grid = Grid::new(
            &array,
            Window {
                from,
                to,
                ..Window::default()
            },
        );
        let cells = grid.cells.iter().map(|(first, it)| (*first, it[&state]));
        (grid.width, cells.collect())
    }

    #[test]
    fn cells_count_each_task_of_the_window_once() {
        let (width, cells) = grid("1-99999999:7", None, None);
        assert_eq!((width, cells.len()), (100_000, 1_000));
        assert_eq!(cells.iter().map(|it| it.1).sum::<u64>(), 14_285_715);
        let part = grid("1-99999999:7", Some(9), Some(22));
        assert_eq!(part, (1, vec![(15, 1), (22, 1)]));
        assert_eq!(grid("5,2000000", None, None).1, [(5, 1), (2_000_000, 1)]);
        assert_eq!(grid("0-9", Some(u64::MAX), None).1, []);
    }
}
