//! Starts one task of a step.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::Command;

use rustix::io::{FdFlags, fcntl_setfd, ioctl_fionbio};
use rustix::process::{Pid, Signal, set_parent_process_death_signal, setpgid};
use rustix::stdio::{dup2_stderr, dup2_stdin, dup2_stdout};
use shim::step::{Channel, Input, NodeStep, Task};

use crate::context::Context;
use crate::variables::{NODE_VARIABLES, variable, with_exported};
use crate::{exec_error, kernel};

/// A task that was started. None of its descriptors blocks.
pub(super) struct Started {
    pub(super) pid: Pid,
    /// For [`Input::Forwarded`].
    pub(super) input: Option<OwnedFd>,
    pub(super) channels: Vec<(Channel, OwnedFd)>,
}

/// A task that cannot be executed says why on its standard error, and fails.
pub(super) fn start(step: &NodeStep, task: &Task) -> io::Result<Started> {
    let pipe = |is_needed: bool| io::Result::Ok(is_needed.then(io::pipe).transpose()?.unzip());
    let (stdin, input) = pipe(task.input == Input::Forwarded)?;
    let (output, stdout) = pipe(!task.inherits_output)?;
    let (errors, stderr) = pipe(!task.inherits_output)?;
    let (server, pmi) = step.has_pmi.then(UnixStream::pair).transpose()?.unzip();
    let pid = kernel::fork(move || {
        let connect = || {
            stdin.map(dup2_stdin).transpose()?;
            stdout.map(dup2_stdout).transpose()?;
            stderr.map(dup2_stderr).transpose()?;
            execute(step, task, pmi.as_ref())
        };
        let (code, reason) = connect().unwrap_or_else(|error| (1, error.to_string()));
        let _ = writeln!(io::stderr(), "srun: error: {reason}");
        code
    })?;
    let channels = [
        (Channel::Stdout, output.map(OwnedFd::from)),
        (Channel::Stderr, errors.map(OwnedFd::from)),
        (Channel::Pmi, server.map(OwnedFd::from)),
    ];
    let channels = Vec::from_iter(
        channels
            .into_iter()
            .filter_map(|(channel, file)| Some((channel, file?))),
    );
    let input = input.map(OwnedFd::from);
    channels
        .iter()
        .map(|(_, file)| file)
        .chain(&input)
        .try_for_each(|file| ioctl_fionbio(file, true))?;
    Ok(Started {
        pid,
        input,
        channels,
    })
}

/// Returns an exit code and the reason if the program is not executed.
fn execute(step: &NodeStep, task: &Task, pmi: Option<&UnixStream>) -> io::Result<(u8, String)> {
    set_parent_process_death_signal(Some(Signal::KILL))?;
    // Only the process group of `srun` may read its terminal.
    if task.input != Input::Inherited {
        setpgid(None, None)?;
    }
    std::env::set_current_dir(&step.dir).context(format!("cannot enter {}", step.dir.display()))?;
    if let Input::File(path) = &task.input {
        dup2_stdin(File::open(path).context(format!("--input {}", path.display()))?)?;
    }
    let (program, args) = step.argv.split_first().ok_or(io::ErrorKind::InvalidInput)?;
    let mut command = Command::new(program);
    command
        .args(args)
        .env_clear()
        .envs(with_exported(step.env.iter().cloned()))
        .envs(std::env::vars_os().filter(|(name, _)| is_of_node(step, name)));
    if !task.gpus.is_empty() {
        command.env("CUDA_VISIBLE_DEVICES", visible_gpus(&task.gpus));
    }
    command.envs(task.env.iter().cloned());
    command.env("SLURM_TASK_PID", std::process::id().to_string());
    if let Some(socket) = pmi {
        fcntl_setfd(socket, FdFlags::empty())?;
        command.env("PMI_FD", socket.as_raw_fd().to_string());
    }
    kernel::unblock_signals()?;
    Ok(exec_error::of(
        program,
        &command.exec(),
        value(step, "PATH").as_ref(),
    ))
}

/// The defaults of the cluster may differ between nodes too.
fn is_of_node(step: &NodeStep, name: &OsStr) -> bool {
    let name = name.to_str().unwrap_or_default();
    let is_default = |default: &str| {
        default
            .split_once('=')
            .is_some_and(|(own, text)| own == name && text == value(step, name))
    };
    NODE_VARIABLES.iter().any(|prefix| name.starts_with(prefix))
        || value(step, "GO_DEFAULTS").split(' ').any(is_default)
}

fn value<'a>(step: &'a NodeStep, name: &str) -> &'a str {
    step.env
        .iter()
        .rfind(|(own, _)| own == name)
        .and_then(|(_, value)| value.to_str())
        .unwrap_or_default()
}

/// A container has only the GPUs of its job, and numbers them from 0.
fn visible_gpus(positions: &[usize]) -> String {
    let of_job = variable("CUDA_VISIBLE_DEVICES");
    let id = |position: &usize| match &of_job {
        Some(ids) => ids.split(',').nth(*position).map(String::from),
        None => Some(position.to_string()),
    };
    Vec::from_iter(positions.iter().filter_map(id)).join(",")
}
