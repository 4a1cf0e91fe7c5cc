//! The members of the archives in an input layer, by which a later upload reuses its files.
//!
//! Bytes are recognised by the digests of the blobs that hold them, so nothing is read twice.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io::{self, Read};
use std::ops::Range;

use model::files::upload::Blob;
use safepath::{Kind, MemberHeader};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::files::uploaded;

/// The first bytes of a digest.
type Key = [u8; 16];

/// The blobs of an archive.
pub(super) struct Layout {
    pub(super) blobs: Vec<Blob>,
    /// Where each of them ends.
    ends: Vec<u64>,
}

/// A file, directory or link of an archive.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Member {
    pub(super) path: Vec<u8>,
    /// For a directory, the bytes of its header.
    pub(super) directory: Option<Vec<u8>>,
    /// Its key in the list of the uploaded files.
    pub(super) uploaded: Option<uploaded::Key>,
    /// Its bytes in the archive, with the header.
    length: u64,
    /// Identifies its first byte.
    start: Key,
    /// Identifies all its bytes.
    whole: Key,
    /// Identifies its header, and its content wherever the header lies.
    file: Key,
}

/// The members of the uploads of one layer, including those in its bases.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Manifest {
    pub(super) members: Vec<Member>,
    /// True if an archive has something that is no [`Member`].
    has_others: bool,
}

/// A manifest with its members by their first bytes and by their paths.
pub(super) struct Base<'a> {
    manifest: &'a Manifest,
    by_start: HashMap<Key, &'a Member>,
    by_path: HashMap<&'a [u8], &'a Member>,
}

/// Passes an archive on, and adds its members to a manifest.
pub(super) struct Recorder<'a, R> {
    reader: R,
    layout: &'a Layout,
    manifest: &'a mut Manifest,
    /// What was read of a header and not passed on.
    header: io::Cursor<Vec<u8>>,
    /// The offset of the next header, and the bytes of content before it.
    next: u64,
    content_left: u64,
}

impl Layout {
    pub(super) fn new(blobs: Vec<Blob>) -> Layout {
        let mut ends = Vec::new();
        let mut end = 0;
        for blob in &blobs {
            end += u64::from(blob.size);
            ends.push(end);
        }
        Layout { blobs, ends }
    }

    pub(super) fn size(&self) -> u64 {
        self.ends.last().copied().unwrap_or(0)
    }

    /// The index of the blob with a byte. Beyond the end, it is the number of the blobs.
    pub(super) fn index_of(&self, offset: u64) -> usize {
        self.ends.partition_point(|end| *end <= offset)
    }

    pub(super) fn start_of(&self, index: usize) -> u64 {
        index.checked_sub(1).map_or(0, |before| self.ends[before])
    }

    /// The indices of the blobs that hold a range.
    pub(super) fn covering(&self, range: &Range<u64>) -> Range<usize> {
        if range.is_empty() {
            return 0..0;
        }
        let end = self.index_of(range.end - 1) + 1;
        self.index_of(range.start)..end.min(self.blobs.len())
    }

    /// Equal keys mean equal bytes.
    fn key(&self, prefix: &[u8], range: &Range<u64>) -> Key {
        let mut digest = Sha256::new_with_prefix(prefix);
        let indices = self.covering(range);
        if !indices.is_empty() {
            digest.update((range.start - self.start_of(indices.start)).to_le_bytes());
            digest.update((range.end - range.start).to_le_bytes());
        }
        for blob in &self.blobs[indices] {
            digest.update(blob.digest.0);
        }
        digest.finalize().first_chunk().copied().unwrap_or_default()
    }

    fn key_of_byte(&self, offset: u64) -> Key {
        self.key(b"", &(offset..offset.saturating_add(1)))
    }
}

