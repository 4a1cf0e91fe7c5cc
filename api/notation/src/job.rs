//! Builds a job request from options, a script with `#GO` lines, or a job file.
//!
//! Typed options take precedence over `#GO` lines and over the job file. The script in a job file
//! is sent as it is, so that the output of `goctl show --spec` submits the same job.

pub mod directive;
pub mod file;
pub mod options;
pub mod typography;
pub mod write;

use std::path::Path;

use api_types::header::IDEMPOTENCY_KEY;
use api_types::jobs::request::JobRequest;
use api_types::limits::NAME_BYTES_MAX;
use clap::CommandFactory;
use jiff::tz::TimeZone;

use self::options::{DirectiveLine, JobOptions, LineParser};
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

    /// The time zone of times without an offset.
    fn time_zone(&self) -> TimeZone;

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

    fn time_zone(&self) -> TimeZone {
        self.0.clone()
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

/// The program of a job.
#[derive(Clone, PartialEq, Debug)]
pub enum Program {
    /// A script and its arguments.
    Script {
        /// Name in error messages.
        origin: String,
        /// Job name derived from the file name, if possible.
        name: Option<String>,
        /// Text of the script.
        text: String,
        /// Arguments of the script.
        args: Vec<String>,
    },
    /// Program and arguments; empty for the default command of the image.
    Argv(Vec<String>),
    /// A complete job request from a job file.
    Description(Box<JobRequest>),
}

/// Builds the job request.
///
/// # Errors
/// Returns an error if a directive is invalid, or `client` lacks what an option refers to.
pub fn build_request(
    program: Program,
    typed: JobOptions,
    directives: bool,
    client: &dyn Client,
) -> Result<JobRequest, UsageError> {
    let mut request = JobRequest::default();
    match program {
        Program::Description(description) => {
            request = *description;
            request.script = request.script.map(|script| unix_lines(script).0);
        }
        Program::Argv(argv) => request.argv = argv,
        Program::Script {
            origin,
            name,
            text,
            args,
        } => {
            request.name = name;
            if directives {
                for options in parse_directives(&origin, &text)? {
                    options.apply(&mut request, client)?;
                }
            }
            request.script = Some(text);
            request.args = args;
        }
    }
    if request.script.is_some() && !request.argv.is_empty() {
        return Err(
            UsageError::new("the job file contains both a script and an argv")
                .field("argv")
                .hint("remove one of them"),
        );
    }
    typed.apply(&mut request, client)?;
    Ok(request)
}

/// Parses the `#GO` lines of a script.
fn parse_directives(origin: &str, text: &str) -> Result<Vec<JobOptions>, UsageError> {
    let lines = directive::parse(text).map_err(|(line, what)| {
        UsageError::new(format!("{origin}:{line}: {what}"))
            .field("#GO")
            .hint("use the options of goctl submit, or remove the line")
    })?;
    let mut parser = LineParser::default();
    let options = lines.into_iter().map(|line| {
        parser.parse(&line.words).map_err(|mut error| {
            error.message = format!("{origin}:{}: {}", line.line, error.message);
            let hint = "only job options are allowed here: see goctl help submit";
            if let Some(found) = typography::suspect(&line.words.join(" ")) {
                error.hint = Some(format!("the line has {found}"));
            }
            error.hint.get_or_insert_with(|| hint.into());
            error
        })
    });
    options.collect()
}

/// The default name of a job with this script file; `None` if it is not a valid name.
pub fn name_of_script(path: &Path) -> Option<String> {
    let stem = path.file_stem()?.to_str()?;
    let is_name = stem != "-" && stem.len() <= NAME_BYTES_MAX && !stem.contains(char::is_control);
    is_name.then(|| stem.into())
}

/// Converts the line endings of Windows (CRLF) and old Macs (CR) to Unix ones. Returns true if
/// the text had them.
///
/// Only the first line is checked: a script whose first line ends with a carriage return cannot
/// start. Carriage returns in other scripts are data.
pub fn unix_lines(text: String) -> (String, bool) {
    let first = text.split('\n').next().unwrap_or_default();
    if first.ends_with('\r') && text.contains('\n') {
        (text.replace("\r\n", "\n"), true)
    } else if first.contains('\r') && !text.trim_end().contains('\n') && text.starts_with('#') {
        (text.replace('\r', "\n"), true)
    } else {
        (text, false)
    }
}

/// The option that sets a field of a job request, or the field itself if there is none.
pub fn option_of(field: &str) -> String {
    if field == "terminal.detach_timeout_seconds" {
        return "--detach-timeout".into();
    }
    let (name, part) = field.split_at(field.find(['.', '[']).unwrap_or(field.len()));
    let line = DirectiveLine::command();
    let mut options = line.get_arguments();
    let option = match name {
        IDEMPOTENCY_KEY => Some("idempotency-key"),
        "begin_delay_seconds" => Some("begin"),
        _ => {
            let option = options.find(|option| option.get_id().as_str() == name);
            option.and_then(|option| option.get_long())
        }
    };
    match (option, part.strip_prefix('.')) {
        (Some(option), Some(variable)) => format!("--{option} {variable}"),
        (Some(option), None) => format!("--{option}"),
        (None, _) => field.to_owned(),
    }
}

#[cfg(test)]
mod tests;
