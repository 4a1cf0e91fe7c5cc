//! `usage.json`: the recorded usage of an attempt, beside its logs.
//!
//! The file is not synced: a power failure ends the attempt, and a damaged file counts as missing.

use std::io::{ErrorKind, Read};

use agent_core::attempt_dir::AttemptDir;
use agent_core::usage_recorder::UsageRecorder;
use tokio::sync::OwnedMutexGuard;
use tokio::task::{JoinHandle, spawn_blocking};

use crate::files::{log_options, replace_json};

/// Bytes that are read. A full series has about 60 KiB.
const FILE_BYTES_MAX: u64 = 256 << 10;

/// Reads the file; `None` if it is missing or invalid.
pub(super) async fn read(dir: &AttemptDir) -> Option<UsageRecorder> {
    let path = dir.usage();
    let recorder = spawn_blocking(move || {
        let (file, mut text) = (log_options().read(true).open(path).ok()?, Vec::new());
        file.take(FILE_BYTES_MAX).read_to_end(&mut text).ok()?;
        serde_json::from_slice::<UsageRecorder>(&text).ok()
    });
    recorder.await.ok()?.filter(|it| it.series.is_valid())
}

/// Replaces the file in the background, and then releases the lock. Errors are only logged: a full
/// disk must not affect the attempt.
pub(super) fn write(
    dir: &AttemptDir,
    recorder: UsageRecorder,
    lock: OwnedMutexGuard<()>,
) -> JoinHandle<()> {
    let (attempt, path) = (dir.attempt, dir.usage());
    spawn_blocking(move || {
        // Some runtimes have no job directories.
        if let Err(error) = replace_json(&path, &recorder)
            && error.kind() != ErrorKind::NotFound
        {
            tracing::warn!(%attempt, %error, "cannot write usage.json");
        }
        drop(lock);
    })
}
