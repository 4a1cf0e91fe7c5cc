//! Input layers: uploads and results that a node stores once, and shows in many job directories
//! (ADR 58).
//!
//! While an attempt runs, an overlay covers its directory, which receives only what it writes.
//! Links beside the directory name its layers, and keep them from being removed. All functions
//! block.

mod eviction;
mod layer;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileTypeExt, MetadataExt, chown, symlink};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, Weak};

use model::files::upload::Digest;
use model::jobs::assignment::Assignment;
use runtime::attempt_meta::AttemptMeta;
use safepath::{Credentials, Overlay, PathError, Root};
use serde::Serialize;

pub(crate) use self::layer::{BASES_MAX, Layer, Stack};
use super::make_private;

/// The directory of the layers, in that of the attempts, and the extension of the link to the
/// uploads of a job directory.
pub(super) const DIRECTORY: &str = "inputs";
/// The layers of results in one job directory. An overlay also has that and those of the uploads.
pub(crate) const RESULT_LAYERS_MAX: usize = Overlay::DIRECTORIES_MAX - 2 - BASES_MAX;

/// The entries of [`Layers::has_links`]. Beyond these, it is cleared.
const REMEMBERED_MAX: usize = 1_024;

/// The user and the group of the files of a probe: `nobody`.
const PROBE_ID: u32 = 65_534;

/// The layers of a node.
#[derive(Debug)]
pub(crate) struct Layers {
    attempts: PathBuf,
    /// Read while a link is created, and written while layers are found unused.
    linking: RwLock<()>,
    /// Whether recent job directories may have links. Each stage of an attempt asks for these.
    has_links: Mutex<HashMap<PathBuf, bool>>,
    /// The overlays through which the API changes files. A directory must not have two.
    writable: Mutex<HashMap<PathBuf, Weak<Overlay>>>,
    /// The layer and the place of each large result that was stored since the start, by its key.
    results: Mutex<HashMap<Digest, (Layer, PathBuf)>>,
    /// True once a probe has shown that the kernel can hide hard links from tasks.
    may_link: AtomicBool,
    /// By job directory, the overlays of stubs below its own.
    views: Mutex<HashMap<PathBuf, Vec<Overlay>>>,
    /// Held during an eviction.
    evicting: Mutex<()>,
    /// True if layers have shrunk since their sizes were last counted.
    has_evicted: AtomicBool,
}

