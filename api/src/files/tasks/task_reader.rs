//! Merges the records of nodes by task, for a client or for the job that takes them as results.

use std::collections::BTreeSet;

use api_types::files::record::{FileRecord, FileRecordKind};
use api_types::jobs::{Job, JobState};
use model::files::record::RecordQuery;
use model::jobs::index_set::IndexSet;
use model::{JobId, JobRef, row};
use results::read::{Audience, Follower, Request};
use results::{ErrorKind, Item, ReadError};
use sha2::{Digest, Sha256};

use super::records::of_kind;
use crate::jobs::record::AttemptInfo;
use crate::jobs::tasks::{Selection, Tasks};
use crate::jobs::view::View;
use crate::limits::TASK_READ_NODES_MAX;
use crate::service::Snapshot;
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};

/// Tasks that are requested from their nodes at once, and their size in memory.
const BATCH_TASKS_MAX: usize = 512;
const BATCH_BYTES_MAX: usize = 8 << 20;
/// The usual size of an attempt or a task in JSON, without the texts of its user.
const RECORD_BYTES: usize = 512;

/// Where the files of tasks go. An error ends the read.
pub(in crate::files) trait Sink {
    /// Who gets them, unless the caller is a guest.
    const AUDIENCE: Audience = Audience::User;

    async fn begin_task(&mut self, header: FileRecord) -> Result<(), Error>;

    async fn put(&mut self, item: Item) -> Result<(), Error>;

    /// Nothing more of the current task can be read.
    async fn fail(&mut self, error: ReadError) -> Result<(), Error>;

    /// Called before the reader waits for a node.
    async fn before_wait(&mut self) {}
}

/// Reads the selected tasks of a job, each from the first source in which it has succeeded.
pub(in crate::files) struct TaskReader<'a> {
    /// The number of the attempts to read; `None`: the last ones.
    pub(in crate::files) attempt: Option<u32>,
    /// True if the record of a task has what a receipt needs.
    pub(in crate::files) has_details: bool,
    /// True if the sink gets no files of unsuccessful tasks, and none without their sample.
    pub(in crate::files) reads_only_successes: bool,
    caller: &'a Caller,
    snapshot: &'a Snapshot,
    job: JobId,
    first: u32,
    tasks: Tasks<'a>,
    sources: Vec<Source<'a>>,
}

/// The succeeded tasks of the job or of a repair.
struct Source<'a> {
    job: JobId,
    succeeded: IndexSet,
    tasks: Tasks<'a>,
}

/// A task of a batch.
struct Planned {
    header: FileRecord,
    attempt: Result<Option<AttemptInfo>, Error>,
}

/// The digests of the samples and of the rows that a sheet has several times, in ascending order.
#[derive(Default)]
struct Repeated {
    samples: Vec<u64>,
    rows: Vec<u64>,
}

