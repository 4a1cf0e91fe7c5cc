//! What options can read on the user's computer: variables, files and the time zone.

use std::path::Path;

use jiff::tz::TimeZone;

use crate::sheet::{Sheet, SheetOptions};
use crate::usage_error::UsageError;

/// The computer of the user, which some options refer to. They can reach nothing else.
pub trait Client {
    /// The value of an environment variable, for `--env NAME`.
    ///
    /// # Errors
    /// Returns an error if it is not available.
    fn variable(&self, name: &str) -> Result<String, UsageError>;

    /// The entries of an array in a file.
    ///
    /// # Errors
    /// Returns an error if the file is not available or has no entries.
    fn entries(&self, path: &Path, format: EntriesFormat) -> Result<Vec<String>, UsageError>;

    /// The sample sheet in a file.
    ///
    /// # Errors
    /// Returns an error if the file is not available or not a valid sheet.
    fn sheet(&self, _path: &Path, _options: &SheetOptions) -> Result<Sheet, UsageError> {
        let message = "--each-row: only goctl can read a file of your computer";
        let hint = "remove the option, and attach the sheet to the form";
        Err(UsageError::new(message).field("--each-row").hint(hint))
    }

    /// The text of a small file. The hint is for a file that is too large or not text.
    ///
    /// # Errors
    /// Returns an error if the file is not available.
    fn read(&self, _path: &Path, _hint: &str) -> Result<String, UsageError> {
        Err(UsageError::new(
            "only goctl can read a file of your computer",
        ))
    }

    /// The time zone of times without an offset.
    ///
    /// # Errors
    /// Returns an error if the client has named a time zone that does not exist.
    fn time_zone(&self) -> Result<TimeZone, UsageError>;

    /// Tells the user of a probable mistake.
    fn warn(&self, _message: &str) {}
}

/// A client of which only the time zone is known, such as a browser. Options that need its files or
/// variables are rejected.
pub struct RemoteClient(pub TimeZone);

impl Client for RemoteClient {
    fn variable(&self, name: &str) -> Result<String, UsageError> {
        let message = format!("--env {name}: only goctl can copy a variable of your computer");
        let hint = format!("use {name}=VALUE");
        Err(UsageError::new(message).field("--env").hint(hint))
    }

    fn entries(&self, _: &Path, format: EntriesFormat) -> Result<Vec<String>, UsageError> {
        let option = format.option();
        let message = format!("{option}: only goctl can read a file of your computer");
        let hint = "remove the option, and list the entries in the form";
        Err(UsageError::new(message).field(option).hint(hint))
    }

    fn time_zone(&self) -> Result<TimeZone, UsageError> {
        Ok(self.0.clone())
    }
}

/// The format of a file with the entries of an array.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EntriesFormat {
    /// One entry on each line that is not blank.
    Lines,
    /// A JSON array.
    Json,
}

impl EntriesFormat {
    /// The option that names such a file.
    pub fn option(self) -> &'static str {
        match self {
            EntriesFormat::Lines => "--each-line",
            EntriesFormat::Json => "--from-json",
        }
    }
}
