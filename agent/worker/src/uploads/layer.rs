//! Unpacks uploads into an input layer. On top of the layer of a similar upload, it fetches and
//! stores only the differences (ADR 66).

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ffi::OsStr;
use std::fs;
use std::io::{self, Read};
use std::ops::Range;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use bytes::{Buf, Bytes};
use model::files::upload::Blob;
use runtime::attempt_meta::AttemptMeta;
use safepath::{CopyOptions, PathError, Root};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::AttemptUploads;
use super::manifest::{Base, Layout, Manifest, Recorder, parent};
use crate::files::attempt_dirs::AttemptDirs;
use crate::files::layers::{BASES_MAX, Layer, Layers, Link};
use crate::files::uploaded::Uploaded;

/// The files of a layer with its blobs and its [`Manifest`]. Without them, it is no base.
const BLOBS: &str = "blobs";
const MANIFEST: &str = "manifest";
/// Smaller uploads are no base and have none.
const BASE_BYTES_MIN: u64 = 1 << 20;
/// What a layer must save to be worth one of the few places in a stack.
const LEVEL_BYTES: u64 = 256 << 10;
/// A layer with more than this is no base if it has the last place, so it prefers an earlier one.
const LAST_BYTES_MAX: u64 = 4 << 20;
/// The space of a member beyond its bytes in the archive.
const MEMBER_BYTES: u64 = 4 << 10;

/// Where blobs come from.
trait Source: Sync {
    /// One blob, which may be wanted again.
    fn blob(&self, blob: Blob) -> io::Result<Bytes>;

    fn stream(&self, blobs: Vec<Blob>) -> impl Read + Send;
}

/// What a layer adds to its base.
#[derive(Default)]
struct Delta {
    manifest: Manifest,
    /// For each archive, what is unpacked of it.
    sections: Vec<VecDeque<Section>>,
    removed: BTreeSet<Vec<u8>>,
    /// The size of the members that are unpacked.
    bytes: u64,
}

enum Section {
    /// The header of a directory. All are unpacked, so that they have their modes and times.
    Header(Bytes),
    Range(Range<u64>),
}

/// Reads an archive from any offset on.
struct Cursor<'a, S> {
    source: &'a S,
    layout: &'a Layout,
    offset: u64,
    /// The last blob, with its index.
    current: Option<(usize, Bytes)>,
}

/// Reads the sections of an archive from a stream of the blobs that hold them.
struct Sections<'a, R> {
    blobs: R,
    layout: &'a Layout,
    sections: VecDeque<Section>,
    /// The offset in the archive of the next byte of the stream.
    offset: u64,
}

impl AttemptUploads {
    /// Gives the job directory `dir` a layer with its uploads, and creates that unless the node has
    /// it. Blocks.
    pub(crate) fn unpack_once(
        &self,
        storage: &AttemptDirs,
        dir: &Path,
        meta: &AttemptMeta,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), PathError> {
        let layers = &storage.layers;
        let key = Layers::key(&self.assignment, meta);
        let layer = layers
            .link(dir, Link::Uploads, key)
            .map_err(PathError::Reader)?;
        let _unpacking = self.lock(key)?;
        if layer.is_complete() {
            return Ok(());
        }
        let mut layouts = Vec::new();
        for id in &self.assignment.spec.attachments().files {
            let upload = self.describe(*id).map_err(PathError::Reader)?;
            layouts.push(Layout::new(upload.blobs().collect()));
        }
        let base = best_base(layers, meta, &layouts);
        create(self, storage, (&layer, base), meta, &layouts, options)
    }
}

impl Source for AttemptUploads {
    fn blob(&self, blob: Blob) -> io::Result<Bytes> {
        self.block_on(self.clone().fetch(blob, true))?
            .map_err(super::to_io)
    }

    fn stream(&self, blobs: Vec<Blob>) -> impl Read + Send {
        self.read_blobs(blobs, false)
    }
}

/// The layer that has the most of these archives. At least half of its size must be of use, because
/// it stays as long as the new one. Files may share blobs, so [`cheapest`] has the last word.
fn best_base(layers: &Layers, meta: &AttemptMeta, layouts: &[Layout]) -> Option<Layer> {
    if layouts.iter().map(Layout::size).sum::<u64>() < BASE_BYTES_MIN {
        return None;
    }
    let wanted = BTreeSet::from_iter(layouts.iter().flat_map(|layout| &layout.blobs));
    let owner = Layers::key_of(meta, &());
    let benefit = |layer: &Layer| {
        let blobs: BTreeSet<Blob> = load(layer, BLOBS)?;
        let stack = layer.stack().0;
        let is_own = Layers::key_of(&layer.meta()?, &()) == owner;
        if !is_own || stack.len() > BASES_MAX || !layer.is_complete() || layer.is_spoilt() {
            return None;
        }
        let mut stored = BTreeSet::new();
        for layer in &stack {
            stored.append(&mut load(layer, BLOBS)?);
        }
        let size = |blob: &Blob| u64::from(blob.size);
        let shared = blobs.iter().filter(|blob| wanted.contains(blob));
        let shared: u64 = shared.map(size).sum();
        let is_useful = 2 * shared >= stored.iter().map(size).sum();
        is_useful.then_some((shared, stack.len()))
    };
    let all = layers.all().into_iter();
    let (_, best) = all
        .filter_map(|layer| Some((benefit(&layer)?, layer)))
        .max()?;
    Some(best)
}

