//! The commands of Slurm that batch scripts call inside their job: `srun`, `scontrol` and
//! `scancel`. They are links to `goshim`, run as the job's user, and know only this job.

mod options;
mod srun;
mod step_cpus;

use std::ffi::OsString;
use std::fs;
use std::io::{self, Write};

use rustix::process::Pid;
use shim::launch::{Launch, SlurmJob};

use crate::kernel;

/// The search path if the job has none, as in Docker.
const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
const SIGNALS: [(&str, i32); 10] = [
    ("HUP", libc::SIGHUP),
    ("INT", libc::SIGINT),
    ("QUIT", libc::SIGQUIT),
    ("ABRT", libc::SIGABRT),
    ("KILL", libc::SIGKILL),
    ("USR1", libc::SIGUSR1),
    ("USR2", libc::SIGUSR2),
    ("ALRM", libc::SIGALRM),
    ("TERM", libc::SIGTERM),
    ("CONT", libc::SIGCONT),
];

/// Runs one of [`shim::SLURM_COMMANDS`], and returns its exit code.
pub(crate) fn run(command: &str, args: &[OsString]) -> u8 {
    let words: Vec<&str> = args.iter().map(|it| it.to_str().unwrap_or("")).collect();
    let result = match command {
        "srun" => srun::run(args),
        "scontrol" => scontrol(&words).map(|()| 0),
        _ => scancel(&words).map(|()| 0),
    };
    result.unwrap_or_else(|error| {
        let _ = writeln!(io::stderr(), "{command}: error: {error}");
        1
    })
}

/// Puts the commands first on the `PATH` of a Slurm job.
pub(crate) fn add_commands(launch: &mut Launch) {
    let Some(slurm) = &launch.slurm else { return };
    let of_job = |wanted: &str| {
        let own = launch.env.iter().rfind(|(name, _)| name == wanted);
        let own = own.map(|(_, value)| value.clone());
        own.or_else(|| variable(wanted))
    };
    let (path, own_bash_env) = (of_job("PATH"), of_job("BASH_ENV").unwrap_or_default());
    let (dir, path) = (slurm.commands.display(), path.as_deref());
    let path = format!("{dir}:{}", path.unwrap_or(DEFAULT_PATH));
    let bash_env = format!("{dir}/{}", shim::SLURM_BASH_ENV);
    // A job that was submitted from another has inherited this file, which must not read itself.
    if own_bash_env != bash_env {
        launch.env.push(("GO_BASH_ENV".into(), own_bash_env));
    }
    launch.env.push(("BASH_ENV".into(), bash_env));
    launch.env.push(("PATH".into(), path));
}

/// Sends a signal of the cluster to the processes that Slurm would send it to.
pub(crate) fn signal_job(job: &SlurmJob, script: Pid, signal: i32) {
    if signal == libc::SIGTERM {
        // Not to a running `srun`, whose tasks would get it twice.
        for pid in process_ids().filter(|pid| *pid != 1 && !is_running_step(*pid)) {
            kernel::kill(pid, signal);
        }
    } else if job.step_signal == Some(signal) {
        signal_steps(signal);
    } else {
        kernel::kill(script.as_raw_pid(), signal);
    }
}

/// Sends a signal to each running `srun` of the job, which passes it on to its tasks.
fn signal_steps(signal: i32) {
    for pid in process_ids().filter(|pid| is_running_step(*pid)) {
        kernel::kill(pid, signal);
    }
}

/// Does not read `stat`, which waits while the process is in `execve`: the shim must not block.
fn is_running_step(pid: i32) -> bool {
    let name = fs::read(format!("/proc/{pid}/comm")).unwrap_or_default();
    name.strip_suffix(b"\n") == Some(srun::NAME_RUNNING.to_bytes())
}

