//! Downloads folders, and the files of many tasks, from one stream.

pub mod awaited;
mod earlier;
mod jobs;
mod names;
mod single_file;
#[cfg(test)]
mod tests;
mod unfinished;

use std::collections::HashSet;
use std::fs::Metadata;
use std::io;
use std::mem::take;
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use api_types::files::record::{FileRecord, FileRecordKind, TaskFilesQuery};
use api_types::jobs::JobRef;
use bytes::Bytes;
use checksum::SizeAndTime;
use notation::result_paths::{place, task_label, unescape};

use self::earlier::Earlier;
pub use self::earlier::{MoveAside, Others};
use self::jobs::Jobs;
use self::names::Names;
pub(super) use self::single_file::add_receipt;
use self::unfinished::Unfinished;
use super::missing::Missing;
use crate::args::job::Results;
use crate::checksums::Hasher;
use crate::client::records::RecordStream;
use crate::commands::jobs::wait::or_interrupt;
use crate::error::{CliError, ErrorKind};
use crate::local_files::{self, is_file_name, partial, stays_inside};
use crate::output::progress::Progress;
use crate::output::{format, print_stderr, warn_once};
use crate::provenance;
use crate::receipt::{self, FileEntry, TaskEntry};
use crate::session::Session;
use crate::upload::results::{Target, has_files};

const EXISTS: &str = "it exists here; --force overwrites it";

/// What happens to a local file that differs from the one in the cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Overwrite {
    /// It stays.
    Never,
    /// It stays if it is newer, or was changed after this time, at which the job was submitted.
    UnlessEdited(SystemTime),
    /// It stays if it is newer.
    UnlessNewer,
    /// It is replaced.
    Always,
}

/// A path in the cluster, and its place on this computer.
pub struct Download {
    /// The path as in records.
    pub from: String,
    /// What it becomes here. For an array, the directory with one entry for each task.
    pub to: PathBuf,
    /// What happens to existing files.
    pub overwrite: Overwrite,
    /// What happens to the results of other jobs.
    pub others: Others,
    /// False if it fails after it has delivered files of tasks that have not succeeded.
    pub allows_unsuccessful: bool,
    /// False if it refuses results that are outdated.
    pub allows_outdated: bool,
    /// True if it says also with `--quiet` that files are inputs of the job.
    pub warns_of_inputs: bool,
}

struct Writer<'a> {
    download: &'a Download,
    /// The record that began the current task.
    task: FileRecord,
    /// The last directory that was created, or found to be no link.
    checked: PathBuf,
    /// The directories whose expired partial files were removed.
    cleaned: HashSet<PathBuf>,
    /// Where the last file went, without what is below that.
    top: PathBuf,
    open: Option<Unfinished>,
    /// The file whose further sections are not written.
    skipped: Option<String>,
    /// The local folder of the current task, until a file arrives for it.
    unfilled: Option<PathBuf>,
    files: usize,
    replaced: usize,
    /// The bytes of the complete files, and those of them that were not transferred.
    bytes: u64,
    reused_bytes: u64,
    missing: Missing,
    /// `None` for a volume, and if the receipt cannot be written.
    earlier: Option<Earlier>,
    /// The tasks of the job that have not arrived.
    absent_tasks: u64,
    /// True once a task has delivered what can take the place of older results.
    has_delivered: bool,
    /// What the current task has delivered.
    has_files: bool,
    has_directory: bool,
    /// The files that tasks have got and not changed.
    inputs: usize,
    /// True if the script of a task is not delivered, because only its results are kept.
    lacks_script: bool,
    /// The pipes, sockets and devices, which are left out.
    special: Vec<String>,
    /// The links that were written.
    links: Vec<PathBuf>,
    /// The paths of the current task, and the times that its folders get at its end.
    names: Names,
    folder_times: Vec<(PathBuf, SystemTime)>,
    /// The paths that could not be written: all, and those before the current task.
    refused: usize,
    refused_before: usize,
}

/// Downloads the paths of `--download` from the working directories of a job.
///
/// # Errors
/// Returns the last error, after all that is available was downloaded.
pub async fn results(session: &Session, job: JobRef, wanted: &Results) -> Result<(), CliError> {
    results_since(session, job, None, wanted, &[], session.output.view.now).await
}

