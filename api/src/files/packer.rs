//! Packs records into a tar or zip archive, whose bytes are taken out as they accrue.

use std::io::{self, Write};
use std::mem::take;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use api_types::files::record::{FileRecord, FileRecordKind};
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use notation::result_paths::unescape;
use tar::{Builder, EntryType, Header};
use zip::ZipWriter;
use zip::write::{SimpleFileOptions, StreamWriter};

use crate::backend::files::ArchiveKind;

const BLOCK_BYTES: u64 = 512;
/// Bytes that are collected before they are sent.
const CHUNK_BYTES_MIN: usize = 128 << 10;
/// Level 1 would make compressed files larger.
const LEVEL: u32 = 2;
/// Files from this size on use zip64.
const LARGE_BYTES: u64 = 3 << 30;
/// The memory of the directory at the end of a zip archive, and that of an entry without its name.
const ZIP_DIRECTORY_BYTES_MAX: usize = 32 << 20;
const ZIP_ENTRY_BYTES: usize = 256;

pub(super) struct Packer {
    format: Format,
    output: Buffer,
}

enum Format {
    Tar(Builder<Box<dyn Write + Send + Sync>>),
    /// With the memory of its directory.
    Zip(Box<ZipWriter<StreamWriter<Buffer>>>, usize),
}

#[derive(Clone, Default)]
struct Buffer(Arc<Mutex<Vec<u8>>>);

/// The permissions of the file or directory of a record.
pub(super) fn mode(record: &FileRecord) -> u32 {
    record.mode.unwrap_or(
        if record.kind == FileRecordKind::Directory || record.executable {
            0o755
        } else {
            0o644
        },
    )
}

impl Packer {
    pub(super) fn new(kind: ArchiveKind) -> Packer {
        let output = Buffer::default();
        let writer = output.clone();
        let format = match kind {
            ArchiveKind::Tar => Format::Tar(Builder::new(Box::new(writer))),
            ArchiveKind::TarGz => Format::Tar(Builder::new(Box::new(GzEncoder::new(
                writer,
                Compression::new(LEVEL),
            )))),
            ArchiveKind::Zip => Format::Zip(ZipWriter::new_stream(writer).into(), 0),
        };
        Packer { format, output }
    }

    /// Begins the entry for the first record of a file, a directory or a link.
    pub(super) fn begin(&mut self, path: &Path, record: &FileRecord) -> io::Result<()> {
        let (is_directory, seconds) = (
            record.kind == FileRecordKind::Directory,
            record.modified_ms / 1_000,
        );
        match &mut self.format {
            Format::Tar(tar) => {
                let mut header = Header::new_gnu();
                header.set_size(record.size_bytes);
                header.set_mtime(seconds);
                header.set_mode(mode(record));
                let Some(target) = &record.target else {
                    header.set_entry_type(if is_directory {
                        EntryType::Directory
                    } else {
                        EntryType::Regular
                    });
                    return tar.append_data(&mut header, path, io::empty());
                };
                header.set_entry_type(EntryType::Symlink);
                tar.append_link(&mut header, path, unescape(target))
            }
            Format::Zip(zip, memory) => {
                let name = zip_name(path);
                *memory += ZIP_ENTRY_BYTES + 2 * name.len();
                if *memory > ZIP_DIRECTORY_BYTES_MAX {
                    return Err(io::Error::other("too many files for zip: use tar.gz"));
                }
                let options = SimpleFileOptions::default()
                    .unix_permissions(mode(record))
                    .large_file(record.size_bytes >= LARGE_BYTES);
                let options =
                    options.with_extended_timestamp(u32::try_from(seconds).ok(), None, None)?;
                Ok(match &record.target {
                    Some(target) => zip.add_symlink(name, zip_name(&unescape(target)), options),
                    None if is_directory => zip.add_directory(name, options),
                    None => zip.start_file(name, options.compression_level(Some(LEVEL.into()))),
                }?)
            }
        }
    }

    /// Appends the bytes of a record to the current entry.
    pub(super) fn write(&mut self, record: &FileRecord, content: &[u8]) -> io::Result<()> {
        match &mut self.format {
            Format::Zip(zip, _) => zip.write_all(content),
            Format::Tar(tar) => {
                tar.get_mut().write_all(content)?;
                let is_last =
                    record.offset.saturating_add(content.len() as u64) == record.size_bytes;
                let padding = if is_last {
                    record.size_bytes.wrapping_neg() % BLOCK_BYTES
                } else {
                    0
                };
                tar.get_mut()
                    .write_all(&Vec::from_iter((0..padding).map(|_| 0)))
            }
        }
    }

    /// Takes out the bytes so far, if they are worth sending.
    pub(super) fn chunk(&mut self) -> Option<Bytes> {
        let mut bytes = self.output.lock();
        (bytes.len() >= CHUNK_BYTES_MIN).then(|| take(&mut *bytes).into())
    }

    /// Returns the rest, with the end of the archive.
    pub(super) fn finish(self) -> io::Result<Bytes> {
        match self.format {
            // Dropping the encoder writes the end of gzip, and the buffer cannot fail.
            Format::Tar(tar) => drop(tar.into_inner()?),
            Format::Zip(zip, _) => drop(zip.finish()?),
        }
        Ok(take(&mut *self.output.lock()).into())
    }
}

/// Writes as `%NN` what is no text, or would be a separator or a drive on Windows.
fn zip_name(path: &Path) -> String {
    let mut name = String::new();
    for chunk in path.as_os_str().as_encoded_bytes().utf8_chunks() {
        for letter in chunk.valid().chars() {
            if letter == '\\' || letter.is_ascii_control() || letter == ':' && name.len() == 1 {
                name += &format!("%{:02X}", u32::from(letter));
            } else {
                name.push(letter);
            }
        }
        name.extend(chunk.invalid().iter().map(|byte| format!("%{byte:02X}")));
    }
    name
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
