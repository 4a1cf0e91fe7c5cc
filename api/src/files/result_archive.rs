//! Sends the results of a job to the node of its consumer, as a tar archive (ADR 59).

use std::io;
use std::path::{Component, Path, PathBuf};

use api_types::files::record::{FileRecord, FileRecordKind};
use bytes::Bytes;
use model::files::lineage::{ResultInput, ResultPart, ResultTasks};
use model::files::record::RecordQuery;
use model::id::AttemptRef;
use model::text::truncated;
use model::{JobId, TaskId, row};
use notation::result_paths::{place, stays_inside, task_label, unescape};
use tar::{Builder, EntryType, Header};
use tokio::sync::mpsc;

use super::task_reader::{Sink, TaskReader};
use crate::jobs::record::StoredJob;
use crate::jobs::tasks::{Selection, Tasks};
use crate::service::caller::{Caller, RequestInfo};
use crate::service::error::{Code, Error};
use crate::service::{Service, Snapshot};

/// Bytes of the archive that are collected before they are sent.
const PART_BYTES_MIN: usize = 128 << 10;
const BLOCK_BYTES: u64 = 512;
/// Tasks that one message names.
const NAMED_MAX: usize = 5;
const ALL_TASKS: Selection<'static> = Selection {
    indices: None,
    states: None,
    first: 0,
};

/// The request of a node for one input of an attempt.
pub struct ResultRequest {
    /// The attempt, which is on that node.
    pub attempt: AttemptRef,
    /// The position among the results that its job takes.
    pub position: usize,
    /// Receives the response.
    pub parts: mpsc::Sender<ResultPart<Bytes>>,
}

/// Turns records into entries of an archive.
struct Archive<'a> {
    job: JobId,
    input: &'a ResultInput,
    from: String,
    parts: &'a mpsc::Sender<ResultPart<Bytes>>,
    tar: Builder<Vec<u8>>,
    labels_tasks: bool,
    allows_missing: bool,
    task: Option<Task>,
    has_top: bool,
    has_files: bool,
}

/// The task whose records arrive.
struct Task {
    /// The job or its repair.
    job: JobId,
    name: String,
    label: Option<String>,
    has_files: bool,
    /// The current file is one of its inputs.
    skips_file: bool,
}

impl ResultRequest {
    /// Responds with the permissions of the attempt's owner, until the node leaves.
    pub(crate) async fn serve(self, service: Service) {
        let sent = tokio::select! {
            sent = Box::pin(self.send(&service)) => sent,
            () = self.parts.closed() => return,
        };
        let last = sent.unwrap_or_else(|error| {
            let message = truncated(format!("{}; {}", error.detail, error.hint));
            if error.code.is_server_error() {
                ResultPart::Unavailable(message)
            } else {
                ResultPart::Refused(message)
            }
        });
        // The node repeats a request whose end it has not received.
        let _ = self.parts.send(last).await;
    }

    async fn send(&self, service: &Service) -> Result<ResultPart<Bytes>, Error> {
        let Ok(snapshot) = &service.linearizable_snapshot().await else {
            return Ok(ResultPart::Busy);
        };
        if snapshot.stale {
            return Ok(ResultPart::Busy);
        }
        let ended = || Error::conflict("the attempt has ended", "run the job again");
        let (job, attempt) = snapshot
            .data
            .placed_attempt(self.attempt)
            .ok_or_else(ended)?;
        let lineage = job.spec.attachments().lineage();
        let input = lineage.inputs.get(self.position).ok_or_else(ended)?;
        let producer = input.producer().ok_or_else(ended)?;
        let owner = snapshot.data.user(&job.owner.0).ok_or_else(ended)?;
        let info = RequestInfo {
            source_ip: std::net::Ipv4Addr::UNSPECIFIED.into(),
            text: format!("results of {input}"),
        };
        let caller = &Caller {
            scopes: job.spec.scopes(),
            ..Caller::with_password(service.clone(), owner.clone(), info)
        };
        caller.require_reading()?;
        let Ok(_permit) = caller.permit(&service.admission.result_reads) else {
            return Ok(ResultPart::Busy);
        };

        if snapshot.data.has_forgotten_repairs(producer) {
            return Err(Error::conflict(
                "the job is so old that its repairs are forgotten",
                "run it again",
            ));
        }
        let mut first_later = job.id;
        // The tasks of an array must agree, whenever they are placed.
        for repair in snapshot
            .data
            .result_sources(producer, None)
            .into_iter()
            .filter(|id| job.array.is_none() && *id > job.id)
        {
            if let Some(StoredJob::Finished(ended)) =
                caller.find_stored(&snapshot.data, repair).await?
                && ended.finished_at <= attempt.placed_at
            {
                first_later = first_later.max(JobId(repair.0 + 1));
            }
        }
        let sources = snapshot.data.result_sources(producer, Some(first_later));
        let index = match input.tasks {
            ResultTasks::All => {
                let record = caller.find_job(snapshot, producer.into()).await?;
                record.spec().placement().first_node_only.then_some(0)
            }
            ResultTasks::One(index) => Some(index),
            ResultTasks::Own => {
                Some(own_index(caller, snapshot, self.attempt.attempt.task, &sources).await?)
            }
        };
        let indices = index.map(|index| index.to_string());
        let selection = Selection {
            indices: indices.as_deref(),
            ..ALL_TASKS
        };
        let mut reader =
            TaskReader::new(caller, snapshot, producer.into(), selection, &sources).await?;
        reader.is_for_job = true;
        if !lineage.allows_missing {
            require_success(&mut reader, producer).await?;
        }
        let mut archive = Archive {
            job: producer,
            input,
            from: format!("work/{}", input.path),
            parts: &self.parts,
            tar: Builder::new(Vec::new()),
            labels_tasks: index.is_none(),
            allows_missing: lineage.allows_missing,
            task: None,
            has_top: false,
            has_files: false,
        };
        reader
            .send(archive.from.clone(), RecordQuery::default(), &mut archive)
            .await?;
        archive.finish().await?;
        Ok(ResultPart::Complete)
    }
}

