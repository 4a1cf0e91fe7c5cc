//! Access to an attempt's state directory from async code, and waiting for its shim.

use std::io;
use std::path::Path;
use std::time::Duration;

use agent_core::runtime_error::RuntimeError;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;
use tokio::time::timeout;

use super::records::{ProcessSpec, ShimState, StateDir};
use crate::blocking::blocking;

/// Timeout of calls that only use this host's kernel and disk.
pub(super) const LOCAL_TIMEOUT_SECONDS: u64 = 30;
/// Poll interval while the shim is starting the program.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Longest wait for the shim's exit before its records are read again.
const LIVENESS_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn shim_state(state: &StateDir) -> Result<Option<ShimState>, RuntimeError> {
    let state = state.clone();
    blocking("inspect", move || {
        state
            .shim_state()
            .map_err(|error| disk_error(&state.0, error))
    })
    .await
}

/// The shim's state, once it is no longer starting the program.
pub(super) async fn wait_started(state: &StateDir) -> Result<Option<ShimState>, RuntimeError> {
    loop {
        match shim_state(state).await? {
            Some(ShimState::Starting) => tokio::time::sleep(POLL_INTERVAL).await,
            shim => return Ok(shim),
        }
    }
}

pub(super) async fn load_spec(state: &StateDir) -> Result<Option<ProcessSpec>, RuntimeError> {
    let state = state.clone();
    blocking("inspect", move || read_spec(&state)).await
}

pub(super) fn read_spec(state: &StateDir) -> Result<Option<ProcessSpec>, RuntimeError> {
    state
        .read_spec()
        .map_err(|error| disk_error(&state.0, error))
}

/// Opens the read end of the pipe that the running shim holds open; `None` without a state
/// directory.
pub(super) fn open_liveness(state: &StateDir) -> Result<Option<pipe::Receiver>, RuntimeError> {
    if !state.0.is_dir() {
        return Ok(None);
    }
    let receiver = state
        .liveness_path()
        .and_then(|path| pipe::OpenOptions::new().open_receiver(path));
    receiver
        .map(Some)
        .map_err(|error| disk_error(&state.0, error))
}

/// Returns when the shim has closed the pipe, or after [`LIVENESS_TIMEOUT`].
pub(super) async fn wait_closed(liveness: Option<pipe::Receiver>) -> Result<(), RuntimeError> {
    let Some(mut liveness) = liveness else {
        return Ok(());
    };
    match timeout(LIVENESS_TIMEOUT, liveness.read(&mut [0])).await {
        Ok(Err(error)) => Err(engine_error("wait", &error)),
        Ok(Ok(_)) | Err(_) => Ok(()),
    }
}

pub(super) async fn with_timeout<T>(
    call: &'static str,
    seconds: u64,
    work: impl Future<Output = Result<T, RuntimeError>>,
) -> Result<T, RuntimeError> {
    match timeout(Duration::from_secs(seconds), work).await {
        Ok(result) => result,
        Err(_) => Err(RuntimeError::TimedOut { call, seconds }),
    }
}

pub(super) fn engine_error(call: &'static str, reason: &dyn std::fmt::Display) -> RuntimeError {
    RuntimeError::Unavailable {
        call,
        reason: reason.to_string(),
    }
}

pub(super) fn disk_error(path: &Path, source: io::Error) -> RuntimeError {
    RuntimeError::Io {
        path: path.to_path_buf(),
        source,
    }
}
