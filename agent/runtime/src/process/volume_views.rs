//! The directories of volumes that a job without an image does not see, and those inside them that
//! it sees again.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use model::jobs::assignment::Assignment;
use rustix::io::Errno;
use safepath::{ConfiguredDir, PathError};

/// What a job sees at a path. If several volumes lead there, the greatest counts.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum View {
    Hidden,
    /// This directory of the host, which is another if the path is a link of root.
    Visible {
        is_writable: bool,
        source: PathBuf,
    },
}

/// [`Assignment::hidden_paths`] and [`Assignment::visible_paths`] on this node.
#[derive(Default)]
pub(super) struct VolumeViews {
    hidden_paths: Vec<String>,
    visible_paths: Vec<(String, bool)>,
    /// The directories whose view differs from that of their parent, without links.
    changes: BTreeMap<PathBuf, View>,
}

impl View {
    /// `None` if it is hidden.
    fn is_writable(&self) -> Option<bool> {
        match self {
            View::Hidden => None,
            View::Visible { is_writable, .. } => Some(*is_writable),
        }
    }
}

impl VolumeViews {
    /// The paths of an assignment, which are yet to be resolved.
    pub(super) fn of(assignment: &Assignment) -> VolumeViews {
        VolumeViews {
            hidden_paths: assignment.hidden_paths.clone(),
            visible_paths: assignment.visible_paths.clone(),
            changes: BTreeMap::new(),
        }
    }

    /// Finds the directories. The job has something else at those in `replaced`, which must stay
    /// so. Blocks.
    pub(super) fn resolve(mut self, replaced: &[&Path]) -> io::Result<VolumeViews> {
        let mut hidden = BTreeMap::new();
        for path in self.hidden_paths.iter().map(Path::new) {
            hidden.extend(existing_dir(path)?.map(|dir| (path, dir)));
        }
        let mut views = Vec::from_iter(hidden.values().map(|dir| (dir.clone(), View::Hidden)));
        for (path, is_writable) in &self.visible_paths {
            let path = Path::new(path);
            let Some((top, target)) = path.ancestors().skip(1).find_map(|top| {
                let below = path.strip_prefix(top).ok()?;
                Some((top, hidden.get(top)?.join(below)))
            }) else {
                continue;
            };
            let Ok(source) = without_links(path) else {
                continue;
            };
            let overlaps = |dir: &&Path| dir.starts_with(&source) || source.starts_with(dir);
            if replaced.iter().any(overlaps) || without_links(top).is_err() {
                continue;
            }
            let inner = hidden.values().flat_map(|dir| dir.strip_prefix(&source));
            views.extend(inner.map(|below| (target.join(below), View::Hidden)));
            let is_writable = *is_writable;
            views.push((
                target,
                View::Visible {
                    is_writable,
                    source,
                },
            ));
        }
        views.retain(|(dir, _)| dir.parent().is_some());
        views.retain(|(dir, _)| !replaced.iter().any(|top| dir.starts_with(top)));
        views.sort();
        for (dir, view) in BTreeMap::from_iter(views) {
            let is_change = match self.view_of(&dir) {
                Some(outer) => outer.is_writable() != view.is_writable(),
                None => view == View::Hidden,
            };
            if is_change {
                self.changes.insert(dir, view);
            }
        }
        Ok(self)
    }

    pub(super) fn are_for(&self, assignment: &Assignment) -> bool {
        self.hidden_paths == assignment.hidden_paths
            && self.visible_paths == assignment.visible_paths
    }

    /// The directories that need a mount, each after those above it.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&Path, &View)> {
        let changes = self.changes.iter();
        changes.map(|(dir, view)| (dir.as_path(), view))
    }

    /// `None` for a path outside all hidden directories.
    pub(super) fn view_of(&self, path: &Path) -> Option<&View> {
        let mut dirs = path.ancestors();
        dirs.find_map(|dir| self.changes.get(dir))
    }
}

/// The directory of a volume, without links; `None` if no job could mount it. If a file server
/// fails, or denies root the way there, this is the last directory on that way.
fn existing_dir(path: &Path) -> io::Result<Option<PathBuf>> {
    let error = match without_links(path) {
        Ok(dir) => return Ok(Some(dir)),
        Err(error) => error,
    };
    let is_absent = match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(PathError::System { source, .. }) => {
            let errno = Errno::from_io_error(source);
            matches!(errno, Some(Errno::NOENT | Errno::NOTDIR | Errno::LOOP))
        }
        Some(_unsuitable) => true,
        None => false,
    };
    match path.parent().filter(|parent| parent.parent().is_some()) {
        _ if is_absent => Ok(None),
        Some(parent) => existing_dir(parent),
        None => Err(io::Error::other(format!(
            "cannot hide {}: {error}",
            path.display()
        ))),
    }
}

/// A user's link is not followed, or it could hide anything from others, or reveal it.
fn without_links(path: &Path) -> io::Result<PathBuf> {
    ConfiguredDir::open(path)?.path().read_link()
}
