//! The directory of one input layer, and the layers below one job directory.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{chown, symlink};
use std::path::{Path, PathBuf};

use runtime::attempt_meta::AttemptMeta;
use safepath::{Credentials, Overlay, PathError, Root};

use super::remove;
use crate::files::measured_usage::measured_usage;
use crate::files::{create_work_dir, make_private, uploaded};

/// The layers below one with uploads.
pub(crate) const BASES_MAX: usize = 3;

/// What a job directory shows. It exists once it is complete and durable.
const FILES: &str = "files";
const UNFINISHED: &str = "unfinished";
/// Hides the number of links of those files that it shares with the directory of their task.
const STUBS: &str = "stubs";
/// Names the job directories to whose files it may have hard links.
const SOURCES: &str = "sources";
/// Where the overlay of its stubs is attached, while that of a task is being created.
const VIEW: &str = "view";
/// The owner and the size, as [`AttemptMeta`].
const META: &str = "meta";
/// The scratch directories of its overlays.
const MOUNTS: &str = "mounts";
/// A link to the layer of an earlier upload. This layer has only the differences.
const BASE: &str = "base";
/// Exists before the first file is evicted.
const EVICTED: &str = "evicted";
/// Exists after the last.
const EMPTIED: &str = "emptied";
/// Smaller files are not evicted.
pub(super) const EVICTED_BYTES_MIN: u64 = 16 << 10;

/// The directory of a layer, which need not exist.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Layer(pub(super) PathBuf);

/// At least one layer. Each covers those after it.
pub(crate) struct Stack(pub(crate) Vec<Layer>);

impl Layer {
    pub(crate) fn is_complete(&self) -> bool {
        self.files().exists()
    }

    /// Its files, by their paths in a working directory.
    pub(crate) fn open(&self, ids: Credentials) -> Result<Root, PathError> {
        Root::open(&self.files().join("work"), ids)
    }

    /// The file of its [`uploaded::Uploaded`].
    pub(crate) fn list(&self) -> PathBuf {
        self.file(uploaded::EXTENSION)
    }

    /// A file that describes it, and that no job sees.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    /// Its owner and its size on the disk.
    pub(crate) fn meta(&self) -> Option<AttemptMeta> {
        AttemptMeta::read(&self.file(META)).ok()?
    }

    /// Its size on the disk, without its bases.
    pub(crate) fn bytes(&self) -> u64 {
        self.meta().and_then(|meta| meta.bytes).unwrap_or(0)
    }

    /// This layer and its bases.
    pub(crate) fn stack(&self) -> Stack {
        let base = |layer: &Layer| {
            let name = fs::read_link(layer.file(BASE)).ok()?;
            Some(Layer(layer.0.with_file_name(name.file_name()?)))
        };
        let layers = std::iter::successors(Some(self.clone()), base);
        Stack(layers.take(BASES_MAX + 1).collect())
    }

