//! A folder as a tar archive that is never stored: any range of it can be read from the files.
//!
//! The cuts between its parts depend on the files beside them, not on their offsets. So a change of
//! one file leaves most parts as they were, and the cluster has them already.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read, Seek};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use api_types::limits::PART_BYTES_MAX;
use bytes::Bytes;
use sha2::{Digest, Sha256};
use tar::{Builder, EntryType, Header};

use super::folder::{File, Folder, Item};
use super::messages::{display, unreadable};
use super::resumption::Resumption;
use crate::error::CliError;

const BLOCK_BYTES: u64 = 512;
/// The average size of a part with small files.
const PART_BYTES_MEAN: u32 = 1 << 20;
/// Begins the name of the group in a header if the nanoseconds of its time follow (ADR 59).
const NANOSECONDS_PREFIX: &str = "ns=";
/// How much newer than the newest file a directory can be. Files that are not sent change its time
/// again and again, which must not change the upload each time.
const DIRECTORY_LEAD_MAX: Duration = Duration::from_millis(1);

/// The layout of the archive.
pub struct Archive {
    members: Vec<Member>,
    size: u64,
}

struct Member {
    name: PathBuf,
    item: Item,
    modified: Option<SystemTime>,
    resumption: Option<Resumption>,
    /// The offset of its header.
    start: u64,
    /// Where its content is, with the padding.
    content: Range<u64>,
}

impl Archive {
    /// Computes the layout.
    ///
    /// # Errors
    /// Returns an error if an archive cannot have one of the names.
    pub fn new(folder: &Folder) -> Result<Archive, CliError> {
        Archive::resuming(folder, &BTreeMap::new())
    }

    /// Like [`Archive::new`], without what a volume has of the files with these names.
    pub(super) fn resuming(
        folder: &Folder,
        resumptions: &BTreeMap<PathBuf, Resumption>,
    ) -> Result<Archive, CliError> {
        let mut members = Vec::new();
        let mut end = 0;
        let newest = folder.files().map(|(_, file)| file.modified).max();
        let latest = newest.and_then(|time| time.checked_add(DIRECTORY_LEAD_MAX));
        for (name, item) in folder.items.clone() {
            let resumption = resumptions.get(&name).copied();
            if resumption == Some(Resumption::Skip) {
                continue;
            }
            let modified = match &item {
                Item::File(file) => Some(file.modified),
                Item::Directory(_) => folder.directory_times.get(&name).copied().min(latest),
                Item::Link(_) => None,
            };
            let start = end;
            let content_start = start + header(&name, &item, modified, resumption)?.len() as u64;
            end = content_start;
            if let Item::File(file) = &item {
                end += (file.size - reused_bytes(file, resumption)).next_multiple_of(BLOCK_BYTES);
            }
            members.push(Member {
                name,
                item,
                modified,
                resumption,
                start,
                content: content_start..end,
            });
        }
        // Two empty blocks end an archive.
        Ok(Archive {
            members,
            size: end + 2 * BLOCK_BYTES,
        })
    }

    /// Its size in bytes.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Where the member with this name and all below it are; `None` if it has none.
    pub(super) fn range_of(&self, name: &Path) -> Option<Range<u64>> {
        let first = self
            .members
            .partition_point(|member| member.name.as_path() < name);
        let rest = &self.members[first..];
        let own = &rest[..rest.partition_point(|member| member.name.starts_with(name))];
        Some(own.first()?.start..own.last()?.content.end)
    }

    /// Cuts it into parts. A large file has its own, which depend on neither its name nor its time.
    pub fn parts(&self) -> Vec<Range<u64>> {
        let mut cuts = vec![0];
        for Member {
            name,
            start,
            content,
            ..
        } in &self.members
        {
            let hash = Sha256::digest(name.as_os_str().as_encoded_bytes());
            let threshold =
                u32::from_le_bytes([hash[0], hash[1], hash[2], hash[3]]) % PART_BYTES_MEAN;
            if content.end - content.start >= 2 * u64::from(PART_BYTES_MEAN) {
                cuts.push(content.start);
            }
            if content.end - start > u64::from(threshold) {
                cuts.push(content.end);
            }
        }
        cuts.push(self.size);
        let parts = cuts.array_windows().flat_map(|&[from, to]| {
            (from..to)
                .step_by(PART_BYTES_MAX)
                .map(move |start| start..to.min(start + PART_BYTES_MAX as u64))
        });
        parts.collect()
    }

    /// Reads a range. Blocks.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read, or has changed since it was listed.
    pub fn read(&self, range: Range<u64>) -> Result<Bytes, CliError> {
        let index = |offset: u64| {
            usize::try_from(offset.clamp(range.start, range.end) - range.start).unwrap_or(0)
        };
        let mut bytes = vec![0; index(range.end)];
        let first = self
            .members
            .partition_point(|member| member.content.end <= range.start);
        for Member {
            name,
            item,
            start,
            content,
            modified,
            resumption,
        } in self.members[first..]
            .iter()
            .take_while(|member| member.start < range.end)
        {
            if range.start < content.start {
                let mut header = io::Cursor::new(header(name, item, *modified, *resumption)?);
                header.set_position(range.start.saturating_sub(*start));
                header.read_exact(&mut bytes[index(*start)..index(content.start)])?;
            }
            if let Item::File(file) = item {
                let reused = reused_bytes(file, *resumption);
                let end = content.start + file.size - reused;
                let section = &mut bytes[index(content.start)..index(end)];
                read_file(
                    file,
                    reused + range.start.saturating_sub(content.start),
                    section,
                )?;
            }
        }
        Ok(bytes.into())
    }
}

