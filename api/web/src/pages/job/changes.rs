//! Tells the page of a job when to update itself.

use std::time::Duration;

use api_types::files::results::Progress;
use api_types::jobs::{Job, JobRef, JobState, ReasonCode};
use api_types::notifications::event::EventQuery;
use api_types::query::ReadQuery;
use axum::extract::Path;
use axum::response::Response;
use axum::response::sse::Event;
use futures_util::{Stream, StreamExt, stream};

use crate::error::Result;
use crate::live;
use crate::session::Session;

/// Time between two looks at a job that has just changed. It doubles while nothing changes.
const POLL_INTERVAL_MIN: Duration = Duration::from_secs(2);
/// Longest time between two looks at a job.
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(30);

/// Time between two updates of the output and the usage in the overview.
const RUNNING_INTERVAL: Duration = Duration::from_secs(5);

/// What can change without an event of the job.
type Observed = (JobState, Option<ReasonCode>, Option<Progress>);

pub(super) async fn follow(session: Session, Path(id): Path<String>) -> Result<Response> {
    let job = load_brief(&session, &id).await?;
    Ok(live::respond(of_job(&session, job.reference()).await?))
}

/// Like [`follow`], and also at regular times while the job runs.
pub(super) async fn follow_running(session: Session, Path(id): Path<String>) -> Result<Response> {
    let job = load_brief(&session, &id).await?;
    let changes = of_job(&session, job.reference()).await?;
    let ticks = stream::unfold((session, id), |(session, id)| async move {
        loop {
            tokio::time::sleep(RUNNING_INTERVAL).await;
            match load_brief(&session, &id).await.map(|job| job.state) {
                Ok(JobState::Running) => return Some((live::changed(), (session, id))),
                Ok(state) if state.is_finished() => return None,
                _ => {}
            }
        }
    });
    Ok(live::respond(with_extras(changes, ticks)))
}

/// Reads a job without its specification, from the state of this head.
pub(super) async fn load_brief(session: &Session, id: &str) -> Result<Job> {
    let query = ReadQuery {
        consistency: Some("stale".into()),
        brief: Some(true),
    };
    session.api.get(&["jobs", id]).query(&query).json().await
}

/// Like [`live::changes`] for one job, but also if its progress or its reason to wait changes.
pub(super) async fn of_job(
    session: &Session,
    id: JobRef,
) -> Result<impl Stream<Item = Event> + Send + use<>> {
    let query = EventQuery {
        job: Some(id.job),
        ..EventQuery::default()
    };
    let events = live::changes(session, &query).await?;
    let polled = stream::unfold((session.clone(), None), move |(session, last)| async move {
        let next = next_change(&session, id, last).await?;
        Some((live::changed(), (session, Some(next))))
    });
    Ok(with_extras(events, polled))
}

/// Merges two streams. The result ends with `events`, so that the browser connects again.
pub(super) fn with_extras(
    events: impl Stream<Item = Event>,
    extras: impl Stream<Item = Event>,
) -> impl Stream<Item = Event> {
    let events = events.map(Some).chain(stream::iter([None]));
    stream::select(events, extras.map(Some)).scan((), |(), event| std::future::ready(event))
}

/// Waits until the job differs from `last`. `None`: it has finished.
async fn next_change(session: &Session, id: JobRef, last: Option<Observed>) -> Option<Observed> {
    if last.as_ref().is_some_and(|(state, ..)| state.is_finished()) {
        return None;
    }
    let mut interval = POLL_INTERVAL_MIN;
    loop {
        tokio::time::sleep(interval).await;
        interval = POLL_INTERVAL_MAX.min(interval * 2);
        let Ok(job) = load_brief(session, &id.to_string()).await else {
            continue;
        };
        let progress = super::progress(session, &job).await;
        let observed = Some((job.state, job.reason_code, progress));
        if observed != last {
            return observed;
        }
    }
}
