//! Loads the scripts and job files that the arguments of `submit` and `run` name.
//! [`notation::job`] builds the request from them.

use std::io::Read;
use std::path::Path;

use api_types::jobs::request::JobRequest;
use clap::Args;
use notation::job::file::FileFormat;
use notation::job::{Client, Program, directive, name_of_script, option_of, unix_lines};

use crate::args::job::{JobArgs, Submit};
use crate::error::CliError;
use crate::limits::{JOB_FILE_BYTES_MAX, SCRIPT_BYTES_MAX};
use crate::text;
use crate::upload::folder::Folder;
use crate::upload::from_windows::is_converted_to;

/// Part of the warning about a script without a `#!` line.
const NO_INTERPRETER: &str = "does not begin with #!, so sh runs it";
/// Hint for a file that is neither a script nor a job file.
const INPUT_HINT: &str =
    "send data and programs with --upload, and put the name of a program after --";

/// Loads the program. Appends `warnings` about probable mistakes.
///
/// # Errors
/// Returns a usage error if no program is given, or a file cannot be read.
pub fn load_program(
    job: &JobArgs,
    client: &dyn Client,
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
        let request = read_job_file(path, stdin, |format, text| format.parse_job(text, client));
        let request = request.map_err(|error| error.field("--file"))?;
        check_script_text(path, &request, job.options.has("upload"))?;
        let quotes = curly_quotes(&request);
        warnings.extend(quotes.map(|what| format!("{}: {what}", path.display())));
        return Ok(Program::Description(Box::new(request)));
    }
    match &job.argv[..] {
        [path, args @ ..] if !job.is_command => {
            let program = load_script(path, args, !job.no_directives, stdin, warnings)?;
            warnings.extend(misplaced::<Submit>(path, args));
            Ok(program)
        }
        [] if !job.options.has("image") => {
            let hint = "use a script, a command after --, --wrap LINE or --file FILE";
            Err(CliError::usage("nothing to run").field("SCRIPT").hint(hint))
        }
        command => Ok(Program::Argv(command.to_vec())),
    }
}

/// Refuses a job file whose `script` is the name of a file that the job would not find.
fn check_script_text(path: &Path, request: &JobRequest, uploads: bool) -> Result<(), CliError> {
    let name = request.script.as_deref().unwrap_or_default().trim();
    let may_be_found = name.starts_with('/')
        || name.contains('/') && (uploads || request.upload_ids().next().is_some());
    if name.is_empty() || may_be_found || !path.with_file_name(name).is_file() {
        return Ok(());
    }
    let message = format!(
        "{}: `script` is the text of a script, so the file {name} is not sent",
        path.display()
    );
    let hint = format!("use goctl submit {name}, or --batch; for a program of the image use argv");
    Err(CliError::usage(message).field("--file").hint(hint))
}

/// A warning about a value of a job file that begins with a curly quote.
fn curly_quotes(request: &JobRequest) -> Option<String> {
    let mut values = request
        .argv
        .iter()
        .chain(&request.args)
        .chain(request.env.values())
        .chain(&request.name)
        .chain(&request.tags);
    let value = values.find(|value| value.starts_with(['“', '„', '‘']))?;
    Some(format!(
        "the curly quotes are part of the value {value:.40}: use \" or '"
    ))
}

/// The interpreter that the name of a script suggests.
fn interpreter_of(path: &str) -> Option<&'static str> {
    Some(
        match path.rsplit_once('.')?.1.to_ascii_lowercase().as_str() {
            "py" => "python3",
            "r" => "Rscript",
            "pl" => "perl",
            "rb" => "ruby",
            "jl" => "julia",
            "js" => "node",
            "bash" => "bash",
            _ => return None,
        },
    )
}

