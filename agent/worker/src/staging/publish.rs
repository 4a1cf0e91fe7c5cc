//! Keeps the results of an attempt on a volume, in the order of [`agent_core::publishing`].
//!
//! Unfinished folders are in one hidden folder for each user, beside the folders of the jobs. All
//! functions block.

mod fetched;
mod hashing;
mod receipt;
mod tree;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use agent_core::publishing::{self, Destination, Folder, Occupant};
use model::files::kept::WHOLE_DIRECTORY;
use model::files::published::{KeepOn, Publication, PublishedKind, task_folder};
use model::{FencingToken, row};
use safepath::limits::SCAN_MAX;
use safepath::{CopyOptions, Entry, PathError, PendingSyncs, Root, as_user};
use serde::{Deserialize, Serialize};

use self::fetched::{Fetched, large_files};
use self::tree::Source;
use super::{TRANSFER_TIMEOUT, Transfer, TransferError, describe};
use crate::files::attempt_dirs::AttemptDirs;
use crate::files::published::{EXTENSION, LIST_PATH, PublishedFiles, path_of, read_start};
use crate::files::write_durably;
use crate::uploads::UploadCache;

/// Has the list, the receipt and the name of the writer.
const OWN_FOLDER: &str = ".goctl-results";
/// Names the attempt that has written a folder.
const WRITER_PATH: &str = ".goctl-results/_kept.attempt";
const WRITER_BYTES_MAX: u32 = 256;
const DISCARDED_SUFFIX: &str = ".discarded";
/// An unfinished folder of this age has no writer any more.
const ABANDONED_AGE: Duration = TRANSFER_TIMEOUT.saturating_mul(4);

/// What a node knows of the folder of an attempt. With it, publishing needs no head.
#[derive(Serialize, Deserialize)]
struct Record {
    /// See [`Publication::label`].
    label: String,
    sample: String,
    /// Its values in the columns that its inputs name.
    row: BTreeMap<String, String>,
    /// Those of its environment.
    packages: Vec<String>,
    fetched: Vec<Fetched>,
    /// Set before the folder gets its final name.
    written: Option<Publication>,
}

/// The folders of one task.
struct TaskFolders<'a> {
    transfer: &'a Transfer,
    storage: &'a AttemptDirs,
    keep_on: &'a KeepOn,
    volume: Root,
    /// The folder that the user has named.
    root: Root,
    record: Record,
    /// Precedes the fencing token in the name of each attempt.
    prefix: String,
    image_digest: &'a str,
}

impl Transfer {
    /// Fails unless the attempt will be able to publish.
    pub(crate) fn prepare_publishing(
        &self,
        storage: &AttemptDirs,
        cache: Option<&Arc<UploadCache>>,
    ) -> Result<(), TransferError> {
        let given = self.assignment.spec.attachments();
        let entry = self.own_entry(cache)?;
        let mut record = Record {
            label: String::new(),
            sample: row::sample(&given.columns, &entry).into(),
            row: receipt::named_values(&self.assignment.spec, &entry),
            packages: Vec::new(),
            fetched: Vec::new(),
            written: None,
        };
        if self.assignment.array.is_some() {
            let with_index = || row::label(self.assignment.attempt.task.index, &record.sample);
            record.label = given.task_name(&entry).unwrap_or_else(with_index);
        }
        if let Some(id) = given.environment
            && let Ok(upload) = self.uploads(cache)?.describe(id)
            && let Some(built) = upload.environment()
        {
            record.packages = built.installed.packages.lines().map(String::from).collect();
        }
        self.save_record(storage, &record).map_err(describe)?;
        self.with_folders(storage, "", |folders, own| {
            as_user(&self.ids, || {
                let now = folders.probe()?;
                folders.remove_abandoned(now);
                publishing::prepare(folders, own)
            })?
        })
    }

