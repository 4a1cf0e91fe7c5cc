//! Reads many tasks of an array in one request: their records, last lines, logs and files.

pub(super) mod checksums;
pub(crate) mod records;
mod sweep;
pub(super) mod task_reader;
pub(crate) mod task_removal;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use api_types::files::record::{FileRecord, TaskFilesQuery};
use api_types::files::results::fields::Order;
use api_types::jobs::tasks::{TASK_PAGE_MAX, TaskQuery};
use api_types::jobs::{Job, JobPage};
use axum::response::Response;
use bytes::Bytes;
use model::JobRef;
use model::files::kept::index::Omission;
use model::files::record::{Extent, Position, RecordQuery, Tail};
use model::jobs::index_set::IndexSet;
use model::users::{Role, Scope};
use results::read::{Audience, Reader, Request};
use results::{Item, Kind, ReadError};

use self::checksums::Checksums;
use self::records::{Output, failure};
use self::sweep::Sweep;
use self::task_reader::{Sink, TaskReader, estimated_bytes};
use super::source::NOT_KEPT_REVISION;
use crate::backend::LogStream;
use crate::front_end::extract::{JobIdPath, Query};
use crate::jobs::record::AttemptInfo;
use crate::jobs::tasks::{Selection, Tasks};
use crate::jobs::view::View;
use crate::limits::{PAGE_MAX, TASK_READ_NODES_MAX};
use crate::service::Snapshot;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// A page ends early when it has about this size, or has taken this time.
const PAGE_BYTES_MAX: usize = 8 << 20;
const PAGE_TIME_MAX: Duration = Duration::from_secs(1);
/// How far `tail` reaches back.
const TAIL_BYTES_MAX: u64 = 64 << 20;
/// The end of a log in which its last line is sought.
const LAST_LINES: Tail = Tail {
    lines: 8,
    bytes: 2 << 10,
};
const LAST_LINE_CHARS_MAX: usize = 300;
/// The revision with which a request asks for the targets of links.
const LINK_TARGETS_REVISION: u32 = 4;

/// List the tasks of an array, by index or by a field.
///
/// A job that is no array is its own only task.
#[utoipa::path(
    get, path = "/jobs/{id}/tasks", tag = "jobs",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)"), TaskQuery),
    responses((status = 200, body = JobPage, headers(("GoDocker-Index" = u64)))),
)]
pub(crate) async fn list_tasks(
    caller: Caller,
    JobIdPath(id): JobIdPath,
    Query(query): Query<TaskQuery>,
) -> Result<Snapshot<JobPage>, Error> {
    caller.require(Scope::Read, Role::User)?;
    let limit = query.limit.unwrap_or(PAGE_MAX);
    if !(1..=TASK_PAGE_MAX).contains(&limit) {
        return Err(Error::invalid(
            "limit",
            format!("must be 1 to {TASK_PAGE_MAX}"),
            "get further pages with `cursor`",
        ));
    }
    let order = query.sort.as_deref().map(str::parse::<Order>).transpose();
    let order = order.map_err(|message| Error::invalid("sort", message, "try -result.auc"))?;
    if order.is_some() && query.full == Some(true) {
        return Err(Error::invalid("sort", "excludes `full`", "omit one"));
    }
    let first = match &query.cursor {
        Some(index) if order.is_none() => index.parse(),
        Some(_) | None => Ok(0),
    };
    let first =
        first.map_err(|_| Error::invalid("cursor", "is not an index", "use `next_cursor`"))?;
    let _permit = caller.permit(&caller.service.admission.task_reads)?;
    let snapshot = caller.service.linearizable_snapshot().await?;
    let listing = Listing {
        caller: &caller,
        snapshot: &snapshot,
        id,
        query: &query,
        first,
        limit: limit as usize,
    };
    let page = match order {
        Some(order) => Box::pin(listing.sorted_page(&order)).await?,
        None => Box::pin(listing.page()).await?,
    };
    Ok(snapshot.with(page))
}

