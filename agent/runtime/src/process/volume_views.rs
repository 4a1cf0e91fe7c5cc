//! The directories of volumes that a job without an image does not see, and those inside them that
//! it sees again.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use model::jobs::assignment::Assignment;
use rustix::io::Errno;
use safepath::{ConfiguredDir, PathError};

/// What a job sees of a directory. If several paths lead to one, the greatest counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum View {
    Hidden,
    ReadOnly,
    Writable,
}

/// [`Assignment::hidden_paths`] and [`Assignment::visible_paths`] on this node.
#[derive(Default)]
pub(super) struct VolumeViews {
    hidden_paths: Vec<String>,
    visible_paths: Vec<(String, bool)>,
    /// The directories whose view differs from that of their parent, without links.
    changes: BTreeMap<PathBuf, View>,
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
        let mut views = Vec::new();
        for path in &self.hidden_paths {
            let dir = existing_dir(path.as_ref())?;
            views.extend(dir.map(|dir| (dir, View::Hidden)));
        }
        for (path, is_writable) in &self.visible_paths {
            let view = if *is_writable {
                View::Writable
            } else {
                View::ReadOnly
            };
            if let Ok(dir) = without_links(path.as_ref())
                && !replaced.iter().any(|inner| inner.starts_with(&dir))
            {
                views.push((dir, view));
            }
        }
        views.retain(|(dir, _)| dir.parent().is_some());
        views.retain(|(dir, _)| !replaced.iter().any(|top| dir.starts_with(top)));
        views.sort();
        for (dir, view) in BTreeMap::from_iter(views) {
            let is_change = match self.view_of(&dir) {
                Some(outer) => outer != view,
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
    pub(super) fn iter(&self) -> impl Iterator<Item = (&Path, View)> {
        let changes = self.changes.iter();
        changes.map(|(dir, view)| (dir.as_path(), *view))
    }

    /// `None` for a path outside all hidden directories.
    pub(super) fn view_of(&self, path: &Path) -> Option<View> {
        let mut dirs = path.ancestors();
        dirs.find_map(|dir| self.changes.get(dir).copied())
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