    /// Notes the inputs that were fetched to these paths, if the attempt publishes. They then count
    /// as given, so that no answer depends on whether their copies are gone already.
    pub(super) fn record_fetched(
        &self,
        storage: &AttemptDirs,
        paths: &[String],
    ) -> Result<(), TransferError> {
        if self.assignment.spec.keep_on().is_none() || paths.is_empty() {
            return Ok(());
        }
        storage
            .record_given(&self.attempt_dir, &self.ids, &[])
            .map_err(describe)?;
        let work = self.work()?;
        // What cannot be listed only stays longer.
        let large = |path: &String| large_files(&work, path.as_ref()).unwrap_or_default();
        let fetched = Vec::from_iter(paths.iter().flat_map(large));
        if fetched.is_empty() {
            return Ok(());
        }
        let record = Record {
            fetched,
            ..self.load_record(storage).map_err(describe)?
        };
        self.save_record(storage, &record).map_err(describe)
    }

    /// See [`publishing::publish`].
    pub(crate) fn publish(
        &self,
        storage: &AttemptDirs,
        image_digest: &str,
    ) -> Result<Publication, TransferError> {
        self.with_folders(storage, image_digest, publishing::publish)
    }

    /// See [`publishing::settle`].
    pub(crate) fn settle_publication(
        &self,
        storage: &AttemptDirs,
        is_accepted: bool,
    ) -> Result<(), TransferError> {
        self.with_folders(storage, "", |folders, own| {
            publishing::settle(folders, own, is_accepted)
        })
    }

    fn with_folders<'a, T>(
        &'a self,
        storage: &'a AttemptDirs,
        image_digest: &'a str,
        work: impl FnOnce(&mut TaskFolders<'a>, FencingToken) -> Result<T, PathError>,
    ) -> Result<T, TransferError> {
        let keep_on = self
            .assignment
            .spec
            .keep_on()
            .ok_or("the job names no volume")?;
        let failed = |error| {
            let cause = describe(error);
            let place = keep_on.destination();
            TransferError {
                message: format!("cannot keep results in {place:.200}: {}", cause.message),
                ..cause
            }
        };
        let record = self.load_record(storage);
        let volume = self.volume(&keep_on.volume, true)?;
        let folder = Path::new(&keep_on.folder);
        self.durably(|options| {
            // Other members keep results there too. Those of this job stay closed to them.
            options.opens_to_group = true;
            volume.create_directories(folder, options)
        })
        .map_err(failed)?;
        let submitted_at = self.access()?.submitted_at.unwrap_or_default();
        let mut folders = TaskFolders {
            transfer: self,
            storage,
            keep_on,
            root: volume.subtree(folder).map_err(failed)?,
            volume,
            record: record.map_err(failed)?,
            prefix: format!("{}-{}-", self.assignment.attempt.task, submitted_at.0),
            image_digest,
        };
        work(&mut folders, self.assignment.fencing_token).map_err(failed)
    }

    fn record_path(&self, storage: &AttemptDirs) -> PathBuf {
        storage
            .local_dir(self.assignment.attempt)
            .with_extension(EXTENSION)
    }

    fn load_record(&self, storage: &AttemptDirs) -> Result<Record, PathError> {
        fs::read(self.record_path(storage))
            .and_then(|json| Ok(serde_json::from_slice(&json)?))
            .map_err(PathError::Reader)
    }

    fn save_record(&self, storage: &AttemptDirs, record: &Record) -> Result<(), PathError> {
        let json = serde_json::to_vec(record).map_err(|error| PathError::Reader(error.into()))?;
        write_durably(&self.record_path(storage), &json).map_err(PathError::Reader)
    }

    /// Runs a copy that is synced, has no limit of size, and ends with the transfer.
    pub(super) fn durably<T>(&self, copy: impl FnOnce(&mut CopyOptions<'_>) -> T) -> T {
        copy(&mut CopyOptions {
            makes_holes: true,
            opens_to_group: false,
            temporary_name: &self.temporary_name(),
            is_durable: true,
            reserve: &mut |_| self.count(&mut 0, 0),
        })
    }
}

impl TaskFolders<'_> {
    fn path(&self, folder: Folder) -> PathBuf {
        let job = self.transfer.assignment.attempt.task.job;
        match folder {
            Folder::Final => task_folder(job, &self.record.label).into(),
            Folder::Partial(attempt) => self.unfinished_dir().join(self.name(attempt)),
            Folder::Discarded(attempt) => self
                .unfinished_dir()
                .join(self.name(attempt) + DISCARDED_SUFFIX),
            Folder::Unaccepted(attempt) => format!(".go-unaccepted-{}", self.name(attempt)).into(),
        }
    }

