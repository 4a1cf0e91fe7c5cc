//! Finds what a link in a working directory leads to, without letting the kernel follow it.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use safepath::Root;

/// Links on the way to one target, as Linux allows.
const LINKS_MAX: usize = 40;

/// The end of a link.
pub(super) struct Target {
    /// Its path in the job directory, without any link.
    pub(super) path: PathBuf,
    /// The deepest folder that the way does not leave. `None` if the way has an absolute path or a
    /// further link, so that a copy of the link may lead elsewhere.
    pub(super) within: Option<PathBuf>,
}

/// `None` if the link leads nowhere, or out of the working directory, which the job has known by
/// the names in `work`.
pub(super) fn resolve(job: &Root, link: &Path, work: &[PathBuf]) -> Option<Target> {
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
