//! `results`: list and search kept, recent and shared results, and give them titles.

use api_types::results::{ListedResult, ResultKind, ResultPage, ResultQuery, TitleRequest};
use reqwest::Method;
use serde::Serialize;

use crate::args::analysis::ResultList;
use crate::client::{Request, percent_encode};
use crate::error::CliError;
use crate::output::table::{Column, ColumnPriority};
use crate::output::{format, warn_once};
use crate::session::Session;

/// The most results that one response can have.
const PAGE_MAX: u32 = 200;

#[derive(Serialize)]
struct Row {
    kind: ResultKind,
    #[serde(flatten)]
    result: ListedResult,
}

/// `goctl results`.
///
/// # Errors
/// Returns the error of the server.
pub async fn run(session: &Session, args: ResultList) -> Result<(), CliError> {
    if let Some([job, title]) = args.title.as_deref() {
        let path = format!("/jobs/{}/title", percent_encode(job));
        let title = title.clone();
        let request = Request::new(Method::PUT, path).body(&TitleRequest { title })?;
        return session.client()?.execute(&request).await;
    }
    let mut rows = Vec::new();
    for kind in ResultKind::ALL {
        let results = read(session, kind, &args).await?;
        rows.extend(results.into_iter().map(|result| Row { kind, result }));
    }
    session.output.list(&rows, &columns())
}

async fn read(
    session: &Session,
    kind: ResultKind,
    args: &ResultList,
) -> Result<Vec<ListedResult>, CliError> {
    let limit = if args.limit == 0 {
        usize::MAX
    } else {
        args.limit
    };
    let name = <&str>::from(kind);
    let mut query = ResultQuery {
        kind: Some(kind),
        search: Some(args.words.join(" ")),
        ..ResultQuery::default()
    };
    let mut results = Vec::new();
    loop {
        let wanted = u32::try_from(limit - results.len()).unwrap_or(PAGE_MAX);
        query.limit = Some(wanted.min(PAGE_MAX));
        let request = Request::get("/results").query(&query)?;
        let page: ResultPage = session.client()?.request_json(&request).await?;
        if page.unreadable > 0 {
            warn_once("the samples of some jobs cannot be read now, and were not searched");
        }
        results.extend(page.items);
        query.cursor = page.next_cursor;
        if query.cursor.is_none() {
            return Ok(results);
        }
        if results.len() >= limit {
            let more = format!("there are more {name} results: --limit 0 lists all");
            session.output.status(&more);
            return Ok(results);
        }
    }
}

fn columns() -> [Column<Row>; 9] {
    use ColumnPriority::{Always, Low, Normal};
    [
        Column::right("job", Always, |row: &Row, _| row.result.job.to_string()),
        Column::right("run", Normal, |row, _| format::or_empty(row.result.run)),
        Column::left("kind", Normal, |row, _| <&str>::from(row.kind).into()),
        Column::left("owner", Low, |row, _| format::sanitize(&row.result.owner)),
        Column::left("state", Normal, |row, _| {
            format::or_empty(row.result.state.map(<&str>::from))
        }),
        Column::right("samples", Low, |row, _| row.result.sample_count.to_string()),
        Column::left("finished", Low, |row, view| {
            let time = row.result.finished_at.as_ref();
            format::or_empty(time.map(|time| format::format_time(time, view)))
        }),
        Column::left("until", Normal, |row, view| match &row.result {
            ListedResult { kept: Some(_), .. } => "kept".into(),
            ListedResult {
                node_removed: true, ..
            } => "node removed".into(),
            ListedResult { stays_until, .. } => {
                let time = stays_until.as_ref();
                format::or_empty(time.map(|time| format::format_time(time, view)))
            }
        }),
        Column::left("title", Always, |row, _| {
            format::sanitize(&row.result.title)
        }),
    ]
}
