//! Reports invalid command lines.

use std::ffi::OsString;

use clap::error::{ContextKind, ErrorKind as ClapErrorKind};
use notation::usage_error::{UsageError, slurm_hint};

use crate::environment::Environment;
use crate::error::{CliError, ErrorKind};
use crate::output::{self, Format};

/// Prints a command-line error and returns the exit code.
pub fn report_usage_error(error: &clap::Error, args: &[OsString], environment: &Environment) -> u8 {
    let default_format = environment.get("GOCTL_FORMAT");
    let json = wants_json(args) || matches!(default_format, Some("json" | "jsonl"));
    let mut explained = CliError::from(UsageError::from(error));
    let tip = command_tip(error, args);
    explained.hint = tip.clone().or(explained.hint);
    if error.use_stderr() && json {
        output::print_error(&explained, Format::Json, ErrorKind::Usage.exit_code());
    } else if tip.is_some() || slurm_hint(error).is_some() {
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

/// The counterpart of a command of Docker, Kubernetes or another batch system.
fn command_tip(error: &clap::Error, args: &[OsString]) -> Option<String> {
    let typed = error.get(ContextKind::InvalidSubcommand)?.to_string();
    let command = match args.get(1)?.to_str().filter(|first| *first == typed)? {
        "ls" | "list" | "jobs" | "qstat" | "bjobs" => "ps".into(),
        "rm" | "kill" | "stop" | "delete" | "qdel" | "bkill" => "cancel JOB".into(),
        "status" | "inspect" | "describe" => "ps, or goctl show JOB".into(),
        "qsub" | "bsub" => "submit".into(),
        "sbatch" | "squeue" | "scancel" | "sacct" | "sinfo" | "scontrol" | "srun" => {
            format!("slurm {typed}")
        }
        _ => return None,
    };
    Some(format!("use goctl {command}"))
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
