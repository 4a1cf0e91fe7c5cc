//! Errors in options, `#GO` lines and job files.

mod slurm;

use clap::error::{ContextKind, ContextValue};

/// What is wrong with something that a user has written, and how to fix it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UsageError {
    /// Message, in one line.
    pub message: String,
    /// How to fix the error.
    pub hint: Option<String>,
    /// The invalid option or field.
    pub field: Option<String>,
}

impl UsageError {
    /// Creates an error without a hint.
    pub fn new(message: impl Into<String>) -> UsageError {
        UsageError {
            message: message.into(),
            hint: None,
            field: None,
        }
    }

    /// Adds a hint.
    pub fn hint(mut self, hint: impl Into<String>) -> UsageError {
        self.hint = Some(hint.into());
        self
    }

    /// Adds the name of the invalid option or field.
    pub fn field(mut self, field: impl Into<String>) -> UsageError {
        self.field = Some(field.into());
        self
    }
}

impl From<serde_json::Error> for UsageError {
    fn from(error: serde_json::Error) -> UsageError {
        UsageError::new(error.to_string())
    }
}

impl From<&clap::Error> for UsageError {
    fn from(error: &clap::Error) -> UsageError {
        let text = error.render().to_string();
        let mut lines = text.lines();
        let first = lines.next().unwrap_or_default();
        let mut message = first.strip_prefix("error: ").unwrap_or(first).to_owned();
        let mut hint = None;
        for line in lines {
            let line = line.trim();
            if let Some(tip) = line.strip_prefix("tip: ") {
                // clap lists the most likely suggestion first.
                hint.get_or_insert_with(|| tip.to_owned());
            } else if line.starts_with("[possible values:") {
                hint = Some(line.trim_matches(['[', ']']).to_owned());
            } else if line.starts_with("Usage:") {
                break;
            } else if !line.is_empty() && message.ends_with(':') {
                message = format!("{message} {line}");
            }
        }
        UsageError {
            message,
            hint: slurm_hint(error).map(String::from).or(hint),
            field: invalid_option(error),
        }
    }
}

/// The hint for an error that comes from writing an option as for `sbatch`.
pub fn slurm_hint(error: &clap::Error) -> Option<&'static str> {
    let option = invalid_option(error)?;
    slurm::hint(error.kind(), &option, &error.render().to_string())
}

fn invalid_option(error: &clap::Error) -> Option<String> {
    let plain = |name: &String| {
        let arg = name.split([' ', '=', '|']).next().unwrap_or_default();
        arg.trim_matches(['<', '>', '[', ']', '.']).to_owned()
    };
    match error.get(ContextKind::InvalidArg) {
        Some(ContextValue::String(name)) => Some(plain(name)),
        Some(ContextValue::Strings(names)) => names.first().map(plain),
        // clap's kinds of context are non-exhaustive.
        Some(_) | None => None,
    }
}
