//! Describes a path of a volume: a small one by its bytes, and any other by its stamps.

use std::collections::HashMap;
use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use checksum::Sha256;
use model::AttemptId;
use model::files::fingerprint::{self, InputsDigest};
use safepath::{Kind, Metadata, PathError, Survey};

use super::attempt_dirs::AttemptDirs;

/// That of the file beside a job directory with its [`InputsDigest`].
pub(super) const EXTENSION: &str = "read";
/// Keeps a response with long paths in its messages within one frame.
pub(crate) const TEXT_CHARS_MAX: usize = 200;
/// A path up to this size is read. That takes about as long as finding it on a file server.
const READ_BYTES_MAX: u64 = 256 << 10;
/// What each entry of a folder counts besides its content.
const ENTRY_BYTES: u64 = 4 << 10;
/// A file can be written again without a new ctime for at most so long.
pub(super) const TICK: Duration = Duration::from_secs(2);
/// The entries of [`CONTENTS`]. Beyond these, it begins anew.
const CONTENTS_MAX: usize = 900_000;

/// [`Sum::bytes`] of the paths that were read, by the user who may read them and [`Sum::state`].
static CONTENTS: LazyLock<Mutex<HashMap<(u32, State), u64>>> = LazyLock::new(Mutex::default);

/// Differs on this node after each change of a path.
type State = [u64; 2];

/// See [`fingerprint::Fingerprint::Found`]. Sums do not depend on the order in which a directory
/// lists its entries.
#[derive(Default)]
pub(crate) struct Sum {
    names: u64,
    times: u64,
    stamps: u64,
    devices: u64,
    /// Of the content of all files, if they were read.
    bytes: Option<u64>,
    size: u64,
    /// True if `bytes` may change although [`Sum::state`] stays.
    is_volatile: bool,
    pub(crate) changed_at: i64,
    pub(crate) has_entries: bool,
    pub(crate) outward_link: Option<String>,
}

impl AttemptDirs {
    /// Stores what an attempt has read, for a restart of the daemon. No attempt survives a reboot,
    /// so this needs no sync. Blocks.
    pub(crate) fn record_read(
        &self,
        attempt: AttemptId,
        read: InputsDigest,
    ) -> std::io::Result<()> {
        let path = self.local_dir(attempt).with_extension(EXTENSION);
        std::fs::write(path, serde_json::to_vec(&read)?)
    }

    /// `None` if it has read nothing, or has begun under an earlier release. Blocks.
    pub(crate) fn read_by(&self, attempt: AttemptId) -> Option<InputsDigest> {
        let stored = std::fs::read(self.local_dir(attempt).with_extension(EXTENSION));
        serde_json::from_slice(&stored.ok()?).ok()
    }
}

impl Sum {
    /// Describes a path. Reads a small one, unless it is as when it was last read.
    pub(crate) fn of(survey: &mut Survey<'_>, path: &str) -> Result<Sum, PathError> {
        let mut sum = Sum::unread(survey, path)?;
        if sum.size > READ_BYTES_MAX {
            return Ok(sum);
        }
        let contents = || CONTENTS.lock().unwrap_or_else(PoisonError::into_inner);
        sum.bytes = contents().get(&(survey.uid(), sum.state())).copied();
        if sum.bytes.is_some() {
            return Ok(sum);
        }
        let began = SystemTime::now();
        let reading = Sum {
            bytes: Some(0),
            ..Sum::default()
        };
        let sum = reading.with_all(survey, path)?;
        if let Some(bytes) = sum.bytes.filter(|_| sum.is_settled(began)) {
            let mut contents = contents();
            if contents.len() == CONTENTS_MAX {
                contents.clear();
            }
            contents.insert((survey.uid(), sum.state()), bytes);
        }
        Ok(sum)
    }

    /// Describes a path without its content.
    pub(crate) fn unread(survey: &mut Survey<'_>, path: &str) -> Result<Sum, PathError> {
        Sum::default().with_all(survey, path)
    }