    pub(super) fn set_base(&self, base: Option<&Layer>) -> io::Result<()> {
        make_private(&self.0)?;
        match fs::remove_file(self.file(BASE)) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            Err(_) | Ok(()) => {}
        }
        match base.and_then(|base| base.0.file_name()) {
            Some(name) => symlink(Path::new("..").join(name), self.file(BASE)),
            None => Ok(()),
        }
    }

    /// Creates it with the files that `fill` writes. Only one caller at a time may do so.
    pub(crate) fn create<E>(
        &self,
        meta: &AttemptMeta,
        failed: impl Fn(PathError) -> E,
        fill: impl FnOnce(&Root) -> Result<(), E>,
    ) -> Result<(), E> {
        let create = || {
            let (disk, work) = self.begin(meta).map_err(&failed)?;
            fill(&work)?;
            self.complete(&disk, meta).map_err(&failed)
        };
        // What remains after an error is removed with the layer.
        create().inspect_err(|_| drop(remove(&self.file(UNFINISHED))))
    }

    /// What a job directory will show of it and its bases, while it is being created.
    pub(crate) fn open_unfinished(&self, ids: Credentials) -> Result<Root, PathError> {
        let mut dirs = self.stack().directories();
        dirs[0] = self.file(UNFINISHED);
        if let [own] = &dirs[..] {
            return Root::open(&own.join("work"), ids);
        }
        let dirs = Vec::from_iter(dirs.iter().map(|dir| dir.join("work")));
        let root = Overlay::read_only(&dirs).and_then(|overlay| overlay.root(ids));
        root.map_err(PathError::Reader)
    }

    /// Returns a file that reports the errors of all later writes, and the working directory.
    fn begin(&self, meta: &AttemptMeta) -> Result<(fs::File, Root), PathError> {
        safepath::remove_all(&self.file(UNFINISHED))?;
        safepath::remove_all(&self.file(STUBS))?;
        let work = self.file(UNFINISHED).join("work");
        create_work_dir(&work, meta).map_err(PathError::Reader)?;
        let disk = fs::File::open(&work).map_err(PathError::Reader)?;
        Ok((disk, Root::open(&work, meta.ids()?)?))
    }

    fn complete(&self, disk: &fs::File, meta: &AttemptMeta) -> Result<(), PathError> {
        let unfinished = self.file(UNFINISHED);
        let root = Root::open(&unfinished, meta.ids()?)?;
        let mut is_synced = root.sync_singly()?;
        if self.file(SOURCES).exists() && root.has_hard_links()? {
            create_work_dir(&self.file(STUBS).join("work"), meta).map_err(PathError::Reader)?;
            self.create_stubs(&unfinished, &meta.ids()?)?;
            is_synced &= Root::open(&self.file(STUBS), meta.ids()?)?.sync_singly()?;
        }
        if !is_synced {
            nix::unistd::syncfs(disk).map_err(|errno| PathError::Reader(errno.into()))?;
        }
        self.measure(&root, meta)?;
        fs::rename(unfinished, self.files()).map_err(PathError::Reader)?;
        let mut parents = self.0.ancestors().take(2);
        parents
            .try_for_each(|dir| fs::File::open(dir)?.sync_all())
            .map_err(PathError::Reader)
    }

    /// Fills the empty `work` of its stubs, for the files below `files`.
    fn create_stubs(&self, files: &Path, ids: &Credentials) -> Result<(), PathError> {
        let stubs = Root::open(&self.file(STUBS).join("work"), ids.clone())?;
        stubs.create_stubs(&Root::open(&files.join("work"), ids.clone())?)
    }

    /// Lets the probe of a node try stubs on a layer that it has filled itself.
    pub(super) fn probe_stubs(&self, ids: &Credentials) -> io::Result<()> {
        let work = self.file(STUBS).join("work");
        make_private(&work)?;
        chown(work, Some(ids.uid()), Some(ids.gid()))?;
        self.create_stubs(&self.files(), ids)
            .map_err(io::Error::other)
    }

    /// True if it shares files with job directories, as far as those still exist.
    pub(super) fn has_stubs(&self) -> bool {
        // A stub would make the placeholder of an evicted file readable.
        Root::has_stubs(&self.file(STUBS).join("work")) && !self.file(EVICTED).exists()
    }

    /// Names the job directories to whose files it is about to get links.
    pub(crate) fn record_sources(&self, names: &[String]) -> io::Result<()> {
        fs::write(self.file(SOURCES), names.join("\n"))
    }

    pub(super) fn sources(&self) -> Vec<String> {
        let names = fs::read_to_string(self.file(SOURCES)).unwrap_or_default();
        names.lines().map(String::from).collect()
    }

    /// Attaches the overlay of its stubs, until [`Layer::detach_view`].
    fn attach_view(&self) -> io::Result<Overlay> {
        // A crash may have left one.
        self.detach_view()?;
        make_private(&self.file(VIEW))?;
        let view = Overlay::of_stubs(&self.file(STUBS), &self.files())?;
        view.attach(&self.file(VIEW))?;
        Ok(view)
    }

    /// Overlays above the view keep it.
    pub(super) fn detach_view(&self) -> io::Result<()> {
        let view = self.file(VIEW);
        if !view.exists() {
            return Ok(());
        }
        Overlay::detach(&view)
    }

    fn measure(&self, root: &Root, meta: &AttemptMeta) -> Result<(), PathError> {
        let measured = AttemptMeta {
            bytes: Some(measured_usage(root)?.bytes),
            ..meta.clone()
        };
        measured.write(&self.file(META)).map_err(PathError::Reader)
    }

    /// True if it or a base was evicted, or a base is gone. No new attempt gets it then.
    pub(crate) fn is_spoilt(&self) -> bool {
        let is_intact = |layer: &Layer| layer.is_complete() && !layer.file(EVICTED).exists();
        self.is_complete() && !self.stack().0.iter().all(is_intact)
    }

    pub(super) fn mark_evicted(&self) -> io::Result<()> {
        fs::File::create(self.file(EVICTED))?;
        fs::File::open(&self.0)?.sync_all()
    }

    pub(super) fn is_emptied(&self) -> bool {
        self.file(EMPTIED).exists()
    }

    /// Frees the space of a layer that is marked.
    pub(super) fn empty(&self) -> Result<(), PathError> {
        let meta = self.meta().ok_or(PathError::Missing(META.into()))?;
        self.open(meta.ids()?)?.evict_files(EVICTED_BYTES_MIN)?;
        self.measure(&Root::open(&self.files(), meta.ids()?)?, &meta)?;
        fs::write(self.file(EMPTIED), "").map_err(PathError::Reader)
    }

    pub(super) fn files(&self) -> PathBuf {
        self.file(FILES)
    }
}

