//! Loads the scripts and job files that the arguments of `submit` and `run` name.
//! [`notation::job`] builds the request from them.

use std::io::Read;
use std::path::Path;

use clap::Args;
use notation::job::file::FileFormat;
use notation::job::{Program, directive, name_of_script, option_of, unix_lines};
use serde::de::DeserializeOwned;

use crate::args::job::{JobArgs, Submit};
use crate::error::CliError;
use crate::limits::{JOB_FILE_BYTES_MAX, SCRIPT_BYTES_MAX};
use crate::text;

/// Hint for a file that is neither a script nor a job file.
const INPUT_HINT: &str =
    "put data and programs into the image or a volume, and the name of a program after --";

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
    Ok(Program::Script {
        origin,
        name: name_of_script(Path::new(path)),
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
    if FileFormat::of(path).is_none() {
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
    let (text, was_windows) = unix_lines(text);
    if was_windows {
        warnings.push(format!(
            "{origin} has Windows line endings (CRLF): converted to Unix ones"
        ));
    }
    Ok((text, origin))
}

/// Returns a warning if an option follows the script, where it is an argument of the script.
fn misplaced(path: &str, args: &[String]) -> Option<String> {
    let line = Submit::augment_args(clap::Command::new("submit"));
    // Other global options, such as --verbose, are as likely to be meant for the script.
    let line = line.arg(clap::Arg::new("context").long("context"));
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
    let name = path.display();
    // JSON is valid YAML.
    let of_stdin = (path == Path::new("-")).then_some(FileFormat::Yaml);
    let format = FileFormat::of(path).or(of_stdin).ok_or_else(|| {
        CliError::usage(format!("{name}: unknown file type"))
            .hint("use the extension .toml, .yaml or .json; for a script omit -f")
    })?;
    format.parse(&text).map_err(|what| {
        CliError::usage(format!("{name}: {what}"))
            .hint("to get a template, run `goctl submit --dry-run …` or `goctl show --spec JOB`")
    })
}

/// Replaces fields of a job request in an error response with the options that set them.
pub fn name_options(error: CliError) -> CliError {
    rename_fields(error, option_of)
}

/// Replaces the fields in an error of the server with the options that set them.
pub fn rename_fields(mut error: CliError, option_of: fn(&str) -> String) -> CliError {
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

#[cfg(test)]
mod tests;
