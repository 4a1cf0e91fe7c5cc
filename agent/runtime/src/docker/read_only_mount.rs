//! The files that the agent provides to a container.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use agent_core::runtime_error::RuntimeError;

use crate::shim::{MOUNT_POINT, io_error};

/// A read-only bind mount of a file or directory that the agent provides.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ReadOnlyMount {
    pub(super) source: PathBuf,
    pub(super) target: &'static str,
}

impl ReadOnlyMount {
    /// The mount of a directory with the executable of the shim.
    pub(super) fn of_shim(source: PathBuf) -> ReadOnlyMount {
        let target = MOUNT_POINT;
        ReadOnlyMount { source, target }
    }

    /// Writes the file `source`, and returns its mount. Blocking.
    pub(super) fn of_text(
        source: PathBuf,
        target: &'static str,
        text: &str,
    ) -> Result<ReadOnlyMount, RuntimeError> {
        fs::write(&source, text)
            .and_then(|()| fs::set_permissions(&source, Permissions::from_mode(0o644)))
            .map_err(|error| io_error(&source, error))?;
        Ok(ReadOnlyMount { source, target })
    }
}