/// A request for a page of tasks.
struct Listing<'a> {
    caller: &'a Caller,
    snapshot: &'a Snapshot,
    id: JobRef,
    query: &'a TaskQuery,
    /// The lowest index.
    first: u32,
    limit: usize,
}

impl<'a> Listing<'a> {
    async fn page(&self) -> Result<JobPage, Error> {
        let mut sweep = self.select().await?;
        let view = if self.query.full == Some(true) {
            View::Full
        } else {
            View::Basic
        };
        let deadline = Instant::now() + PAGE_TIME_MAX;
        let mut page = JobPage::default();
        let mut attempts = Vec::new();
        let mut bytes = 0;
        while let Some(index) = sweep.advance().await? {
            let is_late = !page.items.is_empty() && Instant::now() > deadline;
            if page.items.len() == self.limit || bytes > PAGE_BYTES_MAX || is_late {
                page.next_cursor = Some(index.to_string());
                break;
            }
            let task = sweep.convert(index, view).await;
            bytes += estimated_bytes(&task);
            page.items.push(task);
            attempts.push(started_attempt(&sweep));
        }
        page.fields = sweep.names.to_vec();
        page.warnings = sweep.warnings();
        self.add_last_lines(&sweep, &mut page.items, &attempts)
            .await;
        Ok(page)
    }

    /// Reads all tasks for their order, and those of the page again. Both reads see one snapshot.
    async fn sorted_page(&self, order: &Order) -> Result<JobPage, Error> {
        let mut all = self.select().await?;
        let ranking = all.sort(order).await?;
        if let Some(message) = all.unread.message()
            && self.query.allow_missing_results != Some(true)
        {
            let hint = "correct and repeat these tasks, or set `allow_missing_results`";
            return Err(Error::conflict(message, hint).with_field("allow_missing_results"));
        }
        let mut page = JobPage {
            fields: all.names.to_vec(),
            warnings: all.warnings(),
            ..JobPage::default()
        };
        if let Some(unknown) = all.names.unknown(&order.name) {
            if !unknown.may_appear {
                return Err(Error::invalid("sort", unknown.message, unknown.hint));
            }
            page.warnings.push(unknown.message);
        }
        let start = sweep::position(self.query.cursor.as_deref().unwrap_or("0"), &ranking)?;
        let mut places = BTreeMap::new();
        let mut bytes = 0;
        for (place, task) in ranking.iter().enumerate().skip(start) {
            if places.len() == self.limit || bytes > PAGE_BYTES_MAX {
                page.next_cursor = Some(sweep::cursor_after(&ranking[..place]));
                break;
            }
            bytes += task.bytes;
            places.insert(task.index, place);
        }

        let mut sweep = self.select().await?;
        sweep.retain(&IndexSet::from_iter(places.keys().copied()))?;
        let mut attempts = Vec::new();
        while let Some(index) = sweep.advance().await? {
            page.items.push(sweep.convert(index, View::Basic).await);
            attempts.push(started_attempt(&sweep));
        }
        self.add_last_lines(&sweep, &mut page.items, &attempts)
            .await;
        let place_of = |task: &Job| places.get(&task.task.unwrap_or(0)).copied();
        page.items.sort_by_cached_key(place_of);
        Ok(page)
    }

    async fn select(&self) -> Result<Sweep<'a>, Error> {
        let selection = Selection {
            indices: self.query.tasks.as_deref(),
            states: self.query.state.as_deref(),
            first: self.first,
        };
        let has_fields = self.query.fields == Some(true) || self.query.sort.is_some();
        Sweep::select(self.caller, self.snapshot, self.id, selection, has_fields).await
    }

    async fn add_last_lines(
        &self,
        sweep: &Sweep<'_>,
        tasks: &mut [Job],
        attempts: &[Option<AttemptInfo>],
    ) {
        let is_wanted = self.query.last_line == Some(true) && !sweep.record().shows_only_status;
        if !is_wanted {
            return;
        }
        let query = RecordQuery {
            logs: vec![LogStream::Stdout, LogStream::Stderr],
            tail: Some(LAST_LINES),
            ..RecordQuery::default()
        };
        let request = Request {
            requester: self.caller.name().clone(),
            owner: sweep.record().owner().clone(),
            path: String::new(),
            query,
            audience: Audience::User,
        };
        let reader = Reader::new(&self.caller.service.results, request);
        read_last_lines(reader, tasks, attempts).await;
    }
}