impl Stack {
    /// The size of its layers on the disk.
    pub(crate) fn bytes(&self) -> u64 {
        self.0.iter().map(Layer::bytes).sum()
    }

    pub(super) fn scratch(&self, dir: &Path) -> PathBuf {
        let name = dir.file_name().unwrap_or_default();
        self.0[0].file(MOUNTS).join(name)
    }

    /// A writable overlay, which shows the hard links of its layers.
    pub(super) fn overlay(&self, dir: &Path, is_volatile: bool) -> io::Result<Overlay> {
        self.writable(&self.directories(), dir, is_volatile)
    }

    /// A writable overlay in which each input has one link. Adds the overlays below it to `views`.
    /// Only one caller at a time may do so.
    pub(super) fn overlay_with_stubs(
        &self,
        dir: &Path,
        is_volatile: bool,
        views: &mut Vec<Overlay>,
    ) -> io::Result<Overlay> {
        let mut mount = || {
            let mut lower = Vec::new();
            for layer in &self.0 {
                if layer.has_stubs() {
                    views.push(layer.attach_view()?);
                    lower.push(layer.file(VIEW));
                } else {
                    lower.push(layer.files());
                }
            }
            self.writable(&lower, dir, is_volatile)
        };
        let overlay = mount();
        self.0.iter().try_for_each(Layer::detach_view)?;
        overlay
    }

    fn writable(&self, lower: &[PathBuf], dir: &Path, is_volatile: bool) -> io::Result<Overlay> {
        let scratch = self.scratch(dir);
        // A volatile overlay leaves a mark there, which refuses the next one.
        remove(&scratch)?;
        make_private(&scratch)?;
        Overlay::writable(lower, dir, &scratch, is_volatile)
    }

    pub(super) fn read_only(&self, dir: &Path) -> io::Result<Overlay> {
        let mut dirs = self.directories();
        dirs.insert(0, dir.into());
        Overlay::read_only(&dirs)
    }

    fn directories(&self) -> Vec<PathBuf> {
        self.0.iter().map(Layer::files).collect()
    }
}
