//! The rule for the links among the results that leave a job: with `--keep-on` and `--output`.
//!
//! A link is replaced by its target if the destination would lack that. The kernel follows none.

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};

use safepath::{Entry, Kind, PathError, Root};

use super::matches::join;
use crate::files::published::in_folder;

/// Links on the way to one target, as Linux allows.
const LINKS_MAX: usize = 40;
/// The links to folders that are followed. Links to folders of links multiply.
const LINKED_FOLDERS_MAX: usize = 4_096;

/// The links that one copy of a working directory meets. Paths are those in the job directory.
pub(super) struct Links<'a> {
    job: &'a Root,
    /// The paths by which the job has known its working directory.
    names_of_work: &'a [PathBuf],
    /// The links whose targets are being copied.
    followed: Vec<PathBuf>,
    linked_folders: usize,
}

/// What a copy has in the place of a link.
pub(super) enum Treatment {
    /// The link, because it has no target that could be copied.
    Keep {
        /// True if it leads out of the copy.
        is_loose: bool,
    },
    /// Its target.
    Follow {
        path: PathBuf,
        entry: Entry,
        /// True if the copy has the target at the same place, so that the link would work too.
        may_stay: bool,
    },
}

/// The end of a link.
struct Target {
    /// Its path in the job directory, without any link.
    path: PathBuf,
    /// The deepest folder that the way does not leave. `None` if the way has an absolute path or a
    /// further link, so that a copy of the link may lead elsewhere.
    within: Option<PathBuf>,
}

impl<'a> Links<'a> {
    pub(super) fn new(job: &'a Root, names_of_work: &'a [PathBuf]) -> Links<'a> {
        Links {
            job,
            names_of_work,
            followed: Vec::new(),
            linked_folders: 0,
        }
    }

    /// `is_copied` tells whether the copy has a folder as a whole.
    pub(super) fn treatment(
        &self,
        link: &Path,
        text: &Path,
        is_copied: impl Fn(&Path) -> bool,
    ) -> Result<Treatment, PathError> {
        let Some(target) = resolve(self.job, link, self.names_of_work) else {
            let is_loose = text.is_absolute() || text.starts_with("..");
            return Ok(Treatment::Keep { is_loose });
        };
        let stays_inside = target.within.is_some_and(|folder| is_copied(&folder));
        let is_in_target = |link: &Path| link.starts_with(&target.path);
        if is_in_target(link) || self.followed.iter().any(|link| is_in_target(link)) {
            // The folder would contain itself.
            return Ok(Treatment::Keep {
                is_loose: !stays_inside,
            });
        }
        Ok(Treatment::Follow {
            entry: self.job.metadata(&target.path)?,
            path: target.path,
            may_stay: stays_inside && !self.is_following(),
        })
    }

    /// Call it before the copy of a target, and [`Links::leave`] after that.
    pub(super) fn enter(&mut self, link: &Path, target: &Entry) -> Result<(), PathError> {
        self.linked_folders += usize::from(target.kind == Kind::Directory);
        if self.linked_folders > LINKED_FOLDERS_MAX {
            return Err(PathError::Reader(io::Error::other(format!(
                "more than {LINKED_FOLDERS_MAX} links lead to folders; name these folders instead"
            ))));
        }
        self.followed.push(link.into());
        Ok(())
    }

    pub(super) fn leave(&mut self) {
        self.followed.pop();
    }

    pub(super) fn is_following(&self) -> bool {
        !self.followed.is_empty()
    }

    /// What a path of the working directory leads to, as a path of that directory.
    pub(super) fn resolve_in_work(&self, path: &Path) -> PathBuf {
        let named = self.resolve_folders(&join("work".as_ref(), path));
        let target = resolve(self.job, &named, self.names_of_work);
        in_folder(&target.map_or(named, |target| target.path)).into()
    }

    /// A path without the links among its folders, as far as they lead to something.
    pub(super) fn resolve_folders(&self, path: &Path) -> PathBuf {
        let mut resolved = PathBuf::new();
        for name in path {
            if resolved.parent().is_some()
                && let Some(target) = resolve(self.job, &resolved, self.names_of_work)
            {
                resolved = target.path;
            }
            resolved.push(name);
        }
        resolved
    }
}

/// Fails unless a link can stay one. It must be inside a folder that is copied.
pub(super) fn check_kept(
    link: &Path,
    text: &Path,
    is_moved: bool,
    is_in_folder: bool,
) -> Result<(), PathError> {
    // At another place, a relative link could lead to another file.
    if is_moved && text.is_relative() || !is_in_folder {
        return Err(PathError::Reader(io::Error::other(format!(
            "{} is a symbolic link to {:.200}, which cannot be kept; let the job copy that",
            in_folder(link).display(),
            text.to_string_lossy()
        ))));
    }
    Ok(())
}

/// `None` if the link leads nowhere, or out of the working directory, which the job has known by
/// the names in `work`.
fn resolve(job: &Root, link: &Path, work: &[PathBuf]) -> Option<Target> {
    let mut path = link.parent()?.to_owned();
    let mut within = Some(path.clone());
    // The next name is the last.
    let mut names: Vec<OsString> = vec![link.file_name()?.into()];
    let mut links = 0;
    while let Some(name) = names.pop() {
        if name == "." {
            continue;
        }
        if name == ".." {
            path.pop();
            if !path.starts_with("work") {
                return None;
            }
            // After a name, the copy may lack the folder through which the way leads.
            within = within
                .filter(|top| top.parent() == Some(&path))
                .map(|_| path.clone());
            continue;
        }
        path.push(name);
        let Some(text) = job.metadata(&path).ok()?.target else {
            continue;
        };
        links += 1;
        if links > LINKS_MAX {
            return None;
        }
        path.pop();
        let mut text = Path::new(&text);
        if links > 1 || text.is_absolute() {
            within = None;
        }
        if text.is_absolute() {
            text = work.iter().find_map(|dir| text.strip_prefix(dir).ok())?;
            path = "work".into();
        }
        names.extend(text.iter().rev().map(OsString::from));
    }
    Some(Target { path, within })
}
