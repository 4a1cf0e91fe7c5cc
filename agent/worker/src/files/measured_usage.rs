//! Measures the disk usage of a directory tree.

use agent_core::attempt_dir::AttemptDir;
use runtime::attempt_meta::AttemptMeta;
use safepath::{PathError, Root, Usage};

/// Minimum size counted per file, one block: a file system also has a limited number of inodes.
const FILE_BYTES_MIN: u64 = 4 << 10;

/// Measured disk usage of an attempt.
#[derive(Default, Debug)]
pub(super) struct MeasuredUsage {
    pub(super) bytes: u64,
    /// Incomplete: directories are nested too deeply, or there are too many entries.
    pub(super) more: bool,
    /// Directories were modified meanwhile: renamed files may be missing, or counted twice.
    pub(super) modified: bool,
    /// Bytes that the running processes have written so far, as far as the kernel knows.
    pub(super) written: u64,
}

impl MeasuredUsage {
    pub(super) fn add(&mut self, other: &MeasuredUsage) {
        self.bytes = self.bytes.saturating_add(other.bytes);
        self.more |= other.more;
        self.modified |= other.modified;
        self.written = self.written.saturating_add(other.written);
    }

    /// An incomplete result counts as the whole limit, so that nobody can evade the limit that way.
    pub(super) fn at_least(&self, disk_limit: Option<u64>) -> u64 {
        match disk_limit {
            Some(limit) if self.more => self.bytes.max(limit),
            Some(_) | None => self.bytes,
        }
    }
}

/// Measures the directory of an attempt, without its input layer.
pub(super) fn measured(
    attempt_dir: &AttemptDir,
    meta: &AttemptMeta,
) -> Result<MeasuredUsage, PathError> {
    measured_usage(&Root::open_uncovered(&attempt_dir.dir, meta.ids()?)?)
}

/// Measures a directory tree.
pub(super) fn measured_usage(root: &Root) -> Result<MeasuredUsage, PathError> {
    // Files below the depth limit count too, unless the tree is changed meanwhile.
    let with_deep_files = |usage: Usage| match usage.complete {
        true => usage,
        false => root.usage_at_any_depth().map_or(usage, |all| Usage {
            complete: false,
            ..all
        }),
    };
    match root.usage().map(with_deep_files) {
        Ok(usage) => {
            let min = (usage.files + usage.directories).saturating_mul(FILE_BYTES_MIN);
            Ok(MeasuredUsage {
                bytes: usage.bytes.max(min),
                more: !usage.complete,
                modified: usage.modified,
                written: 0,
            })
        }
        Err(PathError::TooMany { limit, .. }) => Ok(MeasuredUsage {
            bytes: limit.saturating_mul(FILE_BYTES_MIN),
            more: true,
            ..MeasuredUsage::default()
        }),
        Err(error) => Err(error),
    }
}
