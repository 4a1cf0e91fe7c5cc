//! All jobs that match the filters, as CSV. They are read page by page while the browser downloads.

use api_types::jobs::{Job, JobPage};
use api_types::query::JobQuery;
use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt, stream};
use jiff::Timestamp;
use notation::format::{self, csv_line, or_empty};
use notation::outcome;

use super::API_PAGE_ROWS;
use super::filter::Filter;
use crate::api::Api;
use crate::budget::Permit;
use crate::error::Result;
use crate::form::Query;
use crate::session::Session;

type Field = (&'static str, fn(&Job) -> String);

const FIELDS: [Field; 19] = [
    ("job", |job| job.id.to_string()),
    ("name", |job| job.name.clone()),
    ("state", |job| job.state.as_str().into()),
    ("exit_code", |job| or_empty(job.exit_code)),
    ("owner", |job| job.owner.clone()),
    ("project", |job| job.project.clone()),
    ("queue", |job| job.queue.clone()),
    ("cpu", |job| format::cpus(job.cpu)),
    ("memory_bytes", |job| job.memory_bytes.to_string()),
    ("gpus", |job| job.gpus.unwrap_or(0).to_string()),
    ("run_seconds", |job| {
        or_empty(outcome::run_seconds(job, Timestamp::now()))
    }),
    ("submitted_at", |job| job.submitted_at.clone()),
    ("started_at", |job| or_empty(outcome::started_at(job))),
    ("finished_at", |job| or_empty(job.finished_at.as_ref())),
    ("node", |job| or_empty(job.node.as_ref())),
    ("image", |job| job.image.clone()),
    ("tags", |job| job.tags.join(",")),
    ("message", |job| or_empty(job.message.as_ref())),
    ("result", |job| or_empty(job.result.as_ref())),
];

pub(super) async fn download(
    session: Session,
    axum::Extension(permit): axum::Extension<Permit>,
    Query(filter): Query<Filter>,
) -> Result<Response> {
    let query = JobQuery {
        limit: Some(API_PAGE_ROWS),
        ..filter.first_page().query(&session)?
    };
    // The first page decides whether the request succeeds. A later error aborts the download.
    let (first, next) = read(&session.api, query).await?;
    let names = csv_line(FIELDS.iter().map(|(name, _)| (*name).to_owned()));
    let rest = stream::try_unfold((session.api, next), |(api, next)| async move {
        let Some(query) = next else { return Ok(None) };
        tokio::task::yield_now().await;
        match read(&api, query).await {
            Ok((lines, next)) => Ok(Some((lines, (api, next)))),
            Err(error) => Err(error.0.detail.clone()),
        }
    });
    let body = Body::from_stream(stream::iter([Ok(names + &first)]).chain(rest));
    let headers = [
        (header::CONTENT_TYPE, "text/csv; charset=utf-8"),
        (header::CONTENT_DISPOSITION, "attachment; filename=jobs.csv"),
    ];
    Ok((headers, permit.attach(body)).into_response())
}

/// Returns the lines of one page, and the query of the next.
async fn read(api: &Api, query: JobQuery) -> Result<(String, Option<JobQuery>)> {
    let page: JobPage = api.get(&["jobs"]).query(&query).json().await?;
    let line = |job: &Job| {
        // Spreadsheets may skip white space before a formula.
        let cell = |(_, value): &Field| format::sanitize(&value(job)).trim_start().to_owned();
        csv_line(FIELDS.iter().map(cell))
    };
    let next = page.next_cursor.map(|cursor| JobQuery {
        cursor: Some(cursor),
        ..query
    });
    Ok((page.items.iter().map(line).collect(), next))
}