impl<'a> TaskReader<'a> {
    pub(in crate::files) async fn new(
        caller: &'a Caller,
        snapshot: &'a Snapshot,
        id: JobRef,
        selection: Selection<'_>,
        jobs: &[JobId],
    ) -> Result<TaskReader<'a>, Error> {
        let tasks = Tasks::select(caller, snapshot, id, selection).await?;
        let mut sources = Vec::new();
        for &job in jobs {
            let selection = Selection {
                states: Some(JobState::Succeeded.as_str()),
                ..selection
            };
            let tasks = Tasks::select(caller, snapshot, job.into(), selection).await?;
            if tasks.record.shows_only_status {
                return Err(Error::forbidden(
                    format!(
                        "job {job} has repaired it, and the calling job has not submitted that"
                    ),
                    "submit the calling job with --full-api",
                ));
            }
            sources.push(Source {
                job,
                succeeded: tasks.selected(),
                tasks,
            });
        }
        Ok(TaskReader {
            attempt: None,
            has_details: false,
            reads_only_successes: false,
            caller,
            snapshot,
            job: id.job,
            first: selection.first,
            tasks,
            sources,
        })
    }

    /// The number of the selected tasks.
    pub(in crate::files) fn count(&self) -> u64 {
        self.tasks.selected().len()
    }

    /// Reads a task without any success from the first of the sources that has it.
    pub(in crate::files) async fn accept_failures(
        &mut self,
        selection: Selection<'_>,
    ) -> Result<(), Error> {
        for job in Vec::from_iter(self.sources.iter().map(|source| source.job)) {
            let tasks = Tasks::select(self.caller, self.snapshot, job.into(), selection).await?;
            self.sources.push(Source {
                job,
                succeeded: tasks.selected(),
                tasks,
            });
        }
        Ok(())
    }

    /// The number of the tasks that have succeeded in no source, and the first with their samples.
    pub(in crate::files) async fn unsuccessful(
        &mut self,
        named_max: usize,
    ) -> (usize, Vec<(u32, Option<String>)>) {
        let (mut count, mut named) = (0, Vec::new());
        for index in self.tasks.selected().iter() {
            if !self
                .sources
                .iter()
                .any(|source| source.succeeded.contains(index))
            {
                count += 1;
                if count <= named_max {
                    named.push((index, self.tasks.sample(index).await));
                }
            }
            tokio::task::consume_budget().await;
        }
        (count, named)
    }

    pub(in crate::files) async fn send<S: Sink>(
        mut self,
        path: String,
        query: RecordQuery,
        sink: &mut S,
    ) -> Result<(), Error> {
        let is_for_guest = self.tasks.record.is_for_guest
            || self
                .sources
                .iter()
                .any(|source| source.tasks.record.is_for_guest);
        let request = Request {
            requester: self.caller.name().clone(),
            owner: self.tasks.record.owner().clone(),
            path,
            query,
            audience: if is_for_guest {
                Audience::Guest
            } else {
                S::AUDIENCE
            },
        };
        let mut reader = Follower::new(&self.caller.service.results, request);
        let repeated = self.repeated().await.ok();
        loop {
            let (mut batch, mut used_nodes, mut bytes) = (Vec::new(), BTreeSet::new(), 0);
            while batch.len() < BATCH_TASKS_MAX
                && used_nodes.len() < TASK_READ_NODES_MAX
                && bytes < BATCH_BYTES_MAX
                && let Some(index) = self.tasks.advance().await?
            {
                let task = self.plan(index, repeated.as_ref()).await?;
                bytes += task.header.entry.as_ref().map_or(0, String::len)
                    + task.header.job.as_deref().map_or(0, estimated_bytes);
                used_nodes.extend(task.attempt.iter().flatten().map(|attempt| attempt.node));
                batch.push(task);
            }
            if batch.is_empty() {
                return Ok(());
            }
            let attempts = Vec::from_iter(
                batch
                    .iter()
                    .filter_map(|task| task.attempt.as_ref().ok()?.as_ref())
                    .map(AttemptInfo::located),
            );
            // The attempt of an inherited task has the index of the task that has run.
            let resumes = batch[0].header.task.unwrap_or(0) == self.first
                && matches!(batch[0].attempt, Ok(Some(_)));
            sink.before_wait().await;
            reader.request(&attempts, resumes).await;
            for task in batch {
                send_task(task, &mut reader, sink).await?;
            }
        }
    }

    async fn plan(&mut self, index: u32, repeated: Option<&Repeated>) -> Result<Planned, Error> {
        let source = self
            .sources
            .iter_mut()
            .find(|source| source.succeeded.contains(index));
        let is_read = !self.reads_only_successes || source.is_some();
        let (repair, tasks) = match source.filter(|source| source.job != self.job) {
            Some(source) => {
                while source.tasks.advance().await?.is_some_and(|at| at < index) {}
                (Some(source.job.0), &mut source.tasks)
            }
            None => (None, &mut self.tasks),
        };
        let row = if self.reads_only_successes {
            tasks.known_row(index).await?
        } else {
            tasks.row(index).await
        };
        let record = &tasks.record;
        let entry = row
            .as_deref()
            .map(|row| row::sample(&record.spec().attachments().columns, row));
        let now = self.caller.service.now();
        let job = record
            .is_unsuccessful()
            .then(|| record.to_api_as(&self.snapshot.data, now, View::Minimal));
        let attempt = record.attempt(self.attempt).map(|found| {
            found.filter(|attempt| {
                is_read && record.shows_files_of(attempt) && (attempt.started || attempt.finished)
            })
        });
        let found = attempt.iter().flatten().next();
        let mut header = FileRecord {
            task: record.array().map(|_| index),
            entry: entry.map(String::from),
            name: row
                .as_deref()
                .and_then(|row| record.spec().attachments().task_name(row)),
            attempt: found.map(|attempt| attempt.id.number),
            job: job.map(Box::new),
            repair,
            inherited_from: record
                .spec()
                .attachments()
                .lineage()
                .source_of(index)
                .map(|task| task.to_string()),
            ..of_kind(FileRecordKind::Task)
        };
        if self.has_details {
            let unique = |text: Option<&str>, repeated: &[u64]| {
                text.map(digest)
                    .filter(|own| repeated.binary_search(own).is_err())
            };
            header.entry_is_unique = repeated
                .and_then(|all| unique(entry, &all.samples))
                .is_some();
            header.row_digest = repeated
                .and_then(|all| unique(row.as_deref(), &all.rows))
                .map(|own| format!("{own:016x}"));
            header.image_digest = found
                .and_then(|attempt| attempt.image_digest.clone())
                .filter(|id| !id.is_empty());
            header.unfinished = found.is_some() && !record.is_finished();
        }
        Ok(Planned { header, attempt })
    }

    /// Looks at all rows, also at those that are not selected or that a rerun has left out.
    async fn repeated(&mut self) -> Result<Repeated, Error> {
        let (mut all, mut index) = (Repeated::default(), 0);
        while self.has_details
            && let Some(row) = self.tasks.known_row(index).await?
        {
            all.samples.push(digest(row::sample(
                &self.tasks.record.spec().attachments().columns,
                &row,
            )));
            all.rows.push(digest(&row));
            index += 1;
        }
        for digests in [&mut all.samples, &mut all.rows] {
            digests.sort_unstable();
            *digests = digests
                .chunk_by(u64::eq)
                .filter_map(|equal| equal.get(1).copied())
                .collect();
        }
        Ok(all)
    }
}

