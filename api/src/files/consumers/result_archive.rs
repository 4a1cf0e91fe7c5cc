//! Sends the results of a job to the node of its consumer, as a tar archive (ADR 59).

mod local;
mod notes;

use std::io;
use std::path::{Component, Path, PathBuf};

use api_types::files::record::FileRecord;
use bytes::Bytes;
use model::files::lineage::{
    ESCAPED_COLON, Lineage, ListedResult, ResultInput, ResultPart, ResultSelection, ResultTasks,
};
use model::files::record::{Extent, Origin, RecordQuery};
use model::files::tree_summary::{TreeEntry, TreeSummary};
use model::files::upload::Digest;
use model::id::AttemptRef;
use model::jobs::Job;
use model::text::truncated;
use model::{JobId, NodeId};
use notation::result_paths::{place, stays_inside, task_label, unescape};
use results::published::Publications;
use results::read::{Audience, Packing};
use results::{ErrorKind, Item, Kind, ReadError};
use sha2::{Digest as _, Sha256};
use tokio::sync::mpsc;

use self::local::local_attempt;
use self::notes::{NAMED_MAX, Notes};
use super::own_sample;
use super::readings::Delivery;
use crate::files::tasks::task_reader::{Sink, TaskReader};
use crate::jobs::record::StoredJob;
use crate::jobs::tasks::Selection;
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};
use crate::service::{Service, Snapshot};

/// The tasks whose results are listed for a single job, and for the tasks of an array. So many
/// results are usually small, and a single job would hardly gain from knowing them.
const LISTED_TASKS_MAX: u64 = 1_000;
const SHARED_LISTED_TASKS_MAX: u64 = 100_000;

/// The request of a node for one input of an attempt.
pub struct ResultRequest {
    /// The node that asks.
    pub node: NodeId,
    /// The attempt, which is on that node or prefetched by it.
    pub attempt: AttemptRef,
    /// The position among the results that its job takes.
    pub position: usize,
    /// `None` for the whole archive.
    pub selection: Option<ResultSelection>,
    /// Receives the response.
    pub parts: mpsc::Sender<ResultPart<Bytes>>,
}

/// Turns records into entries of an archive.
struct Archive<'a> {
    job: JobId,
    input: &'a ResultInput,
    from: String,
    parts: &'a mpsc::Sender<ResultPart<Bytes>>,
    tar: Packing,
    selection: Option<&'a ResultSelection>,
    labels_tasks: bool,
    /// That of the consumer.
    lineage: &'a Lineage,
    notes: Notes,
    task: Option<Task>,
    has_top: bool,
    /// True once a task has had files, or an empty result that is accepted.
    has_result: bool,
    /// True if the owner of the producer has changed its files by hand.
    is_edited: bool,
    /// True if the owner of the consumer may repeat the producer.
    is_own: bool,
    /// Set if the node may read results on their volumes.
    publications: Option<Publications>,
}

