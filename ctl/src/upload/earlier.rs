//! Finds what earlier jobs have uploaded from here. A job records only a digest of its paths.

use std::collections::{BTreeMap, BTreeSet};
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
        .max()?;
    newest
        .duration_since(UNIX_EPOCH)
        .ok()?
        .as_millis()
        .try_into()
        .ok()
}

/// A copy can have an old time of modification.
#[cfg(unix)]
fn changed_at(file: &File) -> SystemTime {
    use std::os::unix::fs::MetadataExt;

    let since_epoch = |found: std::fs::Metadata| {
        let seconds = found.ctime().try_into().unwrap_or_default();
        std::time::Duration::new(seconds, found.ctime_nsec().try_into().unwrap_or_default())
    };
    std::fs::metadata(&file.path).map_or(file.modified, |found| UNIX_EPOCH + since_epoch(found))
}

#[cfg(not(unix))]
fn changed_at(file: &File) -> SystemTime {
    let created = std::fs::metadata(&file.path).and_then(|found| found.created());
    created.map_or(file.modified, |created| created.max(file.modified))
}
