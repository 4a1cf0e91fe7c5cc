//! Describes a path of a volume by the sizes, times and inodes of its files.

use checksum::Sha256;
use model::AttemptId;
use model::files::fingerprint::InputsDigest;
use safepath::{Kind, Metadata};

use super::attempt_dirs::AttemptDirs;

/// That of the file beside a job directory with its [`InputsDigest`].
pub(super) const EXTENSION: &str = "read";
/// Keeps a response with long paths in its messages within one frame.
pub(crate) const TEXT_CHARS_MAX: usize = 200;

/// See [`model::files::fingerprint::Fingerprint::Found`].
#[derive(Default)]
pub(crate) struct Sum {
    /// Sums do not depend on the order in which a directory lists its entries.
    descriptions: u64,
    inodes: u64,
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
    pub(crate) fn digest(&self) -> [u8; 16] {
        (u128::from(self.descriptions) << 64 | u128::from(self.inodes)).to_be_bytes()
    }

    pub(crate) fn add(&mut self, found: &Metadata<'_>) {
        self.has_entries |= !found.path.is_empty();
        let mut hash = Sha256::default();
        hash.update(found.path);
        match found.kind {
            Kind::File => {
                hash.update(b"\0file");
                hash.update(&found.size.to_be_bytes());
                hash.update(&found.modified.0.to_be_bytes());
                hash.update(&found.modified.1.to_be_bytes());
            }
            Kind::Link => {
                hash.update(b"\0link");
                hash.update(&found.target);
            }
            _ => hash.update(b"\0"),
        }
        self.descriptions = self.descriptions.wrapping_add(as_number(hash));
        // Two samples from one archive can have the same size and time, and change their names.
        if let (Kind::File, Some(inode)) = (found.kind, found.inode) {
            let mut hash = Sha256::default();
            hash.update(found.path);
            hash.update(&inode.to_be_bytes());
            self.inodes = self.inodes.wrapping_add(as_number(hash));
        }
        self.changed_at = self.changed_at.max(found.changed_at);
        let mut parts = found.target.split(|byte| *byte == b'/');
        if found.target.starts_with(b"/") || parts.any(|part| part == b"..") {
            let path = safepath::escape(found.path);
            self.outward_link = Some(format!("{path:.TEXT_CHARS_MAX$}"));
        }
    }
}

fn as_number(hash: Sha256) -> u64 {
    u64::from_be_bytes(hash.finalize().first_chunk().copied().unwrap_or_default())
}
