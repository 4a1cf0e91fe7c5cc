//! Local paths in messages.

use std::path::Path;

use crate::error::CliError;
use crate::output::format;

pub(super) fn unreadable(path: &Path) -> impl Fn(std::io::Error) -> CliError {
    move |error| CliError::usage(format!("cannot read {}: {error}", display(path)))
}

pub(super) fn display(path: &Path) -> String {
    format::sanitize(&path.to_string_lossy())
}
