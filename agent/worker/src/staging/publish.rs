//! Keeps the results of an attempt on a volume, in the order of [`agent_core::publishing`].
//!
//! Unfinished folders are in one hidden folder for each user, beside the folders of the jobs. All
//! functions block.

mod fetched;
mod hashing;
mod receipt;
mod record;
mod tree;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use agent_core::publishing::{self, Destination, Folder, Occupant};
use model::files::kept::WHOLE_DIRECTORY;
use model::files::published::{KeepOn, Publication, PublishedKind, task_folder};
use model::{FencingToken, row};
use safepath::limits::SCAN_MAX;
use safepath::{CopyOptions, Entry, NewFolder, PathError, PendingSyncs, Root, as_user};

use self::fetched::large_files;
use self::record::Record;
use self::tree::Source;
use super::{TRANSFER_TIMEOUT, Transfer, TransferError, describe};
use crate::files::Durability;
use crate::files::attempt_dirs::AttemptDirs;
use crate::files::given::Given;
use crate::files::layers::View;
use crate::files::published::{EXTENSION, LIST_PATH, PublishedFiles, path_of, read_start};
use crate::uploads::UploadCache;

/// Has the list, the receipt and the name of the writer.
const OWN_FOLDER: &str = ".goctl-results";
/// Names the attempt that has written a folder.
const WRITER_PATH: &str = ".goctl-results/_kept.attempt";
const WRITER_BYTES_MAX: u32 = 256;
const DISCARDED_SUFFIX: &str = ".discarded";
/// An unfinished folder of this age has no writer any more.
const ABANDONED_AGE: Duration = TRANSFER_TIMEOUT.saturating_mul(4);

/// What only the daemon can read on the node. The steps of a stage then run as the user.
struct OnNode<'a> {
    record: Record,
    /// Set to publish: the results, and the digest of their image.
    source: Option<(Source, &'a str)>,
    /// Set to free the node: the job directory, and its inputs if some are to be freed too.
    local_copy: Option<(View, Given)>,
}

/// The folders of one task.
struct TaskFolders<'a> {
    transfer: &'a Transfer,
    node: OnNode<'a>,
    keep_on: &'a KeepOn,
    volume: Root,
    /// The folder that the user has named.
    root: Root,
    /// Precedes the fencing token in the name of each attempt.
    prefix: String,
    /// The unfinished folders of the user, if they have just been listed.
    listed: Option<Vec<Entry>>,
    /// The final folder, once it is verified.
    verified: Option<PublishedFiles>,
}

