//! Steps: processes that a job starts on its nodes, for `srun` and for `mpirun` (ADR 48).
//!
//! A [`client`] sends each node its part. There a [`node`] process starts the tasks, and outlives
//! the connections that [`relay`] passes to it. All of them run as the job's user.

pub(crate) mod client;
pub(crate) mod hosts;
mod link;
mod memory;
mod node;
pub(crate) mod output;
mod pmi;
mod readiness;
pub(crate) mod relay;
mod task;

use std::ffi::OsString;
use std::io;
use std::time::Duration;

use shim::step::{NodeStep, Task};

use self::hosts::Hosts;
use self::output::Output;
use crate::kernel;
use crate::processes::{is_named, process_ids};
use crate::variables::variable;

/// Makes a client send SIGTERM to its tasks on other nodes, whose shims send no warning signals.
pub(crate) const TERMINATE_OTHER_NODES: i32 = libc::SIGPWR;
/// Interval at which a stopped rank looks for remaining steps.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The program of a rank that runs only steps. They get their grace period. After SIGQUIT, which
/// `goagent` sends at the time limit, it stays, so that the first rank can still requeue the gang.
pub(crate) fn wait() -> io::Result<u8> {
    let signals = kernel::Signals::block_all()?;
    let mut stays = false;
    let signal = loop {
        match signals.next()?.number {
            signal @ (libc::SIGTERM | libc::SIGINT) if !stays => break signal,
            signal => stays |= signal == libc::SIGQUIT,
        }
    };
    while process_ids().any(|pid| is_named(pid, node::NAME)) {
        std::thread::sleep(POLL_INTERVAL);
    }
    u8::try_from(128 + signal).map_err(io::Error::other)
}

/// `gorsh [-x] HOST COMMAND…`: like `ssh`, but with the environment and directory of its caller.
pub(crate) fn remote_shell(args: &[OsString]) -> io::Result<u8> {
    let mut args = args
        .iter()
        .skip_while(|arg| arg.as_encoded_bytes().starts_with(b"-"));
    let host = args
        .next()
        .ok_or_else(|| io::Error::other("use gorsh HOST COMMAND"))?;
    if variable(shim::NO_NETWORK_VARIABLE).is_some() {
        return Err(io::Error::other(
            "the nodes of this job cannot reach each other: it needs the network `host`",
        ));
    }
    let hosts = Hosts::of_job()?;
    let line = Vec::from_iter(args.cloned()).join(" ".as_ref());
    let step = NodeStep {
        argv: vec!["/bin/sh".into(), "-c".into(), line],
        env: std::env::vars_os().collect(),
        dir: std::env::current_dir()?,
        has_pmi: false,
        tasks: vec![Task::default()],
    };
    let parts = vec![(hosts.find(&host.to_string_lossy())?, step)];
    let exits = client::run(
        &hosts,
        parts,
        Output::unbuffered(),
        client::Limits::default(),
        &kernel::Signals::block_all()?,
    )?;
    Ok(client::exit_code(&exits))
}
