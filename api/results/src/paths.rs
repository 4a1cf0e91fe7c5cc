//! How kept paths relate to the paths in the directory of an attempt.

use std::path::Path;

use model::files::kept::{KeptJob, WHOLE_DIRECTORY};
use model::files::record::log_name;
use notation::result_paths::unescape;
use primitives::LogStream;

/// The working directory.
pub const WORK: &str = "work";
/// Links that are followed from one to the next. A reader has an open request for each.
pub(crate) const LINK_DEPTH_MAX: usize = 8;
pub(crate) const LOGS: [LogStream; 2] = [LogStream::Stdout, LogStream::Stderr];

/// The path in the directory of an attempt for one in the working directory.
pub fn record_path(path: &str) -> String {
    if path == WHOLE_DIRECTORY {
        WORK.into()
    } else {
        format!("{WORK}/{path}")
    }
}

/// The reverse of [`record_path`]; `None` for a log.
pub(crate) fn kept_path(top: &str) -> Option<String> {
    match top.strip_prefix(WORK)? {
        "" => Some(WHOLE_DIRECTORY.into()),
        rest => rest.strip_prefix('/').map(String::from),
    }
}

/// True if a path is, or is in, one that its owner wants to keep.
pub fn covers(kept: &KeptJob, path: &str) -> bool {
    let path = unescape(path);
    let mut tops = kept.request.paths.iter();
    tops.any(|top| path.starts_with(record_path(top)))
}

/// True if a path is in or above one that is kept, or is to be kept.
pub fn overlaps_kept(kept: &KeptJob, path: &str) -> bool {
    let path = unescape(path);
    let copied = kept.recipe().into_iter().flat_map(|recipe| &recipe.paths);
    let mut tops = kept.request.paths.iter().chain(copied);
    tops.any(|top| overlap(&path, Path::new(&record_path(top))))
}

/// True if one of two paths is, or is in, the other.
pub(crate) fn overlap(one: &Path, other: &Path) -> bool {
    one.starts_with(other) || other.starts_with(one)
}

/// The log at this path.
pub(crate) fn log_at(path: &str) -> Option<LogStream> {
    LOGS.into_iter().find(|log| log_name(*log) == path)
}

/// True for a log, and for the directory that has the logs.
pub(crate) fn has_logs(path: &str) -> bool {
    path.is_empty() || log_at(path).is_some()
}

/// The path in the working directory to which a link there leads. All are escaped. A `..` after a
/// name is refused, because that name can be another link.
pub(crate) fn link_target(link: &str, target: &str) -> Option<String> {
    if target.starts_with('/') {
        return None;
    }
    let mut path = Vec::from_iter(link.split('/'));
    path.pop();
    let mut has_name = false;
    for part in target.split('/') {
        match part {
            "" | "." => {}
            ".." if has_name || path.len() <= 1 => return None,
            ".." => drop(path.pop()),
            name => {
                has_name = true;
                path.push(name);
            }
        }
    }
    (path.first() == Some(&WORK)).then(|| path.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_leads_only_into_the_working_directory() {
        let found = link_target("work/out/l", ".././a//b/");
        assert_eq!(found.as_deref(), Some("work/a/b"));
        for target in ["/etc", "../../stdout.log", "../../work/a", "a/../b"] {
            assert_eq!(link_target("work/out/l", target), None, "{target}");
        }
    }
}
