//! `sbatch`: submit a script.

use std::path::Path;

use api_types::jobs::JobState;

use super::context::Context;
use super::job::{self, Draft};
use super::job_options;
use super::options::Options;
use ctl::commands::jobs::{outcome, wait};
use ctl::error::CliError;
use ctl::limits::SCRIPT_BYTES_MAX;
use ctl::output::{print_stderr, write_stdout};
use ctl::session::Session;
use ctl::text;

pub(super) async fn run(session: &Session, command_line: Options) -> Result<u8, CliError> {
    let (script, name) = read_script(&command_line)?;
    let mut options = job_options::of_script(&script)?;
    options.append(job_options::of_sbatch_variables(&session.environment)?);
    options.append(command_line);
    if !options.has("ignore-pbs") {
        job_options::check_no_pbs(&script)?;
    }
    let context = &Context::connect(session).await?;
    let mut draft = Draft::new(context, &options, ("sbatch", &name)).await?;
    if let Some(notice) = options.notice() {
        draft.notice(&notice);
    }
    let lines = (1..).zip(script.lines());
    for (number, line) in lines.filter(|(_, line)| line.starts_with("#SBATCH")) {
        if let Some(found) = notation::job::typography::suspect(line) {
            draft.notice(&format!("line {number} of the script has {found}"));
            break;
        }
    }
    if options.has("wrap") {
        // The job then stops if it lacks `module`, by a substitute that a look-up would find.
        if !looks_for_module(&script) {
            draft.request.env.insert("SLURM_WRAPPED".into(), "1".into());
        }
    } else if loads_modules(&script) && session.environment.get("MODULEPATH").is_none() {
        draft.notice(
            "warning: this shell has no modules; if the job has none either, `module` fails \
and the script goes on",
        );
    }
    set_streams(&mut draft, &options, &context.me.user.name)?;
    if let Some(path) = options
        .args
        .first()
        .and_then(|path| std::path::absolute(path).ok())
    {
        draft
            .request
            .annotations
            .insert(job::COMMAND_ANNOTATION.into(), path.display().to_string());
    }
    draft.request.script = Some(script);
    draft.request.args = options.args.iter().skip(1).cloned().collect();
    let request = draft.finish().await?;
    if options.has("test-only") {
        return job::check(context, request).await;
    }
    let has_chosen_auto = request.auto_memory;
    let submitted = job::submit_with_response(context, request).await?;
    let id = api_types::jobs::JobRef::from(submitted.id);
    if options.has("parsable") {
        write_stdout(format!("{id}\n").as_bytes())?;
    } else if !options.has("quiet") {
        write_stdout(format!("Submitted batch job {id}\n").as_bytes())?;
    }
    if submitted.auto_memory && !options.has("quiet") {
        let note = notation::sizing::MAY_RUN_TWICE;
        let note = format!("job {id}: {note}; --no-requeue prevents that");
        // The default of a queue surprises scripts too. Some read both streams as one, so the note
        // follows the ID, and never joins a bare one.
        if has_chosen_auto || options.has("parsable") && are_streams_merged() {
            super::print_notice("sbatch", &note);
        } else {
            print_stderr(&format!("sbatch: {note}"));
        }
    }
    if !options.has("wait") {
        return Ok(0);
    }
    let job = wait::until_finished(context.client, id).await?;
    if ![JobState::Succeeded, JobState::Failed].contains(&job.state) {
        print_stderr(&format!("sbatch: error: {}", outcome::describe(&job)));
    }
    let own = job.exit_code.filter(|_| job.signal.is_none());
    let own = own.and_then(|code| u8::try_from(code).ok());
    Ok(match job.state {
        JobState::Succeeded => 0,
        _ => own.unwrap_or(1).max(1),
    })
}

/// True if standard output and standard error are the same pipe or file.
#[cfg(unix)]
fn are_streams_merged() -> bool {
    use std::os::fd::{AsFd, BorrowedFd};
    use std::os::unix::fs::MetadataExt;
    let identity = |stream: BorrowedFd<'_>| {
        let metadata = std::fs::File::from(stream.try_clone_to_owned().ok()?)
            .metadata()
            .ok()?;
        Some((metadata.dev(), metadata.ino()))
    };
    identity(std::io::stdout().as_fd()) == identity(std::io::stderr().as_fd())
}