fn reused_bytes(file: &File, resumption: Option<Resumption>) -> u64 {
    resumption.map_or(0, |resumption| resumption.reused_bytes(file))
}

fn read_file(listed: &File, offset: u64, section: &mut [u8]) -> Result<(), CliError> {
    let failed = unreadable(&listed.path);
    let mut file = fs::File::open(&listed.path).map_err(&failed)?;
    if offset > 0 {
        file.seek(io::SeekFrom::Start(offset)).map_err(&failed)?;
    }
    let read = file.read_exact(section);
    let now = file.metadata().map_err(&failed)?;
    if !listed.is_unchanged(&now) {
        let message = format!("{} has changed while it was read", display(&listed.path));
        return Err(CliError::failed(message)
            .hint("run the command again once it is complete, or leave it out"));
    }
    read.map_err(failed)
}

/// The blocks before the content of a member.
fn header(
    name: &Path,
    item: &Item,
    modified: Option<SystemTime>,
    resumption: Option<Resumption>,
) -> Result<Vec<u8>, CliError> {
    let mut header = Header::new_gnu();
    header.set_mode(0o755);
    header.set_size(0);
    if let Some(modified) = modified {
        let time = modified.duration_since(UNIX_EPOCH).unwrap_or_default();
        header.set_mtime(time.as_secs());
        header.set_groupname(&format!("{NANOSECONDS_PREFIX}{}", time.subsec_nanos()))?;
    }
    let mut builder = Builder::new(Vec::new());
    let appended = match item {
        Item::File(file) => {
            header.set_entry_type(EntryType::Regular);
            header.set_mode(file.mode);
            header.set_size(file.size);
            if let Some(resumption) = resumption {
                resumption.encode(name, file, &mut header)?;
            }
            builder.append_data(&mut header, name, io::empty())
        }
        Item::Directory(mode) => {
            header.set_mode(*mode);
            header.set_entry_type(EntryType::Directory);
            builder.append_data(&mut header, name, io::empty())
        }
        Item::Link(target) => {
            header.set_entry_type(EntryType::Symlink);
            builder.append_link(&mut header, name, target)
        }
    };
    appended.map_err(unreadable(name))?;
    Ok(std::mem::take(builder.get_mut()))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn parts_of(dir: &Path) -> Vec<Bytes> {
        let archive = Archive::new(&Folder::for_copy(dir, "".as_ref()).unwrap()).unwrap();
        archive
            .parts()
            .into_iter()
            .map(|range| archive.read(range).unwrap())
            .collect()
    }

    #[test]
    fn parts_form_an_archive_and_most_survive_a_change() {
        let dir = tempfile::tempdir().unwrap();
        let mut files = BTreeMap::from([
            ("é".repeat(120), Vec::new()),
            ("large".into(), b"ACGTN".repeat(2_000_001)),
        ]);
        files.extend((0..300).map(|index| {
            (
                format!("s{index}"),
                format!("{index:07}").repeat(9_000).into_bytes(),
            )
        }));
        for (name, content) in &files {
            fs::write(dir.path().join(name), content).unwrap();
        }
        let before = parts_of(dir.path());
        assert!(
            before
                .iter()
                .all(|part| (1..=PART_BYTES_MAX).contains(&part.len()))
        );
        for entry in tar::Archive::new(&before.concat()[..]).entries().unwrap() {
            let mut entry = entry.unwrap();
            let mut content = Vec::new();
            entry.read_to_end(&mut content).unwrap();
            assert!(files.remove(entry.path().unwrap().to_str().unwrap()) == Some(content));
        }
        assert!(files.is_empty());

        fs::write(dir.path().join("a first file"), "shifts all others").unwrap();
        fs::write(dir.path().join("s150"), "shorter").unwrap();
        let known = BTreeSet::from_iter(before.iter().map(Sha256::digest));
        let changed = parts_of(dir.path())
            .iter()
            .filter(|part| !known.contains(&Sha256::digest(part)))
            .count();
        assert!(
            before.len() > 15 && changed <= 3,
            "{changed} of {}",
            before.len()
        );
    }

    #[test]
    fn file_that_changes_after_the_listing_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("log"), "1").unwrap();
        let archive = Archive::new(&Folder::for_copy(dir.path(), "".as_ref()).unwrap()).unwrap();
        fs::write(dir.path().join("log"), "12").unwrap();
        assert!(
            archive
                .read(0..archive.size())
                .unwrap_err()
                .message
                .contains("log has changed")
        );
    }
}
