//! The directories of the tasks of large arrays (ADR 46).
//!
//! A *silent* task has succeeded, written no file and printed little. It leaves only a record and
//! its logs, and passes its directory on to the next task. A request for its files creates them
//! again. A directory that was asked for is never passed on, because its logs may be open.

mod records;
#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt};
use std::path::{Component, Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::{Duration, UNIX_EPOCH};

use agent_core::attempt_dir::AttemptDir;
use model::jobs::assignment::Assignment;
use model::jobs::plan::{AttemptPlan, Reuse};
use model::{AttemptId, JobId};
use nix::sys::memfd::{MFdFlags, memfd_create};
use runtime::attempt_meta::AttemptMeta;
use runtime::group_sync::GroupSync;
use runtime::script::SCRIPT;
use transport::message::LogStream;

use self::records::{ArrayDir, Template, offset};
use super::summary::{Summary, write_file};
use super::{WORK_MODE, create_job_dir, create_work_dir, log_options, set_mode};

/// The directory of the arrays, in that of the attempts.
pub(super) const DIRECTORY: &str = "arrays";
const SCRIPT_MODE: u32 = 0o755;
/// `work`, the two logs and their links.
const ENTRIES: usize = 5;

/// The arrays of a node.
#[derive(Debug, Default)]
pub(crate) struct Arrays {
    dir: PathBuf,
    active: Mutex<HashMap<JobId, Weak<ArrayFiles>>>,
    /// Locked while a directory is created from its record.
    restoring: Mutex<()>,
}

/// An array that has attempts on this node.
#[derive(Debug)]
pub(crate) struct ArrayFiles {
    dir: ArrayDir,
    meta: AttemptMeta,
    template: Template,
    /// `None` if the files cannot be used.
    records: OnceLock<Option<File>>,
    syncs: GroupSync,
    /// The tasks for whose files nobody has asked.
    unseen: Mutex<HashSet<AttemptId>>,
    /// Read while a directory is being replaced.
    replacing: std::sync::RwLock<()>,
    /// Directories without `work`.
    spare: Mutex<Vec<PathBuf>>,
}

impl Arrays {
    pub(super) fn new(attempts: &Path) -> Arrays {
        Arrays {
            dir: attempts.join(DIRECTORY),
            ..Arrays::default()
        }
    }

    /// Adds a new attempt to its array, if it could be silent.
    pub(crate) fn join(&self, assignment: &Assignment, ids: (u32, u32)) -> Option<Arc<ArrayFiles>> {
        let attempt = assignment.attempt;
        if AttemptPlan::of(assignment).silent_task != Reuse::Allowed || attempt.number != 1 {
            return None;
        }
        let meta = AttemptMeta::of(assignment, ids);
        let mut active = lock(&self.active);
        let array = active
            .get(&attempt.task.job)
            .and_then(Weak::upgrade)
            .unwrap_or_else(|| {
                let array = Arc::new(ArrayFiles {
                    dir: self.dir_of(attempt),
                    meta: meta.clone(),
                    template: Template::of(assignment),
                    records: OnceLock::new(),
                    syncs: GroupSync::default(),
                    unseen: Mutex::default(),
                    replacing: Default::default(),
                    spare: Mutex::default(),
                });
                active.retain(|_, array| array.strong_count() > 0);
                active.insert(attempt.task.job, Arc::downgrade(&array));
                array
            });
        let is_joined = array.meta == meta && lock(&array.unseen).insert(attempt);
        is_joined.then_some(array)
    }

    /// From now on, the attempt keeps its directory if it has one. Blocks.
    pub(crate) fn keep(&self, attempt: AttemptId) {
        let array = lock(&self.active)
            .get(&attempt.task.job)
            .and_then(Weak::upgrade);
        if let Some(array) = array {
            array.leave(attempt);
            drop(array.replacing.write());
        }
    }

    /// True if the attempt has a record.
    pub(crate) fn is_silent(&self, attempt: AttemptId) -> bool {
        matches!(self.dir_of(attempt).read(attempt), Ok(Some(_)))
    }

    /// Removes the record of an attempt, if it has one.
    pub(super) fn forget(&self, attempt: AttemptId) -> io::Result<()> {
        let _restoring = lock(&self.restoring);
        self.dir_of(attempt).erase_record(attempt)
    }

    /// A log of a silent task, as a file in memory.
    pub(crate) fn open_log(&self, attempt: AttemptId, stream: LogStream) -> io::Result<File> {
        let array = self.dir_of(attempt);
        let details = array.read(attempt)?.ok_or(ErrorKind::NotFound)?;
        let bytes = &array.read_logs(&details)?[usize::from(stream == LogStream::Stderr)];

        let file = File::from(memfd_create("log", MFdFlags::MFD_CLOEXEC)?);
        file.write_all_at(bytes, 0)?;
        file.set_permissions(PermissionsExt::from_mode(0o600))?;
        file.set_modified(UNIX_EPOCH + Duration::from_millis(details.finished_ms))?;
        Ok(file)
    }

    /// Removes a log from the record of a silent task, but not from its directory.
    pub(crate) fn erase_log(&self, attempt: AttemptId, stream: LogStream) -> io::Result<()> {
        let _restoring = lock(&self.restoring);
        self.dir_of(attempt)
            .erase_log(attempt, usize::from(stream == LogStream::Stderr))
    }

    /// The arrays that have logs, with their owners and the size of the logs.
    pub(super) fn log_usage(&self) -> Vec<(JobId, AttemptMeta)> {
        let usage = |entry: fs::DirEntry| {
            let array = ArrayDir(entry.path());
            let logs = array.logs().metadata().ok()?;
            let bytes = Some(logs.len().min(logs.blocks() * 512));
            let job = JobId(entry.file_name().to_str()?.parse().ok()?);
            Some((
                job,
                AttemptMeta {
                    bytes,
                    ..array.meta().ok()??
                },
            ))
        };
        fs::read_dir(&self.dir)
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(usage)
            .collect()
    }

    /// The file whose time is that of the last silent task of an array.
    pub(super) fn records_of(&self, job: JobId) -> PathBuf {
        self.dir_of(job.task().attempt(1)).records()
    }

    /// The metadata of a task that has none of its own.
    pub(super) fn meta(&self, attempt: AttemptId) -> io::Result<Option<AttemptMeta>> {
        self.dir_of(attempt).meta()
    }

    /// Creates the directory of a silent task. Returns false if there is nothing to do.
    pub(crate) fn restore(&self, attempt_dir: &AttemptDir) -> io::Result<bool> {
        let attempt = attempt_dir.attempt;
        self.keep(attempt);
        let array = self.dir_of(attempt);
        if array.read(attempt)?.is_none() {
            return Ok(false);
        }
        let _restoring = lock(&self.restoring);
        // Read again, because a log may have been erased meanwhile.
        let Some(details) = array.read(attempt)?.filter(|_| !attempt_dir.dir.exists()) else {
            return Ok(false);
        };
        let (meta, template) = (array.meta()?.ok_or(ErrorKind::NotFound)?, array.template()?);
        let new = AttemptDir {
            dir: array.0.join("new"),
            ..attempt_dir.clone()
        };
        let finished = UNIX_EPOCH + Duration::from_millis(details.finished_ms);
        let set_time = |path: &Path| File::open(path)?.set_modified(finished);
        create_job_dir(&new, &meta)?;
        for (log, bytes) in [new.stdout(), new.stderr()]
            .iter()
            .zip(array.read_logs(&details)?)
        {
            write_file(log, &bytes, &meta)?;
            // Readers prefer the directory, also after a power loss.
            if !bytes.is_empty() {
                File::open(log)?.sync_all()?;
            }
        }
        if let Some(script) = template.script {
            let path = new.work().join(SCRIPT);
            write_file(&path, script.as_bytes(), &meta)?;
            set_mode(&path, SCRIPT_MODE)?;
            set_time(&path)?;
        }

        template
            .summary
            .replace(attempt.to_string(), details)
            .0
            .write(&new, &meta)?;
        for path in [new.stdout(), new.stderr(), new.summary(), new.work()] {
            set_time(&path)?;
        }
        fs::rename(&new.dir, &attempt_dir.dir)?;
        set_time(&attempt_dir.dir)?;
        Ok(true)
    }

    /// Writes the record of a task again, if a power failure has undone it.
    pub(crate) fn recover(&self, attempt_dir: &AttemptDir, summary: &Summary) -> io::Result<()> {
        let (attempt, array) = (attempt_dir.attempt, self.dir_of(attempt_dir.attempt));
        if attempt.number == 1
            && !attempt_dir.dir.exists()
            && array.meta()?.is_some()
            && array.read(attempt)?.is_none()
            && let Some(record) = array.template()?.record(summary, None)
        {
            let records = File::options().write(true).open(array.records())?;
            records.write_all_at(&record, offset(attempt))?;
            records.sync_data()?;
        }
        Ok(())
    }

    /// Removes the arrays that are not in use, and whose file of records has expired.
    pub(super) fn gc(&self, is_expired: impl Fn(&Path) -> bool, in_use: impl Fn(&str) -> bool) {
        for entry in fs::read_dir(&self.dir).into_iter().flatten().flatten() {
            let (array, name) = (
                ArrayDir(entry.path()),
                entry.file_name().to_string_lossy().into_owned(),
            );
            // Locked, so that no task joins it meanwhile.
            let active = lock(&self.active);
            let has_tasks = name
                .parse()
                .ok()
                .and_then(|job| active.get(&JobId(job)))
                .is_some_and(|array| array.strong_count() > 0);
            let is_old = is_expired(&array.records()) || !array.records().exists();
            if is_old
                && !has_tasks
                && !in_use(&name)
                && let Err(error) = safepath::remove_all(&array.0)
            {
                tracing::warn!(dir = %array.0.display(), %error, "cannot remove an array's files");
            }
        }
    }

    fn dir_of(&self, attempt: AttemptId) -> ArrayDir {
        ArrayDir(self.dir.join(attempt.task.job.to_string()))
    }
}

impl ArrayFiles {
    /// Creates the directory of a task, from a spare one if possible. Blocks.
    pub(crate) fn create_dir(&self, attempt_dir: &AttemptDir) -> io::Result<()> {
        let created = self.records().and_then(|_| {
            let spare = lock(&self.spare).pop();
            match spare {
                Some(spare) => fs::rename(spare, &attempt_dir.dir)
                    .and_then(|()| create_work_dir(&attempt_dir.work(), &self.meta)),
                None => create_job_dir(attempt_dir, &self.meta),
            }
        });
        created.inspect_err(|_| self.leave(attempt_dir.attempt))
    }

    /// Replaces the directory of a task that has exited by a record, if it is silent. Returns the
    /// bytes of its logs then. Blocks.
    pub(crate) fn replace_dir(
        &self,
        attempt_dir: &AttemptDir,
        summary: &Summary,
        log_bytes_max: u64,
    ) -> io::Result<Option<u64>> {
        let _replacing = self.replacing.read();
        let is_unseen = lock(&self.unseen).remove(&attempt_dir.attempt);
        let [stdout, stderr] = [attempt_dir.stdout(), attempt_dir.stderr()];
        let lengths = [stdout.metadata()?.len(), stderr.metadata()?.len()];
        let log_bytes = lengths[0] + lengths[1];
        if !is_unseen || log_bytes > log_bytes_max || !self.is_unchanged(attempt_dir)? {
            return Ok(None);
        }
        let mut range = None;
        if log_bytes > 0 {
            let logs = [
                read_log(&stdout, lengths[0])?,
                read_log(&stderr, lengths[1])?,
            ];
            range = Some(self.dir.append_logs(&logs)?);
        }
        let Some(record) = self.template.record(summary, range) else {
            return Ok(None);
        };
        self.records()?
            .write_all_at(&record, offset(attempt_dir.attempt))?;
        fs::rename(&attempt_dir.dir, self.dir.0.join(attempt_dir.name()))?;
        Ok(Some(log_bytes))
    }

    /// Empties a directory that was replaced, for a later task. Blocks.
    pub(crate) fn reuse_dir(&self, attempt_dir: &AttemptDir) -> io::Result<()> {
        let spare = AttemptDir {
            dir: self.dir.0.join(attempt_dir.name()),
            ..attempt_dir.clone()
        };
        if self.template.script.is_some() {
            fs::remove_file(spare.work().join(SCRIPT))?;
        }
        // `work` is not passed on: the job may have changed its attributes.
        fs::remove_dir(spare.work())?;
        for log in [spare.stdout(), spare.stderr()] {
            if log.metadata()?.len() > 0 {
                log_options().write(true).truncate(true).open(log)?;
            }
        }
        lock(&self.spare).push(spare.dir);
        Ok(())
    }

    pub(crate) fn meta(&self) -> &AttemptMeta {
        &self.meta
    }

    /// Makes the records durable, with one sync for all who wait.
    pub(crate) async fn sync(self: &Arc<Self>) -> io::Result<()> {
        let array = self.clone();
        self.syncs
            .run(async { tokio::task::spawn_blocking(move || array.records()?.sync_data()).await? })
            .await
    }

    /// The directory of this task is not replaced, unless that has begun.
    pub(crate) fn leave(&self, attempt: AttemptId) {
        lock(&self.unseen).remove(&attempt);
    }

    fn is_unchanged(&self, attempt_dir: &AttemptDir) -> io::Result<bool> {
        let has = |dir: &Path, count| {
            fs::read_dir(dir).map(|entries| entries.take(count + 1).count() == count)
        };
        let script = self.template.script.as_deref();
        Ok(has(&attempt_dir.work(), script.iter().len())?
            && has(&attempt_dir.dir, ENTRIES)?
            && has_mode(&attempt_dir.work(), WORK_MODE)?
            && (script.is_none() || has_mode(&attempt_dir.work().join(SCRIPT), SCRIPT_MODE)?)
            && script.map_or(Ok(true), |text| {
                has_content(&attempt_dir.work().join(SCRIPT), text)
            })?)
    }

    fn records(&self) -> io::Result<&File> {
        let records = self
            .records
            .get_or_init(|| self.dir.create(&self.meta, &self.template).ok());
        records.as_ref().ok_or(ErrorKind::NotFound.into())
    }
}

impl Drop for ArrayFiles {
    fn drop(&mut self) {
        for dir in lock(&self.spare).drain(..) {
            // What remains is removed with the array.
            let _ = fs::remove_dir_all(dir);
        }
    }
}

/// True if the directory of a silent task cannot have this path.
pub(crate) fn is_written_by_job(path: &Path) -> bool {
    let first = path
        .strip_prefix("work")
        .ok()
        .and_then(|rest| rest.components().next());
    matches!(first, Some(Component::Normal(name)) if name != SCRIPT)
}

/// Reads a short log whose length is known.
fn read_log(path: &Path, length: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; length.try_into().map_err(io::Error::other)?];
    if length > 0 {
        log_options()
            .read(true)
            .open(path)?
            .read_exact(&mut bytes)?;
    }
    Ok(bytes)
}

fn has_mode(path: &Path, mode: u32) -> io::Result<bool> {
    Ok(path.symlink_metadata()?.mode() & 0o7777 == mode)
}

fn has_content(path: &Path, text: &str) -> io::Result<bool> {
    let mut content = Vec::with_capacity(text.len() + 1);
    log_options()
        .read(true)
        .open(path)?
        .take(text.len() as u64 + 1)
        .read_to_end(&mut content)?;
    Ok(content == text.as_bytes())
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
