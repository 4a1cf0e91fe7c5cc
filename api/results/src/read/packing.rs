//! Packs items into an archive, whose bytes are taken out as they accrue.

use std::io::{self, Write};
use std::mem::take;
use std::path::{Component, Path};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use notation::result_paths::unescape;
use packer::{Format, Metadata, Packer, SkipReason};
use primitives::ArchiveKind;

use crate::item::{Item, Kind};

/// Bytes that are collected before they are sent.
const CHUNK_BYTES_MIN: usize = 128 << 10;
/// The memory of the directory at the end of a zip archive, and that of an entry without its name.
const ZIP_DIRECTORY_BYTES_MAX: usize = 48 << 20;
const ZIP_ENTRY_BYTES: usize = 256;

/// An archive in the making.
pub struct Packing {
    packer: Packer<Buffer>,
    output: Buffer,
    /// The memory of its directory, if it has one.
    directory_bytes: Option<usize>,
    /// True if the current file lacks sections.
    is_in_file: bool,
    /// True for the inputs of a job.
    is_for_node: bool,
}

#[derive(Clone, Default)]
struct Buffer(Arc<Mutex<Vec<u8>>>);

impl Packing {
    /// Begins an archive.
    pub fn new(kind: ArchiveKind) -> Packing {
        let format = match kind {
            ArchiveKind::Tar => Format::Tar,
            ArchiveKind::TarGz => Format::TarGz,
            ArchiveKind::Zip => Format::Zip,
        };
        let output = Buffer::default();
        Packing {
            packer: Packer::new(format, output.clone()),
            output,
            directory_bytes: (format == Format::Zip).then_some(0),
            is_in_file: false,
            is_for_node: false,
        }
    }

    /// Begins an archive for the working directory of another job. Of the attributes of its items,
    /// it has only the times, and these exactly.
    pub fn for_node() -> Packing {
        Packing {
            is_for_node: true,
            ..Packing::new(ArchiveKind::Tar)
        }
    }

    /// True if [`Packing::append`] must get the next item.
    pub fn is_in_file(&self) -> bool {
        self.is_in_file
    }

    /// Adds a directory, a link, or the first section of a file. The inner error says why the
    /// format cannot have it.
    pub fn begin(&mut self, name: &Path, item: &Item) -> io::Result<Result<(), SkipReason>> {
        if !name
            .components()
            .all(|part| matches!(part, Component::Normal(_)))
        {
            return Err(io::ErrorKind::InvalidFilename.into());
        }
        let name = name.as_os_str().as_encoded_bytes();
        if let Some(bytes) = &mut self.directory_bytes {
            *bytes += ZIP_ENTRY_BYTES + 2 * name.len();
            if *bytes > ZIP_DIRECTORY_BYTES_MAX {
                return Err(io::Error::other("too many files for zip: use tar.gz"));
            }
        }
        let metadata = if self.is_for_node {
            metadata_for_node(item)
        } else {
            metadata(item)
        };
        match &item.kind {
            Kind::File(section) => {
                let begun = self
                    .packer
                    .begin(name, packer::Kind::File(section.size), metadata)?;
                begun.map_err(io::Error::other)?;
                self.append(item).map(Ok)
            }
            Kind::Directory => self.packer.begin(name, packer::Kind::Directory, metadata),
            Kind::Link(target) => {
                let as_written = item.attributes.as_ref().and_then(|own| own.target.as_ref());
                let target = match as_written {
                    Some(as_written) if !self.is_for_node => unescape(as_written),
                    Some(_) | None => unescape(target),
                };
                let link = packer::Kind::Link(target.as_os_str().as_encoded_bytes());
                self.packer.begin(name, link, metadata)
            }
            _ => Ok(Err(SkipReason::Unreadable)),
        }
    }

    /// Adds a further section of the current file. Fails for any other item.
    pub fn append(&mut self, item: &Item) -> io::Result<()> {
        if !matches!(item.kind, Kind::File(_)) {
            return Err(io::Error::other(item.complaint().unwrap_or_default()));
        }
        self.is_in_file = item.is_continued();
        self.packer.write_all(&item.content)
    }

    /// Takes out the bytes so far, if they are worth sending.
    pub fn chunk(&mut self) -> Option<Bytes> {
        let mut bytes = self.output.lock();
        if bytes.len() < CHUNK_BYTES_MIN {
            return None;
        }
        Some(take(&mut *bytes).into())
    }

    /// Returns the rest, with the list of what is left out and the end of the archive.
    pub fn finish(self, left_out: &str) -> io::Result<Bytes> {
        self.packer.finish(left_out)?;
        Ok(take(&mut *self.output.lock()).into())
    }
}

fn metadata_for_node(item: &Item) -> Metadata {
    let modified = item.modified_ms().map(Duration::from_millis);
    Metadata {
        mode: item.mode(),
        modified: modified.unwrap_or_default().as_secs(),
        modified_ns: modified.map(|time| time.subsec_nanos()),
        ..Metadata::default()
    }
}

fn metadata(item: &Item) -> Metadata {
    match (&item.attributes, &item.kind) {
        (Some(attributes), _) => Metadata {
            mode: attributes.mode,
            uid: attributes.uid,
            gid: attributes.gid,
            modified: attributes.modified_ms / 1_000,
            modified_ns: None,
        },
        (None, Kind::File(section)) => Metadata {
            mode: item.mode(),
            modified: section.modified_ms / 1_000,
            ..Metadata::default()
        },
        (None, _) => Metadata {
            mode: item.mode(),
            ..Metadata::default()
        },
    }
}

impl Buffer {
    fn lock(&self) -> MutexGuard<'_, Vec<u8>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Write for Buffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.lock().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
