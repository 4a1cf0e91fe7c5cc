//! Gives an attempt results that are on a volume, without a head and mostly without a copy.
//!
//! Each file is mounted into a real folder. So tools see regular files, and can write an index
//! beside them. A result with too many files is mounted as a whole (ADR 67).

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};

use model::files::lineage::ListedResult;
use model::files::published::{PublishedEntry, PublishedFolder, PublishedKind};
use safepath::{CopyOptions, PathError, Root, as_user};

use super::listed::{List, place_of};
use super::{Fetch, Input, LAYER_BYTES_MIN};
use crate::files::mounted::{FOLDER_PLACEHOLDER, MountedInput};
use crate::files::published::{PublishedFiles, in_folder, modified, path_of, summary_of};
use crate::files::tree_summary::summary;
use crate::staging::matches::join;
use crate::staging::{InputStorage, Transfer, TransferError, about, describe};

/// The mounts for the result of one task, for one attempt, and on the whole node. Linux allows
/// 100,000, and each sandbox starts with a copy of them.
const RESULT_MOUNTS_MAX: usize = 256;
const ATTEMPT_MOUNTS_MAX: usize = 4_096;
const NODE_MOUNTS_MAX: usize = 20_000;
/// What an input leaves for each later one.
const LATER_INPUT_MOUNTS: usize = 256;

/// The mounts that attempts have planned, and not made yet.
static PLANNED_MOUNTS: AtomicUsize = AtomicUsize::new(0);

/// A part of [`PLANNED_MOUNTS`].
struct Planned(usize);

/// What is to be mounted of one published folder, by the paths in it.
pub(in crate::staging) struct Mounts {
    folder: PublishedFolder,
    _planned: Planned,
    inputs: Vec<(PathBuf, MountedInput)>,
}

/// The result of one task on its way into a working directory.
struct Delivery<'a> {
    files: &'a PublishedFiles,
    /// Those of the result, with the times that a mount shows.
    entries: &'a [PublishedEntry],
    result: &'a ListedResult,
    /// Its path in the directory of that task.
    top: &'a Path,
    work: &'a Root,
    mounts: Vec<(PathBuf, MountedInput)>,
    copied_bytes: u64,
}

impl Transfer {
    /// Files that a job passes on belong into its own directory.
    pub(super) fn mounts_max(&self, node: &InputStorage<'_>) -> usize {
        let lineage = self.assignment.spec.attachments().lineage();
        if !node.can_mount || lineage.passes_on || lineage.volumes.is_empty() {
            return 0;
        }
        ATTEMPT_MOUNTS_MAX
    }

    /// True if an output is a folder with these results. Its copy does not enter other mounts.
    fn is_in_output(&self, place: &Path) -> bool {
        let staging = self.assignment.spec.staging.iter();
        staging.flat_map(|staging| &staging.outputs).any(|output| {
            let path = Path::new(&output.path);
            output.path == "*" || place.starts_with(path) || path.starts_with(place)
        })
    }

    /// Covers the placeholders. Blocks.
    pub(in crate::staging) fn mount_results(
        &self,
        node: &InputStorage<'_>,
        all: Vec<Mounts>,
    ) -> Result<(), TransferError> {
        let inputs = all.iter().flat_map(|mounts| &mounts.inputs);
        let inputs = Vec::from_iter(inputs.map(|(_, input)| input));
        if inputs.is_empty() {
            return Ok(());
        }
        let failed = about("results on a volume");
        let dir = &self.attempt_dir;
        node.storage
            .prepare_mounts(dir, &self.ids, &inputs)
            .map_err(&failed)?;
        let work = self.work()?;
        for Mounts { folder, inputs, .. } in all {
            let volume = self.volume(&folder.volume, false)?;
            let source = volume.subtree(folder.path.as_ref()).map_err(&failed)?;
            for (from, input) in &inputs {
                self.check_abort()?;
                work.mount_from(&source, from, input.path())
                    .map_err(&failed)?;
            }
        }
        Ok(node.storage.check_mounted(dir, &self.ids)?)
    }
}