/// One of the links of a job directory.
#[derive(Clone, Copy)]
pub(crate) enum Link {
    Uploads,
    /// Numbered from 0 without gaps. Each covers those before it, and the uploads.
    Results(usize),
}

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
            has_links: Mutex::default(),
            writable: Mutex::default(),
            results: Mutex::default(),
            may_link: AtomicBool::default(),
            views: Mutex::default(),
            evicting: Mutex::default(),
            has_evicted: AtomicBool::default(),
        }
    }

    /// Fails unless the file system can have overlays, and the process `pid` sees them.
    pub(crate) fn probe(&self, pid: u32) -> io::Result<()> {
        let _linking = self.linking.read();
        let layer = Layer(self.attempts.join(DIRECTORY).join("probe"));
        let dir = layer.0.join("job");
        Overlay::detach(&dir)?;
        layer.detach_view()?;
        remove(&layer.0)?;
        make_private(&layer.files().join("old"))?;
        make_private(&dir)?;
        fs::write(layer.files().join("old/input"), "")?;
        let seen = format!(
            "/proc/{pid}/root{}/new/input",
            dir.canonicalize()?.display()
        );
        let stack = Stack(vec![layer.clone()]);
        stack.overlay(&dir, true)?.attach(&dir)?;
        let result = fs::rename(dir.join("old"), dir.join("new")).and_then(|()| fs::metadata(seen));
        Overlay::detach(&dir)?;
        if result.is_ok() {
            match probe_links(&layer, &dir) {
                Ok(()) => self.may_link.store(true, Ordering::Relaxed),
                Err(error) => tracing::info!(%error, "results are copied, not linked"),
            }
        }
        remove(&layer.0)?;
        // Fails if the node has layers.
        let _ = fs::remove_dir(self.attempts.join(DIRECTORY));
        result.map(drop)
    }

    /// True if a layer may have hard links to the results of finished attempts.
    pub(crate) fn may_link(&self) -> bool {
        self.may_link.load(Ordering::Relaxed)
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

    /// The key of something else that the jobs of one owner and project share.
    pub(crate) fn key_of(meta: &AttemptMeta, content: &impl Serialize) -> Digest {
        let key = (&meta.owner, meta.uid, meta.gid, &meta.project, content);
        blobs::blob_of(&serde_json::to_vec(&key).unwrap_or_default()).digest
    }

    /// Gives a job directory the layer with this key, unless it has this link.
    pub(crate) fn link(&self, dir: &Path, link: Link, key: Digest) -> io::Result<Layer> {
        let _linking = self.linking.read();
        // A link of up to 59 bytes needs no block.
        let first = format!("{DIRECTORY}/{:.48}", key.hex());
        let mut name = first.clone();
        // A spoilt layer keeps its name for the job directories that have it.
        for generation in 1.. {
            if !Layer(self.attempts.join(&name)).is_spoilt() {
                break;
            }
            name = format!("{first}-{generation}");
        }
        // A task that was given back has left its link.
        if self.follow(dir, link).is_ok_and(|layer| layer.is_spoilt()) {
            fs::remove_file(link.beside(dir))?;
        }
        let created = symlink(name, link.beside(dir));
        lock(&self.has_links).remove(dir);
        match created {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
            Err(_) | Ok(()) => self.follow(dir, link),
        }
    }

    /// Removes the links to results from a job directory that is not mounted, from this number on.
    pub(crate) fn unlink_results(&self, dir: &Path, first: usize) -> io::Result<()> {
        for number in (first..self.result_layers(dir).len()).rev() {
            fs::remove_file(Link::Results(number).beside(dir))?;
        }
        Ok(())
    }

    /// Puts an unfinished layer that is linked on top of another, or of none. Returns false if
    /// that has been removed or evicted.
    pub(crate) fn set_base(&self, layer: &Layer, base: Option<&Layer>) -> io::Result<bool> {
        let _linking = self.linking.read();
        let is_usable = base.is_none_or(|base| base.is_complete() && !base.is_spoilt());
        layer.set_base(if is_usable { base } else { None })?;
        Ok(is_usable)
    }

    /// Notes where a layer has the result of a task.
    pub(crate) fn add_result(&self, key: Digest, layer: &Layer, place: PathBuf) {
        lock(&self.results).insert(key, (layer.clone(), place));
    }

    /// What was last noted for this key.
    pub(crate) fn find_result(&self, key: Digest) -> Option<(Layer, PathBuf)> {
        lock(&self.results).get(&key).cloned()
    }

    /// False for a job directory on shared storage.
    pub(crate) fn is_local(&self, dir: &Path) -> bool {
        dir.parent() == Some(&self.attempts)
    }

    /// The layer with the uploads of a job directory, complete or not.
    pub(crate) fn linked(&self, dir: &Path) -> io::Result<Layer> {
        self.follow(dir, Link::Uploads)
    }

    fn follow(&self, dir: &Path, link: Link) -> io::Result<Layer> {
        if !self.is_local(dir) || !self.may_have_links(dir) {
            return Err(ErrorKind::NotFound.into());
        }
        Ok(Layer(self.attempts.join(fs::read_link(link.beside(dir))?)))
    }

    fn may_have_links(&self, dir: &Path) -> bool {
        // The lock covers the lookup, so that no answer outlasts a new link.
        let mut known = lock(&self.has_links);
        if let Some(has_links) = known.get(dir) {
            return *has_links;
        }
        let is_missing = |link: Link| {
            fs::read_link(link.beside(dir)).is_err_and(|error| error.kind() == ErrorKind::NotFound)
        };
        let has_links = !(is_missing(Link::Uploads) && is_missing(Link::Results(0)));
        if known.len() == REMEMBERED_MAX {
            known.clear();
        }
        known.insert(dir.into(), has_links);
        has_links
    }

    pub(super) fn result_layers(&self, dir: &Path) -> Vec<Layer> {
        let links = (0..RESULT_LAYERS_MAX).map(Link::Results);
        links
            .map_while(|link| self.follow(dir, link).ok())
            .collect()
    }

    /// The layers of a job directory, if it has any and all are complete.
    pub(crate) fn of(&self, dir: &Path) -> Option<Stack> {
        let mut layers = self.result_layers(dir);
        layers.reverse();
        if let Ok(uploads) = self.linked(dir) {
            layers.extend(uploads.stack().0);
        }
        let is_complete = !layers.is_empty() && layers.iter().all(Layer::is_complete);
        is_complete.then_some(Stack(layers))
    }

    /// Covers a job directory with its overlay, if it has layers. Can be repeated.
    pub(crate) fn mount(&self, dir: &Path, is_volatile: bool) -> io::Result<()> {
        // A shim syncs the files of a volatile overlay through its status file.
        let device = |dir: &Path| dir.metadata().map(|dir| dir.dev()).ok();
        let is_volatile =
            is_volatile && device(&self.attempts) == self.attempts.parent().and_then(device);
        match self.of(dir) {
            Some(stack) if Overlay::attached_to(dir)?.is_none() => {
                self.overlay_of_task(&stack, dir, is_volatile)?.attach(dir)
            }
            Some(_) | None => Ok(()),
        }
    }

    fn overlay_of_task(&self, stack: &Stack, dir: &Path, is_volatile: bool) -> io::Result<Overlay> {
        if !self.may_link() || !stack.0.iter().any(Layer::has_stubs) {
            return stack.overlay(dir, is_volatile);
        }
        let mut views = lock(&self.views);
        stack.overlay_with_stubs(dir, is_volatile, views.entry(dir.into()).or_default())
    }

    /// Undoes [`Layers::mount`].
    pub(crate) fn unmount(&self, dir: &Path) -> io::Result<()> {
        let Some(stack) = self.of(dir) else {
            return Ok(());
        };
        Overlay::detach(dir)?;
        let views = lock(&self.views).remove(dir);
        views.into_iter().flatten().for_each(Overlay::release);
        let writable = self.writable();
        if writable.contains_key(dir) {
            Ok(())
        } else {
            remove(&stack.scratch(dir))
        }
    }

    /// Opens a job directory together with its inputs.
    pub(crate) fn open(
        &self,
        dir: &Path,
        ids: Credentials,
        is_write: bool,
    ) -> Result<View, PathError> {
        let Some(stack) = self.of(dir).filter(|_| dir.exists()) else {
            return Ok(View {
                root: Root::open(dir, ids)?,
                overlay: None,
            });
        };
        let overlay = self
            .overlay(&stack, dir, is_write)
            .map_err(PathError::Reader)?;
        Ok(View {
            root: overlay.root(ids).map_err(PathError::Reader)?,
            overlay: Some(overlay),
        })
    }

    fn overlay(&self, stack: &Stack, dir: &Path, is_write: bool) -> io::Result<Arc<Overlay>> {
        let mut writable = self.writable();
        if let Some(overlay) = writable.get(dir).and_then(Weak::upgrade) {
            return Ok(overlay);
        }
        let overlay = Arc::new(match Overlay::attached_to(dir)? {
            Some(overlay) => overlay,
            None if is_write => stack.overlay(dir, false)?,
            None => stack.read_only(dir)?,
        });
        if is_write {
            writable.insert(dir.into(), Arc::downgrade(&overlay));
        }
        Ok(overlay)
    }

    /// Takes its layers from a finished attempt whose user has emptied `work`. Returns true then.
    pub(super) fn release_if_empty(&self, dir: &Path, meta: &AttemptMeta) -> io::Result<bool> {
        let Some(stack) = self.of(dir) else {
            return Ok(false);
        };
        let writable = self.writable();
        if writable.contains_key(dir) || Overlay::attached_to(dir)?.is_some() {
            return Ok(false);
        }
        let root = stack
            .read_only(dir)?
            .root(meta.ids().map_err(io::Error::other)?)?;
        if !root
            .list(Path::new("work"), None, 1)
            .map_err(io::Error::other)?
            .entries
            .is_empty()
        {
            return Ok(false);
        }
        self.unlink_results(dir, 0)?;
        if self.linked(dir).is_ok() {
            fs::remove_file(Link::Uploads.beside(dir))?;
        }
        // These record which inputs were deleted.
        for entry in fs::read_dir(dir.join("work"))?.flatten() {
            if entry.file_type()?.is_char_device() {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(true)
    }

    /// The job directories that use each layer.
    pub(super) fn users(&self) -> io::Result<BTreeMap<Layer, BTreeSet<PathBuf>>> {
        let mut users = BTreeMap::<_, BTreeSet<_>>::new();
        for entry in fs::read_dir(&self.attempts)? {
            let entry = entry?;
            let dir = entry.path().with_extension("");
            if !entry.file_type()?.is_symlink() || !dir.try_exists()? {
                continue;
            }
            let top = match fs::read_link(entry.path()) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                name => Layer(self.attempts.join(name?)),
            };
            for layer in top.stack().0 {
                users.entry(layer).or_default().insert(dir.clone());
            }
        }
        Ok(users)
    }

    /// The names of the job directories whose large files a layer has too.
    pub(super) fn linked_directories(&self) -> BTreeSet<String> {
        let linking = self.all().into_iter().filter(Layer::has_stubs);
        linking.flat_map(|layer| layer.sources()).collect()
    }

    pub(crate) fn all(&self) -> Vec<Layer> {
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
        for layer in unused {
            // A crash may have left it.
            layer.detach_view()?;
            let dir = layer.0;
            make_private(&discarded.0)?;
            fs::rename(&dir, discarded.0.join(dir.file_name().unwrap_or_default()))?;
        }
        drop(linking);
        lock(&self.results).retain(|_, (layer, _)| layer.is_complete());
        remove(&discarded.0)
    }

    fn writable(&self) -> MutexGuard<'_, HashMap<PathBuf, Weak<Overlay>>> {
        let mut writable = lock(&self.writable);
        writable.retain(|_, overlay| overlay.strong_count() > 0);
        writable
    }
}

