//! PID 1 of an attempt: creates its namespaces, starts the program, forwards signals, reaps orphans
//! and reports the program's exit.
//!
//! It is not in the attempt's cgroup, so the OOM killer never selects it. When it exits, the kernel
//! kills everything else in its PID namespace; it is killed when the supervisor dies.

use std::io;
use std::os::fd::OwnedFd;

use nix::errno::Errno;
use nix::sched::CloneFlags;
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{Pid, dup2_stderr, dup2_stdout};

use super::pipes::{Message, context, null, send};
use super::{mounts, program};
use crate::kernel;
use crate::process::records::ProcessSpec;

/// Signals that are forwarded to the program.
const FORWARDED_SIGNALS: [Signal; 6] = [
    Signal::SIGTERM,
    Signal::SIGINT,
    Signal::SIGHUP,
    Signal::SIGQUIT,
    Signal::SIGUSR1,
    Signal::SIGUSR2,
];

/// The attempt's ends of the pipes.
pub(super) struct InitPipes {
    /// Messages of the program's process.
    pub(super) program: OwnedFd,
    /// The program's process waits here before exec.
    pub(super) exec_signal: OwnedFd,
    /// Messages of PID 1.
    pub(super) status: OwnedFd,
    /// Standard output of the program.
    pub(super) stdout: OwnedFd,
    /// Standard error of the program.
    pub(super) stderr: OwnedFd,
}

pub(super) fn main(spec: &ProcessSpec, pipes: InitPipes) -> u8 {
    let InitPipes {
        program,
        exec_signal,
        status,
        stdout,
        stderr,
    } = pipes;
    match start(
        spec,
        program::ProgramPipes {
            program,
            exec_signal,
            stdout,
            stderr,
        },
    ) {
        Ok((child, signals)) => {
            let message = serve(child, &signals);
            u8::from(send(&status, &message).is_err())
        }
        Err(error) => {
            // Fails only if the supervisor is dead; then this process is being killed too.
            let _ = send(
                &status,
                &Message::Setup {
                    reason: error.to_string(),
                },
            );
            1
        }
    }
}

/// Sets up the namespaces and forks the program's process. Returns it and the signals to wait for.
fn start(spec: &ProcessSpec, pipes: program::ProgramPipes) -> io::Result<(Pid, SigSet)> {
    nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)?;
    dup2_stdout(null()?)?;
    dup2_stderr(null()?)?;
    let mut signals: SigSet = FORWARDED_SIGNALS.into_iter().collect();
    signals.add(Signal::SIGCHLD);
    signals.thread_block()?;
    let mut namespaces =
        CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWIPC | CloneFlags::CLONE_NEWUTS;
    if !spec.host_network {
        namespaces |= CloneFlags::CLONE_NEWNET;
    }
    nix::sched::unshare(namespaces)?;
    nix::unistd::sethostname(&spec.hostname)?;
    if !spec.host_network {
        kernel::loopback_up()
            .map_err(|error| context("cannot bring up the loopback interface", &error))?;
    }
    mounts::setup_mounts(spec)?;
    let mut pipes = Some(pipes);
    let child = kernel::fork(|| match pipes.take() {
        Some(pipes) => program::main(spec, &pipes),
        None => 1,
    })?;
    Ok((child, signals))
}

/// Waits for the program's exit, forwarding signals and reaping orphans.
fn serve(program: Pid, signals: &SigSet) -> Message {
    loop {
        if let Some(message) = reap(program) {
            return message;
        }
        match signals.wait() {
            Ok(Signal::SIGCHLD) | Err(_) => {}
            Ok(signal) => {
                // Fails if the program has exited already.
                let _ = kill(program, signal);
            }
        }
    }
}

/// Reaps all exited processes. Returns a message if the program is one of them.
fn reap(program: Pid) -> Option<Message> {
    loop {
        match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::Exited(pid, code)) if pid == program => {
                return Some(Message::Ended { code, signal: None });
            }
            Ok(WaitStatus::Signaled(pid, signal, _)) if pid == program => {
                let signal = u8::try_from(signal as i32).unwrap_or(u8::MAX);
                return Some(Message::Ended {
                    code: 128 + i32::from(signal),
                    signal: Some(signal),
                });
            }
            Ok(WaitStatus::StillAlive) | Err(Errno::ECHILD) => return None,
            // Another process, a stopped one, or EINTR.
            Ok(_) | Err(_) => {}
        }
    }
}