impl Manifest {
    /// Reads the header at this offset, and adds its member. Returns the bytes that it has read,
    /// and the length of the member unless the archive ends there.
    pub(super) fn read_member(
        &mut self,
        layout: &Layout,
        start: u64,
        reader: impl Read,
    ) -> io::Result<(Vec<u8>, Option<u64>)> {
        let mut bytes = Vec::new();
        let Some(header) = MemberHeader::read(reader, &mut bytes)? else {
            return Ok((bytes, None));
        };
        let content_start = start + bytes.len() as u64;
        let end = content_start.saturating_add(header.content_bytes);
        let is_directory = header.kind == Kind::Directory;
        self.has_others |= header.kind == Kind::Other
            || is_directory && header.content_bytes > 0
            || end > layout.size();
        self.members.push(Member {
            path: header.path,
            directory: is_directory.then(|| bytes.clone()),
            uploaded: None,
            length: end - start,
            start: layout.key_of_byte(start),
            whole: layout.key(b"", &(start..end)),
            file: layout.key(&bytes, &(content_start..end)),
        });
        Ok((bytes, Some(end - start)))
    }

    /// Adds the member at this offset if the base knows its bytes, and returns its length.
    pub(super) fn copy_member(&mut self, base: &Base<'_>, at: &Layout, start: u64) -> Option<u64> {
        let known = base.by_start.get(&at.key_of_byte(start))?;
        if at.key(b"", &(start..start.checked_add(known.length)?)) != known.whole {
            return None;
        }
        self.members.push((*known).clone());
        Some(known.length)
    }

    /// All paths, with true for a directory. `None` if one member would replace another, because
    /// the result then depends on their order.
    pub(super) fn tree(&self) -> Option<BTreeMap<&[u8], bool>> {
        let mut tree = BTreeMap::from([(&b""[..], true)]);
        for member in &self.members {
            let mut path = &member.path[..];
            let mut is_directory = member.directory.is_some();
            loop {
                match tree.insert(path, is_directory) {
                    None => {}
                    Some(true) if is_directory => break,
                    Some(_) => return None,
                }
                path = parent(path);
                is_directory = true;
            }
        }
        (!self.has_others).then_some(tree)
    }
}

impl<'a> Base<'a> {
    pub(super) fn new(manifest: &'a Manifest) -> Base<'a> {
        let members = || manifest.members.iter();
        Base {
            manifest,
            by_start: members().map(|member| (member.start, member)).collect(),
            by_path: members().map(|member| (&member.path[..], member)).collect(),
        }
    }

    /// The member that the base has with the same header and content.
    pub(super) fn same_as(&self, member: &Member) -> Option<&'a Member> {
        let old = self.by_path.get(&member.path[..])?;
        (old.file == member.file).then_some(old)
    }

    /// What a layer with these members must hide of the base. `None` if it cannot have a base.
    pub(super) fn removed_in(&self, new: &Manifest) -> Option<BTreeSet<Vec<u8>>> {
        let new = new.tree()?;
        let old = self.manifest.tree()?.into_keys();
        let removed = old.filter(|path| !new.contains_key(path));
        let shown = removed.filter(|path| new.get(parent(path)) == Some(&true));
        Some(shown.map(Vec::from).collect())
    }
}

impl<'a, R> Recorder<'a, R> {
    pub(super) fn new(reader: R, layout: &'a Layout, manifest: &'a mut Manifest) -> Self {
        Recorder {
            reader,
            layout,
            manifest,
            header: io::Cursor::default(),
            next: 0,
            content_left: 0,
        }
    }
}

impl<R: Read> Read for Recorder<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let has_header = self.header.position() < self.header.get_ref().len() as u64;
        if !has_header && self.content_left == 0 {
            let (bytes, length) =
                self.manifest
                    .read_member(self.layout, self.next, &mut self.reader)?;
            self.content_left = length.map_or(u64::MAX, |length| length - bytes.len() as u64);
            self.next = self.next.saturating_add(length.unwrap_or(0));
            self.header = io::Cursor::new(bytes);
        }
        let mut count = self.header.read(buffer)?;
        if count == 0 {
            count = (&mut self.reader).take(self.content_left).read(buffer)?;
            self.content_left -= count as u64;
        }
        Ok(count)
    }
}

pub(super) fn parent(path: &[u8]) -> &[u8] {
    let slash = path.iter().rposition(|byte| *byte == b'/');
    &path[..slash.unwrap_or(0)]
}