/// Like [`results`], for these tasks of a job that was submitted at that time. The command
/// downloads the same paths from `peers`.
async fn results_since(
    session: &Session,
    job: JobRef,
    tasks: Option<&str>,
    wanted: &Results,
    peers: &[u64],
    submitted_at: jiff::Timestamp,
) -> Result<(), CliError> {
    let mut result = Ok(());
    let mut names = Names::default();
    for path in &wanted.download {
        if let Err(error) = names.claim(Path::new(path)) {
            result = Err(CliError::failed(error.to_string()));
            continue;
        }
        let download = Download {
            from: record_path(path),
            to: path.into(),
            others: Others {
                move_aside: MoveAside::of(wanted.move_aside, wanted.no_move_aside),
                peers: peers.into(),
                replaces_newer: wanted.replaces_newer,
            },
            // The command has the exit code of the job.
            allows_unsuccessful: true,
            allows_outdated: wanted.allows_outdated,
            warns_of_inputs: false,
            overwrite: Overwrite::UnlessEdited(
                UNIX_EPOCH + submitted_at.as_duration().unsigned_abs(),
            ),
        };
        let query = TaskFilesQuery {
            tasks: tasks.map(String::from),
            ..TaskFilesQuery::default()
        };
        let target = (path != ".").then(|| Target::before_download(&download.to));
        let downloaded = download.of_tasks(session, job, query).await;
        if let Some(target) = target {
            target.mark();
        }
        match downloaded {
            Err(error) if error.kind == ErrorKind::NotFound => {
                result = Err(error.hint(format!(
                    "goctl files get {job} work fetches all that exists"
                )));
            }
            Err(error) if error.kind == ErrorKind::Interrupted => return Err(error),
            Err(error) if error.kind == ErrorKind::Failed && error.hint.is_some() => {
                result = Err(error);
            }
            Err(error) => {
                result = Err(error.hint(format!(
                    "the files stay in the cluster: goctl files get {job} {}",
                    download.from
                )))
            }
            Ok(()) => {}
        }
    }
    result
}

/// The path in records for one of `--download`.
fn record_path(path: &str) -> String {
    if path == "." {
        "work".into()
    } else {
        format!("work/{}", path.replace('\\', "\\x5c"))
    }
}

impl Download {
    /// Downloads from the selected tasks of a job.
    ///
    /// # Errors
    /// As [`Download::receive`].
    pub async fn of_tasks(
        &self,
        session: &Session,
        job: JobRef,
        mut query: TaskFilesQuery,
    ) -> Result<(), CliError> {
        query.path = Some(self.from.clone());
        query.checksums_after = self.may_have_files().then_some(0);
        let whole = Box::pin(crate::resolve::job(session.client()?, job.job.into())).await?;
        let is_repaired = whole
            .lineage
            .iter()
            .any(|lineage| !lineage.repaired_by.is_empty());
        let is_array = whole.array.is_some() && job.task.is_none();
        let takes_repairs = is_array || matches!(self.overwrite, Overwrite::UnlessEdited(_));
        let has_repairs =
            is_repaired && takes_repairs && query.attempt.is_none() && self.is_in_work();
        // The states are those of the job's own tasks.
        query.repaired = (has_repairs && query.state.is_none()).then_some(true);
        if has_repairs && query.state.is_some() {
            warn_once(&format!(
                "this leaves out the repairs of job {job}: select no states to get them"
            ));
        }
        let client = session.client()?;
        let found = Box::pin(provenance::of(client, &whole, job, query.tasks.clone())).await;
        if !self.allows_outdated {
            provenance::refuse_outdated(&found, job)?;
        }
        let jobs = Box::pin(Jobs::new(client, &whole, found, &self.from)).await;
        let stream = Box::pin(RecordStream::open(
            session.client()?,
            format!("/jobs/{job}/tasks/files"),
            &query,
        ))
        .await?;
        let mut writer = Writer::new(self, Some(job));
        writer.absent_tasks = whole.array.as_ref().map_or(0, |array| array.count);
        writer.earlier = self.open_receipt(is_array)?;
        if let Some(earlier) = &mut writer.earlier {
            earlier.correction = jobs.own.corrects.map(|_| jobs.own.clone());
            earlier.is_whole = job.task.is_none() && query.tasks.is_none();
        }
        Box::pin(writer.receive(session, stream, Some((job, jobs)))).await
    }

