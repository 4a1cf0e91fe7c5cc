//! Packs a tree for [`Root::unpack`]. Unlike an archive for a download, it has exact times, and an
//! entry that cannot be read is an error. Equal trees give equal bytes.

use std::io::{self, Read, Write};
use std::iter::repeat_n;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use packer::{Format, Metadata, Packer};

use super::Root;
use crate::entry::Entry;
use crate::error::PathError;
use crate::kind::Kind;
use crate::limits::SCAN_MAX;

impl Root {
    /// Writes a tar archive of a path, with names relative to this root, and without pipes and
    /// sockets. Links below one of `own_names`, the absolute paths of this root, become relative.
    ///
    /// # Errors
    /// Errors of any path as in [`resolve`](crate::resolve()); [`PathError::Writer`].
    pub fn pack(
        &self,
        path: &Path,
        own_names: &[PathBuf],
        writer: impl Write + Send,
    ) -> Result<(), PathError> {
        self.as_user(|| {
            let mut packer = Packer::new(Format::Tar, writer);
            self.pack_entry(path, &self.metadata(path)?, own_names, &mut packer)?;
            packer.finish("").map_err(PathError::Writer)
        })
    }

    /// The depth is limited, because a root rejects paths with too many components.
    fn pack_entry(
        &self,
        path: &Path,
        entry: &Entry,
        own_names: &[PathBuf],
        packer: &mut Packer<impl Write>,
    ) -> Result<(), PathError> {
        let mut begin = |kind: packer::Kind<'_>| {
            // A tar archive can have any entry.
            let begun = packer.begin(path.as_os_str().as_bytes(), kind, metadata_of(entry));
            begun.map(drop).map_err(PathError::Writer)
        };
        match entry.kind {
            Kind::Directory => {
                begin(packer::Kind::Directory)?;
                for child in self.list_many(path, None, SCAN_MAX)?.entries {
                    self.pack_entry(&path.join(&child.name), &child, own_names, packer)?;
                }
            }
            Kind::File => {
                let opened = self.open_file(path)?;
                begin(packer::Kind::File(opened.length))?;
                io::copy(&mut opened.file.take(opened.length), packer)
                    .map_err(PathError::Writer)?;
            }
            Kind::Link => {
                let target = Path::new(entry.target.as_deref().unwrap_or_default());
                let target = movable_target(path, target, own_names);
                begin(packer::Kind::Link(target.as_os_str().as_bytes()))?;
            }
            Kind::Other => {}
        }
        Ok(())
    }
}

/// Has only what unpacking restores, so that an untouched copy gives the same archive.
fn metadata_of(entry: &Entry) -> Metadata {
    let mode = match entry.kind {
        Kind::Link => return Metadata::default(),
        Kind::Directory => (entry.mode | 0o700) & !crate::ids::UMASK,
        Kind::File | Kind::Other => entry.mode,
    };
    let modified = entry
        .modified
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    Metadata {
        mode,
        modified: modified.as_secs(),
        modified_ns: Some(modified.subsec_nanos()),
        ..Metadata::default()
    }
}

fn movable_target(link: &Path, target: &Path, own_names: &[PathBuf]) -> PathBuf {
    match own_names
        .iter()
        .find_map(|name| target.strip_prefix(name).ok())
    {
        Some(inside) => {
            PathBuf::from_iter(repeat_n("..", link.iter().skip(1).count())).join(inside)
        }
        None => target.into(),
    }
}