/// On Windows, the standard library cannot compare pipes.
#[cfg(windows)]
fn are_streams_merged() -> bool {
    true
}

/// Returns the script and the default name of its job.
fn read_script(options: &Options) -> Result<(String, String), CliError> {
    let (path, name) = match (options.last_of(&["wrap"]), options.args.first()) {
        (Some(_), Some(_)) => return Err(CliError::usage("--wrap excludes a script")),
        (Some((_, line)), None) => return Ok((format!("#!/bin/sh\n{line}\n"), "wrap".into())),
        (None, Some(path)) => (path.as_str(), path.rsplit('/').next().unwrap_or(path)),
        (None, None) => ("-", "sbatch"),
    };
    let (hint, mut stdin) = ("use --wrap to run a program", std::io::stdin().lock());
    let bytes = text::read_bytes(Path::new(path), SCRIPT_BYTES_MAX, hint, &mut stdin)?;
    let script = text::decode(Path::new(path), &with_valid_comments(&bytes), hint)?;
    Ok((notation::job::unix_lines(script).0, name.into()))
}

/// Replaces bytes of other encodings in comments. Elsewhere, that could change a result.
fn with_valid_comments(script: &[u8]) -> Vec<u8> {
    let mut valid = Vec::new();
    let mut may_be_data = false;
    for line in script.split_inclusive(|byte| *byte == b'\n') {
        let start = line
            .utf8_chunks()
            .next()
            .map_or("", |chunk| chunk.valid())
            .trim_start();
        let is_whole_line =
            start.starts_with('#') && !start.starts_with("#SBATCH") && !start.starts_with("#!");
        let is_at_end = start
            .split_once('#')
            .filter(|_| !start.starts_with('#'))
            .or_else(|| start.strip_prefix("#SBATCH")?.split_once('#'))
            .is_some_and(|(code, _)| code.ends_with([' ', '\t']) && shlex::split(code).is_some());
        if (is_whole_line || is_at_end) && !may_be_data {
            valid.extend(String::from_utf8_lossy(line).bytes());
        } else {
            valid.extend(line);
        }
        may_be_data |= !start.starts_with('#') && start.contains("<<");
    }
    valid
}

fn set_streams(draft: &mut Draft<'_>, options: &Options, user: &str) -> Result<(), CliError> {
    let is_array = draft.request.array.is_some();
    let name = draft.request.name.clone().unwrap_or_default();
    let mut file = |option, default: Option<&str>| {
        let path = |pattern| match pattern {
            "none" => Ok("/dev/null".into()),
            _ => job::expand_pattern(pattern, (&name, user), is_array),
        };
        let path = options.get(option).or(default).map(path).transpose()?;
        path.map(|path| draft.file(option, &path)).transpose()
    };
    let default = match is_array {
        true => "slurm-%A_%a.out",
        false => "slurm-%j.out",
    };
    let (stdin, stdout) = (file("input", None)?, file("output", Some(default))?);
    let stderr = file("error", None)?.or(stdout.clone());
    let request = &mut draft.request;
    (request.stdin, request.stdout, request.stderr) = (stdin, stdout, stderr);
    Ok(())
}

fn loads_modules(script: &str) -> bool {
    script.lines().any(|line| {
        ["module load ", "module add ", "ml "]
            .iter()
            .any(|command| line.trim_start().starts_with(command))
    })
}

/// True if the line may ask the shell whether it has `module`. It then runs as in Slurm.
fn looks_for_module(line: &str) -> bool {
    let words: Vec<&str> = line
        .split(|c: char| !c.is_alphanumeric() && c != '-')
        .filter(|word| !word.is_empty() && !word.starts_with('-'))
        .collect();
    words.windows(2).any(|pair| {
        matches!(
            pair,
            ["command" | "type" | "hash" | "declare", "module" | "ml"]
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_that_looks_for_module_gets_no_substitute() {
        for line in [
            "command -v module && module load x; work",
            "type 'module'>/dev/null || . /opt/init/sh; module load x",
            "[ -z \"$(type -t ml)\" ] || ml x",
        ] {
            assert!(looks_for_module(line), "{line}");
        }
        assert!(!looks_for_module("command -v bwa || module load bwa"));
    }
}
