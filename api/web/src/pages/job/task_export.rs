//! The tasks of an array with their fields, as CSV. They are read page by page while the browser
//! downloads.

use std::collections::BTreeSet;

use api_types::files::results::fields::{self, Fields, RESULT_NAMES_MAX};
use api_types::jobs::tasks::{TASK_PAGE_MAX, TaskQuery};
use api_types::jobs::{Job, JobPage};
use axum::body::Body;
use axum::extract::Path;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt, stream};
use jiff::Timestamp;
use notation::format::{self, csv_line, or_empty};
use notation::outcome;

use super::tasks::{Sort, Window};
use crate::api::Api;
use crate::budget::Permit;
use crate::error::{Error, Result};
use crate::form::Query;
use crate::session::Session;

type Column = (&'static str, fn(&Job) -> String);

/// The columns before the fields.
const COLUMNS: [Column; 5] = [
    ("job", |task| task.reference().to_string()),
    ("sample", |task| or_empty(task.entry.as_ref())),
    ("state", |task| task.state.as_str().into()),
    ("exit_code", |task| or_empty(task.exit_code)),
    ("run_seconds", |task| {
        or_empty(outcome::run_seconds(task, Timestamp::now()))
    }),
];

/// The pages that are still to be sent.
struct Export {
    api: Api,
    job: u64,
    query: TaskQuery,
    /// The fields in the first line.
    names: Vec<String>,
}

pub(super) async fn download(
    session: Session,
    axum::Extension(permit): axum::Extension<Permit>,
    Path(job): Path<u64>,
    Query(window): Query<Window>,
    Query(sort): Query<Sort>,
) -> Result<Response> {
    let query = TaskQuery {
        // Only a sorted page has the names of the fields of all tasks.
        sort: sort.sort.or(Some("task".into())),
        limit: Some(TASK_PAGE_MAX),
        ..window
            .query()
            .ok_or_else(|| Error::not_found("no such tasks"))?
    };
    let mut export = Export {
        api: session.api,
        job,
        query,
        names: Vec::new(),
    };
    // The first page decides whether the request succeeds. A later error aborts the download.
    let page = export.read().await?;
    export.names.clone_from(&page.fields);
    let names = COLUMNS.iter().map(|(name, _)| (*name).to_owned());
    let first = line(names.chain(page.fields)) + &export.lines(&page.items)?;
    let rest = stream::try_unfold(export, |mut export| async move {
        if export.query.cursor.is_none() {
            return Ok(None);
        }
        let page = export.read().await;
        match page.and_then(|page| export.lines(&page.items)) {
            Ok(lines) => Ok(Some((lines, export))),
            Err(error) => Err(error.0.detail.clone()),
        }
    });
    let body = Body::from_stream(stream::iter([Ok(first)]).chain(rest));
    let disposition = format!("attachment; filename=tasks-{job}.csv");
    let headers = [
        (header::CONTENT_TYPE, "text/csv; charset=utf-8".to_owned()),
        (header::CONTENT_DISPOSITION, disposition),
    ];
    Ok((headers, permit.attach(body)).into_response())
}

impl Export {
    async fn read(&mut self) -> Result<JobPage> {
        let request = self.api.get(&["jobs", &self.job.to_string(), "tasks"]);
        let page: JobPage = request.query(&self.query).json().await?;
        self.query.cursor.clone_from(&page.next_cursor);
        Ok(page)
    }

    /// Fails if a field has no column.
    fn lines(&self, tasks: &[Job]) -> Result<String> {
        let columns = BTreeSet::from_iter(&self.names);
        let all_fields = tasks.iter().filter_map(|task| task.fields.as_ref());
        let mut names = all_fields.flat_map(Fields::keys);
        if names.any(|name| !columns.contains(name)) {
            let detail = format!(
                "the results have more than {RESULT_NAMES_MAX} names, or have just got a new one"
            );
            return Err(Error::bad_request(detail).hint("export fewer tasks, or try again"));
        }
        let of_task = |task: &Job| {
            let values = self.names.iter().map(|name| fields::value(task, name));
            let columns = COLUMNS.iter().map(|(_, value)| value(task));
            line(columns.chain(values.map(fields::text)))
        };
        Ok(tasks.iter().map(of_task).collect())
    }
}

fn line(cells: impl Iterator<Item = String>) -> String {
    // Spreadsheets may skip white space before a formula.
    csv_line(cells.map(|cell| format::sanitize(&cell).trim_start().to_owned()))
}