async fn send_task(
    task: Planned,
    reader: &mut Follower,
    sink: &mut impl Sink,
) -> Result<(), Error> {
    sink.begin_task(task.header).await?;
    let attempt = match task.attempt {
        Ok(Some(attempt)) => attempt,
        Ok(None) => return Ok(()),
        Err(error) => {
            let kind = if error.code == Code::Purged {
                ErrorKind::Purged
            } else {
                ErrorKind::Removed
            };
            return sink.fail(kind.because(&error.detail)).await;
        }
    };
    loop {
        if reader.must_wait(attempt.id) {
            sink.before_wait().await;
        }
        match reader.next(attempt.located()).await {
            Ok(Some(item)) => sink.put(item).await?,
            Err(error) if attempt.started => return sink.fail(error).await,
            // An attempt whose start was never reported usually has no files, so none are missing.
            Ok(None) | Err(_) => return Ok(()),
        }
    }
}

fn digest(text: &str) -> u64 {
    Sha256::digest(text)
        .first_chunk()
        .map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

pub(in crate::files) fn estimated_bytes(task: &Job) -> usize {
    let texts = (
        &task.spec,
        &task.request,
        &task.result,
        &task.fields,
        &task.entry,
        &task.tags,
        &task.message,
    );
    serde_json::to_vec(&texts).map_or(0, |json| json.len())
        + (task.attempts.len() + 1) * RECORD_BYTES
}