impl Fetch<'_> {
    /// Writes the folders and placeholders of the listed results that this node can read on a
    /// volume. Returns the others.
    pub(super) fn take_from_volumes(
        &self,
        input: &mut Input<'_>,
        list: &mut List,
        work: &Root,
    ) -> Result<Vec<ListedResult>, TransferError> {
        let top = &Path::new("work").join(&input.spec.path);
        let lineage = self.transfer.assignment.spec.attachments().lineage();
        let later_inputs = lineage.inputs.len() - 1 - input.position as usize;
        let left = self.mounts_left.get();
        let own = left
            .saturating_sub(later_inputs * LATER_INPUT_MOUNTS)
            .max(left / (later_inputs + 1));
        let share = own / list.results.len().max(1);
        let mut left_on_node = 0;
        if left > 0 && !self.transfer.is_in_output(&list.top) {
            left_on_node =
                NODE_MOUNTS_MAX.saturating_sub(Root::count_all_mounts().map_err(describe)?);
        }
        let mut others = Vec::new();
        let mut copied_bytes = 0;
        for result in &list.results {
            let Some((files, entries)) = self.open_published(result, top) else {
                others.push(result.clone());
                continue;
            };
            let is_large = result.summary.bytes >= LAYER_BYTES_MIN;
            let mounts_max = share
                .clamp(is_large.into(), RESULT_MOUNTS_MAX)
                .min(self.mounts_left.get())
                .min(left_on_node.saturating_sub(PLANNED_MOUNTS.load(Ordering::Relaxed)));
            let mut delivery = Delivery {
                files: &files,
                entries: &entries,
                result,
                top,
                work,
                mounts: Vec::new(),
                copied_bytes: 0,
            };
            self.counted(input, |options| {
                as_user(work.ids(), || delivery.write(mounts_max, options))?
            })
            .map_err(describe)?;
            copied_bytes += delivery.copied_bytes;
            self.mounts_left.update(|left| left - delivery.mounts.len());
            list.taken.mounts.push(Mounts {
                folder: files.folder.clone(),
                _planned: Planned::new(delivery.mounts.len()),
                inputs: delivery.mounts,
            });
        }
        if copied_bytes >= LAYER_BYTES_MIN && !lineage.passes_on {
            let size = model::Bytes::mebi(copied_bytes.div_ceil(1 << 20));
            let note = format!("{size} could not be mounted, and were copied from the volume");
            list.taken.notes.push(note);
        }
        Ok(others)
    }

    /// `None` unless the user of the attempt can read just the listed files on the volume. A head
    /// then sends them, or names what is wrong.
    fn open_published(
        &self,
        result: &ListedResult,
        top: &Path,
    ) -> Option<(PublishedFiles, Vec<PublishedEntry>)> {
        let folder = result.published.as_ref()?;
        let volume = self.transfer.volume(&folder.volume, false).ok()?;
        let checked = as_user(volume.ids(), || {
            let files = PublishedFiles::open(&volume, folder)
                .ok()?
                .with_ctimes()
                .ok()?;
            let found = files.check_below(top).ok()?;
            Some((files, found))
        });
        let (files, found) = checked.ok()??;
        (summary_of(files.below(top), top) == result.summary).then_some((files, found))
    }
}

impl Planned {
    fn new(count: usize) -> Planned {
        PLANNED_MOUNTS.fetch_add(count, Ordering::Relaxed);
        Planned(count)
    }
}

impl Drop for Planned {
    fn drop(&mut self) {
        PLANNED_MOUNTS.fetch_sub(self.0, Ordering::Relaxed);
    }
}

impl Delivery<'_> {
    fn write(&mut self, mounts_max: usize, options: &mut CopyOptions<'_>) -> Result<(), PathError> {
        let entries = self.entries;
        let mut largest = Vec::new();
        for entry in entries {
            if let PublishedKind::File(file) = &entry.kind {
                largest.push((Reverse(file.size), &entry.path));
            }
        }
        // A mounted folder would also show files that somebody has added.
        if (1..largest.len()).contains(&mounts_max)
            && summary(&self.files.root, in_folder(self.top)) == Some(summary_of(entries, self.top))
        {
            return self.write_as_folder(entries, options);
        }
        largest.sort_unstable();
        let mounted = BTreeSet::from_iter(largest.iter().take(mounts_max).map(|(_, path)| *path));
        if let Some(parent) = place_of(self.result).parent() {
            self.work.create_directories(parent, options)?;
        }
        for entry in entries {
            self.write_entry(entry, mounted.contains(&entry.path), options)?;
        }
        for entry in entries {
            if entry.kind == PublishedKind::Directory {
                self.work
                    .set_directory_time(&self.place(entry), modified(entry));
            }
        }
        Ok(())
    }

    fn write_as_folder(
        &mut self,
        entries: &[PublishedEntry],
        options: &mut CopyOptions<'_>,
    ) -> Result<(), PathError> {
        let place = place_of(self.result);
        self.work.create_directories(place, options)?;
        let placeholder = place.join(FOLDER_PLACEHOLDER);
        self.work
            .create_placeholder(&placeholder, 0, modified(&entries[0]))?;
        self.add_mount(entries);
        Ok(())
    }

    fn write_entry(
        &mut self,
        entry: &PublishedEntry,
        is_mounted: bool,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), PathError> {
        let place = &self.place(entry);
        match &entry.kind {
            PublishedKind::Input | PublishedKind::Special => Ok(()),
            PublishedKind::Directory => self.work.create_directory(place, entry.mode, options),
            PublishedKind::Link(text) => {
                self.work
                    .create_link(place, OsStr::from_bytes(text).as_ref(), options)
            }
            PublishedKind::File(file) if is_mounted => {
                self.add_mount(std::slice::from_ref(entry));
                self.work
                    .create_placeholder(place, file.size, modified(entry))
            }
            PublishedKind::File(file) => {
                self.copied_bytes += file.size;
                let content = self.files.read(entry, file, 0)?;
                self.work
                    .create_file(place, content, (entry.mode, modified(entry)), options)
            }
        }
    }

    /// Notes the first of these entries, which has the others in it.
    fn add_mount(&mut self, entries: &[PublishedEntry]) {
        let top = path_of(&entries[0]);
        let input = MountedInput::new(&self.place(&entries[0]), summary_of(entries, top));
        self.mounts.push((in_folder(top).into(), input));
    }

    fn place(&self, entry: &PublishedEntry) -> PathBuf {
        let below = path_of(entry).strip_prefix(self.top);
        join(place_of(self.result), below.unwrap_or("".as_ref()))
    }
}