    pub(crate) fn digest(&self) -> [u8; 16] {
        match self.bytes {
            Some(bytes) => fingerprint::digest(self.names.wrapping_add(bytes), self.times, None),
            None => fingerprint::digest(self.names, self.times, Some(self.stamps)),
        }
    }

    fn state(&self) -> State {
        [self.names ^ self.times, self.stamps ^ self.devices]
    }

    /// True if each change after this time gives it another [`Sum::state`].
    fn is_settled(&self, time: SystemTime) -> bool {
        let changed_at = Duration::from_nanos(self.changed_at.unsigned_abs());
        !self.is_volatile && SystemTime::UNIX_EPOCH + changed_at + TICK < time
    }

    fn with_all(mut self, survey: &mut Survey<'_>, path: &str) -> Result<Sum, PathError> {
        survey.visit(path, |found| self.add(found))?;
        Ok(self)
    }

    fn add(&mut self, found: &Metadata<'_>) -> Result<(), PathError> {
        if !found.path.is_empty() {
            self.has_entries = true;
            self.size = self.size.saturating_add(ENTRY_BYTES);
        }
        self.changed_at = self.changed_at.max(found.changed_at);
        self.is_volatile |= !found.has_stamps;
        match found.kind {
            Kind::File => return self.add_file(found),
            Kind::Link => add_hash(&mut self.names, found, &[b"link", &found.target]),
            Kind::Directory | Kind::Other => add_hash(&mut self.names, found, &[]),
        }
        let mut parts = found.target.split(|byte| *byte == b'/');
        if found.target.starts_with(b"/") || parts.any(|part| part == b"..") {
            let path = safepath::escape(found.path);
            self.outward_link = Some(format!("{path:.TEXT_CHARS_MAX$}"));
        }
        Ok(())
    }

    fn add_file(&mut self, found: &Metadata<'_>) -> Result<(), PathError> {
        add_hash(
            &mut self.names,
            found,
            &[b"file", &found.size.to_be_bytes()],
        );
        let time = [found.modified.0, found.modified.1].map(i128::to_be_bytes);
        add_hash(
            &mut self.times,
            found,
            &[time.as_flattened(), &[found.is_executable.into()]],
        );
        // Two samples from one archive can have the same size, time and ctime.
        let stamp = [found.inode.to_be_bytes(), found.changed_at.to_be_bytes()];
        add_hash(&mut self.stamps, found, &[stamp.as_flattened()]);
        self.devices = self.devices.wrapping_add(found.device);
        self.size = self.size.saturating_add(found.size);
        if let Some(mut bytes) = self.bytes.take()
            && self.size <= READ_BYTES_MAX
        {
            match found.read()? {
                Some(content) => add_hash(&mut bytes, found, &[b"bytes", &content]),
                None => {
                    // A job of root may read it, and the user may get the right without a ctime.
                    add_hash(&mut bytes, found, &[b"stamp", stamp.as_flattened()]);
                    self.is_volatile = true;
                }
            }
            self.bytes = Some(bytes);
        }
        Ok(())
    }
}

/// The `folder` of [`fingerprint::Fingerprint::Found`].
pub(crate) fn output_folder(survey: &mut Survey<'_>, path: &str) -> Option<u64> {
    let inode = survey.inode_above(path)?;
    let folder = path.rsplit_once('/').map_or("", |(folder, _)| folder);
    Some(hash_of(folder.as_bytes(), &[&inode.to_be_bytes()]))
}

/// Adds the hash of some facts of an entry to a sum.
fn add_hash(sum: &mut u64, entry: &Metadata<'_>, facts: &[&[u8]]) {
    *sum = sum.wrapping_add(hash_of(entry.path, facts));
}

fn hash_of(path: &[u8], facts: &[&[u8]]) -> u64 {
    let mut hash = Sha256::default();
    hash.update(path);
    hash.update(b"\0");
    for fact in facts {
        hash.update(fact);
    }
    u64::from_be_bytes(hash.finalize().first_chunk().copied().unwrap_or_default())
}
