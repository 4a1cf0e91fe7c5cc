//! Slurm's commands, for tools and scripts that call them (ADR 42).
//!
//! `goctl` acts as one of them if it is started by that name, or as `goctl slurm NAME`. Slurm's
//! partitions are queues, and its accounts are projects.

mod columns;
mod context;
mod hostlist;
mod options;
mod state;
mod values;

mod constraint;
mod export;
mod gres;
mod job;
mod job_options;
mod nodes;
mod partition;
mod resources;
mod site;

mod row;
mod select;

mod accounts;
mod nextflow;
mod sacct;
mod salloc;
mod sbatch;
mod scancel;
mod scontrol;
mod sinfo;
mod sort;
mod squeue;
mod srun;

use std::env::consts::EXE_SUFFIX;
use std::ffi::OsString;
use std::path::Path;

use context::Context;
use ctl::error::{CliError, ErrorKind};
use ctl::output::{print_stderr, write_stdout};
use ctl::session::Session;
use options::Syntax;

/// The version of Slurm whose options and formats the commands have. Tools parse it.
const VERSION: &str = "22.05.8-godocker";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Command {
    Sacct,
    Sacctmgr,
    Salloc,
    Sbatch,
    Scancel,
    Scontrol,
    Sinfo,
    Squeue,
    Srun,
    Sshare,
}

const COMMANDS: [(&str, Command, &Syntax); 10] = [
    ("sacct", Command::Sacct, &sacct::SYNTAX),
    ("sacctmgr", Command::Sacctmgr, &accounts::SACCTMGR),
    ("salloc", Command::Salloc, &job_options::SALLOC),
    ("sbatch", Command::Sbatch, &job_options::SBATCH),
    ("scancel", Command::Scancel, &scancel::SYNTAX),
    ("scontrol", Command::Scontrol, &scontrol::SYNTAX),
    ("sinfo", Command::Sinfo, &sinfo::SYNTAX),
    ("squeue", Command::Squeue, &squeue::SYNTAX),
    ("srun", Command::Srun, &job_options::SRUN),
    ("sshare", Command::Sshare, &accounts::SSHARE),
];

/// Turns the command line `sbatch …` into `goctl slurm -- sbatch …`. Others stay unchanged.
pub fn as_subcommand(mut args: Vec<OsString>) -> Vec<OsString> {
    let program = args.first().and_then(|path| Path::new(path).file_name());
    let program = program.and_then(|name| name.to_str());
    let program = program.map(|name| name.strip_suffix(EXE_SUFFIX).unwrap_or(name));
    let mut names = COMMANDS.iter().map(|(name, ..)| *name);
    if let Some(name) = names.find(|name| program.is_some_and(|program| program == *name)) {
        args.splice(..1, ["goctl", "slurm", "--", name].map(OsString::from));
    }
    args
}

/// `goctl slurm`. Returns the exit code, which is 1 after any error of one of Slurm's commands.
///
/// # Errors
/// Returns an error if the first word is not a command, or links cannot be created.
pub async fn run(session: &Session, words: &[String]) -> Result<u8, CliError> {
    let (name, words) = match words {
        [verb, option] if verb == "link" && option.starts_with('-') => {
            let error = CliError::usage(format!("link takes a directory, not the option {option}"));
            return Err(error.hint("use goctl slurm link DIR"));
        }
        [verb, dir] if verb == "link" => return link(session, Path::new(dir)).map(|()| 0),
        [verb, volumes @ ..] if verb == "nextflow" => {
            Box::pin(nextflow::print_profile(session, volumes)).await?;
            return Ok(0);
        }
        [name, words @ ..] => (name.as_str(), words),
        [] => ("", words),
    };
    let Some((_, command, syntax)) = COMMANDS.iter().find(|(known, ..)| *known == name) else {
        let names = COMMANDS.map(|(name, ..)| name).join(", ");
        let error = CliError::usage(format!("`{name}` is not one of Slurm's commands"));
        return Err(error.hint(format!("use {names}, nextflow, or link DIR")));
    };
    match Box::pin(execute(session, (name, *command, syntax), words)).await {
        Ok(exit_code) => Ok(exit_code),
        Err(error) if error.kind == ErrorKind::BrokenPipe => Err(error),
        Err(error) => {
            print_stderr(&format!("{name}: {error}"));
            let is_interrupted = error.kind == ErrorKind::Interrupted;
            Ok(if is_interrupted {
                error.kind.exit_code()
            } else {
                1
            })
        }
    }
}

async fn execute(
    session: &Session,
    (name, command, syntax): (&str, Command, &Syntax),
    words: &[String],
) -> Result<u8, CliError> {
    let options = syntax.parse(words)?;
    if options.has("help") || options.has("h") {
        return write_stdout(syntax.help().as_bytes()).map(|()| 0);
    }
    if options.has("version") {
        return write_stdout(format!("slurm {VERSION}\n").as_bytes()).map(|()| 0);
    }
    // sbatch has further options in its script.
    let is_silent = command == Command::Sbatch || options.has("quiet");
    if let Some(notice) = options.notice().filter(|_| !is_silent) {
        print_notice(name, &notice);
    }
    let connect = || Context::connect(session);
    match command {
        Command::Sbatch => Box::pin(sbatch::run(session, options)).await,
        Command::Salloc => Box::pin(salloc::run(session, options)).await,
        Command::Srun => Box::pin(srun::run(session, options)).await,
        Command::Scontrol => Box::pin(scontrol::run(session, &options)).await,
        Command::Sacct => sacct::run(&connect().await?, &options).await,
        Command::Sacctmgr => accounts::sacctmgr(&connect().await?, &options).await,
        Command::Scancel => Box::pin(scancel::run(&connect().await?, &options)).await,
        Command::Sinfo => sinfo::run(&connect().await?, &options).await,
        Command::Squeue => squeue::run(&connect().await?, &options).await,
        Command::Sshare => accounts::sshare(&connect().await?, &options).await,
    }
}

/// Creates a link to this program for each command. Replaces no file.
fn link(session: &Session, dir: &Path) -> Result<(), CliError> {
    let failed = |path: &Path, error| CliError::failed(format!("{}: {error}", path.display()));
    let program = std::env::current_exe()?.canonicalize()?;
    let mut links = Vec::from(COMMANDS.map(|(name, ..)| dir.join(format!("{name}{EXE_SUFFIX}"))));
    links.retain(|link| !link.canonicalize().is_ok_and(|target| target == program));
    if let Some(other) = links.iter().find(|link| link.symlink_metadata().is_ok()) {
        let message = format!("{} exists and is another program", other.display());
        let error = CliError::new(ErrorKind::Conflict, message);
        return Err(error.hint("remove it, or choose another directory"));
    }
    std::fs::create_dir_all(dir).map_err(|error| failed(dir, error))?;
    for link in &links {
        #[cfg(unix)]
        std::os::unix::fs::symlink(&program, link).map_err(|error| failed(link, error))?;
        #[cfg(windows)]
        std::os::windows::fs::symlink_file(&program, link).map_err(|error| {
            failed(link, error).hint("links need Developer Mode; or use goctl slurm COMMAND")
        })?;
    }
    let text = format!("Slurm's commands are in {}: add it to PATH", dir.display());
    session.output.status(&text);
    Ok(())
}

/// Prints what Slurm would not print, but only on a terminal: programs parse both streams.
fn print_notice(command: &str, text: &str) {
    if std::io::IsTerminal::is_terminal(&std::io::stderr()) {
        print_stderr(&format!("{command}: {text}"));
    }
}
