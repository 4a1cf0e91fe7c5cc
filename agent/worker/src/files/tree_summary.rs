//! Summarises the names, sizes and times of files on this node, as a head does for results.

use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use model::files::tree_summary::{TreeEntry, TreeSummary};
use safepath::{Entry, Kind, Root, as_user};

use super::uploaded::all_below;

/// `None` if there is anything at or below the path that a head would not send as it is.
pub(crate) fn summary(root: &Root, top: &Path) -> Option<TreeSummary> {
    let mut summary = TreeSummary::default();
    let mut add = |path: &Path, entry: &Entry| {
        let Some(counted) = tree_entry(entry) else {
            return Ok(false);
        };
        let below = path.strip_prefix(top).unwrap_or(path);
        let sha256 = |text: &[u8]| blobs::blob_of(text).digest;
        summary.add(below.as_os_str().as_bytes(), counted, sha256);
        Ok(true)
    };
    let is_plain = as_user(root.ids(), || {
        let entry = root.metadata(top)?;
        let is_plain = add(top, &entry)?;
        if entry.kind == Kind::Directory {
            return all_below(root, top, add);
        }
        Ok(is_plain)
    });
    is_plain.ok()?.ok()?.then_some(summary)
}

fn tree_entry(entry: &Entry) -> Option<TreeEntry<'_>> {
    match entry.kind {
        Kind::File => Some(TreeEntry::File {
            size: entry.size,
            modified_ms: to_millis(entry.modified),
        }),
        Kind::Directory => Some(TreeEntry::Directory),
        Kind::Link => Some(TreeEntry::Link(entry.target.as_ref()?.as_bytes())),
        Kind::Other => None,
    }
}

/// Milliseconds since 1970, or 0 for an earlier time.
pub(crate) fn to_millis(time: SystemTime) -> u64 {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(0)
}