impl OnNode<'_> {
    fn with_record(record: Record) -> Self {
        OnNode {
            record,
            source: None,
            local_copy: None,
        }
    }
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
            sample: row::sample(&given.columns, &entry).into(),
            row: receipt::named_values(&self.assignment.spec, &entry),
            ..Record::default()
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
        let saved = self.save_record(storage, &record, self.durability);
        saved.map_err(describe)?;
        self.with_folders(Ok(OnNode::with_record(record)), |mut folders, own| {
            let now = folders.probe()?;
            folders.remove_abandoned(now);
            publishing::prepare(&mut folders, own)
        })
    }

    /// Notes the inputs that an attempt which publishes has fetched to these paths. They then count
    /// as given, so that no answer depends on whether their copies are gone already.
    pub(super) fn record_fetched(
        &self,
        storage: &AttemptDirs,
        paths: &[String],
    ) -> Result<(), TransferError> {
        let largest = storage.record_given(&self.attempt_dir, &self.ids, self.durability);
        if largest.map_err(describe)? < fetched::BYTES_MIN {
            return Ok(());
        }
        let work = self.work()?;
        let mut record = self.load_record(storage).map_err(describe)?;
        // What cannot be listed only stays longer.
        let large = |path: &String| large_files(&work, path.as_ref()).unwrap_or_default();
        record.fetched = paths.iter().flat_map(large).collect();
        let saved = self.save_record(storage, &record, self.durability);
        saved.map_err(describe)
    }

    /// See [`publishing::begin`].
    pub(crate) fn publish(
        &self,
        storage: &AttemptDirs,
        image_digest: &str,
    ) -> Result<Publication, TransferError> {
        let node = self.load_record(storage).and_then(|record| {
            Ok(OnNode {
                source: Some((Source::open(storage, self)?, image_digest)),
                ..OnNode::with_record(record)
            })
        });
        let (has_written, mut folders) = self.with_folders(node, |mut folders, own| {
            Ok((publishing::begin(&mut folders, own)?, folders))
        })?;
        let failed = failure_at(folders.keep_on);
        if has_written {
            let saved = self.save_record(storage, folders.record(), Durability::Now);
            saved.map_err(&failed)?;
        }
        let own = self.assignment.fencing_token;
        let complete = || publishing::complete(&mut folders, own, has_written);
        as_user(&self.ids, complete).flatten().map_err(failed)
    }

    /// See [`publishing::settle`].
    pub(crate) fn settle_publication(
        &self,
        storage: &AttemptDirs,
        is_accepted: bool,
    ) -> Result<(), TransferError> {
        let node = self.load_record(storage).and_then(|record| {
            let mut node = OnNode::with_record(record);
            if is_accepted {
                let dir = &self.attempt_dir;
                let mut given = Given::default();
                if !node.record.fetched.is_empty() {
                    given = storage.given(dir.attempt, &self.ids)?;
                }
                let job = storage.layers.open(&dir.dir, self.ids.clone(), true)?;
                node.local_copy = Some((job, given));
            }
            Ok(node)
        });
        self.with_folders(node, |mut folders, own| {
            publishing::settle(&mut folders, own, is_accepted)
        })
    }

    /// Runs `work` as the user.
    fn with_folders<'a, T: Send>(
        &'a self,
        node: Result<OnNode<'a>, PathError>,
        work: impl FnOnce(TaskFolders<'a>, FencingToken) -> Result<T, PathError> + Send,
    ) -> Result<T, TransferError> {
        let keep_on = self
            .assignment
            .spec
            .keep_on()
            .ok_or("the job names no volume")?;
        let volume = self.volume(&keep_on.volume, true)?;
        let submitted_at = self.access()?.submitted_at.unwrap_or_default();
        let done = as_user(&self.ids, || {
            let folder = Path::new(&keep_on.folder);
            let root = self.durably(|options| {
                // Other members keep results there too. Those of this job stay closed to them.
                options.opens_to_group = true;
                volume.provide_subtree(folder, options)
            })?;
            let folders = TaskFolders {
                transfer: self,
                keep_on,
                root,
                volume,
                node: node?,
                prefix: format!("{}-{}-", self.assignment.attempt.task, submitted_at.0),
                listed: None,
                verified: None,
            };
            work(folders, self.assignment.fencing_token)
        });
        done.flatten().map_err(failure_at(keep_on))
    }

    fn record_path(&self, storage: &AttemptDirs) -> PathBuf {
        storage
            .local_dir(self.assignment.attempt)
            .with_extension(EXTENSION)
    }

    fn load_record(&self, storage: &AttemptDirs) -> Result<Record, PathError> {
        Record::load(&self.record_path(storage)).map_err(PathError::Reader)
    }

    fn save_record(
        &self,
        storage: &AttemptDirs,
        record: &Record,
        durability: Durability,
    ) -> Result<(), PathError> {
        let saved = record.save(&self.record_path(storage), durability);
        saved.map_err(PathError::Reader)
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
    fn record(&self) -> &Record {
        &self.node.record
    }

    fn path(&self, folder: Folder) -> PathBuf {
        let job = self.transfer.assignment.attempt.task.job;
        match folder {
            Folder::Final => task_folder(job, &self.record().label).into(),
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
        match self.root.try_writing(&format!(".go-probe-{own}")) {
            Err(PathError::Denied(..)) => {
                let uid = self.transfer.ids.uid();
                Err(failure(format!(
                    "user ID {uid} may not write there; name another folder"
                )))
            }
            written => written,
        }
    }

    /// Removes the unfinished folders of nodes that have never returned. Another task tries again
    /// after an error.
    fn remove_abandoned(&mut self, now: SystemTime) {
        self.listed = self.all_unfinished().ok();
        for entry in self.listed.iter().flatten() {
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
        let Some(dir) = self.root.find_subtree(&self.unfinished_dir())? else {
            return Ok(Vec::new());
        };
        Ok(dir.list_many("".as_ref(), None, SCAN_MAX)?.entries)
    }

    fn rename_path(&self, from: &Path, to: &Path) -> Result<(), PathError> {
        self.transfer
            .durably(|options| self.root.rename_directory(from, to, options))
    }

    /// Copies the results with their receipt and their list.
    fn fill(&self, path: &Path, options: &mut CopyOptions<'_>) -> Result<Publication, PathError> {
        let (source, image_digest) = self.node.source.as_ref().ok_or_else(not_opened)?;
        // Nobody reads the folder yet, so all syncs can wait for its end.
        options.is_durable = false;
        let mut syncs = PendingSyncs::default();
        // A folder gets its group and its ACL where it is created, and the parent of this one has
        // those that the study had at its first job.
        let own = self.name(self.transfer.assignment.fencing_token);
        let new = PathBuf::from(format!(".go-new-{own}"));
        self.root.create_directories(&new, options)?;
        let renamed = self.root.rename_directory(&new, path, options);
        renamed.inspect_err(|_| drop(self.root.remove(&new)))?;
        let target = NewFolder::open(&self.root, path)?;
        let tree = source.copy(&self.keep_on.paths, &target, self.transfer, &mut syncs)?;
        let assignment = &self.transfer.assignment;
        let list = model::format::encode(&tree.entries);
        let receipt = receipt::write(assignment, self.record(), image_digest, &tree.entries);
        // They must not tell anybody of a file that is closed to them.
        let mode = 0o600 | tree.readers;
        let own_folder = target.provide_folder(OWN_FOLDER.as_ref())?;
        for (path, content) in [
            (LIST_PATH, &list[..]),
            (receipt::PATH, receipt.as_bytes()),
            (WRITER_PATH, own.as_bytes()),
        ] {
            let name = Path::new(path).file_name().unwrap_or_default();
            let created = own_folder.create_file(name, (content, mode), options, &mut syncs);
            if created.as_ref().is_err_and(is_taken) {
                return Err(failure(format!(
                    "the name {path} is reserved; let the job remove that from its results"
                )));
            }
            created?;
        }
        own_folder.finish(None, &mut syncs)?;
        target.finish(None, &mut syncs)?;
        syncs.finish()?;
        Ok(Publication {
            label: self.record().label.clone(),
            list: blobs::blob_of(&list),
            amount: tree.amount,
        })
    }
}

impl Destination for TaskFolders<'_> {
    type Error = PathError;

    fn occupant(&mut self) -> Result<Occupant, PathError> {
        let Some(folder) = self.root.find_subtree(&self.path(Folder::Final))? else {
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
        let listed = self.listed.take();
        let listed = listed.map_or_else(|| self.all_unfinished(), Ok)?;
        let attempt_of = |entry: &Entry| {
            self.attempt_in(entry.name.to_str()?.trim_end_matches(DISCARDED_SUFFIX))
        };
        Ok(listed.iter().filter_map(attempt_of).collect())
    }

    fn exists(&mut self, folder: Folder) -> Result<bool, PathError> {
        Ok(self.root.find_subtree(&self.path(folder))?.is_some())
    }

    fn rename(&mut self, from: Folder, to: Folder) -> Result<(), PathError> {
        if_present(self.rename_path(&self.path(from), &self.path(to))).map(drop)
    }

    fn remove(&mut self, folder: Folder) -> Result<(), PathError> {
        if_present(self.root.remove(&self.path(folder))).map(drop)
    }

    fn write(&mut self, folder: Folder) -> Result<(), PathError> {
        let path = self.path(folder);
        let written = self.transfer.durably(|options| self.fill(&path, options))?;
        self.node.record.written = Some(written);
        Ok(())
    }

    fn verify(&mut self) -> Result<Publication, PathError> {
        let written = self.record().written.clone();
        let written = written.ok_or_else(|| self.occupied())?;
        let job = self.transfer.assignment.attempt.task.job;
        let files = PublishedFiles::open(&self.volume, &self.keep_on.folder_of(job, &written))?;
        files.check_below("".as_ref())?;
        self.verified = Some(files);
        Ok(written)
    }

    fn free_node(&mut self) -> Result<(), PathError> {
        let opened = self.verified.as_ref().zip(self.node.local_copy.as_ref());
        let (files, (job, given)) = opened.ok_or_else(not_opened)?;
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
        for input in &self.record().fetched {
            first_error = first_error.and(input.evict(&job.root, given));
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

fn failure_at(keep_on: &KeepOn) -> impl Fn(PathError) -> TransferError {
    |error| {
        let cause = describe(error);
        let place = keep_on.destination();
        TransferError {
            message: format!("cannot keep results in {place:.200}: {}", cause.message),
            ..cause
        }
    }
}

fn is_taken(error: &PathError) -> bool {
    matches!(error, PathError::System { source, .. } if source.kind() == ErrorKind::AlreadyExists)
}

fn failure(message: String) -> PathError {
    PathError::Reader(std::io::Error::other(message))
}

fn not_opened() -> PathError {
    failure("the results are not open on the node".into())
}
