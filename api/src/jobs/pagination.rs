//! Pagination of jobs: active jobs by descending ID, then finished jobs by descending end time.
//!
//! A cursor holds the position of the last row, not an offset, so that concurrent changes neither
//! hide nor repeat a row. A job that ends between two pages may appear as active and as finished,
//! but is never missing. Each page scans a limited number of rows: it may be short or empty
//! although there is a next page.

use api_types::query::JobQuery;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::jobs::query::JobFilter;
use model::jobs::{FinishedJob, Job};
use model::store::{FinishedJobQuery, ReplicatedStore};
use model::{JobId, State, Timestamp};
use sha2::{Digest, Sha256};

use crate::limits::{CURSOR_BYTES_MAX, PAGE_DEFAULT, PAGE_MAX, SCAN_MAX};
use crate::service::error::Error;

/// Position at which a page starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Cursor {
    /// Among the active jobs, before this ID. `None`: at the newest job.
    Active(Option<JobId>),
    /// Among the finished jobs, after this one. `None`: at the job that ended last.
    Finished(Option<(Timestamp, JobId)>),
}

/// Filters for active and finished jobs.
#[derive(Clone, Debug, Default)]
pub(crate) struct JobSearch {
    /// Filter for active jobs. `None`: no active jobs.
    pub(crate) active: Option<JobFilter>,
    /// Query for finished jobs. `None`: no finished jobs. `page` sets its position and limit.
    pub(crate) finished: Option<FinishedJobQuery>,
}

/// The rows of a page, and the position of the next page.
#[derive(Debug)]
pub(crate) struct Page<T> {
    pub(crate) rows: Vec<T>,
    pub(crate) next: Option<Cursor>,
}

/// A row of a page.
#[derive(Debug)]
pub(crate) enum Row {
    Active(Box<Job>),
    Finished(Box<FinishedJob>),
}

/// Checks the requested page size.
pub(crate) fn limit(requested: Option<u32>, default_limit: u32) -> Result<usize, Error> {
    let limit = requested.unwrap_or(default_limit);
    if limit == 0 || limit > PAGE_MAX {
        let message = format!("must be 1 to {PAGE_MAX}");
        return Err(Error::invalid(
            "limit",
            message,
            "get further pages with `next_cursor`",
        ));
    }
    Ok(usize::try_from(limit).unwrap_or(usize::MAX))
}

/// Checks the requested page size for jobs.
pub(crate) fn job_limit(requested: Option<u32>) -> Result<usize, Error> {
    limit(requested, PAGE_DEFAULT)
}

/// Reads a page of jobs.
pub(crate) async fn page(
    log: &dyn ReplicatedStore,
    state: &State,
    job_search: &JobSearch,
    start: Cursor,
    limit: usize,
) -> Result<Page<Row>, Error> {
    let mut rows = Vec::new();
    let mut start = start;
    if let Cursor::Active(before) = start {
        let active_filter = job_search.active.as_ref();
        let active_page =
            active_filter.map(|filter| active_jobs_page(state, filter, before, limit));
        if let Some(active_page) = active_page {
            let active_rows = active_page.rows.into_iter().cloned();
            rows.extend(active_rows.map(|job| Row::Active(Box::new(job))));
            if active_page.next.is_some() {
                return Ok(Page {
                    rows,
                    next: active_page.next,
                });
            }
        }
        start = Cursor::Finished(None);
    }
    let Some(search) = &job_search.finished else {
        return Ok(Page { rows, next: None });
    };
    if rows.len() >= limit {
        return Ok(Page {
            rows,
            next: Some(start),
        });
    }
    let after = match start {
        Cursor::Finished(after) => after,
        Cursor::Active(_) => None,
    };
    let search = FinishedJobQuery {
        after,
        limit: limit - rows.len(),
        ..search.clone()
    };
    let finished_page = log.finished_jobs(search).await?;
    rows.extend(
        finished_page
            .jobs
            .into_iter()
            .map(|job| Row::Finished(Box::new(job))),
    );
    Ok(Page {
        rows,
        next: finished_page.next.map(|next| Cursor::Finished(Some(next))),
    })
}