/// The task whose records arrive.
struct Task {
    /// The job or its repair.
    job: JobId,
    index: Option<u32>,
    /// The task from which it has inherited its files.
    source: Option<model::JobRef>,
    name: String,
    attempt_number: Option<u32>,
    /// Its entries so far, if they are listed.
    listed: Option<ListedResult>,
    has_succeeded: bool,
    /// Its folder, which appears with its first entry.
    folder: Option<Item>,
    has_folder: bool,
    has_inputs: bool,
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
            if error.code == Code::Overloaded {
                ResultPart::Busy
            } else if error.code.is_server_error() {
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
        let job = snapshot
            .data
            .job_of_attempt(self.node, self.attempt)
            .ok_or_else(ended)?;
        let lineage = job.spec.attachments().lineage();
        let input = lineage.inputs.get(self.position).ok_or_else(ended)?;
        let producer = input.producer().ok_or_else(ended)?;
        let caller = &Caller {
            scopes: job.spec.scopes(),
            ..Caller::on_behalf_of(service, &job.owner)?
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
        let sources = sources_for(caller, snapshot, (job, self.attempt), producer).await?;
        let task = self.attempt.attempt.task;
        let (index, group) = Box::pin(wanted(caller, snapshot, task, input, &sources)).await?;
        let delivery = Delivery {
            task,
            position: self.position,
            sources: &sources,
            index,
        };
        Box::pin(delivery.record(caller, snapshot)).await?;
        let mut indices = index.map(|index| index.to_string());
        let from = format!("work/{}", input.path);
        if let Some(index) = &indices
            && self.selection.is_none()
            && !lineage.passes_on
            && let Some(local) = Box::pin(local_attempt(
                caller,
                snapshot,
                (&sources, index),
                self.node,
                from.clone(),
            ))
            .await
        {
            return Ok(ResultPart::Local(local));
        }
        if let Some(ResultSelection::Tasks(wanted)) = &self.selection {
            indices.get_or_insert_with(|| wanted.clone());
        }
        let indices = indices.or(group);
        let selection = Selection {
            indices: indices.as_deref(),
            ..Selection::ALL
        };
        let mut reader =
            TaskReader::new(caller, snapshot, producer.into(), selection, &sources).await?;
        reader.reads_only_successes = true;
        let listed_max = if job.array.is_some() || !lineage.volumes.is_empty() {
            SHARED_LISTED_TASKS_MAX
        } else {
            LISTED_TASKS_MAX
        };
        if self.selection == Some(ResultSelection::List) && reader.count() > listed_max {
            return Ok(ResultPart::Unlisted);
        }
        if lineage.allows_failed {
            Box::pin(reader.accept_failures(selection)).await?;
        } else if !lineage.allows_missing {
            require_success(&mut reader, producer, lineage.step.is_some()).await?;
        }
        let record = caller.find_results(snapshot, producer.into()).await?;
        let reads_in_place = !lineage.volumes.is_empty() && !record.is_for_guest;
        let archive = Archive {
            job: producer,
            is_edited: snapshot.data.edited_before(producer).is_some(),
            is_own: record.owner() == caller.name(),
            publications: reads_in_place.then(|| Publications::new(&service.results)),
            input,
            from,
            parts: &self.parts,
            tar: Packing::for_node(),
            selection: self.selection.as_ref(),
            labels_tasks: index.is_none(),
            lineage,
            notes: Box::pin(Notes::new(caller, snapshot, producer, &input.path)).await?,
            task: None,
            has_top: false,
            has_result: false,
        };
        archive.fill(reader).await?;
        Ok(ResultPart::Complete)
    }
}

/// The index of the one task whose results a task takes, or else the indices of its group.
async fn wanted(
    caller: &Caller,
    snapshot: &Snapshot,
    task: model::TaskId,
    input: &ResultInput,
    sources: &[JobId],
) -> Result<(Option<u32>, Option<String>), Error> {
    Ok(match (&input.tasks, input.producer()) {
        (ResultTasks::All, Some(producer)) => {
            let record = caller.find_results(snapshot, producer.into()).await?;
            (record.spec().placement().first_node_only.then_some(0), None)
        }
        (ResultTasks::All, None) => (None, None),
        (ResultTasks::One(index), _) => (Some(*index), None),
        (ResultTasks::Group(column), _) => {
            let found = own_sample::group_of(caller, snapshot, task, sources, column);
            (None, Some(Box::pin(found).await?.to_string()))
        }
        (ResultTasks::Own, _) => {
            let index = own_sample::index_of(caller, snapshot, task, sources).await?;
            (Some(index), None)
        }
    })
}

/// The producer and those of its repairs that count for an attempt of a consumer.
async fn sources_for(
    caller: &Caller,
    snapshot: &Snapshot,
    (job, attempt): (&Job, AttemptRef),
    producer: JobId,
) -> Result<Vec<JobId>, Error> {
    let mut first_later = job.id;
    // The tasks of an array must agree, whenever they are placed, and so must the attempts that
    // pass a checkpoint on.
    let has_checkpoint = job.spec.checkpoint().is_some();
    for repair in snapshot
        .data
        .result_sources(producer, None)
        .into_iter()
        .filter(|id| job.array.is_none() && !has_checkpoint && *id > job.id)
    {
        if let Some(StoredJob::Finished(ended)) = caller.find_stored(&snapshot.data, repair).await?
            && let Some((_, placed)) = snapshot.data.placed_attempt(attempt)
            && ended.finished_at <= placed.placed_at
        {
            first_later = first_later.max(JobId(repair.0 + 1));
        }
    }
    let mut sources = snapshot.data.result_sources(producer, Some(first_later));
    let lineage = job.spec.attachments().lineage();
    // An earlier attempt may have done without a result that a later repair has added.
    if has_checkpoint && (lineage.allows_missing || lineage.allows_failed) {
        sources.retain(|id| *id < job.id);
    }
    Ok(sources)
}

async fn require_success(
    reader: &mut TaskReader<'_>,
    job: JobId,
    is_step: bool,
) -> Result<(), Error> {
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
    let hint = if is_step {
        format!("goctl why {job} has the cause; mend it, and run the study again")
    } else {
        format!(
            "use goctl rerun --failed --with-consumers {job}, or --allow-missing-results to do \
             without these files, or --allow-failed-results to take them as they are; if job \
             {job} has failed to fetch an input, goctl why {job} names the earlier job that you \
             must repair instead"
        )
    };
    Err(Error::new(
        Code::Conflict,
        format!("{names} did not succeed"),
        hint,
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
    const AUDIENCE: Audience = Audience::Consumer;

    async fn begin_task(&mut self, header: FileRecord) -> Result<(), Error> {
        self.end_task().await?;
        let job = header.repair.map_or(self.job, JobId);
        self.task = Some(Task {
            job,
            name: task_name(job, header.task, header.entry.as_deref()),
            source: header
                .inherited_from
                .as_deref()
                .and_then(|task| task.parse().ok()),
            index: header.task,
            attempt_number: header.attempt,
            listed: None,
            has_succeeded: header.job.is_none() && header.attempt.is_some(),
            folder: None,
            has_folder: false,
            has_inputs: false,
            label: if self.labels_tasks {
                task_label(&header)
            } else {
                None
            },
            has_files: false,
            skips_file: false,
        });
        Ok(())
    }

    async fn put(&mut self, item: Item) -> Result<(), Error> {
        if item.is_special() {
            self.notes.special.add(&item.path);
            return Ok(());
        }
        if !item.is_input()
            && let Some(complaint) = item.complaint()
        {
            // A rerun would leave the same file, or the same link to an input.
            if self.is_own && (matches!(item.kind, Kind::Unreadable(_)) || item.is_evicted()) {
                let message = format!("{}: {complaint}", self.take_task()?.name);
                let hint = "that job must leave a readable file there; if it is one of its \
                            inputs, it must copy it instead of moving or linking it";
                return Err(Error::new(Code::NotFound, message, hint));
            }
            let kind = match item.kind {
                Kind::NotKept(..) => ErrorKind::NodeUnavailable,
                _ => ErrorKind::NotFile,
            };
            return self.fail(kind.because(complaint)).await;
        }
        let mut task = self.take_task()?;
        self.add(&mut task, &item)
            .await
            .map_err(|error| task.refusal(&item, &error))?;
        self.task = Some(task);
        if let Some(chunk) = self.tar.chunk() {
            self.send(ResultPart::Data(chunk)).await;
        }
        Ok(())
    }

    async fn fail(&mut self, error: ReadError) -> Result<(), Error> {
        let task = self.take_task()?;
        let code = match error.kind {
            ErrorKind::Removed | ErrorKind::Purged | ErrorKind::NotFile | ErrorKind::Lost => {
                Code::NotFound
            }
            ErrorKind::Denied => Code::Forbidden,
            ErrorKind::NodeBusy => Code::Overloaded,
            _ => Code::NodeUnreachable,
        };
        let hint = match error.kind {
            ErrorKind::StoreUnavailable | ErrorKind::Damaged => {
                "run this job again when the copy can be read".to_owned()
            }
            ErrorKind::Denied => "ask for access to it, or for a share of that job".to_owned(),
            _ if !self.is_own => format!("ask the owner of job {} to repeat it", task.job),
            _ => format!("use goctl rerun --missing --with-consumers {}", task.job),
        };
        Err(Error::new(code, format!("{}: {error}", task.name), hint))
    }
}

impl Task {
    /// Adds an entry to the list. The first one is its file or folder, at `path`.
    fn list(&mut self, path: &Path, below: &Path, item: &Item) {
        let job = self.source.map_or(self.job, |source| source.job);
        let index = self.source.map_or(self.index, |source| source.task);
        let run = job.task_at(index.unwrap_or(0));
        let listed = self.listed.get_or_insert_with(|| ListedResult {
            index: self.index.unwrap_or(0),
            attempt: run.attempt(self.attempt_number.unwrap_or(1)),
            place: path.as_os_str().as_encoded_bytes().into(),
            summary: TreeSummary::default(),
            published: None,
        });
        let target;
        let entry = match &item.kind {
            Kind::File(section) => TreeEntry::File {
                size: section.size,
                modified_ms: section.modified_ms,
            },
            Kind::Link(text) => {
                target = unescape(text);
                TreeEntry::Link(target.as_os_str().as_encoded_bytes())
            }
            _ => TreeEntry::Directory,
        };
        let sha256 = |text: &[u8]| Digest(Sha256::digest(text).into());
        listed
            .summary
            .add(below.as_os_str().as_encoded_bytes(), entry, sha256);
    }

    fn refusal(&self, item: &Item, error: &io::Error) -> Error {
        Error::conflict(
            format!("{}: {:.200}: {error}", self.name, item.path),
            "let that job write ordinary files",
        )
    }
}

impl Archive<'_> {
    /// Sends the results that a reader has, and then the notes about them.
    async fn fill(mut self, reader: TaskReader<'_>) -> Result<(), Error> {
        let query = RecordQuery {
            extent: if self.is_list() {
                Extent::Names
            } else {
                Extent::Content
            },
            with_attributes: true,
            follows_links: true,
            marks_uploads: self.lineage.passes_on,
            ..RecordQuery::default()
        };
        reader.send(self.from.clone(), query, &mut self).await?;
        self.finish().await
    }

    fn is_list(&self) -> bool {
        self.selection == Some(&ResultSelection::List)
    }

    fn take_task(&mut self) -> Result<Task, Error> {
        self.task
            .take()
            .ok_or_else(|| Error::internal("a record has no task"))
    }

    async fn add(&mut self, task: &mut Task, item: &Item) -> io::Result<()> {
        if self.tar.is_in_file() {
            return self.tar.append(item);
        }
        if item.is_input() {
            task.has_inputs = true;
            self.notes
                .inputs
                .add(&format!("{} of {}", item.path, task.name));
        }
        if task.skips_file || item.is_input() {
            task.skips_file = item.is_continued();
            return Ok(());
        }
        if item.kind == Kind::Absent {
            return Ok(());
        }
        if item.kind == Kind::Directory && unescape(&item.path) == Path::new(&self.from) {
            task.folder = Some(item.clone());
            task.has_folder = true;
            return Ok(());
        }
        if let Some(folder) = task.folder.take() {
            self.begin(task, &folder).await?;
        }
        self.begin(task, item).await
    }

    /// Begins an entry.
    async fn begin(&mut self, task: &mut Task, item: &Item) -> io::Result<()> {
        let record = &item.to_record();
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
        task.has_files |= item.kind != Kind::Directory;
        if let Some(target) = record
            .target
            .as_ref()
            .filter(|target| !stays_inside(&unescape(target), below.components().count()))
        {
            return Err(io::Error::other(format!(
                "this link leads out of the folder, to {target:.200}"
            )));
        }
        if self.lineage.passes_on && matches!(item.kind, Kind::File(_)) {
            let mut origin = item.origin().unwrap_or(Origin {
                job: task.source.map_or(task.job, |source| source.job),
                index: task.source.map_or(task.index, |source| source.task),
                is_uploaded: false,
            });
            origin.is_uploaded |= item.details.is_uploaded;
            let name = path.as_os_str().as_encoded_bytes().into();
            self.send(ResultPart::Origin(name, origin)).await;
        }
        if self.is_list() {
            task.list(&path, below, item);
            return Ok(());
        }
        self.tar.begin(&path, item)?.map_err(io::Error::other)
    }

    async fn end_task(&mut self) -> Result<(), Error> {
        let Some(mut task) = self.task.take() else {
            return Ok(());
        };
        if task.has_files {
            self.has_result = true;
            if !task.has_succeeded {
                self.notes.unsuccessful.add(&task.name);
            }
        } else if self.lineage.allows_empty && task.has_succeeded && !task.has_inputs {
            // A path that no task has is probably mistyped.
            self.has_result |= task.has_folder || self.input.tasks != ResultTasks::All;
            self.notes.empty.add(&task.name);
            if let Some(folder) = task.folder.take() {
                let begun = self.begin(&mut task, &folder).await;
                begun.map_err(|error| task.refusal(&folder, &error))?;
            }
        } else if self.lineage.allows_missing {
            self.notes.empty.add(&task.name);
        } else {
            let message = format!(
                "{} has written no file at {:.200}",
                task.name, self.input.path
            );
            return Err(Error::new(
                Code::Conflict,
                message,
                self.remedy_for_empty(&task),
            ));
        }
        if let Some(mut listed) = task.listed {
            if task.has_succeeded
                && let Some(publications) = &mut self.publications
                && let Some(published) = Box::pin(publications.find(listed.attempt)).await?
                && published.covers(self.from.as_ref())
            {
                listed.published = Some(published.folder);
            }
            self.send(ResultPart::Listed(listed)).await;
        }
        Ok(())
    }

    fn remedy_for_empty(&self, task: &Task) -> String {
        let option = if task.has_succeeded {
            "--allow-empty-results"
        } else {
            "--allow-missing-results"
        };
        if task.has_inputs {
            "it has only inputs there, which need --pass-on-results in that job".into()
        } else if self.is_edited {
            format!(
                "files of that job were changed by hand: repeat the task with goctl rerun \
                 --with-consumers, or use {option}"
            )
        } else if task.has_folder {
            format!("use {option} to accept that")
        } else if self.input.to == self.input.path {
            format!("name the path as for --download, or use {option}")
        } else {
            format!(
                "name the path as for --download, with {ESCAPED_COLON} for `:`, or use {option}"
            )
        }
    }

    async fn finish(mut self) -> Result<(), Error> {
        self.end_task().await?;
        // The list has shown that the tasks together have a result.
        self.has_result |= matches!(self.selection, Some(ResultSelection::Tasks(_)));
        // A task that takes a single sample may do without it.
        if !self.has_result && (self.labels_tasks || !self.lineage.allows_missing) {
            let hint = format!(
                "see goctl show {}; --allow-failed-results takes the files of unsuccessful tasks, \
                 and --allow-empty-results empty folders",
                self.job
            );
            return Err(Error::new(
                Code::Conflict,
                "no such task has succeeded and written that path",
                hint,
            ));
        }
        self.send_top(Path::new(&self.input.to)).await;
        for line in self.notes.lines() {
            self.send(ResultPart::Note(line)).await;
        }
        if self.is_list() {
            return Ok(());
        }
        let rest = self
            .tar
            .finish("")
            .map_err(|error| Error::internal(error.to_string()))?;
        let _ = self.parts.send(ResultPart::Data(rest)).await;
        Ok(())
    }

    async fn send_top(&mut self, top: &Path) {
        if !std::mem::replace(&mut self.has_top, true) {
            self.send(ResultPart::Top(top.to_string_lossy().into()))
                .await;
        }
    }

    async fn send(&self, part: ResultPart<Bytes>) {
        // Without a receiver, this request is being dropped.
        let _ = self.parts.send(part).await;
    }
}
