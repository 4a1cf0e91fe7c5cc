//! Builds the request for a job from the arguments of `submit` and `run`.
//!
//! [`load_program`] loads scripts and job files; [`build_request`] is pure. Options on the command
//! line take precedence over `#GO` lines and over the job file. The script in a job file is
//! sent as it is, so that the output of `show --spec` submits the same job.

use std::io::Read;
use std::path::Path;

use api_types::header::IDEMPOTENCY_KEY;
use api_types::job_request::JobRequest;
use clap::{CommandFactory, Parser};
use serde::de::DeserializeOwned;

use crate::args::explain;
use crate::args::job::{DirectiveLine, JobArgs, JobOptions};
use crate::directive;
use crate::environment::Environment;
use crate::error::CliError;
use crate::limits::{JOB_FILE_BYTES_MAX, SCRIPT_BYTES_MAX};
use crate::text;

/// Hint for a file that is neither a script nor a job file.
const INPUT_HINT: &str =
    "put data and programs into the image or a volume, and the name of a program after --";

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

/// Loads the program. Appends `warnings` about probable mistakes.
///
/// # Errors
/// Returns a usage error if no program is given, or a file cannot be read.
pub fn load_program(
    job: &JobArgs,
    stdin: &mut dyn Read,
    warnings: &mut Vec<String>,
) -> Result<Program, CliError> {
    if job.tty {
        return Err(CliError::usage(
            "-t is not supported: a batch job has no terminal and no input",
        )
        .field("--tty")
        .hint("use goctl shell, or omit -it (for a time limit use --time)"));
    }
    if let Some(line) = &job.wrap {
        if line.trim().is_empty() {
            return Err(CliError::usage("--wrap is empty")
                .field("--wrap")
                .hint("use --wrap LINE"));
        }
        let text = format!("#!/bin/sh\n{line}\n");
        let origin = "--wrap".into();
        return Ok(Program::Script {
            origin,
            name: None,
            text,
            args: Vec::new(),
        });
    }
    if let Some(path) = job_file(job)? {
        let request = read_job_file(path, stdin).map_err(|error| error.field("--file"))?;
        return Ok(Program::Description(Box::new(request)));
    }
    match &job.argv[..] {
        [path, args @ ..] if !job.is_command => {
            let program = load_script(path, args, !job.no_directives, stdin, warnings)?;
            warnings.extend(misplaced(path, args));
            Ok(program)
        }
        [] if job.options.image.is_none() => {
            let hint = "use a script, a command after --, --wrap LINE or --file FILE";
            Err(CliError::usage("nothing to run").field("SCRIPT").hint(hint))
        }
        command => Ok(Program::Argv(command.to_vec())),
    }
}

/// Loads a script. Appends `warnings` about probable mistakes, also in `#GO` lines if `directives`
/// is set.
///
/// # Errors
/// Returns a usage error if the script cannot be read or is empty.
pub fn load_script(
    path: &str,
    args: &[String],
    directives: bool,
    stdin: &mut dyn Read,
    warnings: &mut Vec<String>,
) -> Result<Program, CliError> {
    let (text, origin) = script(path, args, stdin, warnings)?;
    if directives {
        let ignored = directive::ignored_directives(&text).into_iter();
        warnings.extend(ignored.map(|(line, what)| format!("{origin}:{line}: {what}")));
    }
    let stem = Path::new(path).file_stem().and_then(|stem| stem.to_str());
    Ok(Program::Script {
        origin,
        name: stem.filter(|stem| is_name(stem)).map(str::to_owned),
        text,
        args: args.to_vec(),
    })
}

/// Returns the job file: the value of `--file`, or a script argument with the extension of a job
/// file.
///
/// # Errors
/// Returns a usage error if arguments follow the job file.
pub fn job_file(job: &JobArgs) -> Result<Option<&Path>, CliError> {
    let (path, args) = match (&job.file, &job.argv[..]) {
        (Some(path), _) => return Ok(Some(path)),
        (None, [path, args @ ..]) if !job.is_command => (Path::new(path), args),
        (None, _) => return Ok(None),
    };
    let suffix = path.extension().and_then(|suffix| suffix.to_str());
    if !matches!(suffix, Some("toml" | "yaml" | "yml" | "json")) {
        return Ok(None);
    }
    if args.is_empty() {
        return Ok(Some(path));
    }
    let message = format!(
        "{} is a job file, which accepts no arguments",
        path.display()
    );
    Err(CliError::usage(message)
        .field("SCRIPT")
        .hint("set them in the job file as args"))
}

/// True if the file name of a script, without its extension, is a valid job name.
fn is_name(stem: &str) -> bool {
    stem != "-" && stem.len() <= 128 && !stem.contains(char::is_control)
}

/// Reads a script; also returns its name for error messages.
fn script(
    path: &str,
    args: &[String],
    stdin: &mut dyn Read,
    warnings: &mut Vec<String>,
) -> Result<(String, String), CliError> {
    let origin = text::display_name(Path::new(path));
    let text = text::read_limited(Path::new(path), SCRIPT_BYTES_MAX, INPUT_HINT, stdin);
    let text = text.map_err(|error| {
        let error = error.field("SCRIPT");
        if Path::new(path).exists() || path == "-" {
            return error;
        }
        let join = |words: &[String]| {
            let words = words.iter().map(String::as_str);
            shlex::try_join(words).unwrap_or_else(|_| "…".into())
        };
        if path.contains(':') {
            let command = join(args);
            let hint = format!("use --image for an image: --image {path} -- {command}");
            return error.hint(hint);
        }
        if path.contains(['.', '/']) {
            return error.hint("is the script in another directory?");
        }
        let line = join(&[&[path.to_owned()], args].concat());
        error.hint(format!("to run a command, put it after --: -- {line}"))
    })?;
    if text.trim().is_empty() {
        return Err(CliError::usage(format!("{path} is empty")).field("SCRIPT"));
    }
    let (text, was_windows) = text::unix_lines(text);
    if was_windows {
        warnings.push(format!(
            "{origin} has Windows line endings (CRLF): converted to Unix ones"
        ));
    }
    Ok((text, origin))
}

