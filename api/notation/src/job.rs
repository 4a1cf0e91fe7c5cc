//! Builds a job request from options, a script with `#GO` lines, or a job file.
//!
//! Typed options take precedence over `#GO` lines and over the job file. The script in a job file
//! is sent as it is, so that the output of `goctl show --spec` submits the same job.

pub mod directive;
pub mod file;
pub mod options;
mod script_in_file;
pub mod typography;
pub mod write;

use std::path::Path;

use api_types::files::sheet::SheetFormat;
use api_types::header::IDEMPOTENCY_KEY;
use api_types::jobs::request::JobRequest;
use api_types::limits::NAME_BYTES_MAX;

use self::options::{JobOptions, LineParser};
pub use crate::client::{Client, EntriesFormat, RemoteClient};
use crate::usage_error::UsageError;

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
    typed: &JobOptions,
    directives: bool,
    client: &dyn Client,
) -> Result<JobRequest, UsageError> {
    let mut request = JobRequest::default();
    match program {
        Program::Description(description) => {
            request = *description;
            request.script = request.script.map(|script| unix_lines(script).0);
            if directives {
                script_in_file::check(&request, typed)?;
            }
        }
        Program::Argv(argv) => request.argv = argv,
        Program::Script {
            origin,
            name,
            text,
            args,
        } => {
            request.name = name;
            request.script = Some(text.clone());
            if directives {
                let lines = parse_directives(&origin, &text)?;
                check_lines(&origin, &text)?;
                let mut object = serde_json::json!(request);
                for options in lines {
                    options.merge(&mut object, client)?;
                }
                request = serde_json::from_value(object)?;
            }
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

/// How [`build_request`] reads the file with the rows or entries, if there is one.
pub fn sheet_format(
    program: &Program,
    typed: &JobOptions,
    directives: bool,
) -> Option<SheetFormat> {
    let mut lines = Vec::new();
    if directives && let Program::Script { origin, text, .. } = program {
        lines = parse_directives(origin, text).unwrap_or_default();
    }
    let mut all = lines.iter().chain([typed]).rev();
    all.find_map(JobOptions::sheet_format)
}

/// Refuses the lines of a script that are meant as options, and are not read.
fn check_lines(origin: &str, text: &str) -> Result<(), UsageError> {
    directive::check(text).map_err(|(line, mut error)| {
        error.message = format!("{origin}:{line}: {}", error.message);
        error
    })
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
    let option = match name {
        IDEMPOTENCY_KEY => Some("idempotency-key"),
        "columns" => Some("each-row"),
        "begin_delay_seconds" => Some("begin"),
        _ => options::of_field(name).map(|option| option.name),
    };
    match (option, part.strip_prefix('.')) {
        (Some(option), Some(variable)) => format!("--{option} {variable}"),
        (Some(option), None) => format!("--{option}"),
        (None, _) => field.to_owned(),
    }
}

#[cfg(test)]
mod tests;
