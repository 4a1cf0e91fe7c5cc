//! The tab *Events*: what has happened to a job, and who has caused it.
//!
//! Heads keep only recent events. Older ones are derived from the record of the job.

use std::pin::pin;
use std::time::Duration;

use api_types::jobs::{Job, JobRef, JobState};
use api_types::notifications::event::{Event, EventQuery, kind};
use api_types::problem::Problem;
use api_types::users::Role;
use axum::extract::Path;
use futures_util::StreamExt;
use jiff::Timestamp;
use maud::{Markup, html};
use notation::outcome;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout_at};

use super::{Tab, frame, load, node_link};
use crate::api::with_query;
use crate::error::{Error, Result};
use crate::form::Query;
use crate::page::Page;
use crate::session::Session;
use crate::ui;

/// Events on a page.
const PAGE_EVENTS_MAX: usize = 200;
/// Time to search for the events of a page.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(3);
/// Time after the end of a job within which its last event has happened.
const END_MARGIN: Duration = Duration::from_secs(1);

/// The first event of a page.
#[derive(Clone, Copy, Default, PartialEq, PartialOrd, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct Position {
    index: u64,
    sequence: u32,
}

pub(super) async fn show(
    session: Session,
    Path(id): Path<String>,
    Query(start): Query<Position>,
) -> Result<Page> {
    let job = load(&session, &id).await?;
    let (mut events, mut next) = (Vec::new(), None);
    let may_read = job.owner == session.name() || session.has_role(Role::Operator);
    if may_read {
        (events, next) = read(&session, &job, start).await?;
    }
    let is_complete = events.iter().any(|it| it.kind == kind::JOB_SUBMITTED);
    let is_derived = start == Position::default() && !is_complete;
    if is_derived {
        let mut derived = derive(&job);
        let is_same = |a: &Event, b: &Event| (&a.kind, &a.attempt) == (&b.kind, &b.attempt);
        derived.retain(|derived| !events.iter().any(|event| is_same(event, derived)));
        events.splice(..0, derived);
        events.sort_by_cached_key(|event| event.time.parse::<Timestamp>().ok());
    }
    let rows = html! { @for event in &events { (row(&session, &job, event)) } };
    let address = format!("/jobs/{}/events", job.reference());
    let content = html! {
        @if is_derived {
            p .alert.neutral {
                @if may_read { "The cluster no longer keeps the early events of this job. " }
                @else { "Only the owner and operators see all events of a job. " }
                "Submission, attempts and cancellation are taken from its record, which does not "
                "say who held, changed, suspended or requeued it."
                @if job.array.is_some() { " The attempts are on the pages of the tasks." }
            }
        }
        (ui::table("Events", &["Time", "Event", "By"], &rows, "No events on this page."))
        @if start != Position::default() || next.is_some() {
            div .row {
                @if start != Position::default() { a .button href=(address) { "First events" } }
                @if let Some(next) = next {
                    a .button href=(with_query(&address, &next)) { "Later events" }
                }
            }
        }
    };
    let page = frame(&session, &job, Tab::Events, ui::live("events", content)).await;
    Ok(page.command([
        "events",
        "--job",
        &job.id.to_string(),
        "--since",
        &job.submitted_at,
    ]))
}

/// Reads a page of the retained events, and the position of the next page.
async fn read(
    session: &Session,
    job: &Job,
    start: Position,
) -> Result<(Vec<Event>, Option<Position>)> {
    let end = job.finished_at.as_deref();
    let end = end.and_then(|end| end.parse::<Timestamp>().ok()?.checked_add(END_MARGIN).ok());
    let query = EventQuery {
        after: start.index.checked_sub(1),
        since: Some(job.submitted_at.clone()),
        until: end.map(|end| end.to_string()),
        job: Some(job.id),
        follow: Some(false),
        ..EventQuery::default()
    };
    let mut messages = pin!(session.api.get(&["events"]).query(&query).events().await?);
    let (mut events, mut next) = (Vec::new(), start);
    let deadline = Instant::now() + SEARCH_TIMEOUT;
    while let Ok(message) = timeout_at(deadline, messages.next()).await {
        let Some(message) = message else {
            return Ok((events, None));
        };
        if let Some(data) = message.data.filter(|data| !data.is_empty()) {
            if message.event.as_deref() == Some("error") {
                let problem = serde_json::from_str::<Problem>(&data);
                return Err(problem.map_or_else(Error::internal, Error::from));
            }
            let event: Event = serde_json::from_str(&data).map_err(Error::internal)?;
            let (index, sequence) = (event.index, event.sequence);
            let is_wanted = Position { index, sequence } >= start && concerns(&event, job);
            if is_wanted && events.len() == PAGE_EVENTS_MAX {
                return Ok((events, Some(Position { index, sequence })));
            }
            events.extend(is_wanted.then_some(event));
            next = Position {
                index,
                sequence: sequence.saturating_add(1),
            };
        }
        if let Some(index) = message.id.and_then(|id| id.parse::<u64>().ok()) {
            next = Position {
                index: index + 1,
                sequence: 0,
            };
        }
        if Instant::now() >= deadline {
            break;
        }
    }
    Ok((events, Some(next)))
}

