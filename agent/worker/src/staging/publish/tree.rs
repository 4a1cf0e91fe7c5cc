//! Copies the kept paths of a working directory into a folder, and lists them.
//!
//! Unchanged inputs are only named. A link is replaced by its target if the folder would lack that.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use model::files::published::{Amount, PublishedEntry, PublishedFile, PublishedKind};
use model::files::record::{SCRIPT_PATH, allowed_by_folder};
use safepath::limits::SCAN_MAX;
use safepath::{
    BATCH_FILES_MAX, CopyOptions, Entry, Kind, NewFolder, PathError, PendingSyncs, Root, overlap,
};

use super::hashing::while_hashing;
use super::{failure, is_taken};
use crate::files::attempt_dirs::AttemptDirs;
use crate::files::given::Given;
use crate::files::published::in_folder;
use crate::files::tree_summary::to_millis;
use crate::files::uploaded::{Uploaded, all_below};
use crate::staging::Transfer;
use crate::staging::links::{Links, Treatment, check_kept};

/// The size of the list of one task, which each of its readers holds: about a million files.
const LIST_BYTES_MAX: usize = 128 << 20;
/// What an entry takes besides its path.
const ENTRY_BYTES: usize = 64;
/// Files up to this size are written at the same time, since they mostly wait for the server.
const OVERLAPPED_BYTES_MAX: u64 = 1 << 20;

/// The directory of an attempt, and what tells its inputs from its results.
pub(super) struct Source {
    job: Root,
    given: Given,
    uploaded: Option<Uploaded>,
    mounted: BTreeSet<PathBuf>,
    names_of_work: [PathBuf; 3],
    /// True if the links among the results that it has taken count as its own.
    passes_on: bool,
}

/// What was copied.
pub(super) struct Tree {
    pub(super) entries: Vec<PublishedEntry>,
    pub(super) amount: Amount,
    /// The permissions to read that all files and folders grant.
    pub(super) readers: u32,
}

/// A regular file, after a thread has dealt with it.
enum Written {
    Input,
    /// With the time that it has got.
    File(PublishedFile, SystemTime, PendingSyncs),
}

struct Copier<'a> {
    source: &'a Source,
    tops: Vec<PathBuf>,
    transfer: &'a Transfer,
    tree: Tree,
    list_bytes: usize,
    links: Links<'a>,
    syncs: &'a mut PendingSyncs,
}

/// Something in the job directory, and the path that it gets in the list.
#[derive(Clone, Copy)]
struct Found<'a> {
    from: &'a Path,
    to: &'a Path,
    entry: &'a Entry,
}

impl Found<'_> {
    /// Its name in the copy.
    fn name(&self) -> &OsStr {
        self.to.file_name().unwrap_or_default()
    }

    /// Explains an error of its creation.
    fn explain(&self, error: PathError) -> PathError {
        if !is_taken(&error) {
            return error;
        }
        failure(format!(
            "the volume takes {} for the name of another file; let the job rename one",
            in_folder(self.to).display()
        ))
    }
}

impl Source {
    pub(super) fn open(storage: &AttemptDirs, transfer: &Transfer) -> Result<Source, PathError> {
        let dir = &transfer.attempt_dir;
        let ids = &transfer.ids;
        Ok(Source {
            passes_on: transfer.assignment.spec.attachments().lineage().passes_on,
            job: Root::open(&dir.dir, ids.clone())?.across_mounts(),
            given: storage.given(dir.attempt, ids)?,
            uploaded: storage.uploaded(dir.attempt)?,
            mounted: storage.mounted_paths(dir, ids)?,
            names_of_work: runtime::names_of_work_dir(&dir.work()),
        })
    }

    /// Copies these paths of the working directory into an empty folder. `syncs` gets all that is
    /// below that.
    pub(super) fn copy(
        &self,
        paths: &[String],
        target: &NewFolder,
        transfer: &Transfer,
        syncs: &mut PendingSyncs,
    ) -> Result<Tree, PathError> {
        let work = Path::new("work");
        let mut copier = Copier {
            source: self,
            tops: paths.iter().map(|path| work.join(path)).collect(),
            transfer,
            tree: Tree {
                entries: Vec::new(),
                amount: Amount::default(),
                readers: 0o444,
            },
            list_bytes: 0,
            links: Links::new(&self.job, &self.names_of_work),
            syncs,
        };
        let top = Found {
            from: work,
            to: work,
            entry: &self.job.metadata(work)?,
        };
        copier.add(top, PublishedKind::Directory)?;
        copier.copy_children(top, target)?;
        Ok(copier.tree)
    }