/// Chooses among a layer and its bases by what would be stored on top of each.
fn cheapest(
    source: &impl Source,
    similar: &Layer,
    layouts: &[Layout],
) -> io::Result<Option<(Layer, Delta)>> {
    let mut best: Option<(u64, Layer, Delta)> = None;
    for base in similar.stack().0 {
        let Some(old) = load(&base, MANIFEST) else {
            continue;
        };
        let Some(delta) = Delta::plan(source, &Base::new(&old), layouts)? else {
            continue;
        };
        let depth = base.stack().0.len();
        let mut cost = delta.bytes.saturating_add(depth as u64 * LEVEL_BYTES);
        if depth == BASES_MAX && delta.bytes > LAST_BYTES_MAX {
            // The next upload would store it again.
            cost = cost.saturating_add(delta.bytes);
        }
        if best.as_ref().is_none_or(|(least, ..)| cost < *least) {
            best = Some((cost, base, delta));
        }
    }
    Ok(best.map(|(_, base, delta)| (base, delta)))
}

fn create(
    source: &impl Source,
    storage: &AttemptDirs,
    (layer, base): (&Layer, Option<Layer>),
    meta: &AttemptMeta,
    layouts: &[Layout],
    options: &mut CopyOptions<'_>,
) -> Result<(), PathError> {
    let set_base = |base: Option<&Layer>| {
        storage
            .layers
            .set_base(layer, base)
            .map_err(PathError::Reader)
    };
    let size: u64 = layouts.iter().map(Layout::size).sum();
    let mut delta = None;
    // While it is set, nothing removes a base or those below it.
    if let Some(similar) = &base
        && set_base(Some(similar))?
        && let Some((base, planned)) =
            cheapest(source, similar, layouts).map_err(PathError::Reader)?
        && set_base(Some(&base))?
    {
        delta = Some(planned);
    }
    // Only unpacking all of it tells whether it exceeds the limit.
    delta.take_if(|delta| {
        let bytes_max = size + delta.manifest.members.len() as u64 * MEMBER_BYTES;
        meta.disk_limit.is_some_and(|limit| bytes_max > limit)
    });
    if delta.is_none() {
        set_base(None)?;
    }
    layer.create(meta, std::convert::identity, |work| {
        let mut manifest = Manifest::default();
        if let Some(delta) = delta {
            manifest = delta.unpack(source, layouts, work, options)?;
        } else {
            for layout in layouts {
                let archive = source.stream(layout.blobs.clone());
                let recorder = Recorder::new(archive, layout, &mut manifest);
                work.unpack(recorder, "".as_ref(), options)?;
            }
        }
        record_uploaded(layer, work, &mut manifest)?;
        if size >= BASE_BYTES_MIN && manifest.tree().is_some() {
            let blobs = BTreeSet::from_iter(layouts.iter().flat_map(|layout| &layout.blobs));
            store(layer, MANIFEST, &manifest)?;
            store(layer, BLOBS, &blobs)?;
        }
        Ok(())
    })
}

/// Lists all that the layer shows, and reads only the files that its base does not have.
fn record_uploaded(layer: &Layer, work: &Root, manifest: &mut Manifest) -> Result<(), PathError> {
    let mut contents = BTreeMap::new();
    for member in &manifest.members {
        contents.extend(member.uploaded.map(|key| (member.path.clone(), key)));
    }
    let shown = layer.open_unfinished(work.ids().clone())?;
    Uploaded::record_with(&shown, &layer.list(), &mut contents)?;
    for member in &mut manifest.members {
        member.uploaded = contents.get(&member.path).copied();
    }
    Ok(())
}

impl Delta {
    /// Fetches the blobs with headers that the base does not know. `None` if the archives must be
    /// unpacked whole.
    fn plan(
        source: &impl Source,
        base: &Base<'_>,
        layouts: &[Layout],
    ) -> io::Result<Option<Delta>> {
        let mut delta = Delta::default();
        for layout in layouts {
            delta.add_archive(source, base, layout)?;
        }
        let Some(removed) = base.removed_in(&delta.manifest) else {
            return Ok(None);
        };
        Ok(Some(Delta { removed, ..delta }))
    }

