//! The list of jobs.

mod action;
mod bulk;
pub(super) mod columns;
pub(super) mod counts;
mod export;
pub(super) mod filter;

use std::time::Duration;

use api_types::jobs::{Job, JobPage};
use api_types::query::JobQuery;
use api_types::users::Role;
use axum::Router;
use axum::extract::RawQuery;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use maud::{Markup, Render, html};
use tokio::time::Instant;

use self::filter::Filter;
use crate::api::with_query;
use crate::error::Result;
use crate::form::{Query, Redirect};
use crate::page::Page;
use crate::session::Session;
use crate::ui;

/// Jobs on a page.
const PAGE_ROWS: usize = 50;
/// Jobs in a response of the API, at most.
const API_PAGE_ROWS: u32 = 1_000;
/// Time after which a page shows what has been found. Only filters without an index need it.
const SEARCH_TIME: Duration = Duration::from_millis(100);

/// The jobs or the groups of a page.
struct Table {
    rows: Markup,
    /// The search has used up its time. It is too expensive to repeat at every change.
    is_cut_short: bool,
}

impl From<Markup> for Table {
    fn from(rows: Markup) -> Table {
        let is_cut_short = false;
        Table { rows, is_cut_short }
    }
}

pub(super) fn routes() -> Router {
    Router::new()
        .route("/jobs", get(show))
        .route("/jobs.csv", get(export::download))
        .route(bulk::PATH, get(bulk::confirm).post(bulk::perform))
}

async fn show(
    session: Session,
    RawQuery(raw): RawQuery,
    Query(mut filter): Query<Filter>,
) -> Response {
    if filter.columns == columns::DEFAULT {
        filter.columns.clear();
    }
    // The form sends its empty fields too. The address should be short enough to share.
    let (raw, url) = (raw.unwrap_or_default(), filter.url());
    if raw.split('&').any(|pair| pair.ends_with('=')) {
        return Redirect::to(url).into_response();
    }
    let results = results(&session, &filter).await;
    // The user corrects an invalid filter in the form.
    let (states, table) = results.unwrap_or_else(|error| (html! {}, error.render().into()));
    let rows = ui::live("jobs", table.rows);
    let body = html! {
        (filter.form(&session))
        (ui::live("states", states))
        @if filter.group.is_some() { (rows) } @else { (bulk::form(&filter, &rows)) }
    };
    let actions = html! {
        a .button href=(with_query("/jobs.csv", &filter.first_page())) { "Export CSV" }
        a .button href="/submit" { "Submit a job" }
    };
    let mut command = filter.command();
    if let Some(by) = filter.group {
        command.extend(["--count-by", by.as_str()].map(str::to_owned));
    }
    let page = Page::new("Jobs", body).actions(actions).command(command);
    let page = match table.is_cut_short {
        true => page,
        false => page.stream("/live?type=job,attempt"),
    };
    page.asset("jobs.js").into_response()
}

/// The numbers by state, and the table.
async fn results(session: &Session, filter: &Filter) -> Result<(Markup, Table)> {
    let rows = match filter.group {
        Some(by) => counts::by_group(session, filter, by).await?.into(),
        None => list(session, filter).await?,
    };
    Ok((counts::by_state(session, filter).await?, rows))
}

/// Passes up to `max` jobs to `visit`, or those that are found in `time`. Returns the cursor of the
/// rest. The API examines a limited number of jobs per request, so its pages may be short.
async fn search(
    session: &Session,
    mut query: JobQuery,
    max: usize,
    time: Duration,
    warnings: &mut Vec<String>,
    mut visit: impl FnMut(Job),
) -> Result<Option<String>> {
    let (deadline, mut left) = (Instant::now() + time, max);
    loop {
        query.limit = Some(u32::try_from(left).unwrap_or(u32::MAX).min(API_PAGE_ROWS));
        let page: JobPage = session.api.get(&["jobs"]).query(&query).json().await?;
        left = left.saturating_sub(page.items.len());
        warnings.extend(page.warnings);
        page.items.into_iter().for_each(&mut visit);
        query.cursor = page.next_cursor;
        if query.cursor.is_none() || left == 0 || Instant::now() >= deadline {
            return Ok(query.cursor);
        }
        tokio::task::yield_now().await;
    }
}

/// The job that an action on a row concerns: its repair, while that has not finished.
fn selected_job(job: &Job) -> u64 {
    let counts = job.lineage.as_ref().and_then(|lineage| lineage.counts);
    counts.and_then(|own| own.unfinished_job).unwrap_or(job.id)
}

async fn list(session: &Session, filter: &Filter) -> Result<Table> {
    let mut query = filter.query(session)?;
    // A filter finds each job by its own state, name or node.
    query.merge_repairs = (!filter.is_narrow()).then_some(true);
    let mut jobs = Vec::new();
    // A cursor is valid only for the same times.
    let mut next = Filter {
        since: query.since.clone(),
        until: query.until.clone(),
        ..filter.clone()
    };
    let mut warnings = Vec::new();
    let add = |job| jobs.push(job);
    next.cursor = search(session, query, PAGE_ROWS, SEARCH_TIME, &mut warnings, add).await?;
    let columns = filter.shown_columns();
    let rows = html! {
        @for job in &jobs {
            // With IDs, a checked box stays with its job when rows move.
            tr id={ "job-" (job.id) } {
                td .job-id {
                    input id={ "select-" (job.id) } type="checkbox" name="id"
                        value=(selected_job(job)) aria-label={ "Select job " (job.id) };
                    a href={ "/jobs/" (job.id) } { (job.id) }
                }
                @for column in &columns { ((column.cell)(job)) }
            }
        }
    };
    let mut headings = vec!["Job"];
    headings.extend(columns.iter().map(|column| column.heading));
    let empty = match (&next.cursor, &filter.cursor) {
        (Some(_), _) => "No job matches so far. Older jobs have not been searched yet.",
        (None, Some(_)) => "There are no more jobs.",
        (None, None) if filter.is_narrow() => "No job matches.",
        (None, None) if !filter.has_several_owners() => "You have no jobs yet.",
        (None, None) => "No jobs yet. Jobs appear here as soon as they are submitted.",
    };
    let is_cut_short = next.cursor.is_some() && jobs.len() < PAGE_ROWS;
    let all_users = Filter {
        all_users: Some(true),
        ..filter.first_page()
    };
    let is_own = filter.user.is_none() && !filter.has_several_owners();
    let rows = html! {
        @for warning in &warnings { p .alert.warn { span .sentence { (ui::line(warning)) "." } } }
        (ui::table("Jobs", &headings, &rows, empty))
        @if jobs.is_empty() && is_own && session.has_role(Role::Operator) {
            p { a href=(all_users.url()) { "Show the jobs of all users" } }
        }
        @if filter.cursor.is_some() || next.cursor.is_some() {
            nav .row aria-label="Pages" {
                @if filter.cursor.is_some() {
                    a .button href=(filter.first_page().url()) { "First page" }
                }
                @if is_cut_short {
                    a .button rel="next" href=(next.url()) { "Search older jobs" }
                    span .muted { "This list does not update by itself." }
                } @else if next.cursor.is_some() {
                    a .button rel="next" href=(next.url()) { "Next page" }
                }
            }
        }
    };
    Ok(Table { rows, is_cut_short })
}