/// The task and the number of an attempt such as `12_0#1`.
fn attempt_of(event: &Event) -> Option<(u32, &str)> {
    let (task, number) = event.attempt.as_deref()?.split_once('#')?;
    Some((task.split_once('_')?.1.parse().ok()?, number))
}

/// Whether an event of the whole job belongs on the page of this job or task.
fn concerns(event: &Event, job: &Job) -> bool {
    match (job.task, event.kind.as_str()) {
        (None, _) => true,
        (Some(_), kind::JOB_FINISHED) => false,
        (Some(_), kind::JOB_CANCEL_REQUESTED) => is_own_cancel(event, job),
        (Some(index), _) => attempt_of(event).is_none_or(|(task, _)| task == index),
    }
}

fn is_own_cancel(event: &Event, job: &Job) -> bool {
    job.cancel.as_ref().is_some_and(|it| it.time == event.time)
}

/// The events that follow from the record of a job.
fn derive(job: &Job) -> Vec<Event> {
    let event = |kind: &str, time: &String| Event {
        kind: kind.into(),
        time: time.clone(),
        ..Event::default()
    };
    let mut events = vec![event(kind::JOB_SUBMITTED, &job.submitted_at)];
    events.extend(job.cancel.iter().map(|cancel| Event {
        by: cancel.by.clone(),
        ..event(kind::JOB_CANCEL_REQUESTED, &cancel.time)
    }));
    for attempt in job.attempts.iter().take(PAGE_EVENTS_MAX) {
        let steps = [
            (kind::ATTEMPT_ASSIGNED, Some(&attempt.assigned_at)),
            (kind::ATTEMPT_STARTED, attempt.started_at.as_ref()),
            (kind::ATTEMPT_FINISHED, attempt.finished_at.as_ref()),
        ];
        events.extend(steps.into_iter().filter_map(|(kind, time)| {
            Some(Event {
                attempt: Some(attempt.id.clone()),
                node: Some(attempt.node.clone()),
                state: Some(attempt.state),
                exit_code: attempt.exit_code,
                ..event(kind, time?)
            })
        }));
    }
    let end = job.finished_at.iter().filter(|_| job.task.is_none());
    events.extend(end.map(|time| Event {
        state: Some(job.state),
        ..event(kind::JOB_FINISHED, time)
    }));
    events
}

fn row(session: &Session, job: &Job, event: &Event) -> Markup {
    let by = match (&event.by, event.kind.as_str(), &event.node) {
        (Some(user), ..) => html! { (user) },
        (None, kind::JOB_SUBMITTED, _) => html! { (job.owner) },
        (None, kind::ATTEMPT_STARTED | kind::ATTEMPT_SUSPENDED | kind::JOB_IDLE, Some(node)) => {
            html! { span .muted { "node " (node) } }
        }
        (None, kind::ATTEMPT_FINISHED | kind::JOB_FINISHED, _) => html! {},
        (None, ..) => html! { span .muted { "scheduler" } },
    };
    html! {
        tr {
            td { (ui::time(&event.time, &session.zone)) }
            td .wrap.sentence { (describe(job, event)) }
            td { (by) }
        }
    }
}

fn describe(job: &Job, event: &Event) -> Markup {
    let attempt = html! {
        @if let Some((index, number)) = attempt_of(event) {
            @if job.array.is_some() {
                @let task = JobRef { job: job.id, task: Some(index) };
                a href={ "/jobs/" (task) } { "Task " (index) } ", "
            }
            "attempt " (number) " "
        }
    };
    let state = event.state.unwrap_or(JobState::Unknown);
    let reason = job.cancel.as_ref().filter(|_| is_own_cancel(event, job));
    let reason = reason.map(|it| &it.reason).filter(|it| !it.is_empty());
    html! {
        (attempt)
        @match event.kind.as_str() {
            kind::JOB_SUBMITTED => "submitted",
            kind::JOB_UPDATED => (event.change.as_deref().unwrap_or_default()),
            kind::JOB_CANCEL_REQUESTED => {
                "request to cancel"
                @if let Some(count) = event.count { " " (count) " of the tasks" }
                @if let Some(reason) = reason { ": " (reason) }
            }
            kind::JOB_FINISHED => { "the job " (outcome::describe_state(state)) }
            kind::JOB_IDLE => "is idle",
            kind::ATTEMPT_ASSIGNED => {
                "assigned to " (node_link(event.node.as_deref().unwrap_or_default()))
            }
            kind::ATTEMPT_STARTED => "started",
            kind::ATTEMPT_SUSPENDED => "suspended",
            kind::ATTEMPT_RESUMED => "resumed",
            kind::ATTEMPT_FINISHED => {
                (outcome::describe_state(state))
                @if let Some(code) = event.exit_code.filter(|code| *code != 0) {
                    ", exit code " (code)
                }
                @if event.requeued == Some(true) { "; it will run again" }
            }
            other => (other),
        }
    }
}