/// Returns a warning if a job option follows the script, where it is an argument of the script.
fn misplaced(path: &str, args: &[String]) -> Option<String> {
    let line = DirectiveLine::command();
    let is_ours = |word: &&String| {
        let name = word.strip_prefix("--").map(|name| name.split('=').next());
        name.flatten().is_some_and(|name| {
            let mut options = line.get_arguments();
            options.any(|option| option.get_long() == Some(name))
        })
    };
    let found = args.iter().find(is_ours)?;
    Some(format!(
        "{found} follows {path} and is passed to the script: put options of goctl before it"
    ))
}

/// Reads a file with one job or with a batch of jobs.
///
/// # Errors
/// Returns a usage error if the file cannot be read or is invalid.
pub fn read_job_file<T: DeserializeOwned>(
    path: &Path,
    stdin: &mut dyn Read,
) -> Result<T, CliError> {
    let text = text::read_limited(path, JOB_FILE_BYTES_MAX, INPUT_HINT, stdin)?;
    description(path, &text)
}

/// Parses a job file.
fn description<T: DeserializeOwned>(path: &Path, text: &str) -> Result<T, CliError> {
    let name = path.display();
    let invalid = |what: String| {
        CliError::usage(format!("{name}: {what}"))
            .hint("to get a template, run `goctl submit --dry-run …` or `goctl show --spec JOB`")
    };
    match path.extension().and_then(|extension| extension.to_str()) {
        Some("toml") => toml::from_str(text).map_err(|error| {
            let start = error.span().map_or(0, |span| span.start);
            let line = text[..start].matches('\n').count() + 1;
            invalid(format!("line {line}: {}", error.message()))
        }),
        Some("json") => serde_json::from_str(text).map_err(|error| invalid(error.to_string())),
        Some("yaml" | "yml") => yaml(text).map_err(invalid),
        // Standard input. JSON is valid YAML.
        None if path == Path::new("-") => yaml(text).map_err(invalid),
        Some(_) | None => Err(CliError::usage(format!("{name}: unknown file type"))
            .hint("use the extension .toml, .yaml or .json; for a script omit -f")),
    }
}

fn yaml<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    serde_norway::from_str(text).map_err(|error| error.to_string())
}

/// Builds the job request.
///
/// # Errors
/// Returns a usage error if a directive is invalid, or `--env NAME` refers to an unset variable.
pub fn build_request(
    program: Program,
    typed: JobOptions,
    directives: bool,
    environment: &Environment,
) -> Result<JobRequest, CliError> {
    let mut request = JobRequest::default();
    match program {
        Program::Description(description) => {
            request = *description;
            request.script = request.script.map(|script| text::unix_lines(script).0);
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
                    options.apply(&mut request, &environment.variables)?;
                }
            }
            request.script = Some(text);
            request.args = args;
        }
    }
    if request.script.is_some() && !request.argv.is_empty() {
        return Err(
            CliError::usage("the job file contains both a script and an argv")
                .field("argv")
                .hint("remove one of them"),
        );
    }
    typed.apply(&mut request, &environment.variables)?;
    if request.script.is_some() && request.entrypoint.is_some() {
        return Err(CliError::usage("--entrypoint is not allowed with a script")
            .field("--entrypoint")
            .hint("omit it, or use a command after --"));
    }
    Ok(request)
}

/// Parses the `#GO` lines of a script.
fn parse_directives(origin: &str, text: &str) -> Result<Vec<JobOptions>, CliError> {
    let lines = directive::parse(text).map_err(|(line, what)| {
        CliError::usage(format!("{origin}:{line}: {what}"))
            .field("#GO")
            .hint("use the options of goctl submit, or remove the line")
    })?;
    let options = lines.into_iter().map(|line| {
        let parsed = DirectiveLine::try_parse_from(&line.words).map_err(|error| {
            let mut cli_error = explain(&error);
            cli_error.message = format!("{origin}:{}: {}", line.line, cli_error.message);
            let hint = "only job options are allowed here: see goctl help submit";
            cli_error.hint.get_or_insert_with(|| hint.into());
            cli_error
        })?;
        Ok(parsed.options)
    });
    options.collect()
}

/// Replaces fields of a job request in an error response with the options that set them.
pub fn name_options(mut error: CliError) -> CliError {
    let Some(problem) = &mut error.problem else {
        return error;
    };
    for invalid in &mut problem.errors {
        let option = option_of(&invalid.field);
        let what = error.message.strip_prefix(&invalid.field);
        if let Some(what) = what.and_then(|rest| rest.strip_prefix(": ")) {
            error.message = format!("{option}: {what}");
        }
        invalid.field = option;
    }
    problem.field = problem.field.take().map(|field| option_of(&field));
    error
}

/// The option that sets a field of a job request, or the field itself if there is none.
fn option_of(field: &str) -> String {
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