    fn unfinished_dir(&self) -> PathBuf {
        format!(".go-partial-{}", self.transfer.ids.uid()).into()
    }

    fn name(&self, attempt: FencingToken) -> String {
        format!("{}{}", self.prefix, attempt.0)
    }

    /// The reverse of [`TaskFolders::name`]; `None` for another task.
    fn attempt_in(&self, name: &str) -> Option<FencingToken> {
        name.strip_prefix(&self.prefix)?
            .parse()
            .ok()
            .map(FencingToken)
    }

    /// Writes and removes a file. Returns the time of the file server.
    fn probe(&self) -> Result<SystemTime, PathError> {
        let own = self.name(self.transfer.assignment.fencing_token);
        let path = PathBuf::from(format!(".go-probe-{own}"));
        let write = |options: &mut CopyOptions<'_>| {
            self.root.copy_stream(own.as_bytes(), None, &path, options)
        };
        match self.transfer.durably(write) {
            Err(PathError::Denied(..)) => {
                let uid = self.transfer.ids.uid();
                return Err(failure(format!(
                    "user ID {uid} may not write there; name another folder"
                )));
            }
            written => written?,
        }
        let now = self.root.metadata(&path)?.modified;
        self.root.remove(&path)?;
        Ok(now)
    }

    /// Removes the unfinished folders of nodes that have never returned. Another task tries again
    /// after an error.
    fn remove_abandoned(&self, now: SystemTime) {
        for entry in self.all_unfinished().unwrap_or_default() {
            if now
                .duration_since(entry.modified)
                .is_ok_and(|age| age > ABANDONED_AGE)
            {
                let path = self.unfinished_dir().join(&entry.name);
                let discarded = path.with_extension(&DISCARDED_SUFFIX[1..]);
                let _ = self.rename_path(&path, &discarded);
                let _ = self.root.remove(&discarded);
            }
        }
    }

    fn all_unfinished(&self) -> Result<Vec<Entry>, PathError> {
        let Some(dir) = if_present(self.root.subtree(&self.unfinished_dir()))? else {
            return Ok(Vec::new());
        };
        Ok(dir.list_many("".as_ref(), None, SCAN_MAX)?.entries)
    }

    fn rename_path(&self, from: &Path, to: &Path) -> Result<(), PathError> {
        self.transfer
            .durably(|options| self.root.rename_directory(from, to, options))
    }

    /// Copies the results with their receipt and their list.
    fn fill(
        &self,
        source: &Source,
        path: &Path,
        options: &mut CopyOptions<'_>,
    ) -> Result<Publication, PathError> {
        // Nobody reads the folder yet, so all syncs can wait for its end.
        options.is_durable = false;
        let mut syncs = PendingSyncs::default();
        // A folder gets its group and its ACL where it is created, and the parent of this one has
        // those that the study had at its first job.
        let own = self.name(self.transfer.assignment.fencing_token);
        let new = PathBuf::from(format!(".go-new-{own}"));
        self.root.create_directories(&new, options)?;
        self.root.rename_directory(&new, path, options)?;
        let target = self.root.subtree(path)?;
        let tree = source.copy(&self.keep_on.paths, &target, options, &mut syncs)?;
        let assignment = &self.transfer.assignment;
        let list = model::format::encode(&tree.entries);
        let receipt = receipt::write(assignment, &self.record, self.image_digest, &tree.entries);
        // They must not tell anybody of a file that is closed to them.
        let attributes = (0o600 | tree.readers, SystemTime::now());
        for (name, content) in [
            (LIST_PATH, &list[..]),
            (receipt::PATH, receipt.as_bytes()),
            (WRITER_PATH, own.as_bytes()),
        ] {
            target.create_unsynced_file(name.as_ref(), content, attributes, options, &mut syncs)?;
        }
        syncs.add_directory(&target, OWN_FOLDER.as_ref())?;
        syncs.add_directory(&target, "".as_ref())?;
        syncs.finish()?;
        Ok(Publication {
            label: self.record.label.clone(),
            list: blobs::blob_of(&list),
            amount: tree.amount,
        })
    }

    fn open_final(&self) -> Result<(&Publication, PublishedFiles), PathError> {
        let written = self
            .record
            .written
            .as_ref()
            .ok_or_else(|| self.occupied())?;
        let job = self.transfer.assignment.attempt.task.job;
        let files = PublishedFiles::open(&self.volume, &self.keep_on.folder_of(job, written))?;
        Ok((written, files))
    }
}

