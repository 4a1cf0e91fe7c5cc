//! The entries of an archive that build on what a volume already has (ADR 69). Nodes read them in
//! `agent/safepath/src/tree/copy/resume.rs`.

use std::io;
use std::path::{Path, PathBuf};

use checksum::Sha256;
use tar::{EntryType, Header};

use super::folder::File;

/// The type of these entries. Their link name has the instruction.
const ENTRY_TYPE: u8 = b'R';

/// How a file gets into the volume.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Resumption {
    /// All of it is sent, into a partial file.
    Begin,
    /// Its partial file has the bytes before the offset.
    Continue { offset: u64, partial: Version },
    /// The volume has it, with another time.
    Touch(Version),
    /// The volume has it, so it has no entry.
    Skip,
}

/// The state in which a file of the volume was compared. The node refuses any other.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Version {
    pub(super) size: u64,
    pub(super) modified_ms: u64,
}

impl Resumption {
    /// The bytes at the beginning of the file that are not sent.
    pub(super) fn reused_bytes(self, file: &File) -> u64 {
        match self {
            Resumption::Begin => 0,
            Resumption::Continue { offset, .. } => offset,
            Resumption::Touch(_) | Resumption::Skip => file.size,
        }
    }

    /// Changes the header of a regular file.
    pub(super) fn encode(self, name: &Path, file: &File, header: &mut Header) -> io::Result<()> {
        let id = partial_id(name, file);
        let instruction = match self {
            Resumption::Begin => format!("begin {id}"),
            Resumption::Continue { offset, partial } => {
                format!(
                    "continue {id} {offset} {} {}",
                    partial.size, partial.modified_ms
                )
            }
            Resumption::Touch(whole) => format!("touch {} {}", whole.size, whole.modified_ms),
            Resumption::Skip => return Ok(()),
        };
        header.set_entry_type(EntryType::new(ENTRY_TYPE));
        header.set_size(file.size - self.reused_bytes(file));
        header.set_link_name_literal(instruction)
    }
}

/// Where the node writes a file until it is complete.
pub(super) fn partial_path(name: &Path, file: &File) -> PathBuf {
    name.with_file_name(format!(".go-copy-{}.part", partial_id(name, file)))
}

/// Depends on the permissions, because a partial file keeps those with which it was created.
fn partial_id(name: &Path, file: &File) -> String {
    let mut hash = Sha256::default();
    hash.update(&file.mode.to_le_bytes());
    hash.update(name.file_name().unwrap_or_default().as_encoded_bytes());
    hex::encode(&hash.finalize()[..12])
}