    /// True for a file, a link or a mounted folder that the job has got and not changed.
    fn is_input(&self, path: &Path, entry: &Entry) -> Result<bool, PathError> {
        if self.is_input_by_place(path) {
            return Ok(true);
        }
        if let Some(text) = &entry.target {
            let is_uploaded = self
                .uploaded
                .iter()
                .any(|all| all.has_entry(path, Some(text)));
            return Ok(is_uploaded || !self.passes_on && self.given.has_link(path, text));
        }
        if entry.kind != Kind::File {
            return Ok(false);
        }
        let file = self.job.open_file(path)?.file;
        let metadata = file.metadata().map_err(PathError::Reader)?;
        Ok(self.given.contains(path, &file, &metadata))
    }

    fn is_input_by_place(&self, path: &Path) -> bool {
        let mut folders = in_folder(path).ancestors();
        path == Path::new(SCRIPT_PATH) || folders.any(|place| self.mounted.contains(place))
    }

    /// Copies a regular file. It leaves out an input, unless a link has led to that: a job that
    /// links an input into its results wants it there.
    fn write_file(
        &self,
        found: Found<'_>,
        is_linked: bool,
        into: &NewFolder,
        options: &mut CopyOptions<'_>,
    ) -> Result<Written, PathError> {
        let mut is_input = self.is_input_by_place(found.from);
        if is_input && !is_linked {
            return Ok(Written::Input);
        }
        let opened = self.job.open_file(found.from)?;
        let metadata = opened.file.metadata().map_err(PathError::Reader)?;
        is_input = is_input || self.given.contains(found.from, &opened.file, &metadata);
        if is_input && !is_linked {
            return Ok(Written::Input);
        }
        let mut syncs = PendingSyncs::default();
        let mut modified = opened.modified;
        let mut file = while_hashing(&opened, |content| {
            let original = (content, found.entry.mode, modified);
            let copied = into.copy_file(found.name(), original, options, &mut syncs);
            modified = copied.map_err(|error| found.explain(error))?;
            Ok(())
        })?;
        file.origin = self.given.origin(found.from, &opened.file, &metadata);
        file.is_uploaded = is_input
            || file.origin.is_some_and(|origin| origin.is_uploaded)
            || (self.uploaded.iter()).any(|all| all.has_content(&opened.file, file.size));
        Ok(Written::File(file, modified, syncs))
    }

    fn has_inputs(&self, path: &Path, entry: &Entry) -> Result<bool, PathError> {
        let is_result = |path: &Path, entry: &Entry| Ok(!self.is_input(path, entry)?);
        Ok(!is_result(path, entry)?
            || entry.kind == Kind::Directory && !all_below(&self.job, path, is_result)?)
    }
}

