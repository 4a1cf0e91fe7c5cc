//! Input layers: uploads that a node unpacks once, and shows in many job directories (ADR 58).
//!
//! While an attempt runs, an overlay covers its directory, which receives only what it writes. A
//! link beside the directory names the layer, and keeps it from being removed. All functions block.

use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileTypeExt, MetadataExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, Weak};

use model::files::upload::Digest;
use model::jobs::assignment::Assignment;
use runtime::attempt_meta::AttemptMeta;
use safepath::{Credentials, Overlay, PathError, Root};

use super::measured_usage::measured_usage;
use super::uploaded::{self, Uploaded};
use super::{create_work_dir, make_private};

/// The directory of the layers, in that of the attempts, and the extension of the links to them.
pub(super) const DIRECTORY: &str = "inputs";
/// What a job directory shows. It exists once it is complete and durable.
const FILES: &str = "files";
/// The owner and the size, as [`AttemptMeta`].
const META: &str = "meta";
/// The scratch directories of its overlays.
const MOUNTS: &str = "mounts";

/// The layers of a node.
#[derive(Debug)]
pub(crate) struct Layers {
    attempts: PathBuf,
    /// Read while a link is created, and written while layers are found unused.
    linking: RwLock<()>,
    /// The overlays through which the API changes files. A directory must not have two.
    writable: Mutex<HashMap<PathBuf, Weak<Overlay>>>,
}

/// The directory of a layer, which need not exist.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Layer(PathBuf);

/// The files of an attempt, as its job has seen them.
pub(crate) struct View {
    pub(crate) root: Root,
    /// Must be kept while `root` is in use.
    pub(crate) overlay: Option<Arc<Overlay>>,
}

impl Layers {
    pub(super) fn new(attempts: &Path) -> Layers {
        Layers {
            attempts: attempts.into(),
            linking: RwLock::default(),
            writable: Mutex::default(),
        }
    }

    /// Fails unless the file system can have overlays, and the process `pid` sees them.
    pub(crate) fn probe(&self, pid: u32) -> io::Result<()> {
        let _linking = self.linking.read();
        let layer = Layer(self.attempts.join(DIRECTORY).join("probe"));
        let dir = layer.0.join("job");
        Overlay::detach(&dir)?;
        remove(&layer.0)?;
        make_private(&layer.0.join(FILES).join("old"))?;
        make_private(&dir)?;
        fs::write(layer.0.join(FILES).join("old/input"), "")?;
        let seen = format!(
            "/proc/{pid}/root{}/new/input",
            dir.canonicalize()?.display()
        );
        layer.overlay(&dir, true)?.attach(&dir)?;
        let result = fs::rename(dir.join("old"), dir.join("new")).and_then(|()| fs::metadata(seen));
        Overlay::detach(&dir)?;
        remove(&layer.0)?;
        // Fails if the node has layers.
        let _ = fs::remove_dir(self.attempts.join(DIRECTORY));
        result.map(drop)
    }

    /// Attempts share a layer if the same files count against the same quotas and limit.
    pub(crate) fn key(assignment: &Assignment, meta: &AttemptMeta) -> Digest {
        let uploads = Vec::from_iter(
            assignment
                .spec
                .attachments()
                .files
                .iter()
                .map(|id| id.hex()),
        );
        let key = serde_json::json!([
            meta.owner,
            meta.uid,
            meta.gid,
            meta.project,
            meta.disk_limit,
            uploads
        ]);
        blobs::blob_of(key.to_string().as_bytes()).digest
    }

