//! Snapshot transfer: sends a snapshot's files in chunks and reassembles them.
//!
//! Each chunk has an offset and a checksum. The receiver accepts chunks only in order, requires
//! exactly the announced size of every file, and syncs the files before it reports success.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use serde::{Deserialize, Serialize, Serializer};

use crate::disk;
use crate::error::io_error;
use crate::limits;
use crate::types::Blob;

/// A file of a snapshot.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct FileInfo {
    pub(crate) name: String,
    pub(crate) bytes: u64,
}

/// A chunk of a file.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Chunk {
    /// Index of the file in the announced list.
    pub(crate) file: u32,
    pub(crate) offset: u64,
    /// CRC-32 of the bytes, always encoded in five bytes: RocksDB writes random ids into its files,
    /// and a message length that depended on them would make simulations non-deterministic.
    #[serde(serialize_with = "fixed_width_varint")]
    pub(crate) checksum: u32,
    pub(crate) bytes: Blob,
}

/// Encodes a number as postcard's longest varint for `u32`.
fn fixed_width_varint<S: Serializer>(checksum: &u32, serializer: S) -> Result<S::Ok, S::Error> {
    let group = |at: u32| u8::try_from(checksum >> (7 * at) & 0x7f).unwrap_or_default();
    [
        group(0) | 0x80,
        group(1) | 0x80,
        group(2) | 0x80,
        group(3) | 0x80,
        group(4),
    ]
    .serialize(serializer)
}

/// Lists the files of a snapshot, sorted by name.
pub(crate) fn list(dir: &Path) -> io::Result<Vec<FileInfo>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry
            .file_name()
            .into_string()
            .map_err(|_| io_error("file name is not UTF-8"))?;
        // RocksDB's lock and info logs are not part of the data.
        if entry.file_type()?.is_file() && name != "LOCK" && !name.starts_with("LOG") {
            files.push(FileInfo {
                name,
                bytes: entry.metadata()?.len(),
            });
        }
    }
    files.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(files)
}

/// Reads the listed files chunk by chunk.
pub(crate) struct Reader {
    dir: PathBuf,
    files: Vec<FileInfo>,
    at: usize,
    offset: u64,
    open: Option<File>,
}

impl Reader {
    pub(crate) fn new(dir: &Path, files: Vec<FileInfo>) -> Reader {
        Reader {
            dir: dir.to_owned(),
            files,
            at: 0,
            offset: 0,
            open: None,
        }
    }

    /// The next chunk; `None` at the end.
    pub(crate) fn next_chunk(&mut self) -> io::Result<Option<Chunk>> {
        while let Some(info) = self.files.get(self.at) {
            let remaining = info.bytes - self.offset;
            if remaining == 0 {
                (self.at, self.offset, self.open) = (self.at + 1, 0, None);
                continue;
            }
            let file = match &mut self.open {
                Some(file) => file,
                None => self.open.insert(File::open(self.dir.join(&info.name))?),
            };
            let size = usize::try_from(remaining)
                .unwrap_or(usize::MAX)
                .min(limits::CHUNK_BYTES);
            let mut bytes = vec![0; size];
            file.read_exact(&mut bytes)?;
            let chunk = Chunk {
                file: u32::try_from(self.at).map_err(io_error)?,
                offset: self.offset,
                checksum: crc32fast::hash(&bytes),
                bytes: Blob(Bytes::from(bytes)),
            };
            self.offset += size as u64;
            return Ok(Some(chunk));
        }
        Ok(None)
    }
}

/// Writes received chunks to the announced files.
pub(crate) struct Assembler {
    dir: PathBuf,
    files: Vec<FileInfo>,
    at: usize,
    offset: u64,
    open: Option<File>,
}

impl Assembler {
    /// # Errors
    /// If the list has too many files, invalid names or is not sorted.
    pub(crate) fn new(dir: &Path, files: Vec<FileInfo>) -> io::Result<Assembler> {
        if files.len() > limits::SNAPSHOT_FILES_MAX {
            return Err(io_error(format!(
                "snapshot has too many files: {}",
                files.len()
            )));
        }
        let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
        for (at, file) in files.iter().enumerate() {
            let name = &file.name;
            let sorted = at == 0 || files[at - 1].name < *name;
            if name.is_empty() || name.starts_with('.') || !name.chars().all(allowed) || !sorted {
                return Err(io_error(format!("invalid file name in snapshot: {name:?}")));
            }
        }
        let mut assembler = Assembler {
            dir: dir.to_owned(),
            files,
            at: 0,
            offset: 0,
            open: None,
        };
        assembler.advance()?;
        Ok(assembler)
    }

    /// Writes the next chunk.
    ///
    /// # Errors
    /// If the chunk is out of order or damaged, or the disk fails.
    pub(crate) fn write_chunk(&mut self, chunk: &Chunk) -> io::Result<()> {
        let Some(info) = self.files.get(self.at) else {
            return Err(io_error("snapshot chunk after the last file"));
        };
        let bytes = &chunk.bytes.0;
        let end = self.offset + bytes.len() as u64;
        if usize::try_from(chunk.file).ok() != Some(self.at)
            || chunk.offset != self.offset
            || bytes.is_empty()
            || bytes.len() > limits::CHUNK_BYTES
            || end > info.bytes
        {
            return Err(io_error(format!(
                "snapshot chunk of {} is out of order",
                info.name
            )));
        }
        if crc32fast::hash(bytes) != chunk.checksum {
            return Err(io_error(format!(
                "checksum mismatch in a snapshot chunk of {}",
                info.name
            )));
        }
        let file = match &mut self.open {
            Some(file) => file,
            None => self
                .open
                .insert(File::create_new(self.dir.join(&info.name))?),
        };
        file.write_all(bytes)?;
        self.offset = end;
        self.advance()
    }

    /// Completes the transfer durably.
    ///
    /// # Errors
    /// If chunks are missing.
    pub(crate) fn finish(self) -> io::Result<()> {
        if let Some(info) = self.files.get(self.at) {
            return Err(io_error(format!(
                "snapshot file {} is incomplete",
                info.name
            )));
        }
        disk::sync_dir(&self.dir)
    }

    /// Syncs and closes complete files, and creates empty ones.
    fn advance(&mut self) -> io::Result<()> {
        while let Some(info) = self.files.get(self.at) {
            if self.offset < info.bytes {
                return Ok(());
            }
            let file = match self.open.take() {
                Some(file) => file,
                None => File::create_new(self.dir.join(&info.name))?,
            };
            file.sync_all()?;
            (self.at, self.offset) = (self.at + 1, 0);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunk_length_does_not_depend_on_the_checksum() {
        let length = |checksum| {
            let bytes = Blob(Bytes::from_static(b"bytes"));
            let chunk = Chunk {
                file: 1,
                offset: 2,
                checksum,
                bytes,
            };
            let encoded = model::format::encode(&chunk);
            let decoded: Chunk = model::format::decode(&encoded).unwrap();
            assert_eq!(decoded, chunk);
            encoded.len()
        };
        for checksum in [0, 1, 0x7f, 0x80, 1 << 27, 1 << 28, u32::MAX] {
            assert_eq!(length(checksum), length(u32::MAX), "{checksum:#x}");
        }
    }
}
