//! What of Slurm works within one job: its signals, `srun`, and parts of `scontrol` and `scancel`.

mod layout;
mod memory;
mod options;
mod pattern;
mod record;
mod slots;
pub(crate) mod srun;
mod step;

use std::io::{self, Write};

use rustix::process::Pid;
use shim::launch::{Launch, SlurmJob};

use crate::kernel;
use crate::processes::{is_named, process_ids, processes};
use crate::steps;
use crate::variables::variable;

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
            kernel::kill(pid, libc::SIGCONT);
        }
        if job.step_signal == Some(signal) {
            signal_steps(steps::TERMINATE_OTHER_NODES);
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

fn is_running_step(pid: i32) -> bool {
    is_named(pid, srun::NAME_RUNNING)
}

/// Returns `None` if it needs the cluster.
pub(crate) fn scontrol(args: &[&str]) -> Option<io::Result<()>> {
    let nodes = match args {
        ["show", "hostname" | "hostnames"] => variable("SLURM_JOB_NODELIST")?,
        ["show", "hostname" | "hostnames", nodes] if !nodes.contains('[') => (*nodes).into(),
        _ => return None,
    };
    Some(writeln!(io::stdout(), "{}", nodes.replace(',', "\n")))
}

/// Signals this job or one of its steps. Returns `None` for all else, which needs the cluster.
pub(crate) fn scancel(args: &[&str]) -> Option<io::Result<()>> {
    let (mut name, mut step) = (None, None);
    let (mut to_steps, mut to_script) = (true, false);
    let job = variable("SLURM_JOB_ID")?;
    // The script and its `srun` run on the first node.
    if variable(shim::STEPS_VARIABLE).is_some()
        && variable("GO_RANK")? != "0"
        && args.iter().any(|arg| arg.split('.').next() == Some(&job))
    {
        return None;
    }
    let mut args = args.iter().copied();
    while let Some(arg) = args.next() {
        match (arg, arg.split_once('.')) {
            ("-s" | "--signal", _) => name = args.next(),
            ("-b" | "--batch", _) => (to_steps, to_script) = (false, true),
            ("-f" | "--full", _) => to_script = true,
            (_, Some((id, number))) if id == job && step.is_none() => {
                step = Some(number.parse().ok()?)
            }
            _ if arg == job => {}
            _ => name = Some(arg.strip_prefix("--signal=")?),
        }
    }
    let signal = signal_number(name.or(step.map(|_| "KILL"))?);
    Some(signal.and_then(|signal| {
        if let Some(step) = step {
            kernel::kill(slots::process_of_step(step)?, signal);
        } else if to_steps {
            signal_steps(signal);
        }
        if let Some(script) = script().filter(|_| to_script) {
            kernel::kill(script, signal);
        }
        Ok(())
    }))
}

fn script() -> Option<i32> {
    // The shim starts the batch script before any session, each in a session of its own.
    let started = processes().filter(|it| it.parent == 1 && it.session == it.pid);
    // Before it, the shim may start a copy of itself, which writes the output files.
    started
        .filter(|it| !it.name.starts_with(shim::EXECUTABLE))
        .map(|it| it.pid)
        .min()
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signals_have_names_and_numbers() {
        for text in ["USR2", "sigusr2", "12"] {
            assert_eq!(signal_number(text).ok(), Some(libc::SIGUSR2));
        }
        assert!(signal_number("STOP").is_err());
    }
}
