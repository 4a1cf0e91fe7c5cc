//! Reports invalid command lines.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind as ClapErrorKind};

use super::slurm;
use crate::environment::Environment;
use crate::error::{CliError, ErrorKind};
use crate::output::{self, Format};

/// Prints a command-line error and returns the exit code.
pub fn report_usage_error(error: &clap::Error, args: &[OsString], environment: &Environment) -> u8 {
    let default_format = environment.get("GOCTL_FORMAT");
    let json = wants_json(args) || matches!(default_format, Some("json" | "jsonl"));
    let explained = explain(error);
    if error.use_stderr() && json {
        output::print_error(&explained, Format::Json, ErrorKind::Usage.exit_code());
    } else if slurm_hint(error, &explained).is_some() {
        output::print_error(&explained, Format::Table, ErrorKind::Usage.exit_code());
    } else {
        // A closed stderr does not change the exit code.
        drop(error.print());
    }
    match error.kind() {
        ClapErrorKind::DisplayHelp | ClapErrorKind::DisplayVersion => 0,
        // A command line without a command also prints the help; clap's kinds are non-exhaustive.
        _ => ErrorKind::Usage.exit_code(),
    }
}

/// True if an invalid command line requests JSON output.
fn wants_json(args: &[OsString]) -> bool {
    let args: Vec<&str> = args.iter().filter_map(|arg| arg.to_str()).collect();
    let json = |format: &str| matches!(format, "json" | "jsonl");
    let pair = |two: &[&str]| matches!(two[0], "-o" | "--format") && json(two[1]);
    args.windows(2).any(pair)
        || args.iter().any(|arg| {
            let format = arg.strip_prefix("--format=").or(arg.strip_prefix("-o"));
            format.is_some_and(|format| json(format.trim_start_matches('=')))
        })
}

/// Converts an error of clap to a [`CliError`].
pub fn explain(error: &clap::Error) -> CliError {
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
    let mut cli_error = CliError::usage(message);
    cli_error.hint = hint;
    let plain = |name: &String| {
        let arg = name.split([' ', '=', '|']).next().unwrap_or_default();
        arg.trim_matches(['<', '>', '[', ']', '.']).to_owned()
    };
    cli_error.field = match error.get(ContextKind::InvalidArg) {
        Some(ContextValue::String(name)) => Some(plain(name)),
        Some(ContextValue::Strings(names)) => names.first().map(plain),
        // clap's kinds of context are non-exhaustive.
        Some(_) | None => None,
    };
    if let Some(hint) = slurm_hint(error, &cli_error) {
        cli_error.hint = Some(hint.into());
    }
    cli_error
}

fn slurm_hint(error: &clap::Error, cli_error: &CliError) -> Option<&'static str> {
    let option = cli_error.field.as_deref()?;
    slurm::hint(error.kind(), option, &error.render().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_output_is_detected_on_invalid_command_lines() {
        let line = |text: &str| text.split(' ').map(OsString::from).collect::<Vec<_>>();
        assert!(wants_json(&line("goctl ps -o json --wrong")));
        assert!(wants_json(&line("goctl --format=jsonl ps")));
        assert!(wants_json(&line("goctl ps -ojson")));
        assert!(!wants_json(&line("goctl ps -o yaml json")));
    }
}