fn scontrol(args: &[&str]) -> io::Result<()> {
    let nodes = match args {
        ["show", "hostname" | "hostnames"] => variable("SLURM_JOB_NODELIST").unwrap_or_default(),
        ["show", "hostname" | "hostnames", nodes] if !nodes.contains('[') => (*nodes).into(),
        _ => return Err(only_in_job("scontrol show hostnames $SLURM_JOB_NODELIST")),
    };
    writeln!(io::stdout(), "{}", nodes.replace(',', "\n"))
}

fn scancel(args: &[&str]) -> io::Result<()> {
    let unsupported = || only_in_job("scancel --signal SIGNAL [--batch|--full] $SLURM_JOB_ID");
    let (mut name, mut to_steps, mut to_script) = (None, true, false);
    let mut args = args.iter().copied();
    while let Some(arg) = args.next() {
        match arg {
            "-s" | "--signal" => name = args.next(),
            "-b" | "--batch" => (to_steps, to_script) = (false, true),
            "-f" | "--full" => to_script = true,
            _ if variable("SLURM_JOB_ID").as_deref() == Some(arg) => {}
            _ => name = Some(arg.strip_prefix("--signal=").ok_or_else(unsupported)?),
        }
    }
    let signal = signal_number(name.ok_or_else(unsupported)?)?;
    if to_steps {
        signal_steps(signal);
    }
    // The shim starts the batch script before any session, each in a session of its own.
    let started = processes().filter(|it| it.parent == 1 && it.session == it.pid);
    // Before it, the shim may start a copy of itself, which writes the output files.
    let started = started.filter(|it| !it.name.starts_with(shim::EXECUTABLE));
    if let Some(script) = started.map(|it| it.pid).min().filter(|_| to_script) {
        kernel::kill(script, signal);
    }
    Ok(())
}

fn only_in_job(command: &str) -> io::Error {
    let remedy = "run other commands outside of the job";
    io::Error::other(format!("only `{command}` works inside a job: {remedy}"))
}

fn signal_number(text: &str) -> io::Result<i32> {
    let upper = text.to_ascii_uppercase();
    let name = upper.strip_prefix("SIG").unwrap_or(&upper);
    let matches = |(known, number): &(&str, i32)| *known == name || name.parse() == Ok(*number);
    let found = SIGNALS.into_iter().find(matches);
    found.map(|(_, number)| number).ok_or_else(|| {
        let known = SIGNALS.map(|(name, _)| name).join(", ");
        io::Error::other(format!("unknown signal `{text}`: use one of {known}"))
    })
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok()
}

/// A process of the job.
#[derive(PartialEq, Eq, Debug)]
struct Process {
    pid: i32,
    name: String,
    parent: i32,
    session: i32,
}

/// Lists all before it returns: what a signal handler starts must not get the signal too.
fn process_ids() -> impl Iterator<Item = i32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    ids.collect::<Vec<_>>().into_iter()
}

fn processes() -> impl Iterator<Item = Process> {
    process_ids().filter_map(|pid| {
        let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
        // The kernel cuts a long name, also within a character.
        parse_stat(&String::from_utf8_lossy(&stat))
    })
}

/// Parses `/proc/PID/stat`. The name may contain spaces and parentheses.
fn parse_stat(stat: &str) -> Option<Process> {
    let (pid, rest) = stat.split_once(" (")?;
    let (name, rest) = rest.rsplit_once(") ")?;
    let field = |index| rest.split(' ').nth(index)?.parse().ok();
    Some(Process {
        pid: pid.parse().ok()?,
        name: name.into(),
        parent: field(1)?,
        session: field(3)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_of_a_process_cannot_change_other_fields() {
        let expected = Process {
            pid: 7,
            name: "a) S 1 1 (b".into(),
            parent: 5,
            session: 3,
        };
        assert_eq!(parse_stat("7 (a) S 1 1 (b) R 5 4 3 0 -1"), Some(expected));
    }

    #[test]
    fn signals_have_names_and_numbers() {
        for text in ["USR2", "sigusr2", "12"] {
            assert_eq!(signal_number(text).ok(), Some(libc::SIGUSR2));
        }
        assert!(signal_number("STOP").is_err());
    }
}
