//! Finds what earlier jobs have uploaded from here. A job records only a digest of its paths.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::Metadata;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use api_types::jobs::request::JobRequest;

use super::folder::{File, Folder};
use super::folder_id;

/// The entries of the current directory that are tried.
const ENTRIES_MAX: usize = 2_000;

/// The path for each of these [`folder_id`]s that stands for the current directory, or for one of
/// its entries.
pub fn find(ids: &BTreeSet<String>) -> BTreeMap<String, String> {
    if ids.is_empty() {
        return BTreeMap::new();
    }
    let entries = std::fs::read_dir(".").into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    let with_id = |path: String| {
        let request = JobRequest {
            uploads: vec![path.clone()],
            ..JobRequest::default()
        };
        Some((folder_id(&request).filter(|id| ids.contains(id))?, path))
    };
    let paths = names.take(ENTRIES_MAX).chain([".".to_owned()]);
    paths.filter_map(with_id).collect()
}

/// When a file that an upload of this path would have was last changed, added or removed, in
/// milliseconds.
pub fn last_change(path: &str) -> Option<u64> {
    let folder = Folder::for_job(&[Path::new(path)], &[]).ok()?;
    let files = folder.files().map(|(_, file)| changed_at(file));
    let newest = files
        .chain(folder.directory_times.values().copied())
        .chain(renamed_at(Path::new(path)))
        .max()?;
    newest
        .duration_since(UNIX_EPOCH)
        .ok()?
        .as_millis()
        .try_into()
        .ok()
}

/// A copy can have an old time of modification.
fn changed_at(file: &File) -> SystemTime {
    let found = std::fs::metadata(&file.path).ok();
    let changed = found.and_then(|found| change_time(&found));
    changed.unwrap_or(file.modified).max(file.modified)
}

/// A folder that takes the place of another changes none of its files, and not its own time.
fn renamed_at(path: &Path) -> Option<SystemTime> {
    let found = path.metadata().ok()?;
    change_time(&found).filter(|changed| Some(*changed) > found.modified().ok())
}

#[cfg(unix)]
fn change_time(found: &Metadata) -> Option<SystemTime> {
    use std::os::unix::fs::MetadataExt;

    let seconds = found.ctime().try_into().ok()?;
    Some(UNIX_EPOCH + std::time::Duration::new(seconds, found.ctime_nsec().try_into().ok()?))
}

#[cfg(not(unix))]
fn change_time(found: &Metadata) -> Option<SystemTime> {
    found.created().ok()
}
