//! Stops attempts: signals, recording the exit when the shim crashed, and removal.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use agent_core::attempt_dir::AttemptDir;
use agent_core::container::Signal;
use agent_core::runtime_error::RuntimeError;
use model::FencingToken;
use model::attempt::ExitStatus;
use nix::errno::Errno;
use nix::sys::signal::{Signal as UnixSignal, kill};
use nix::unistd::Pid;

use super::cgroup::{Group, GroupError};
use super::records::{ExitRecord, ShimState, StartRecord, StateDir, start_ticks};
use super::state::{LOCAL_TIMEOUT_SECONDS, POLL_INTERVAL, disk_error, engine_error, read_spec};
use crate::blocking::blocking;

/// Signals a running attempt. Succeeds without effect if it is not running.
pub(super) async fn signal(state: StateDir, signal: Signal) -> Result<(), RuntimeError> {
    blocking("signal", move || {
        let current = state
            .shim_state()
            .map_err(|error| disk_error(&state.0, error))?;
        let Some(ShimState::Running(record)) = current else {
            return Ok(());
        };
        match signal {
            Signal::Kill => group(&state)?
                .kill()
                .map_err(|error| group_error("signal", &error)),
            other => forward(&record, other),
        }
    })
    .await
}

/// Sends a signal to process 1 of the attempt, which forwards it to the program.
fn forward(record: &StartRecord, signal: Signal) -> Result<(), RuntimeError> {
    // The pid may have been reused.
    if start_ticks(record.init) != Some(record.init_ticks) {
        return Ok(());
    }
    let signal = signal.as_str().parse::<UnixSignal>();
    match signal.and_then(|signal| kill(Pid::from_raw(record.init), signal)) {
        Ok(()) | Err(Errno::ESRCH) => Ok(()),
        Err(error) => Err(engine_error("signal", &error)),
    }
}

/// Kills what is left of an attempt whose shim crashed, and records its exit.
pub(super) async fn reap_crashed(state: &StateDir) -> Result<ExitRecord, RuntimeError> {
    let state = state.clone();
    blocking("reap", move || {
        let io_error = |error| disk_error(&state.0, error);
        // Wait for a concurrent call, or for a shim that is running after all.
        let _lock = state.lock().map_err(io_error)?;
        if let Some(ShimState::Exited(_, record)) = state.shim_state().map_err(io_error)? {
            return Ok(record);
        }
        let group = group(&state)?;
        let paths = group.paths().ok();
        let oom_killed = paths.as_ref().and_then(|paths| paths.oom_kills().ok());
        let used = paths.and_then(|paths| paths.read().ok());
        group.kill().map_err(|error| group_error("reap", &error))?;
        let record = ExitRecord {
            exit: ExitStatus {
                oom_killed: oom_killed.is_some_and(|kills| kills > 0),
                ..ExitStatus::default()
            },
            used: used.unwrap_or_default(),
            killed_by_engine: true,
            output_lost: None,
        };
        state.write_exit(&record).map_err(io_error)?;
        group
            .delete()
            .map_err(|error| group_error("reap", &error))?;
        Ok(record)
    })
    .await
}

/// Removes attempts of the same name with an older fencing token; fails if there is a newer one.
pub(super) async fn remove_stale(
    state_root: &Path,
    attempt_dir: &AttemptDir,
) -> Result<(), RuntimeError> {
    let (dir, prefix) = (state_root.to_path_buf(), format!("{}-", attempt_dir.name()));
    let tokens = blocking("create", move || {
        let entries = std::fs::read_dir(&dir).map_err(|error| disk_error(&dir, error))?;
        let names = entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
        let parsed =
            names.filter_map(|name| name.strip_prefix(&prefix)?.parse().ok().map(FencingToken));
        Ok(parsed.collect::<Vec<_>>())
    });
    for token in tokens.await? {
        if token > attempt_dir.fencing_token {
            let reason = format!(
                "{} exists with newer fencing token {token}",
                attempt_dir.attempt
            );
            return Err(RuntimeError::InvalidRequest { reason });
        }
        if token < attempt_dir.fencing_token {
            remove(StateDir(
                state_root.join(format!("{}-{token}", attempt_dir.name())),
            ))
            .await?;
        }
    }
    Ok(())
}

/// Kills shims whose state directory is gone, and their jobs: an earlier node lost this data
/// directory. Returns what was killed.
pub(super) fn kill_orphaned(state_root: &Path) -> Result<Vec<String>, RuntimeError> {
    let is_orphaned = |args: &[&[u8]]| {
        let [_, command, dir, ..] = args else {
            return false;
        };
        let dir = Path::new(OsStr::from_bytes(dir));
        *command == b"shim" && dir.parent() == Some(state_root) && !dir.exists()
    };
    let mut killed = Vec::new();
    for process in safepath::processes_by_command_line(is_orphaned) {
        process
            .kill()
            .map_err(|error| engine_error("kill", &error))?;
        killed.push(format!("process {}", process.pid));
    }
    Ok(killed)
}

/// Kills the attempt, then removes its cgroup and state directory.
pub(super) async fn remove(state: StateDir) -> Result<(), RuntimeError> {
    blocking("remove", move || {
        let io_error = |error| disk_error(&state.0, error);
        let started = std::time::Instant::now();
        if !state.0.exists() {
            return Ok(());
        }
        let mut lock_guard = None;
        if read_spec(&state)?.is_some() {
            let group = group(&state)?;
            // Without processes in the cgroup the shim records the exit and releases the lock.
            lock_guard = loop {
                group
                    .kill()
                    .map_err(|error| group_error("remove", &error))?;
                if let Some(lock) = state.try_lock().map_err(io_error)? {
                    break Some(lock);
                }
                if started.elapsed().as_secs() > LOCAL_TIMEOUT_SECONDS {
                    return Err(engine_error("remove", &"the shim does not exit"));
                }
                std::thread::sleep(POLL_INTERVAL);
            };
            group
                .kill()
                .map_err(|error| group_error("remove", &error))?;
            group
                .delete()
                .map_err(|error| group_error("remove", &error))?;
        }
        // Contains the job's temporary files, whose directories may be nested deeply.
        let result = safepath::remove_all(&state.0);
        drop(lock_guard);
        result.map_err(|error| io_error(std::io::Error::other(error)))
    })
    .await
}

fn group(state: &StateDir) -> Result<Group, RuntimeError> {
    let spec = read_spec(state)?.ok_or(RuntimeError::NotFound)?;
    Ok(Group::open(&spec.cgroup))
}

fn group_error(call: &'static str, error: &GroupError) -> RuntimeError {
    engine_error(call, error)
}