/// The last attempt of the current task, if it has started.
fn started_attempt(sweep: &Sweep<'_>) -> Option<AttemptInfo> {
    let attempt = sweep.record().attempt(None).ok().flatten();
    attempt.filter(|attempt| attempt.started)
}

/// Read logs or files of many tasks in one stream.
///
/// The response is a sequence of records: one line of JSON each, followed by `length` bytes. Tasks
/// that cannot be read have a record with the reason, and the others are delivered. If the record
/// `end` is missing, resume at any head with `from_task`, `from_path` and `from_offset`.
///
/// With `GoDocker-Revision: 4` and without `only_names`, a link that leads out of `path` and stays
/// in the working directory is replaced by its target.
#[utoipa::path(
    get, path = "/jobs/{id}/tasks/files", tag = "files",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)"), TaskFilesQuery),
    responses((status = 200, body = FileRecord, content_type = "application/octet-stream")),
)]
pub(crate) async fn read_task_files(
    caller: Caller,
    JobIdPath(id): JobIdPath,
    Query(query): Query<TaskFilesQuery>,
) -> Result<Response, Error> {
    caller.require(Scope::Read, Role::User)?;
    let mut node_query = node_query(&query)?;
    if query.logs.is_none() {
        node_query.with_attributes = true;
        node_query.follows_links =
            node_query.extent == Extent::Content && caller.revision >= LINK_TARGETS_REVISION;
    }
    let permits = (
        caller.stream_permit()?,
        caller.permit(&caller.service.admission.task_reads)?,
    );
    let snapshot = caller.service.linearizable_snapshot().await?;
    // Errors have a status code only before the body begins.
    Tasks::select(&caller, &snapshot, id, selection(&query))
        .await?
        .advance()
        .await?;
    let checksums = Checksums::new(query.checksums_after);
    let reader = caller.clone();
    Ok(Output::respond(&caller, Some(id.job), permits, |output| {
        Box::pin(send_tasks(
            reader, snapshot, id, query, node_query, checksums, output,
        ))
    }))
}

fn selection(query: &TaskFilesQuery) -> Selection<'_> {
    Selection {
        indices: query.tasks.as_deref(),
        states: query.state.as_deref(),
        first: query.from_task.unwrap_or(0),
    }
}

fn node_query(query: &TaskFilesQuery) -> Result<RecordQuery, Error> {
    let logs = match (query.logs.as_deref(), &query.path) {
        (None, _) if query.tail.is_some() => {
            return Err(Error::invalid(
                "tail",
                "requires `logs`",
                "omit it for files",
            ));
        }
        (None, _) => Vec::new(),
        (Some("stdout"), None) => vec![LogStream::Stdout],
        (Some("stderr"), None) => vec![LogStream::Stderr],
        (Some("stdout,stderr"), None) => vec![LogStream::Stdout, LogStream::Stderr],
        (Some(_), _) => {
            let message = "must be `stdout`, `stderr` or `stdout,stderr`, and excludes `path`";
            return Err(Error::invalid("logs", message, "correct the parameter"));
        }
    };
    Ok(RecordQuery {
        only_written: query.only_written == Some(true),
        extent: if query.only_names == Some(true) && logs.is_empty() {
            Extent::Names
        } else {
            Extent::Content
        },
        logs,
        tail: query.tail.map(|lines| Tail {
            lines,
            bytes: TAIL_BYTES_MAX,
        }),
        resume: query.from_path.clone().map(|path| Position {
            path,
            offset: query.from_offset.unwrap_or(0),
        }),
        ..RecordQuery::default()
    })
}