async fn require_success(reader: &mut TaskReader<'_>, job: JobId) -> Result<(), Error> {
    let (count, first) = reader.unsuccessful(NAMED_MAX).await;
    if count == 0 {
        return Ok(());
    }
    let names = first
        .iter()
        .map(|(index, sample)| task_name(job, Some(*index), sample.as_deref()));
    let mut names = Vec::from_iter(names).join(", ");
    if count > NAMED_MAX {
        names += &format!(" and {} more", count - NAMED_MAX);
    }
    let hint =
        format!("use goctl rerun --failed --with-consumers {job}, or --allow-missing-results");
    Err(Error::new(
        Code::Conflict,
        format!("{names} did not succeed"),
        hint,
    ))
}

/// The task of a producer that has the row of `task`, or else its sample. Without a sheet on either
/// side, it is the one with its index.
async fn own_index(
    caller: &Caller,
    snapshot: &Snapshot,
    task: TaskId,
    sources: &[JobId],
) -> Result<u32, Error> {
    let mut own = Tasks::select(caller, snapshot, task.job.into(), ALL_TASKS).await?;
    let Some(own_row) = own.known_row(task.index).await? else {
        return Ok(task.index);
    };
    let own_columns = own.record.spec().attachments().columns.clone();
    let sample = row::sample(&own_columns, &own_row);
    let mut count = 0;
    for source in sources {
        let mut theirs = Tasks::select(caller, snapshot, (*source).into(), ALL_TASKS).await?;
        if theirs.known_row(0).await?.is_none()
            || theirs.row(task.index).await.as_ref() == Some(&own_row)
        {
            return Ok(task.index);
        }
        let (mut by_row, mut by_sample, mut index) = (Vec::new(), Vec::new(), 0);
        while let Some(row) = theirs.known_row(index).await? {
            let columns = &theirs.record.spec().attachments().columns;
            by_row.extend((row == own_row).then_some(index));
            by_sample.extend((row::sample(columns, &row) == sample).then_some(index));
            index += 1;
        }
        // Another lane of the sample is not its result.
        if by_row.is_empty() && theirs.record.spec().attachments().columns == own_columns {
            let mut index = 0;
            while let Some(row) = own.known_row(index).await? {
                if index != task.index && row::sample(&own_columns, &row) == sample {
                    by_sample.clear();
                }
                index += 1;
            }
        }
        if let ([only], _) | (_, [only]) = (&by_row[..], &by_sample[..]) {
            return Ok(*only);
        }
        count = count.max(by_sample.len());
    }
    Err(Error::conflict(
        format!("{count} of its rows match that of `{sample:.80}`"),
        "give both jobs the same sheet",
    ))
}

fn task_name(job: JobId, index: Option<u32>, sample: Option<&str>) -> String {
    match (index, sample) {
        (None, _) => format!("job {job}"),
        (Some(index), None) => format!("{job}_{index}"),
        (Some(index), Some(sample)) => format!("{job}_{index} ({sample:.40})"),
    }
}