impl Copier<'_> {
    /// The depth is limited, because a root rejects paths with too many components.
    fn copy_children(&mut self, folder: Found<'_>, into: &NewFolder) -> Result<(), PathError> {
        let page = self.source.job.list_many(folder.from, None, SCAN_MAX)?;
        let paths = Vec::from_iter(page.entries.iter().map(|entry| {
            (
                folder.from.join(&entry.name),
                folder.to.join(&entry.name),
                entry,
            )
        }));
        let mut small_files = Vec::new();
        for (from, to, entry) in &paths {
            let found = Found { from, to, entry };
            let is_kept = self.is_kept(to);
            if is_kept && entry.kind == Kind::File && entry.size <= OVERLAPPED_BYTES_MAX {
                small_files.push(found);
            } else if is_kept || self.tops.iter().any(|top| top.starts_with(to)) {
                self.copy_files(&std::mem::take(&mut small_files), into)?;
                self.copy(found, into)?;
            }
        }
        self.copy_files(&small_files, into)
    }

    fn is_kept(&self, path: &Path) -> bool {
        self.tops.iter().any(|top| path.starts_with(top))
    }

    fn copy(&mut self, found: Found<'_>, into: &NewFolder) -> Result<(), PathError> {
        let is_kept = self.is_kept(found.to);
        if is_kept && found.entry.kind == Kind::File {
            return self.copy_files(&[found], into);
        }
        let is_input = is_kept && self.source.is_input(found.from, found.entry)?;
        if is_input && !self.links.is_following() {
            return self.add(found, PublishedKind::Input);
        }
        match (found.entry.kind, &found.entry.target) {
            (Kind::Directory, _) => self.copy_folder(found, into),
            (_, Some(text)) => self.copy_link(found, text.as_ref(), into),
            (Kind::Other, _) if is_kept => self.add(found, PublishedKind::Special),
            _ => Ok(()),
        }
    }

    fn copy_folder(&mut self, folder: Found<'_>, into: &NewFolder) -> Result<(), PathError> {
        let mode = folder.entry.mode;
        let copy = into.create_folder(folder.name(), mode);
        let copy = copy.map_err(|error| folder.explain(error))?;
        self.add(folder, PublishedKind::Directory)?;
        let first = self.tree.entries.len();
        self.copy_children(folder, &copy)?;

        let below = &self.tree.entries[first..];
        let has_results = below.iter().any(|entry| entry.kind != PublishedKind::Input);
        let is_uploaded = (self.source.uploaded.iter()).any(|all| all.has_entry(folder.from, None));
        if !has_results && (is_uploaded || !below.is_empty()) && self.is_kept(folder.to) {
            self.tree.entries.truncate(first - 1);
            into.remove(copy)?;
            return self.add(folder, PublishedKind::Input);
        }
        self.tree.readers &= mode & allowed_by_folder(mode);
        copy.finish(Some(folder.entry.modified), self.syncs)
    }

    fn copy_link(
        &mut self,
        link: Found<'_>,
        text: &Path,
        into: &NewFolder,
    ) -> Result<(), PathError> {
        let is_kept = |folder: &Path| self.is_kept(folder);
        match self.links.treatment(link.from, text, is_kept)? {
            Treatment::Keep { is_loose } => {
                self.tree.amount.loose_links += u64::from(is_loose);
                self.keep_link(link, text, into)
            }
            Treatment::Follow {
                path,
                entry,
                may_stay,
            } => {
                let may_stay = may_stay && !self.source.has_inputs(&path, &entry)?;
                // Some file servers have no links.
                if may_stay && self.keep_link(link, text, into).is_ok() {
                    return Ok(());
                }
                self.links.enter(link.from, &entry)?;
                let target = Found {
                    from: &path,
                    to: link.to,
                    entry: &entry,
                };
                self.copy(target, into)?;
                self.links.leave();
                Ok(())
            }
        }
    }

    fn keep_link(
        &mut self,
        link: Found<'_>,
        text: &Path,
        into: &NewFolder,
    ) -> Result<(), PathError> {
        let is_in_folder = self.is_kept(link.to) && self.tops.iter().all(|top| top != link.to);
        check_kept(link.from, text, link.from != link.to, is_in_folder)?;
        let created = into.create_link(link.name(), text);
        created.map_err(|error| link.explain(error))?;
        self.add(
            link,
            PublishedKind::Link(text.as_os_str().as_bytes().into()),
        )
    }

    fn copy_files(&mut self, files: &[Found<'_>], into: &NewFolder) -> Result<(), PathError> {
        let (source, transfer) = (self.source, self.transfer);
        let is_linked = self.links.is_following();
        for batch in files.chunks(BATCH_FILES_MAX) {
            let all = overlap(batch, |_, found| {
                transfer.durably(|options| source.write_file(*found, is_linked, into, options))
            });
            for (found, written) in batch.iter().zip(all) {
                match written? {
                    Written::Input => self.add(*found, PublishedKind::Input)?,
                    Written::File(file, modified, syncs) => {
                        self.syncs.append(syncs)?;
                        self.add_file(*found, file, modified)?;
                    }
                }
            }
        }
        Ok(())
    }

    fn add_file(
        &mut self,
        found: Found<'_>,
        file: PublishedFile,
        modified: SystemTime,
    ) -> Result<(), PathError> {
        self.tree.readers &= found.entry.mode;
        self.tree.amount.files += 1;
        self.tree.amount.bytes += file.size;
        for (bit, top) in (0..u64::BITS).zip(&self.tops) {
            self.tree.amount.written_paths |= u64::from(found.to.starts_with(top)) << bit;
        }
        let entry = &Entry {
            modified,
            ..found.entry.clone()
        };
        self.add(Found { entry, ..found }, PublishedKind::File(file))
    }

    fn add(&mut self, found: Found<'_>, kind: PublishedKind) -> Result<(), PathError> {
        // Fails if the transfer was aborted.
        self.transfer.count(&mut 0, 0).map_err(PathError::Reader)?;
        let path = found.to.as_os_str().as_bytes();
        let link_bytes = found.entry.target.as_ref().map_or(0, |text| text.len());
        self.list_bytes += ENTRY_BYTES + path.len() + link_bytes;
        if self.list_bytes > LIST_BYTES_MAX {
            let count = self.tree.entries.len();
            return Err(failure(format!(
                "the task has more than {count} files; let it pack them"
            )));
        }
        self.tree.entries.push(PublishedEntry {
            path: path.into(),
            kind,
            mode: found.entry.mode & 0o777,
            modified_ms: to_millis(found.entry.modified),
        });
        Ok(())
    }
}