impl Link {
    fn beside(self, dir: &Path) -> PathBuf {
        match self {
            Link::Uploads => dir.with_extension(DIRECTORY),
            Link::Results(number) => dir.with_extension(format!("results{number}")),
        }
    }
}

/// Fails unless a task in `dir` would find a linked file with its content, and with one link.
fn probe_links(layer: &Layer, dir: &Path) -> io::Result<()> {
    let ids = Credentials::new(PROBE_ID, PROBE_ID, Vec::new()).map_err(io::Error::other)?;
    let work = layer.files().join("work");
    make_private(&work)?;
    chown(&work, Some(PROBE_ID), Some(PROBE_ID))?;
    fs::write(layer.file("result"), "content")?;
    fs::hard_link(layer.file("result"), work.join("input"))?;
    layer.probe_stubs(&ids)?;
    Stack(vec![layer.clone()])
        .overlay_with_stubs(dir, true, &mut Vec::new())?
        .attach(dir)?;
    let input = dir.join("work/input");
    let content = fs::read(&input);
    let metadata = fs::metadata(&input);
    Overlay::detach(dir)?;
    if content? != b"content" || metadata?.nlink() != 1 {
        return Err(io::Error::other("the kernel does not support stubs"));
    }
    Ok(())
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn remove(dir: &Path) -> io::Result<()> {
    safepath::remove_all(dir).map_err(io::Error::other)
}