/// Reads a page of active jobs. Scans at most [`SCAN_MAX`] jobs.
fn active_jobs_page<'a>(
    state: &'a State,
    filter: &JobFilter,
    before: Option<JobId>,
    limit: usize,
) -> Page<&'a Job> {
    let mut rows = Vec::new();
    let mut last = None;
    for (scanned, job) in state.candidates(filter, before).enumerate() {
        if rows.len() == limit || scanned == SCAN_MAX {
            return Page {
                rows,
                next: last.map(|id| Cursor::Active(Some(id))),
            };
        }
        last = Some(job.id);
        if state.matches(filter, job) {
            rows.push(job);
        }
    }
    Page { rows, next: None }
}

/// Encodes a position as a cursor, which is only valid for the same user and filters.
pub(crate) fn cursor(position: Cursor, query: &JobQuery, user: &str) -> String {
    let text = match position {
        Cursor::Active(before) => format!("L.{}", before.map_or(0, |id| id.0)),
        Cursor::Finished(None) => "E".into(),
        Cursor::Finished(Some((at, id))) => format!("E.{}.{}", at.0, id.0),
    };
    URL_SAFE_NO_PAD.encode(format!("{}.{text}", query_hash(query, user)))
}

/// Decodes the cursor in a request.
pub(crate) fn position(query: &JobQuery, user: &str) -> Result<Cursor, Error> {
    let Some(text) = &query.cursor else {
        return Ok(Cursor::Active(None));
    };
    let hint = "use `next_cursor` of the previous page with the same filters, or omit it";
    let bytes = Some(text).filter(|text| text.len() <= CURSOR_BYTES_MAX);
    let bytes = bytes.and_then(|text| URL_SAFE_NO_PAD.decode(text).ok());
    let text = bytes
        .and_then(|bytes| String::from_utf8(bytes).ok())
        .unwrap_or_default();
    let Some((hash, position)) = text.split_once('.') else {
        return Err(Error::invalid("cursor", "is not a valid cursor", hint));
    };
    if hash != query_hash(query, user) {
        return Err(Error::invalid(
            "cursor",
            "belongs to a request with other filters",
            hint,
        ));
    }
    parse_position(position).ok_or_else(|| Error::invalid("cursor", "is not a valid cursor", hint))
}

fn parse_position(text: &str) -> Option<Cursor> {
    let mut parts = text.split('.');
    let kind = parts.next()?;
    let numbers: Result<Vec<u64>, _> = parts.map(str::parse).collect();
    match (kind, numbers.ok()?.as_slice()) {
        ("L", [0]) => Some(Cursor::Active(None)),
        ("L", [id]) => Some(Cursor::Active(Some(JobId(*id)))),
        ("E", []) => Some(Cursor::Finished(None)),
        ("E", [at, id]) => Some(Cursor::Finished(Some((Timestamp(*at), JobId(*id))))),
        _ => None,
    }
}

/// Hash of the user and the filters, without cursor and limit.
fn query_hash(query: &JobQuery, user: &str) -> String {
    let filters = JobQuery {
        cursor: None,
        limit: None,
        ..query.clone()
    };
    let mut hash = Sha256::new_with_prefix(serde_json::to_vec(&filters).unwrap_or_default());
    hash.update([0]);
    hash.update(user);
    hex::encode(&hash.finalize()[..6])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursor_is_only_valid_for_its_user_and_filters() {
        let query = JobQuery {
            all_users: Some(true),
            ..JobQuery::default()
        };
        for at in [
            Cursor::Active(None),
            Cursor::Active(Some(JobId(7))),
            Cursor::Finished(None),
            Cursor::Finished(Some((Timestamp(5), JobId(3)))),
        ] {
            let cursor = Some(cursor(at, &query, "alice"));
            let next = JobQuery {
                cursor: cursor.clone(),
                limit: Some(9),
                ..query.clone()
            };
            assert_eq!(position(&next, "alice"), Ok(at));
            assert!(position(&next, "bob").is_err());
            let other = JobQuery {
                cursor,
                ..JobQuery::default()
            };
            assert!(position(&other, "alice").is_err());
        }
    }

    #[test]
    fn invalid_cursors_are_rejected() {
        for text in ["", "x", "AAAA", "====", &"A".repeat(10_000), "Li4uLg"] {
            let query = JobQuery {
                cursor: Some(text.into()),
                ..JobQuery::default()
            };
            assert!(position(&query, "alice").is_err(), "{text}");
        }
    }
}
