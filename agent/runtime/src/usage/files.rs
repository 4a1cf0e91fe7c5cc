//! Reads the files of cgroups.
//!
//! A missing cgroup directory is [`UsageError::Gone`]. A missing file in an existing directory
//! means that the kernel does not provide the value.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use shim::memory_stat::key;

use super::OpenFiles;

/// Why usage cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum UsageError {
    /// The cgroup or the process does not exist.
    #[error("no such cgroup: {path}")]
    Gone {
        /// Path of the cgroup, or of the process's `cgroup` file.
        path: PathBuf,
    },
    /// The kernel lacks this controller.
    #[error("the kernel has no `{controller}` cgroup controller")]
    Missing {
        /// Name of the controller.
        controller: &'static str,
    },
    /// A file of the cgroup cannot be read or parsed.
    #[error("{path}: {reason}")]
    File {
        /// The file.
        path: PathBuf,
        /// The I/O or parser error.
        reason: String,
    },
}

/// Fails if the cgroup's directory does not exist.
pub(super) fn check_exists(dir: &Path) -> Result<(), UsageError> {
    if dir.is_dir() {
        Ok(())
    } else {
        Err(UsageError::Gone {
            path: dir.to_path_buf(),
        })
    }
}

impl OpenFiles {
    /// Reads a file; `None` if the kernel does not provide it.
    pub(crate) fn text(&self, path: &Path) -> Result<Option<String>, UsageError> {
        match self.read(path) {
            Ok(text) => Ok(Some(text)),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                check_exists(path.parent().unwrap_or(path))?;
                Ok(None)
            }
            // The error of reading an open file whose cgroup was deleted.
            Err(error) if error.raw_os_error() == Some(nix::libc::ENODEV) => {
                Err(UsageError::Gone {
                    path: path.to_path_buf(),
                })
            }
            Err(error) => Err(UsageError::File {
                path: path.to_path_buf(),
                reason: error.to_string(),
            }),
        }
    }

    /// Reads a file with one number; `None` if it is missing or contains `max`.
    pub(crate) fn number(&self, path: &Path) -> Result<Option<u64>, UsageError> {
        Ok(self.text(path)?.and_then(|text| text.trim().parse().ok()))
    }

    /// Reads a file with one number that every cgroup has.
    pub(super) fn required_number(&self, path: &Path) -> Result<u64, UsageError> {
        self.number(path)?.ok_or_else(|| UsageError::File {
            path: path.to_path_buf(),
            reason: "the file is missing or contains no number".into(),
        })
    }

    /// Reads the value of `name` from a file with lines of `key value`.
    pub(super) fn read_value(&self, path: &Path, name: &str) -> Result<u64, UsageError> {
        let file_error = |reason: String| UsageError::File {
            path: path.to_path_buf(),
            reason,
        };
        let text = self
            .text(path)?
            .ok_or_else(|| file_error("no such file".into()))?;
        key(&text, name).ok_or_else(|| file_error(format!("`{name}` is missing")))
    }

    /// Bytes read and written from `io.stat` of v2, which has `8:0 rbytes=1 wbytes=2 …` per device.
    pub(super) fn io_stat(&self, path: &Path) -> Result<(u64, u64), UsageError> {
        let Some(text) = self.text(path)? else {
            return Ok((0, 0));
        };
        let sum = |name: &str| {
            let words = text
                .split_whitespace()
                .filter_map(|word| word.split_once('='));
            let bytes = words.filter(|(key, _)| *key == name);
            bytes
                .filter_map(|(_, bytes)| bytes.parse::<u64>().ok())
                .sum()
        };
        Ok((sum("rbytes"), sum("wbytes")))
    }

    /// Bytes read and written with v1, from lines of `8:0 Read 1` per device and operation. Uses
    /// the throttling layer's files, because the I/O scheduler's are empty with most schedulers.
    pub(crate) fn service_bytes(&self, dir: &Path) -> Result<(u64, u64), UsageError> {
        let name = "blkio.throttle.io_service_bytes_recursive";
        let fallback_name = "blkio.throttle.io_service_bytes";
        let text = match self.text(&dir.join(name))? {
            Some(text) => text,
            None => self.text(&dir.join(fallback_name))?.unwrap_or_default(),
        };
        let sum = |kind: &str| {
            let lines = text
                .lines()
                .map(|line| line.split_whitespace().collect::<Vec<_>>());
            let bytes = lines.filter_map(|words| match words[..] {
                [_, operation, bytes] if operation == kind => bytes.parse::<u64>().ok(),
                _ => None,
            });
            bytes.sum()
        };
        Ok((sum("Read"), sum("Write")))
    }
}
