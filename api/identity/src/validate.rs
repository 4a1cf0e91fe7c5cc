//! Checks of settings that all providers share.

use std::path::Path;

use crate::IdentityError;
use crate::limits::{CA_FILE_BYTES_MAX, CACHE_TTL_MS_MAX, SETTING_BYTES_MAX, TIMEOUT_MS_MAX};

pub(crate) fn check_timeout(field: &'static str, ms: u64) -> Result<(), IdentityError> {
    if (1..=TIMEOUT_MS_MAX).contains(&ms) {
        return Ok(());
    }
    let reason = format!("{ms} is not between 1 and {TIMEOUT_MS_MAX}: use 10000 for most sites");
    Err(IdentityError::misconfigured(field, reason))
}

pub(crate) fn check_cache_ttl(ms: u64) -> Result<(), IdentityError> {
    if ms <= CACHE_TTL_MS_MAX {
        return Ok(());
    }
    let reason = format!("{ms} is more than {CACHE_TTL_MS_MAX}: deleted accounts would stay valid");
    Err(IdentityError::misconfigured("cache_ttl_ms", reason))
}

/// Checks that a setting is one non-empty line of at most [`SETTING_BYTES_MAX`] bytes.
pub(crate) fn check_text(field: &'static str, text: &str) -> Result<(), IdentityError> {
    if (1..=SETTING_BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control) {
        return Ok(());
    }
    let reason = format!("must be one line of 1 to {SETTING_BYTES_MAX} bytes");
    Err(IdentityError::misconfigured(field, reason))
}

/// Reads the file that `ca_file` names. Devices and pipes might never end.
pub(crate) fn read_ca_file(file: &Path) -> Result<Vec<u8>, IdentityError> {
    let read = file.metadata().and_then(|metadata| {
        if metadata.is_file() && metadata.len() <= CA_FILE_BYTES_MAX {
            std::fs::read(file).map(|pem| primitives::pem::normalize(&pem))
        } else {
            Err(std::io::Error::other("not a file of certificates"))
        }
    });
    read.map_err(|error| {
        IdentityError::misconfigured(
            "ca_file",
            format!("cannot read {}: {error}", file.display()),
        )
    })
}
