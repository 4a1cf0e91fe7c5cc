//! The fork server: starts a shim in a new PID namespace for each connection that `goagent` passes
//! on the standard input. Forking this small process is much cheaper than forking `goagent`.
//!
//! The shims do not depend on it, and continue when it exits together with `goagent`.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::fs::Mode;
use rustix::process::{WaitOptions, wait};
use rustix::thread::{LinkNameSpaceType, UnshareFlags, move_into_link_name_space};

use crate::network::SpareNetworks;
use crate::slot::Slot;
use crate::{FAILED, attempt, kernel};

/// Interval at which the server checks for remaining attempts after `goagent` has exited.
const LINGER_INTERVAL: Duration = Duration::from_secs(1);

/// Serves `goagent` until it closes the connection. `cgroup_holders` is a directory that is empty
/// or missing when the cgroups of this server's attempts are no longer needed.
pub(crate) fn run(cgroup_holders: &Path) -> io::Result<u8> {
    kernel::close_other_files();
    kernel::reset_ignored_signals();
    // Fails if it leads a session already, as a service of systemd does.
    let _ = rustix::process::setsid();
    rustix::process::umask(Mode::from_raw_mode(0o022));
    rustix::process::chdir("/")?;
    // `goagent` may be protected from the OOM killer; its jobs must not be.
    fs::write("/proc/self/oom_score_adj", "0")?;
    // Inherited by all jobs. It does not affect the shims, which execute no program as root.
    kernel::drop_capability_bounds()?;
    let agent = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    rustix::stdio::dup2_stdin(File::open("/dev/null")?)?;
    serve(agent)?;
    linger(cgroup_holders);
    Ok(0)
}

fn serve(agent: UnixStream) -> io::Result<()> {
    let pid_namespace = File::open("/proc/self/ns/pid")?;
    let signals = kernel::Signals::block_all()?;
    let networks = SpareNetworks::new()?;
    let rlimits = kernel::own_rlimits();
    let mut own_files = Some((agent, pid_namespace, signals));
    while let Some((agent, _, signals)) = &own_files {
        let mut sources = [agent.as_fd(), signals.as_fd()].map(readable);
        poll(&mut sources, None)?;
        let [has_request, has_signal] = sources.map(|source| !source.revents().is_empty());
        if has_signal && signals.next()?.number == libc::SIGTERM {
            std::process::exit(0);
        }
        reap();
        if !has_request {
            continue;
        }
        let connections = match shim::message::receive::<()>(agent) {
            Ok(((), connections)) => connections,
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => break,
            Err(error) => return Err(error),
        };
        for connection in connections {
            // If a call fails, `goagent` sees that the connection is closed and tries again.
            let _ = kernel::unshare(UnshareFlags::NEWPID).and_then(|()| {
                kernel::fork(|| {
                    own_files = None;
                    run_slot(connection.into(), Slot::new(&networks, &rlimits))
                })
            });
            if let Some((_, pid_namespace, _)) = &own_files {
                let kind = Some(LinkNameSpaceType::ProcessID);
                move_into_link_name_space(pid_namespace.as_fd(), kind)?;
            }
        }
    }
    Ok(())
}

fn readable(source: std::os::fd::BorrowedFd<'_>) -> PollFd<'_> {
    PollFd::from_borrowed_fd(source, PollFlags::IN)
}

/// Runs attempts until `goagent` closes the connection, or one leaves something in the slot.
fn run_slot(mut agent: UnixStream, mut slot: Slot<'_>) -> u8 {
    while let Ok(launched) = attempt::receive(agent) {
        agent = match attempt::run(launched, Some(&mut slot)) {
            Ok((_, Some(agent))) => agent,
            Ok((code, None)) => return code,
            Err(_) => return FAILED,
        };
        // After the exit is recorded, because a volume may hang.
        if !slot.leave() || agent.write_all(&[shim::SLOT_IDLE]).is_err() {
            break;
        }
        slot.wait_for(&agent);
    }
    slot.close();
    0
}

fn reap() {
    while let Ok(Some(_)) = wait(WaitOptions::NOHANG) {}
}

/// systemd removes a scope without processes, and with it the cgroups from which the next `goagent`
/// reads the resource usage of attempts that have exited in the meantime. So the server stays until
/// those attempts are removed.
fn linger(cgroup_holders: &Path) {
    let cgroups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    if !cgroups.contains("/godocker.slice/") {
        return;
    }
    let entries = fs::read_dir(cgroup_holders).into_iter().flatten().flatten();
    let attempts: Vec<_> = entries.map(|entry| entry.path()).collect();
    let _ = kernel::unblock_signals();
    while attempts.iter().any(|attempt| attempt.exists()) {
        std::thread::sleep(LINGER_INTERVAL);
        reap();
    }
}
