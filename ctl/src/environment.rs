//! The process environment: variables and terminals, read once at startup.

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::num::NonZeroU8;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use jiff::tz::TimeZone;
use notation::job::{Client, EntriesFormat};
use notation::sheet::{Sheet, SheetOptions};
use notation::usage_error::UsageError;

use crate::limits::{CONFIG_BYTES_MAX, EXIT_CLI_ERROR};
use crate::{entries, text};

/// The process environment.
#[derive(Clone, Debug, Default)]
pub struct Environment {
    /// Environment variables with valid UTF-8.
    pub variables: BTreeMap<String, String>,
    /// Standard input is a terminal.
    pub stdin_tty: bool,
    /// Standard output is a terminal.
    pub stdout_tty: bool,
    /// Standard error is a terminal.
    pub stderr_tty: bool,
    /// Width of the terminal in columns, if there is one.
    pub width: Option<usize>,
    /// The process runs as root.
    pub is_root: bool,
    /// `--quiet`: options do not describe the files that they read.
    pub quiet: bool,
    /// The files from which options have read rows or entries.
    pub sheets: Arc<Mutex<Vec<PathBuf>>>,
}

impl Environment {
    /// Reads the environment of this process.
    pub fn from_process() -> Environment {
        let text = |(name, value): (std::ffi::OsString, std::ffi::OsString)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        };
        Environment {
            variables: std::env::vars_os().filter_map(text).collect(),
            stdin_tty: std::io::stdin().is_terminal(),
            stdout_tty: std::io::stdout().is_terminal(),
            stderr_tty: std::io::stderr().is_terminal(),
            width: terminal_size::terminal_size().map(|(width, _)| usize::from(width.0)),
            is_root: is_root(),
            quiet: false,
            sheets: Arc::default(),
        }
    }

    /// See [`Environment::sheets`].
    pub fn read_sheets(&self) -> Vec<PathBuf> {
        self.lock_sheets().clone()
    }

    fn lock_sheets(&self) -> MutexGuard<'_, Vec<PathBuf>> {
        self.sheets.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a variable that is set and not empty, trimmed: values read from files often end with
    /// a newline.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.variables
            .get(name)
            .map(|value| value.trim())
            .filter(|value| !value.is_empty())
    }

    /// Returns the name of the user who runs this process.
    pub fn user(&self) -> Option<&str> {
        // `USER` is not set in containers and cron jobs; `LOGNAME` often is.
        let name = self.get("USER").or_else(|| self.get("LOGNAME"));
        name.or(self.is_root.then_some("root"))
    }

    /// Returns the exit code for a failure of goctl or the cluster in commands that otherwise exit
    /// with the exit code of a job: `GOCTL_EXIT_ERROR`, if it is a number from 1 to 255.
    pub fn cli_error_code(&self) -> u8 {
        let configured = self.get("GOCTL_EXIT_ERROR");
        let configured = configured.and_then(|text| text.parse::<NonZeroU8>().ok());
        configured.map_or(EXIT_CLI_ERROR, NonZeroU8::get)
    }
}

impl Client for Environment {
    fn variable(&self, name: &str) -> Result<String, UsageError> {
        self.variables.get(name).cloned().ok_or_else(|| {
            UsageError::new(format!("--env {name}: {name} is not set"))
                .field("--env")
                .hint(format!("use --env {name}=VALUE"))
        })
    }

    fn entries(&self, path: &Path, format: EntriesFormat) -> Result<Vec<String>, UsageError> {
        self.lock_sheets().push(path.into());
        entries::read(path, format).map_err(UsageError::from)
    }

    fn sheet(&self, path: &Path, options: &SheetOptions) -> Result<Sheet, UsageError> {
        self.lock_sheets().push(path.into());
        Ok(entries::read_sheet(path, options, self.quiet)?)
    }

    fn read(&self, path: &Path, hint: &str) -> Result<String, UsageError> {
        Ok(text::read_limited(
            path,
            CONFIG_BYTES_MAX,
            hint,
            &mut std::io::stdin(),
        )?)
    }

    fn warn(&self, message: &str) {
        crate::output::warn_once(message);
    }

    fn time_zone(&self) -> Result<TimeZone, UsageError> {
        match self.get("TZ") {
            None => Ok(TimeZone::system()),
            Some(name) => TimeZone::try_system().map_err(|_| {
                UsageError::new(format!("TZ={name} is not a time zone"))
                    .hint("set TZ to a name such as Europe/Paris, or give the time an offset")
            }),
        }
    }
}

/// True if the Python package has started this process, and reads its messages.
pub fn is_for_python() -> bool {
    std::env::var_os("GOCTL_FOR_PYTHON").is_some()
}

#[cfg(unix)]
fn is_root() -> bool {
    use std::os::unix::fs::MetadataExt;
    std::fs::metadata("/proc/self").is_ok_and(|process| process.uid() == 0)
}

#[cfg(not(unix))]
fn is_root() -> bool {
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn root_needs_no_variable_for_its_name() {
        let mut environment = Environment::default();
        assert_eq!(environment.user(), None);
        environment.is_root = true;
        assert_eq!(environment.user(), Some("root"));
        environment.variables.insert("USER".into(), "ada".into());
        assert_eq!(environment.user(), Some("ada"));
    }

    #[test]
    fn only_a_failure_can_be_the_exit_code_of_an_error() {
        for (text, code) in [("99", 99), ("0", 125), ("256", 125), ("x", 125)] {
            let mut environment = Environment::default();
            let variable = "GOCTL_EXIT_ERROR".into();
            environment.variables.insert(variable, text.into());
            assert_eq!(environment.cli_error_code(), code, "{text}");
        }
    }
}
