//! How kept paths relate to the paths in the directory of an attempt.

use std::path::Path;

use model::files::kept::{KeptJob, WHOLE_DIRECTORY};
use model::files::record::log_name;
use notation::result_paths::unescape;
use primitives::LogStream;

/// The working directory.
pub const WORK: &str = "work";
pub(crate) const LOGS: [LogStream; 2] = [LogStream::Stdout, LogStream::Stderr];

/// The path in the directory of an attempt for one in the working directory.
pub fn record_path(path: &str) -> String {
    if path == WHOLE_DIRECTORY {
        WORK.into()
    } else {
        format!("{WORK}/{path}")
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