impl Sink for Archive<'_> {
    async fn put(&mut self, record: FileRecord, content: Bytes) -> Result<(), Error> {
        if record.kind == FileRecordKind::Task {
            self.end_task()?;
            let job = record.repair.map_or(self.job, JobId);
            self.task = Some(Task {
                job,
                name: task_name(job, record.task, record.entry.as_deref()),
                label: task_label(&record).filter(|_| self.labels_tasks),
                has_files: false,
                skips_file: false,
            });
            return Ok(());
        }
        let mut task = self
            .task
            .take()
            .ok_or_else(|| Error::internal("a record has no task"))?;
        match record.kind {
            FileRecordKind::File | FileRecordKind::Directory | FileRecordKind::Link => {
                self.add(&mut task, &record, &content)
                    .await
                    .map_err(|error| {
                        Error::conflict(
                            format!("{}: {:.200}: {error}", task.name, record.path),
                            "let that job write ordinary files",
                        )
                    })?;
            }
            FileRecordKind::Absent => {}
            kind => {
                let is_of_node = kind == FileRecordKind::Unavailable && record.path.is_empty();
                let code = if is_of_node {
                    Code::NodeUnreachable
                } else {
                    Code::NotFound
                };
                let message = format!("{}: {}", task.name, record.message.unwrap_or_default());
                return Err(Error::new(
                    code,
                    message,
                    format!("use goctl rerun --missing --with-consumers {}", task.job),
                ));
            }
        }
        self.task = Some(task);
        if self.tar.get_ref().len() >= PART_BYTES_MIN {
            self.flush().await;
        }
        Ok(())
    }
}

impl Archive<'_> {
    async fn add(
        &mut self,
        task: &mut Task,
        record: &FileRecord,
        content: &[u8],
    ) -> io::Result<()> {
        if record.offset == 0 {
            // The folder of a task appears with its first entry.
            let is_top = record.kind == FileRecordKind::Directory
                && unescape(&record.path) == Path::new(&self.from);
            task.skips_file = record.input || is_top;
            if !task.skips_file {
                self.begin(task, record).await?;
            }
        }
        if !task.skips_file {
            let bytes = self.tar.get_mut();
            bytes.extend_from_slice(content);
            if record.offset.saturating_add(content.len() as u64) == record.size_bytes {
                bytes.extend((0..record.size_bytes.wrapping_neg() % BLOCK_BYTES).map(|_| 0));
            }
        }
        Ok(())
    }

    /// Writes the header of an entry.
    async fn begin(&mut self, task: &mut Task, record: &FileRecord) -> io::Result<()> {
        let path = unescape(&record.path);
        let is_plain = |below: &&Path| {
            below
                .components()
                .all(|part| matches!(part, Component::Normal(_)))
        };
        let below = path
            .strip_prefix(&self.from)
            .ok()
            .filter(is_plain)
            .ok_or(io::ErrorKind::InvalidFilename)?;
        let (top, rest) = place(
            Path::new(&self.input.to),
            task.label.as_deref(),
            record,
            below.into(),
        );
        self.send_top(&top).await;
        let path = PathBuf::from_iter(top.iter().chain(&rest));
        let is_directory = record.kind == FileRecordKind::Directory;
        task.has_files |= !is_directory;
        let mut header = Header::new_gnu();
        header.set_size(record.size_bytes);
        header.set_mtime(record.modified_ms / 1_000);
        header.set_mode(record.mode.unwrap_or(if is_directory || record.executable {
            0o755
        } else {
            0o644
        }));
        let Some(target) = &record.target else {
            header.set_entry_type(if is_directory {
                EntryType::Directory
            } else {
                EntryType::Regular
            });
            return self.tar.append_data(&mut header, path, io::empty());
        };
        if !stays_inside(&unescape(target), below.components().count()) {
            return Err(io::Error::other(format!(
                "this link leads out of the folder, to {target:.200}"
            )));
        }
        header.set_entry_type(EntryType::Symlink);
        self.tar.append_link(&mut header, path, unescape(target))
    }

    fn end_task(&mut self) -> Result<(), Error> {
        match self.task.take() {
            Some(task) if task.has_files => self.has_files = true,
            Some(task) if !self.allows_missing => {
                let message = format!(
                    "{} has written no file at {:.200}",
                    task.name, self.input.path
                );
                return Err(Error::conflict(
                    message,
                    "name the path as for --download, or use --allow-missing-results",
                ));
            }
            Some(_) | None => {}
        }
        Ok(())
    }

    async fn finish(mut self) -> Result<(), Error> {
        self.end_task()?;
        // A task that takes a single sample may do without it.
        if !self.has_files && (self.labels_tasks || !self.allows_missing) {
            return Err(Error::new(
                Code::Conflict,
                "no such task has succeeded and written that path",
                format!("see goctl show {}", self.job),
            ));
        }
        self.send_top(Path::new(&self.input.to)).await;
        self.tar
            .finish()
            .map_err(|error| Error::internal(error.to_string()))?;
        self.flush().await;
        Ok(())
    }

    async fn send_top(&mut self, top: &Path) {
        if !std::mem::replace(&mut self.has_top, true) {
            self.send(ResultPart::Top(top.to_string_lossy().into()))
                .await;
        }
    }

    async fn flush(&mut self) {
        let bytes = std::mem::take(self.tar.get_mut());
        self.send(ResultPart::Data(bytes.into())).await;
    }

    async fn send(&self, part: ResultPart<Bytes>) {
        // Without a receiver, this request is being dropped.
        let _ = self.parts.send(part).await;
    }
}
