//! The attributes of files, with which a head lists and packs them as this node does.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::time::UNIX_EPOCH;

use model::files::record::Attributes;
use safepath::Entry;
use transport::message::FileKind;

use crate::head_client::files::download::version;
use crate::head_client::files::to_file_entry;

pub(super) fn of_entry(entry: &Entry) -> Attributes {
    let listed = to_file_entry(entry);
    Attributes {
        kind: listed.kind,
        size: listed.size,
        modified_ms: listed.modified_ms,
        mode: listed.mode,
        uid: entry.uid,
        gid: entry.gid,
        target: listed.target,
        ..Attributes::default()
    }
}

pub(super) fn of_file(file: &Metadata) -> Attributes {
    let modified = file.modified().unwrap_or(UNIX_EPOCH);
    let modified = modified.duration_since(UNIX_EPOCH).unwrap_or_default();
    Attributes {
        kind: FileKind::File,
        size: file.len(),
        modified_ms: u64::try_from(modified.as_millis()).unwrap_or(0),
        mode: file.mode() & 0o7777,
        uid: file.uid(),
        gid: file.gid(),
        version: version(file),
        ..Attributes::default()
    }
}
