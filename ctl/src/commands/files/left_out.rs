//! Finds out whether an archive ends with `god.left-out`, the list of the files that it lacks.

use std::fs::File;
use std::io::{self, PipeWriter, Read, Seek, SeekFrom, Write};
use std::path::Path;
use std::thread::JoinHandle;

use flate2::read::MultiGzDecoder;

const NAME: &[u8] = b"god.left-out";
/// The entry with that name is within this many bytes of the end of a zip file.
const ZIP_END_BYTES: u64 = 256;
/// Begins an entry of the directory of a zip file. The offsets count from it.
const ZIP_ENTRY: &[u8] = b"PK\x01\x02";
const ZIP_NAME_LENGTH_OFFSET: usize = 28;
const ZIP_NAME_OFFSET: usize = 46;

/// Reads a `.tar.gz` while it is downloaded, because its end cannot be read without the rest.
pub(super) struct StreamCheck {
    writer: PipeWriter,
    reader: JoinHandle<io::Result<bool>>,
}

impl StreamCheck {
    pub(super) fn start() -> io::Result<StreamCheck> {
        let (pipe, writer) = io::pipe()?;
        let reader = std::thread::Builder::new().spawn(|| is_in_tar_gz(pipe))?;
        Ok(StreamCheck { writer, reader })
    }

    pub(super) fn add(&mut self, chunk: &[u8]) {
        // The reader closes the pipe after the last entry, or with an error that `finish` returns.
        let _ = self.writer.write_all(chunk);
    }

    /// True if the archive lacks files.
    pub(super) fn finish(self) -> io::Result<bool> {
        drop(self.writer);
        let panicked = |_| io::Error::other("the check has failed");
        self.reader.join().map_err(panicked)?
    }
}

/// True if the `zip` or `tar` archive in a file lacks files.
pub(super) fn is_in_file(path: &Path, format: &str) -> io::Result<bool> {
    let mut file = File::open(path)?;
    if format == "tar" {
        return ends_with_list(tar::Archive::new(file).entries_with_seek()?);
    }
    let start = file.metadata()?.len().saturating_sub(ZIP_END_BYTES);
    file.seek(SeekFrom::Start(start))?;
    let mut end = Vec::new();
    file.read_to_end(&mut end)?;
    Ok(last_name_in_zip(&end).is_some_and(is_name_of_list))
}

/// The name of the last entry that begins in these final bytes of a zip file.
fn last_name_in_zip(end: &[u8]) -> Option<&[u8]> {
    let start = end
        .windows(ZIP_ENTRY.len())
        .rposition(|bytes| bytes == ZIP_ENTRY)?;
    let entry = &end[start..];
    let length = entry.get(ZIP_NAME_LENGTH_OFFSET..)?.first_chunk()?;
    let length = usize::from(u16::from_le_bytes(*length));
    entry.get(ZIP_NAME_OFFSET..ZIP_NAME_OFFSET + length)
}

/// In a zip file, the name gets a `~` for each file of the user that has it already.
fn is_name_of_list(name: &[u8]) -> bool {
    name.strip_prefix(NAME)
        .is_some_and(|rest| rest.iter().all(|byte| *byte == b'~'))
}

fn is_in_tar_gz(compressed: impl Read) -> io::Result<bool> {
    ends_with_list(tar::Archive::new(MultiGzDecoder::new(compressed)).entries()?)
}

fn ends_with_list(entries: tar::Entries<'_, impl Read>) -> io::Result<bool> {
    let mut is_last = false;
    for entry in entries {
        is_last = *entry?.path_bytes() == *NAME;
    }
    Ok(is_last)
}

#[cfg(test)]
mod tests {
    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;

    fn packed(names: &[&str]) -> Vec<u8> {
        let mut tar = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::none()));
        // More than a pipe holds.
        let content = vec![7; 200_000];
        for name in names {
            let mut header = tar::Header::new_gnu();
            header.set_size(content.len() as u64);
            tar.append_data(&mut header, name, &content[..]).unwrap();
        }
        tar.into_inner().unwrap().finish().unwrap()
    }

    fn lacks_files(archive: &[u8]) -> io::Result<bool> {
        let mut check = StreamCheck::start()?;
        archive.chunks(1000).for_each(|chunk| check.add(chunk));
        check.finish()
    }

    #[test]
    fn stream_lacks_files_only_if_it_ends_with_their_list() {
        let whole = packed(&["work/a", "work/god.left-out"]);
        assert!(!lacks_files(&whole).unwrap());
        assert!(lacks_files(&packed(&["work/a", "god.left-out"])).unwrap());
        assert!(lacks_files(&whole[..100_000]).is_err());
        assert!(lacks_files(&vec![1; 200_000]).is_err());
    }
}