    /// `None` if no receipt can be written, and the download can do without.
    fn open_receipt(&self, is_array: bool) -> Result<Option<Earlier>, CliError> {
        let error = match Earlier::open(&self.to, self.others.clone()) {
            Ok(earlier) => return Ok(Some(earlier)),
            Err(error) => error,
        };
        let message = format!(
            "no receipt in {}, so older results may be in {}: {error}",
            receipt::DIRECTORY,
            self.to.display()
        );
        if is_array && self.others.move_aside > MoveAside::Superseded && has_files(&self.to) {
            return Err(CliError::failed(message)
                .hint("download to a new folder, or accept them with --no-move-aside"));
        }
        print_stderr(&format!("warning: {message}"));
        Ok(None)
    }

    /// True if an earlier download may have left something that this one need not transfer.
    pub fn may_have_files(&self) -> bool {
        self.to.exists() || self.folder_of_array().exists() || partial::path_of(&self.to).exists()
    }

    /// Where the files go if the path is a single file in each task of an array.
    pub fn folder_of_array(&self) -> PathBuf {
        let single_file = FileRecord {
            kind: FileRecordKind::File,
            path: self.from.clone(),
            ..FileRecord::default()
        };
        place(&self.to, Some(""), &single_file, PathBuf::new()).0
    }

    /// True for a partial file in a folder of a volume, also if it cannot be read.
    fn is_of_other_transfer(&self, record: &FileRecord) -> bool {
        let path = Path::new(&record.path);
        !matches!(
            record.kind,
            FileRecordKind::Directory | FileRecordKind::Link
        ) && path != Path::new(&self.from)
            && local_files::is_partial_copy(path)
    }

    fn is_in_work(&self) -> bool {
        Path::new(&self.from).starts_with("work")
    }

    /// Writes all records of a volume.
    ///
    /// # Errors
    /// Returns an error if the disk is full, or at the end if something is missing.
    pub async fn receive(
        &self,
        session: &Session,
        stream: RecordStream<'_>,
    ) -> Result<(), CliError> {
        Box::pin(Writer::new(self, None).receive(session, stream, None)).await
    }
}