async fn send_tasks(
    caller: Caller,
    snapshot: Snapshot,
    id: JobRef,
    query: TaskFilesQuery,
    node_query: RecordQuery,
    checksums: Checksums,
    output: Output,
) -> Result<(), Error> {
    let mut sources = Vec::new();
    if query.repaired == Some(true) {
        sources = snapshot.data.result_sources(id.job, None);
        sources.retain(|repair| *repair > id.job);
    }
    let mut reader = TaskReader::new(&caller, &snapshot, id, selection(&query), &sources).await?;
    reader.attempt = query.attempt;
    reader.has_details = query.logs.is_none();
    let mut sink = Records {
        output,
        checksums,
        names_script: caller.revision >= NOT_KEPT_REVISION,
    };
    reader
        .send(query.path.unwrap_or_default(), node_query, &mut sink)
        .await?;
    sink.output.finish().await;
    Ok(())
}

/// Sends items as the records of the REST API.
struct Records {
    output: Output,
    checksums: Checksums,
    /// True if the request accepts a record for a script that was not kept.
    names_script: bool,
}

impl Sink for Records {
    async fn begin_task(&mut self, header: FileRecord) -> Result<(), Error> {
        self.output.write(&header, Bytes::new()).await;
        Ok(())
    }

    async fn put(&mut self, item: Item) -> Result<(), Error> {
        if self.names_script || !matches!(item.kind, Kind::NotKept(Omission::Script, _)) {
            self.checksums.write(&mut self.output, item).await;
        }
        Ok(())
    }

    async fn fail(&mut self, error: ReadError) -> Result<(), Error> {
        self.output.write(&failure(error), Bytes::new()).await;
        Ok(())
    }

    async fn before_wait(&mut self) {
        self.output.flush().await;
    }
}

async fn read_last_lines(mut reader: Reader, tasks: &mut [Job], attempts: &[Option<AttemptInfo>]) {
    reader.set_open_timeout(crate::limits::LAST_LINE_TIMEOUT);
    let used_nodes = Vec::from_iter(BTreeSet::from_iter(
        attempts.iter().flatten().map(|attempt| attempt.node),
    ));
    for group in used_nodes.chunks(TASK_READ_NODES_MAX) {
        let batch = Vec::from_iter(
            attempts
                .iter()
                .flatten()
                .filter(|attempt| group.contains(&attempt.node))
                .map(AttemptInfo::located),
        );
        reader.request(&batch, false).await;
        for (task, attempt) in tasks.iter_mut().zip(attempts) {
            let Some(attempt) = attempt
                .as_ref()
                .filter(|attempt| group.contains(&attempt.node))
            else {
                continue;
            };
            // The error output comes last.
            let mut end = Vec::new();
            while let Ok(Some(item)) = reader.next(attempt.located()).await {
                end.extend_from_slice(&item.content);
                end.push(b'\n');
            }
            task.last_line = last_line(&end);
        }
    }
}

/// The last line that says something. R ends each error with the same lines, and the notes of the
/// node follow the cause of a failure.
fn last_line(end: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(end);
    let text = anstream::adapter::strip_str(&text).to_string();
    let lines = text.rsplit(['\n', '\r']).map(str::trim);
    let lines = lines
        .filter(|line| !matches!(*line, "" | "Execution halted") && !line.starts_with("Calls: "));
    let line = lines.min_by_key(|line| line.starts_with("goagent: "))?;
    Some(line.chars().take(LAST_LINE_CHARS_MAX).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn note_of_the_node_hides_no_cause() {
        let line = |text: &str| last_line(text.as_bytes()).unwrap();
        assert_eq!(line("start\nno index\ngoagent: a\n"), "no index");
        assert_eq!(line("goagent: a\ngoagent: b\n"), "goagent: b");
    }
}
