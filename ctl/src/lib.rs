//! The `goctl` command-line client. It uses the REST API only and shares no server code.
//!
//! Two stages: [`args`] holds the command line as typed; [`job_request`] and [`commands`] interpret
//! it. All requests go through [`client`], all output goes through [`output`].

pub mod args;
pub mod job_request;
pub mod parse;
mod remote_paths;
pub mod text;
pub mod upload;

pub mod session;

pub mod commands;
mod provenance;
mod receipt;
pub mod resolve;

pub mod client;
pub mod config;
pub mod output;
pub mod terminal;

mod checksums;
mod destination;
pub mod entries;
pub mod environment;
pub mod error;
pub mod limits;
mod local_files;
pub mod losses;

use std::ffi::OsString;
use std::process::ExitCode;

use environment::Environment;
use error::{CliError, ErrorKind};
use output::Format;
use session::Session;

pub use args::command;

/// Runs `goctl` with these arguments. `slurm` gets the words after `goctl slurm`.
pub fn main(args_os: &[OsString], slurm: impl commands::Slurm) -> ExitCode {
    let environment = Environment::from_process();
    let mut cli = match args::parse(args_os) {
        Ok(cli) => cli,
        Err(error) => {
            return ExitCode::from(args::report_usage_error(&error, args_os, &environment));
        }
    };
    if let Err(error) = cli.global.apply_environment(&environment) {
        output::print_error(&error, Format::Table, error.kind.exit_code());
        return ExitCode::from(error.kind.exit_code());
    }
    // Programs read all output of the Slurm commands.
    let is_read_by_people =
        environment.stderr_tty || !matches!(cli.command, args::Command::Slurm(_));
    if let Some(zone) = environment.get("TZ").filter(|_| is_read_by_people)
        && jiff::tz::TimeZone::try_system().is_err()
    {
        output::print_stderr(&format!(
            "warning: TZ={zone} is not a time zone, so times are in UTC: use a name such as \
             Europe/Paris"
        ));
    }
    if environment::is_for_python()
        && let Err(error) = commands::python::end_with_caller()
    {
        output::print_error(&error.into(), Format::Table, 1);
        return ExitCode::FAILURE;
    }
    let format = cli.global.format.unwrap_or_default();
    let propagates_exit_code = cli.command.propagates_exit_code();
    let cli_error = environment.cli_error_code();
    let session = Session::new(environment, &cli.global);
    let result = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(CliError::from)
        .and_then(|runtime| {
            let result = runtime.block_on(commands::run(&session, cli.command, slurm));
            runtime.block_on(session.replace_retired_ca());
            runtime.shutdown_timeout(limits::SHUTDOWN_TIMEOUT);
            result
        });
    session.close();
    let result = result.and_then(|code| match local_files::write_errors::check_stdout() {
        Ok(()) => Ok(code),
        Err(error) => Err(CliError::failed(format!("standard output: {error}"))),
    });
    match result {
        Ok(code) => ExitCode::from(code),
        Err(error) => {
            let own = error.kind.exit_code();
            let code = if propagates_exit_code {
                cli_exit_code(error.kind, cli_error)
            } else {
                own
            };
            output::print_error(&error, format, code);
            ExitCode::from(code)
        }
    }
}

/// Exit code of a failure of goctl itself in a command that propagates the exit code of a job.
fn cli_exit_code(kind: ErrorKind, cli_error: u8) -> u8 {
    match kind {
        ErrorKind::Usage | ErrorKind::TimedOut | ErrorKind::Interrupted | ErrorKind::BrokenPipe => {
            kind.exit_code()
        }
        ErrorKind::Failed
        | ErrorKind::NotFound
        | ErrorKind::Unauthenticated
        | ErrorKind::Forbidden
        | ErrorKind::Unreachable
        | ErrorKind::Conflict => cli_error,
    }
}