impl Destination for TaskFolders<'_> {
    type Error = PathError;

    fn occupant(&mut self) -> Result<Occupant, PathError> {
        let Some(folder) = if_present(self.root.subtree(&self.path(Folder::Final)))? else {
            return Ok(Occupant::Nobody);
        };
        let writer = if_present(read_start(&folder, WRITER_PATH, WRITER_BYTES_MAX))?;
        let attempt = self.attempt_in(&String::from_utf8_lossy(&writer.unwrap_or_default()));
        Ok(attempt.map_or(Occupant::Other, Occupant::Attempt))
    }

    fn occupied(&self) -> PathError {
        failure(format!(
            "the folder {} exists there, and nothing is overwritten; run the job again, which \
             gives it a new ID, or name another folder",
            self.path(Folder::Final).display()
        ))
    }

    fn unfinished(&mut self) -> Result<Vec<FencingToken>, PathError> {
        let attempt_of = |entry: &Entry| {
            self.attempt_in(entry.name.to_str()?.trim_end_matches(DISCARDED_SUFFIX))
        };
        Ok(self
            .all_unfinished()?
            .iter()
            .filter_map(attempt_of)
            .collect())
    }

    fn exists(&mut self, folder: Folder) -> Result<bool, PathError> {
        Ok(if_present(self.root.subtree(&self.path(folder)))?.is_some())
    }

    fn rename(&mut self, from: Folder, to: Folder) -> Result<(), PathError> {
        if_present(self.rename_path(&self.path(from), &self.path(to))).map(drop)
    }

    fn remove(&mut self, folder: Folder) -> Result<(), PathError> {
        if_present(self.root.remove(&self.path(folder))).map(drop)
    }

    fn write(&mut self, folder: Folder) -> Result<(), PathError> {
        let transfer = self.transfer;
        let source = Source::open(self.storage, transfer)?;
        let fill = || transfer.durably(|options| self.fill(&source, &self.path(folder), options));
        self.record.written = Some(as_user(&transfer.ids, fill)??);
        transfer.save_record(self.storage, &self.record)
    }

    fn verify(&mut self) -> Result<Publication, PathError> {
        let (written, files) = self.open_final()?;
        files.check_below("".as_ref())?;
        Ok(written.clone())
    }

    fn free_node(&mut self) -> Result<(), PathError> {
        let (_, files) = self.open_final()?;
        let ids = &self.transfer.ids;
        let job = self
            .storage
            .layers
            .open(&self.transfer.attempt_dir.dir, ids.clone(), true)?;
        let work = Path::new("work");
        let mut paths = Vec::from_iter(self.keep_on.paths.iter().map(|path| work.join(path)));
        if self.keep_on.covers(WHOLE_DIRECTORY) {
            let results = files
                .below(work)
                .iter()
                .filter(|entry| entry.kind != PublishedKind::Input);
            let tops = results
                .map(path_of)
                .filter(|path| path.parent() == Some(work));
            paths = tops.map(Path::to_owned).collect();
        }
        let mut first_error = Ok(());
        for path in paths {
            first_error = first_error.and(if_present(job.root.remove_read_only(&path)).map(drop));
        }
        let given = self.storage.given(self.transfer.assignment.attempt, ids)?;
        for input in &self.record.fetched {
            first_error = first_error.and(input.evict(&job.root, &given));
        }
        first_error
    }
}

fn if_present<T>(result: Result<T, PathError>) -> Result<Option<T>, PathError> {
    match result {
        Err(PathError::Missing(_)) => Ok(None),
        other => other.map(Some),
    }
}

fn failure(message: String) -> PathError {
    PathError::Reader(std::io::Error::other(message))
}