    fn add_archive(
        &mut self,
        source: &impl Source,
        base: &Base<'_>,
        layout: &Layout,
    ) -> io::Result<()> {
        let mut cursor = Cursor {
            source,
            layout,
            offset: 0,
            current: None,
        };
        let mut sections = VecDeque::new();
        let mut start = 0;
        while start < layout.size() {
            let mut length = self.manifest.copy_member(base, layout, start);
            if length.is_none() {
                cursor.offset = start;
                (_, length) = self.manifest.read_member(layout, start, &mut cursor)?;
            }
            let Some((length, member)) = length.zip(self.manifest.members.last_mut()) else {
                break;
            };
            let end = start.saturating_add(length);
            if let Some(header) = &member.directory {
                sections.push_back(Section::Header(header.clone().into()));
            } else if let Some(old) = base.same_as(member) {
                member.uploaded = old.uploaded;
            } else {
                sections.push_back(Section::Range(start..end));
                self.bytes = self.bytes.saturating_add(length);
            }
            start = end;
        }
        self.sections.push(sections);
        Ok(())
    }

    fn unpack(
        self,
        source: &impl Source,
        layouts: &[Layout],
        work: &Root,
        options: &mut CopyOptions<'_>,
    ) -> Result<Manifest, PathError> {
        for (layout, sections) in layouts.iter().zip(self.sections) {
            let mut indices = BTreeSet::new();
            for section in &sections {
                if let Section::Range(range) = section {
                    indices.extend(layout.covering(range));
                }
            }
            let blobs = indices.into_iter().map(|index| layout.blobs[index]);
            let archive = Sections {
                blobs: source.stream(blobs.collect()),
                layout,
                sections,
                offset: 0,
            };
            work.unpack(archive, "".as_ref(), options)?;
        }
        for path in &self.removed {
            // An archive need not have a member for each directory.
            work.create_directories(OsStr::from_bytes(parent(path)).as_ref(), options)?;
            work.hide(OsStr::from_bytes(path).as_ref())?;
        }
        Ok(self.manifest)
    }
}

impl<S: Source> Read for Cursor<'_, S> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let index = self.layout.index_of(self.offset);
        let Some(blob) = self.layout.blobs.get(index) else {
            return Ok(0);
        };
        let content = match self.current.take() {
            Some((current, content)) if current == index => content,
            Some(_) | None => self.source.blob(*blob)?,
        };
        let skipped = usize::try_from(self.offset - self.layout.start_of(index));
        let rest = skipped.ok().and_then(|skipped| content.get(skipped..));
        let count = Read::read(&mut rest.unwrap_or_default(), buffer)?;
        self.offset += count as u64;
        self.current = Some((index, content));
        Ok(count)
    }
}

impl<R: Read> Sections<'_, R> {
    /// Skips the bytes of the stream before an offset. It lacks the blobs in between.
    fn skip_to(&mut self, offset: u64) -> io::Result<()> {
        let blob_start = self.layout.start_of(self.layout.index_of(offset));
        let mut skipped = offset - self.offset.max(blob_start);
        if self.offset < blob_start {
            let index = self.layout.index_of(self.offset);
            if self.offset > self.layout.start_of(index) {
                skipped += self.layout.start_of(index + 1) - self.offset;
            }
        }
        io::copy(&mut (&mut self.blobs).take(skipped), &mut io::sink())?;
        self.offset = offset;
        Ok(())
    }
}

impl<R: Read> Read for Sections<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.sections.pop_front() {
            None => Ok(0),
            Some(Section::Header(mut bytes)) => {
                let count = bytes.len().min(buffer.len());
                bytes.copy_to_slice(&mut buffer[..count]);
                if !bytes.is_empty() {
                    self.sections.push_front(Section::Header(bytes));
                }
                Ok(count)
            }
            Some(Section::Range(range)) => {
                self.skip_to(range.start)?;
                let count = (&mut self.blobs)
                    .take(range.end - range.start)
                    .read(buffer)?;
                self.offset += count as u64;
                if self.offset < range.end {
                    self.sections
                        .push_front(Section::Range(self.offset..range.end));
                }
                Ok(count)
            }
        }
    }
}

fn store(layer: &Layer, name: &str, value: &impl Serialize) -> Result<(), PathError> {
    let mut bytes = Vec::new();
    let version = versioned::encode(value, &mut bytes);
    bytes.push(version);
    runtime::write_atomically(&layer.file(name), &bytes, 0o600).map_err(PathError::Reader)
}

fn load<T: DeserializeOwned>(layer: &Layer, name: &str) -> Option<T> {
    let bytes = fs::read(layer.file(name)).ok()?;
    let (version, body) = bytes.split_last()?;
    versioned::decode(*version, body).ok()
}
