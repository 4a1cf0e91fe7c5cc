//! Reads the names of the files that tasks have written, without their content.

use api_types::files::record::{FileRecord, FileRecordKind, TaskFilesQuery};
use api_types::jobs::{Job, JobRef};
use futures_util::StreamExt;
use tokio_util::codec::{FramedRead, LinesCodec};
use tokio_util::io::StreamReader;

use crate::error::{Result, interrupted};
use crate::limits::API_RESPONSE_BYTES_MAX;
use crate::session::Session;

/// Records and bytes that one page reads.
const RECORDS_MAX: usize = 2_000;
const BYTES_MAX: usize = 2 << 20;

pub(super) struct Task {
    /// In an array, that of its newest success among the repairs.
    pub(super) id: JobRef,
    pub(super) sample: Option<String>,
    /// Its state, unless it has succeeded.
    pub(super) state: Option<&'static str>,
    /// Why it, or one of its files, cannot be read.
    pub(super) problem: Option<String>,
    pub(super) files: Vec<FileRecord>,
    /// False if the limits have ended the list.
    pub(super) is_complete: bool,
}

/// Reads tasks from the index `first` until `is_enough`. Also returns the index of the next one.
pub(super) async fn read(
    session: &Session,
    job: &Job,
    path: &str,
    first: u32,
    is_enough: impl Fn(&[Task]) -> bool,
) -> Result<(Vec<Task>, Option<u32>)> {
    let query = TaskFilesQuery {
        path: Some(path.into()),
        repaired: Some(job.array.is_some()),
        only_written: Some(true),
        only_names: Some(true),
        from_task: Some(first),
        ..TaskFilesQuery::default()
    };
    let call = session
        .api
        .get(&["jobs", &job.reference().to_string(), "tasks", "files"]);
    let chunks = call
        .query(&query)
        .send()
        .await?
        .into_body()
        .into_data_stream();
    let reader = StreamReader::new(chunks.map(|chunk| chunk.map_err(std::io::Error::other)));
    let mut lines = FramedRead::new(
        reader,
        LinesCodec::new_with_max_length(API_RESPONSE_BYTES_MAX),
    )
    .take(RECORDS_MAX);
    let (mut tasks, mut bytes) = (Vec::<Task>::new(), 0);
    while bytes < BYTES_MAX
        && let Some(line) = lines.next().await
    {
        let line = line.map_err(interrupted)?;
        bytes += line.len();
        let record: FileRecord = serde_json::from_str(&line).map_err(interrupted)?;
        if let Some(task) = tasks.last_mut() {
            task.is_complete = matches!(record.kind, FileRecordKind::Task | FileRecordKind::End);
            task.problem = task.problem.take().or(record.message.clone());
            task.files
                .extend((record.kind == FileRecordKind::File).then(|| record.clone()));
        }
        if record.kind == FileRecordKind::End
            || record.kind == FileRecordKind::Task && is_enough(&tasks)
        {
            return Ok((tasks, record.task));
        }
        if record.kind == FileRecordKind::Task {
            let is_unfinished = record.unfinished || record.attempt.is_none();
            tasks.push(Task {
                id: JobRef {
                    job: record.repair.unwrap_or(job.id),
                    task: record.task,
                },
                sample: record.entry,
                state: record
                    .job
                    .map(|task| task.state.as_str())
                    .or(is_unfinished.then_some("not finished")),
                problem: None,
                files: Vec::new(),
                is_complete: false,
            });
        }
    }
    let next = tasks.last().and_then(|task| task.id.task?.checked_add(1));
    Ok((tasks, next))
}