    /// Gives a job directory the layer with this key, unless it has one.
    pub(crate) fn link(&self, dir: &Path, key: Digest) -> io::Result<Layer> {
        let _linking = self.linking.read();
        // A link of up to 59 bytes needs no block.
        let name = format!("{:.48}", key.hex());
        match symlink(
            Path::new(DIRECTORY).join(name),
            dir.with_extension(DIRECTORY),
        ) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
            Err(_) | Ok(()) => self.linked(dir),
        }
    }

    /// False for a job directory on shared storage.
    pub(crate) fn is_local(&self, dir: &Path) -> bool {
        dir.parent() == Some(&self.attempts)
    }

    /// The layer of a job directory, complete or not.
    pub(crate) fn linked(&self, dir: &Path) -> io::Result<Layer> {
        if !self.is_local(dir) {
            return Err(ErrorKind::NotFound.into());
        }
        Ok(Layer(
            self.attempts
                .join(fs::read_link(dir.with_extension(DIRECTORY))?),
        ))
    }

    /// The complete layer of a job directory.
    pub(crate) fn of(&self, dir: &Path) -> Option<Layer> {
        self.linked(dir).ok().filter(Layer::is_complete)
    }

    /// Covers a job directory with its overlay, if it has a layer. Can be repeated.
    pub(crate) fn mount(&self, dir: &Path, is_volatile: bool) -> io::Result<()> {
        // A shim syncs the files of a volatile overlay through its status file.
        let device = |dir: &Path| dir.metadata().map(|dir| dir.dev()).ok();
        let is_volatile =
            is_volatile && device(&self.attempts) == self.attempts.parent().and_then(device);
        match self.of(dir) {
            Some(layer) if Overlay::attached_to(dir)?.is_none() => {
                layer.overlay(dir, is_volatile)?.attach(dir)
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Undoes [`Layers::mount`].
    pub(crate) fn unmount(&self, dir: &Path) -> io::Result<()> {
        let Some(layer) = self.of(dir) else {
            return Ok(());
        };
        Overlay::detach(dir)?;
        let writable = self.writable();
        if writable.contains_key(dir) {
            Ok(())
        } else {
            remove(&layer.scratch(dir))
        }
    }

    /// Opens a job directory together with its inputs.
    pub(crate) fn open(
        &self,
        dir: &Path,
        ids: Credentials,
        is_write: bool,
    ) -> Result<View, PathError> {
        let Some(layer) = self.of(dir).filter(|_| dir.exists()) else {
            return Ok(View {
                root: Root::open(dir, ids)?,
                overlay: None,
            });
        };
        let overlay = self
            .overlay(&layer, dir, is_write)
            .map_err(PathError::Reader)?;
        Ok(View {
            root: overlay.root(ids).map_err(PathError::Reader)?,
            overlay: Some(overlay),
        })
    }

    fn overlay(&self, layer: &Layer, dir: &Path, is_write: bool) -> io::Result<Arc<Overlay>> {
        let mut writable = self.writable();
        if let Some(overlay) = writable.get(dir).and_then(Weak::upgrade) {
            return Ok(overlay);
        }
        let overlay = Arc::new(match Overlay::attached_to(dir)? {
            Some(overlay) => overlay,
            None if is_write => layer.overlay(dir, false)?,
            None => Overlay::read_only(&layer.0.join(FILES), dir)?,
        });
        if is_write {
            writable.insert(dir.into(), Arc::downgrade(&overlay));
        }
        Ok(overlay)
    }

    /// Takes its layer from a finished attempt whose user has emptied `work`. Returns true then.
    pub(super) fn release_if_empty(&self, dir: &Path, meta: &AttemptMeta) -> io::Result<bool> {
        let Some(layer) = self.of(dir) else {
            return Ok(false);
        };
        let writable = self.writable();
        if writable.contains_key(dir) || Overlay::attached_to(dir)?.is_some() {
            return Ok(false);
        }
        let root = Overlay::read_only(&layer.0.join(FILES), dir)?
            .root(meta.ids().map_err(io::Error::other)?)?;
        if !root
            .list(Path::new("work"), None, 1)
            .map_err(io::Error::other)?
            .entries
            .is_empty()
        {
            return Ok(false);
        }
        fs::remove_file(dir.with_extension(DIRECTORY))?;
        // These record which inputs were deleted.
        for entry in fs::read_dir(dir.join("work"))?.flatten() {
            if entry.file_type()?.is_char_device() {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(true)
    }

    /// How many job directories use each layer.
    pub(super) fn users(&self) -> io::Result<BTreeMap<Layer, u64>> {
        let mut users = BTreeMap::new();
        for entry in fs::read_dir(&self.attempts)? {
            let link = entry?.path();
            if link.extension() == Some(DIRECTORY.as_ref())
                && link.with_extension("").try_exists()?
            {
                *users.entry(self.linked(&link)?).or_default() += 1;
            }
        }
        Ok(users)
    }

    pub(super) fn all(&self) -> Vec<Layer> {
        let entries = fs::read_dir(self.attempts.join(DIRECTORY))
            .into_iter()
            .flatten()
            .flatten();
        entries.map(|entry| Layer(entry.path())).collect()
    }

    /// Removes the layers that no job directory uses.
    pub(super) fn gc(&self) {
        if let Err(error) = self.remove_unused() {
            tracing::warn!(%error, "cannot remove unused inputs");
        }
    }

    fn remove_unused(&self) -> io::Result<()> {
        let discarded = Layer(self.attempts.join(DIRECTORY).join("discarded"));
        // An earlier removal may have been interrupted.
        remove(&discarded.0)?;
        let linking = self.linking.write();
        let mut unused = self.all();
        if !unused.is_empty() {
            let users = self.users()?;
            unused.retain(|layer| !users.contains_key(layer) && *layer != discarded);
        }
        for Layer(dir) in unused {
            make_private(&discarded.0)?;
            fs::rename(&dir, discarded.0.join(dir.file_name().unwrap_or_default()))?;
        }
        drop(linking);
        remove(&discarded.0)
    }

    fn writable(&self) -> MutexGuard<'_, HashMap<PathBuf, Weak<Overlay>>> {
        let mut writable = self.writable.lock().unwrap_or_else(PoisonError::into_inner);
        writable.retain(|_, overlay| overlay.strong_count() > 0);
        writable
    }
}

impl Layer {
    pub(crate) fn is_complete(&self) -> bool {
        self.0.join(FILES).exists()
    }

    /// Its files, by their paths in a working directory.
    pub(super) fn open(&self, ids: Credentials) -> Result<Root, PathError> {
        Root::open(&self.0.join(FILES).join("work"), ids)
    }

    /// The file of its [`Uploaded`].
    pub(super) fn list(&self) -> PathBuf {
        self.0.join(uploaded::EXTENSION)
    }

    /// Its owner and its size on the disk.
    pub(crate) fn meta(&self) -> Option<AttemptMeta> {
        AttemptMeta::read(&self.0.join(META)).ok()?
    }

    /// Creates it with the files that `fill` writes. Only one caller at a time may do so.
    pub(crate) fn create(
        &self,
        meta: &AttemptMeta,
        fill: impl FnOnce(&Root) -> Result<(), PathError>,
    ) -> Result<(), PathError> {
        let unfinished = self.0.join("unfinished");
        safepath::remove_all(&unfinished)?;
        let create = || {
            let work = unfinished.join("work");
            create_work_dir(&work, meta).map_err(PathError::Reader)?;
            // Opened first, so that it reports the errors of all writes.
            let disk = fs::File::open(&work).map_err(PathError::Reader)?;
            fill(&Root::open(&work, meta.ids()?)?)?;
            let root = Root::open(&unfinished, meta.ids()?)?;
            if !root.sync_singly()? {
                nix::unistd::syncfs(disk).map_err(|errno| PathError::Reader(errno.into()))?;
            }
            Uploaded::record(&Root::open(&work, meta.ids()?)?, &self.list())?;
            let bytes = Some(measured_usage(&root)?.bytes);
            self.complete(
                &unfinished,
                &AttemptMeta {
                    bytes,
                    ..meta.clone()
                },
            )
            .map_err(PathError::Reader)
        };
        // What remains after an error is removed with the layer.
        create().inspect_err(|_| drop(remove(&unfinished)))
    }

    fn complete(&self, unfinished: &Path, meta: &AttemptMeta) -> io::Result<()> {
        meta.write(&self.0.join(META))?;
        fs::rename(unfinished, self.0.join(FILES))?;
        self.0
            .ancestors()
            .take(2)
            .try_for_each(|dir| fs::File::open(dir)?.sync_all())
    }

    fn scratch(&self, dir: &Path) -> PathBuf {
        self.0
            .join(MOUNTS)
            .join(dir.file_name().unwrap_or_default())
    }

    fn overlay(&self, dir: &Path, is_volatile: bool) -> io::Result<Overlay> {
        let scratch = self.scratch(dir);
        // A volatile overlay leaves a mark there, which refuses the next one.
        remove(&scratch)?;
        make_private(&scratch)?;
        Overlay::writable(&self.0.join(FILES), dir, &scratch, is_volatile)
    }
}

fn remove(dir: &Path) -> io::Result<()> {
    safepath::remove_all(dir).map_err(io::Error::other)
}