/// Lets a job run the uploaded copy of its script, if there is one. The script then has its own
/// name in errors and finds the files beside it, and a rerun with a new upload runs the new one.
/// Any script without `#!` gets the interpreter that its name suggests.
pub fn run_in_place(request: &mut JobRequest, path: &str, warnings: &mut Vec<String>) {
    let Some(text) = request.script.as_deref() else {
        return;
    };
    let first_line = text.lines().next().and_then(|line| line.strip_prefix("#!"));
    let suggested = interpreter_of(path).filter(|interpreter| {
        // Earlier releases run these with sh, and their image may have no bash.
        let is_plain = request.upload_ids().next().is_none() && request.columns.is_empty();
        first_line.is_none() && !(is_plain && *interpreter == "bash")
    });
    if suggested.is_some() {
        warnings.retain(|warning| !warning.contains(NO_INTERPRETER));
    }
    // The uploaded copy may keep line endings and a byte order mark that shells cannot read.
    let is_utf8 = || std::fs::read_to_string(path).is_ok();
    let is_usable =
        interpreter_of(path) == Some("python3") && Path::new(path).is_file() && is_utf8()
            || is_converted_to(Path::new(path), text)
            || Path::new(path).is_file()
                && std::fs::read(path).is_ok_and(|bytes| bytes == text.as_bytes());
    let folder = Folder::for_job(&crate::upload::local_paths(request), &[]).unwrap_or_default();
    let name = folder
        .name_of(Path::new(path))
        .and_then(Path::to_str)
        .filter(|_| is_usable);
    request.script = Some(match (name, suggested) {
        (Some(name), _) => {
            let interpreter = first_line.or(suggested).unwrap_or("/bin/sh").trim();
            // Like the kernel, it passes all that follows the interpreter as one argument.
            let words = interpreter.splitn(2, [' ', '\t']).map(str::trim);
            let interpreter = shlex::try_join(words).unwrap_or_default();
            let name = name.replace(std::path::MAIN_SEPARATOR, "/");
            let name = shlex::try_quote(&name).unwrap_or_default();
            format!("#!/bin/sh\nexec {interpreter} \"$GO_JOBDIR\"/{name} \"$@\"\n")
        }
        (None, Some(interpreter)) => format!("#!/usr/bin/env {interpreter}\n{text}"),
        (None, None) => return,
    });
}

/// Splits the id off an entry of `results_of`, as the cluster returns it.
pub fn producer(text: &str) -> Option<(u64, &str)> {
    let (id, rest) = text.split_at(text.find(['_', ':'])?);
    Some((id.parse().ok()?, rest))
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
        let ignored = directive::foreign_line(&text).filter(|_| directive::check(&text).is_ok());
        warnings.extend(ignored.map(|(line, what)| format!("{origin}:{line}: {what}")));
        if cfg!(windows) {
            let lines = lines_that_lose_backslashes(&text).into_iter();
            let what = "a #GO line drops backslashes, as a Unix shell does: write paths with /";
            warnings.extend(lines.map(|line| format!("{origin}:{line}: {what}")));
        }
    }
    Ok(Program::Script {
        origin,
        name: name_of_script(Path::new(path)),
        text,
        args: args.to_vec(),
    })
}

/// The numbers of the `#GO` lines whose words have fewer backslashes than their text.
fn lines_that_lose_backslashes(script: &str) -> Vec<usize> {
    let lines = Vec::from_iter(script.split('\n'));
    let mut directives = directive::parse(script).unwrap_or_default();
    directives.retain(|directive| {
        let kept = directive.words.concat().matches('\\').count();
        kept < lines[directive.line - 1].matches('\\').count()
    });
    directives.iter().map(|directive| directive.line).collect()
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
    let endings = if text.contains("\r\n") {
        "Windows line endings (CRLF)"
    } else {
        "CR line endings"
    };
    let (text, was_converted) = unix_lines(text);
    if was_converted {
        warnings.push(format!("{origin} has {endings}: converted to Unix ones"));
    }
    let late_line = text
        .trim_start()
        .lines()
        .next()
        .filter(|line| line.starts_with("#!"));
    let first_line = interpreter_of(path).map(|name| format!("#!/usr/bin/env {name}"));
    if let Some(line) = late_line
        .or(first_line.as_deref())
        .filter(|_| !text.starts_with("#!"))
    {
        warnings.push(format!("{origin} {NO_INTERPRETER}: begin it with {line}"));
    }
    Ok((text, origin))
}

/// Returns a warning if an option of the command follows the script, where it is an argument of the
/// script.
pub fn misplaced<Command: Args>(path: &str, args: &[String]) -> Option<String> {
    let line = Command::augment_args(clap::Command::new("goctl"));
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
pub fn read_job_file<T>(
    path: &Path,
    stdin: &mut dyn Read,
    parse: impl FnOnce(FileFormat, &str) -> Result<T, String>,
) -> Result<T, CliError> {
    let text = text::read_limited(path, JOB_FILE_BYTES_MAX, INPUT_HINT, stdin)?;
    let name = path.display();
    let of_stdin = (path == Path::new("-")).then(|| FileFormat::of_text(&text));
    let format = FileFormat::of(path).or(of_stdin).ok_or_else(|| {
        CliError::usage(format!("{name}: unknown file type"))
            .hint("use the extension .toml, .yaml or .json; for a script omit -f")
    })?;
    parse(format, &text).map_err(|what| {
        CliError::usage(format!("{name}: {what}"))
            .hint("to get a template, run `goctl submit --dry-run …` or `goctl show --spec JOB`")
    })
}

/// Replaces fields of a job request in an error response with the options that set them.
pub fn name_options(mut error: CliError) -> CliError {
    if error.message.starts_with("inputs") && error.message.contains("does not exist") {
        error = error.hint("see goctl volumes; send files of this computer with --upload");
    }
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