impl<'a> Writer<'a> {
    fn new(download: &'a Download, job: Option<JobRef>) -> Writer<'a> {
        Writer {
            download,
            task: FileRecord::default(),
            checked: PathBuf::new(),
            cleaned: HashSet::new(),
            top: download.to.clone(),
            open: None,
            skipped: None,
            unfilled: None,
            files: 0,
            replaced: 0,
            bytes: 0,
            reused_bytes: 0,
            missing: Missing::new(job),
            earlier: None,
            absent_tasks: 0,
            has_delivered: false,
            has_files: false,
            has_directory: false,
            inputs: 0,
            lacks_script: false,
            special: Vec::new(),
            links: Vec::new(),
            names: Names::default(),
            folder_times: Vec::new(),
            refused: 0,
            refused_before: 0,
        }
    }

    async fn receive(
        mut self,
        session: &Session,
        mut stream: RecordStream<'_>,
        mut job: Option<(JobRef, Jobs)>,
    ) -> Result<(), CliError> {
        let mut progress = Progress::new(None).only_if(!session.output.quiet);
        let copy = async {
            while let Some((mut record, content)) = stream.next().await? {
                if record.kind == FileRecordKind::Task
                    && let Some((id, jobs)) = &mut job
                {
                    let entry = jobs.task(session.client()?, &record).await?;
                    // A single task gets no directory of its own.
                    record.task = record.task.filter(|_| id.task.is_none());
                    self.begin_task(record, entry);
                } else if job.is_none() && self.download.is_of_other_transfer(&record) {
                    stream.skip_large_rest(&record).await?;
                } else {
                    let is_section = record.kind == FileRecordKind::File;
                    self.write(record, content)?;
                    if is_section
                        && let Some(open) = &self.open
                        && open.lacks_bytes
                    {
                        stream
                            .request_bytes(open.record.path.clone(), open.record.offset)
                            .await?;
                    }
                }
                progress.show(self.bytes + self.open.as_ref().map_or(0, |open| open.record.offset));
            }
            self.end_task();
            if let Some((earlier, (id, jobs))) = self.earlier.as_mut().zip(job.as_ref())
                && self.has_delivered
                && self.refused == 0
            {
                earlier.is_whole |= id.task.is_none() && self.absent_tasks == 0;
                earlier.clear_corrected()?;
                earlier.clear_others(&jobs.own)?;
                earlier.clear_unknown_copies(&self.top)?;
            }
            Ok(())
        };
        let interrupted = || {
            CliError::new(ErrorKind::Interrupted, "download interrupted")
                .hint("run the same command again to resume")
        };
        let copied = Box::pin(or_interrupt(copy, interrupted)).await;
        drop(progress);
        self.earlier.iter().for_each(Earlier::report_moved);
        copied?;
        self.report(session, job.map(|(_, jobs)| jobs))
    }

    fn report(mut self, session: &Session, jobs: Option<Jobs>) -> Result<(), CliError> {
        let mut amount = format::files_and_size(self.files, self.bytes);
        if self.replaced > 0 {
            amount += &format!("; {} replaced", self.replaced);
        }
        session
            .output
            .status(&format!("{}: {amount}", self.top.display()));
        super::print_reused(session, self.reused_bytes);
        if self.lacks_script {
            print_stderr("  left out: work/cmd.sh; the record of the job has its script");
        }
        if !self.special.is_empty() {
            let names = format::paths(&self.special);
            print_stderr(&format!("  left out as pipes, sockets or devices: {names}"));
        }
        let dangling = self.links.iter().filter(|link| !link.exists());
        let dangling = Vec::from_iter(dangling.map(|link| link.display().to_string()));
        if !dangling.is_empty() {
            let names = format::paths(&dangling);
            print_stderr(&format!(
                "  copied as they are, these links have no target: {names}"
            ));
        }
        if self.inputs > 0 && self.download.warns_of_inputs {
            let top = self.top.display();
            let count = self.inputs;
            warn_once(&format!(
                "{top}: the job has got {count} of these files, and not written them"
            ));
        } else if self.inputs > 0 {
            let fate = if self.is_of_run() {
                "left out"
            } else {
                "among them"
            };
            session.output.status(&format!(
                "  {fate}: {} that the job has got and not written",
                self.inputs
            ));
            if self.is_of_run() && jobs.iter().any(|jobs| !jobs.own.results_of.is_empty()) {
                session
                    .output
                    .status("  with --pass-on-results, a job delivers the results that it takes");
            }
        }
        for id in jobs.iter().flat_map(|jobs| &jobs.repairs) {
            session
                .output
                .status(&format!("  with the tasks that job {id} has repaired"));
        }
        if let Some((earlier, jobs)) = self.earlier.zip(jobs)
            && let Some(edited) = earlier.close(&jobs.own, &self.top)?
        {
            let reason = "changed here, and kept although it is the result of another run; \
                          move it out of the folder";
            self.missing
                .add_path(None, ErrorKind::Conflict, &edited, reason);
        }
        if !self.download.allows_unsuccessful {
            self.missing.refuse_unsuccessful();
        }
        self.missing.report()
    }

    /// True for `--download`, which wants only what the job has written.
    fn is_of_run(&self) -> bool {
        matches!(self.download.overwrite, Overwrite::UnlessEdited(_))
    }

    fn begin_task(&mut self, record: FileRecord, entry: TaskEntry) {
        self.end_task();
        if record.task != self.task.task {
            self.absent_tasks = self.absent_tasks.saturating_sub(1);
        }
        if record.attempt.is_none() && record.job.is_none() {
            self.missing.add(
                record.task,
                ErrorKind::NotFound,
                "it has not started".into(),
            );
        }
        if let Some(earlier) = &mut self.earlier {
            earlier.begin_task(TaskEntry {
                label: task_label(&record),
                ..entry
            });
        }
        self.task = record;
    }

    fn write(&mut self, record: FileRecord, content: Bytes) -> Result<(), CliError> {
        if record.kind == FileRecordKind::File
            && self.open.iter().any(|open| open.record.path != record.path)
        {
            self.abandon();
        }
        if record.input {
            self.spare_input(&record);
        }
        let written = match record.kind {
            // The job has made downloads of its own.
            _ if self.download.to.file_name().is_none()
                && self
                    .relative(&record)
                    .is_ok_and(|path| path.starts_with(receipt::DIRECTORY)) =>
            {
                Ok(())
            }
            // The cluster has written that script, and it would prevent the next upload.
            FileRecordKind::File
                if record.path == "work/cmd.sh" && self.download.to == Path::new(".") =>
            {
                Ok(())
            }
            FileRecordKind::File => self.section(&record, content),
            FileRecordKind::Directory => self.directory(&record),
            FileRecordKind::Link => self.link(&record),
            FileRecordKind::Unavailable if record.special && self.has_directory => {
                self.special.push(record.path.clone());
                Ok(())
            }
            // An input of a kept job whose node is gone.
            FileRecordKind::Unavailable
                if record.input && self.has_directory && self.is_of_run() =>
            {
                self.inputs += usize::from(record.path != "work/cmd.sh");
                Ok(())
            }
            FileRecordKind::Unavailable
                if record.input
                    && record.path == "work/cmd.sh"
                    && record.path != self.download.from =>
            {
                self.lacks_script = true;
                Ok(())
            }
            // The end of a failed task names it.
            FileRecordKind::Absent if self.task.job.is_some() && self.task.task.is_some() => Ok(()),
            _ => {
                self.open
                    .take_if(|open| record.path.is_empty() || open.record.path == record.path);
                self.missing.add_record(self.task.task, &record);
                Ok(())
            }
        };
        let Err(error) = written else { return Ok(()) };
        if matches!(
            error.kind(),
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
        ) {
            let path = format::sanitize(&record.path);
            return Err(CliError::failed(format!("{path}: {error}")));
        }
        self.open.take_if(|open| open.record.path == record.path);
        // A link that leads out of the folder replaces nothing.
        if record.kind != FileRecordKind::Link || error.kind() == io::ErrorKind::AlreadyExists {
            self.refused += 1;
        }
        let reason = error.to_string();
        self.missing
            .add_path(self.task.task, ErrorKind::Failed, &record.path, &reason);
        self.skipped = Some(record.path);
        Ok(())
    }

    /// An earlier result that the job has got as an input is a part of its folder.
    fn spare_input(&mut self, record: &FileRecord) {
        if let Ok(relative) = self.relative(record)
            && let Some(earlier) = &mut self.earlier
        {
            let label = task_label(&self.task);
            let (top, below) = place(&self.download.to, label.as_deref(), record, relative);
            earlier.spare(PathBuf::from_iter(top.iter().chain(&below)));
        }
    }

    fn directory(&mut self, record: &FileRecord) -> io::Result<()> {
        let (path, depth) = self.place(record)?;
        if self.relative(record)? == Path::new("") {
            self.has_directory = true;
            self.unfilled = Some(path.clone());
            if depth > 0 {
                self.record(&path, FileEntry::default())?;
            }
        }
        self.create_directory(&path, depth)?;
        if record.modified_ms > 0 && path.file_name().is_some() {
            self.folder_times.push((path, modified(record)));
        }
        Ok(())
    }

    fn record(&mut self, path: &Path, entry: FileEntry) -> io::Result<()> {
        self.earlier
            .as_mut()
            .map_or(Ok(()), |earlier| earlier.add(path, entry))
    }

    fn section(&mut self, record: &FileRecord, content: Bytes) -> io::Result<()> {
        let was_requested = self.open.iter().any(|open| open.lacks_bytes);
        if record.offset == 0 && !was_requested {
            self.abandon();
            self.open = self.create(record)?;
            self.skipped = self.open.is_none().then(|| record.path.clone());
        }
        if self.skipped.as_ref() == Some(&record.path) {
            return Ok(());
        }
        let Some(mut open) = self.open.take() else {
            return Err(io::Error::other("it has changed during the download"));
        };
        if let Err(error) = open.add(record, content) {
            open.discard();
            return Err(error);
        }
        if !open.is_complete() {
            self.open = Some(open);
            return Ok(());
        }
        // Recording it moves the older file aside.
        open.check()?;
        self.replaced += usize::from(open.replaces());
        self.reused_bytes += open.reused_bytes;
        if let Some(hasher) = open.hasher.take() {
            self.record(&open.path, file_entry(&open.record, hasher.finish()))?;
        }
        open.complete()?;
        self.files += 1;
        self.bytes += record.size_bytes;
        Ok(())
    }

    /// Begins a file; `None` if it is no result.
    fn create(&mut self, record: &FileRecord) -> io::Result<Option<Unfinished>> {
        if record.input && self.is_of_run() && self.relative(record)? == Path::new("") {
            let message = format!(
                "{}: the job has got this file, and has not written it",
                record.path
            );
            self.missing
                .add(self.task.task, ErrorKind::NotFound, message);
            return Ok(None);
        }
        self.inputs += usize::from(record.input);
        if record.input && self.is_of_run() {
            return Ok(None);
        }
        self.has_files |= !record.input;
        let path = self.place_in_directory(record)?;
        let replaced = path.symlink_metadata().ok();
        let mut may_replace = true;
        if let Some(local) = &replaced {
            let changed_at = local.modified()?;
            // The uploads of earlier releases have their times in whole seconds.
            let lead = changed_at.duration_since(modified(record));
            let is_newer = lead.is_ok_and(|lead| lead >= Duration::from_secs(1));
            let is_same = has_size_and_time(local, record);
            let is_edited = |since| !is_same && (since..=SystemTime::now()).contains(&changed_at);
            let is_older_result = || {
                self.earlier.iter().any(|earlier| {
                    earlier.writer_of(&path).is_some_and(|old| {
                        old.job.id < earlier.task.job.id || self.download.others.replaces_newer
                    })
                })
            };
            match self.download.overwrite {
                _ if !local.is_file() && !local.is_symlink() => {
                    return Err(io::Error::other("it exists here, and is not a file"));
                }
                _ if self
                    .earlier
                    .iter()
                    .any(|earlier| earlier.is_repaired(&path)) => {}
                Overwrite::Never if is_same => may_replace = false,
                Overwrite::Never => return Err(io::Error::other(EXISTS)),
                Overwrite::UnlessEdited(since)
                    if (is_newer || is_edited(since)) && !is_older_result() =>
                {
                    return Err(io::Error::other("it was changed here, and was kept"));
                }
                Overwrite::UnlessNewer if is_newer && !is_older_result() => {
                    return Err(io::Error::other(
                        "the file here is newer; --force replaces it",
                    ));
                }
                Overwrite::UnlessEdited(_) | Overwrite::UnlessNewer | Overwrite::Always => {}
            }
        }
        let mut file = Unfinished::begin(path, record, replaced, may_replace)?;
        if self.earlier.is_some() && !record.input {
            file.hasher = Some(Hasher::for_size(record.size_bytes));
        }
        Ok(Some(file))
    }

    /// A job gets the user's empty folder, so only its files show that it has written there.
    fn end_task(&mut self) {
        self.abandon();
        let (is_filled, has_directory) = (take(&mut self.has_files), take(&mut self.has_directory));
        let unfilled = self
            .unfilled
            .take()
            .filter(|_| !is_filled && self.is_of_run());
        if let Some((index, task)) = self
            .task
            .task
            .zip(self.task.job.as_ref())
            .filter(|_| !is_filled)
        {
            self.missing.add(
                Some(index),
                ErrorKind::NotFound,
                format!("{}, without a result", task.state.as_str()),
            );
        } else if unfilled.is_some_and(|dir| dir != Path::new(".") && has_files(&dir)) {
            let message = format!(
                "{}: it is empty, and the files here are not from this job",
                self.download.from
            );
            self.missing
                .add(self.task.task, ErrorKind::NotFound, message);
        } else {
            self.has_delivered |= is_filled || has_directory;
            self.missing.note_state(&self.task);
        }
        // An older result stays unless the new one has taken its place.
        let is_delivered = (is_filled || has_directory) && self.refused == self.refused_before;
        self.refused_before = self.refused;
        if is_delivered
            && let Some(earlier) = &mut self.earlier
            && let Err(error) = earlier.supersede()
        {
            self.missing.add(
                self.task.task,
                ErrorKind::Failed,
                format!("its older result cannot be moved aside: {error}"),
            );
        }
        // That may have removed it.
        self.checked.clear();
        self.names = Names::default();
        for (folder, time) in take(&mut self.folder_times) {
            if is_delivered && is_filled {
                local_files::set_directory_time(&folder, time);
            }
        }
    }

    /// Gives up a file whose last section has not arrived.
    fn abandon(&mut self) {
        if let Some(open) = self.open.take() {
            let reason = "it has changed during the download";
            self.missing
                .add_path(self.task.task, ErrorKind::Failed, &open.record.path, reason);
            open.discard();
        }
    }

    fn link(&mut self, record: &FileRecord) -> io::Result<()> {
        let text = record.target.as_deref().unwrap_or_default();
        let target = unescape(text);
        let depth = self.relative(record)?.components().count();
        if !stays_inside(&target, depth) {
            return Err(io::Error::other(format!(
                "this link leads out of the folder, to {text}"
            )));
        }
        let path = self.place_in_directory(record)?;
        let replaces = path.is_symlink() && self.download.overwrite != Overwrite::Never;
        self.has_files = true;
        if replaces
            || path.symlink_metadata().is_err()
            || path.read_link().is_ok_and(|old| old == target)
        {
            self.record(
                &path,
                file_entry(
                    record,
                    receipt::sha256(target.as_os_str().as_encoded_bytes()),
                ),
            )?;
        }
        local_files::create_link(&target, &path, replaces)?;
        self.links.push(path);
        Ok(())
    }

    /// The path of a record below the one that is downloaded.
    fn relative(&self, record: &FileRecord) -> io::Result<PathBuf> {
        let path = unescape(&record.path);
        let is_name = |part| match part {
            Component::Normal(name) => is_file_name(&name.to_string_lossy()),
            _ => false,
        };
        match path.strip_prefix(unescape(&self.download.from)) {
            Ok(relative) if relative.components().all(is_name) => Ok(relative.into()),
            Ok(_) | Err(_) => Err(io::Error::other(
                "this name is not possible here; goctl files archive fetches it",
            )),
        }
    }

    /// The local path of a record, and how many of its last components the user has not typed.
    fn place(&mut self, record: &FileRecord) -> io::Result<(PathBuf, usize)> {
        let label = task_label(&self.task);
        let (top, below) = place(
            &self.download.to,
            label.as_deref(),
            record,
            self.relative(record)?,
        );
        self.top = top;
        let path = PathBuf::from_iter(self.top.iter().chain(&below));
        self.names.claim(&path)?;
        if let Some(earlier) = &mut self.earlier {
            // The download itself keeps the name that it has here.
            earlier.respell(&path, below.components().next().is_some())?;
        }
        Ok((path, below.components().count()))
    }

    fn place_in_directory(&mut self, record: &FileRecord) -> io::Result<PathBuf> {
        let (path, depth) = self.place(record)?;
        self.create_directory(path.parent().unwrap_or(&path), depth.saturating_sub(1))?;
        Ok(path)
    }

    /// Creates a directory whose last `depth` components must not be links.
    fn create_directory(&mut self, dir: &Path, depth: usize) -> io::Result<()> {
        if self.checked != dir {
            local_files::create_directory(dir, depth, 0o777)?;
            self.checked = dir.into();
        }
        if self.cleaned.insert(dir.into()) {
            partial::remove_expired(dir);
        }
        Ok(())
    }
}

fn file_entry(record: &FileRecord, sha256: String) -> FileEntry {
    FileEntry {
        size_bytes: record.size_bytes,
        modified_ms: record.modified_ms,
        sha256: Some(sha256),
        written_by: record.written_by.clone(),
        ..FileEntry::default()
    }
}

fn has_size_and_time(local: &Metadata, record: &FileRecord) -> bool {
    SizeAndTime::new(record.size_bytes, modified(record)).matches(local)
}

fn modified(record: &FileRecord) -> SystemTime {
    UNIX_EPOCH
        .checked_add(Duration::from_millis(record.modified_ms))
        .unwrap_or(UNIX_EPOCH)
}
