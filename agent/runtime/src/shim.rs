//! The agent's side of `goshim`, PID 1 of every attempt: its executable, its files and its socket.
//!
//! All runtimes use it. They differ only in how they start a shim and pass it a connection.

mod client;
pub mod commands;
mod connection;
pub(crate) mod container;

mod launch;
pub mod session;
mod slot_files;
mod state;
mod stop_time;

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock, Mutex, PoisonError};
use std::time::Duration;

use agent_core::attempt_dir::{self, AttemptDir};
use agent_core::container::Signal;
use agent_core::runtime_error::RuntimeError;
use model::AttemptId;
use model::jobs::assignment::AttemptRef;
use model::{FencingToken, Millis};
use shim::deadline::{self, Deadlines};
use tokio::time::sleep;

use crate::atomic_file::replace_file;

pub use connection::Connection;
pub use launch::LaunchSpec;
pub use shim::request::{Request, Response};
pub(crate) use slot_files::SlotFiles;
pub use state::{ShimState, ShimStatus};
pub use stop_time::{DEADLINE_MARGIN, StopTime};

/// Where a container mounts its directory, read-only.
pub(crate) const MOUNT_POINT: &str = "/.godocker";
/// The static executable, for this host's CPU architecture.
const EXECUTABLE: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/goshim"));
/// Extension of an attempt's status file.
pub(crate) const STATUS: &str = "status";
/// Extensions of the files that replace those in `/etc` of a sandbox.
pub(crate) const ETC_FILES: [&str; 2] = ["hosts", "hostname"];
/// Extension of an attempt's socket.
const SOCKET: &str = "sock";
/// Poll interval while a shim is starting or exiting.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The directory with the files of all shims of a node. Only the agent may enter it.
#[derive(Clone, Debug)]
pub struct Shims(Arc<ShimsDir>);

#[derive(Debug)]
struct ShimsDir {
    path: PathBuf,
    /// The subdirectory with the files of attempts. Sockets are addressed through it, because the
    /// path of a socket may have only 107 bytes.
    attempts: File,
    lease: File,
    /// The attempts that have a status file.
    launched: Mutex<BTreeSet<AttemptRef>>,
    /// Those whose shims wait for their turn, and write no record until then.
    waiting: Mutex<BTreeSet<AttemptRef>>,
    /// Makes new status files durable.
    syncs: crate::group_sync::GroupSync,
    /// The files of `goctl`, once they are installed.
    client: Mutex<Option<Vec<PathBuf>>>,
}

/// The shim of one attempt, which may not exist yet.
#[derive(Clone, Debug)]
pub struct Shim {
    shims: Shims,
    attempt: AttemptRef,
    /// Name of its files, without extension.
    name: String,
}

impl Shims {
    /// Opens the directory, and creates it if necessary.
    ///
    /// # Errors
    /// [`RuntimeError::Io`].
    pub fn open(path: &Path) -> Result<Shims, RuntimeError> {
        let open = || {
            let attempts = path.join("attempts");
            // May create the data directory, which must be private to the agent.
            let mut builder = DirBuilder::new();
            builder.recursive(true).mode(0o700).create(&attempts)?;
            let mut options = File::options();
            options.read(true).write(true).create(true).truncate(false);
            let lease = options.open(path.join("lease"))?;
            if deadline::read_lease(&lease).is_err() {
                deadline::write_lease(&lease, deadline::NEVER)?;
            }
            Ok(ShimsDir {
                path: path.canonicalize()?,
                attempts: File::open(attempts)?,
                lease,
                launched: Mutex::default(),
                waiting: Mutex::default(),
                syncs: Default::default(),
                client: Mutex::default(),
            })
        };
        let dir = open().map_err(|error| io_error(path, error))?;
        let shims = Shims(Arc::new(dir));
        shims.launched().extend(shims.list()?);
        Ok(shims)
    }

    /// The absolute path of the directory.
    pub fn path(&self) -> &Path {
        &self.0.path
    }

    /// The directory with the files of attempts.
    pub(crate) fn attempts_dir(&self) -> PathBuf {
        self.0.path.join("attempts")
    }

    /// A file of the attempt or of the slot with this name.
    pub(crate) fn file(&self, name: &str, extension: &str) -> PathBuf {
        self.attempts_dir().join(format!("{name}.{extension}"))
    }

    /// Writes the executable unless it exists, and returns its path. Each release has its own file.
    /// Blocking.
    ///
    /// # Errors
    /// [`RuntimeError::Io`].
    pub fn install(&self) -> Result<PathBuf, RuntimeError> {
        static CHECKSUM: LazyLock<u32> = LazyLock::new(|| crc32fast::hash(EXECUTABLE));
        // Concurrent calls would write to the same temporary file.
        static INSTALLING: Mutex<()> = Mutex::new(());
        let _guard = INSTALLING.lock().unwrap_or_else(PoisonError::into_inner);
        let name = format!("{}-{:08x}", shim::EXECUTABLE, *CHECKSUM);
        let path = self.0.path.join(name);
        if !fs::metadata(&path).is_ok_and(|file| file.len() == EXECUTABLE.len() as u64) {
            replace_file(&path, EXECUTABLE, 0o755).map_err(|error| io_error(&path, error))?;
        }
        Ok(path)
    }

    /// Tells all shims when the lease of the node expires, in milliseconds since boot.
    ///
    /// # Errors
    /// [`RuntimeError::Io`].
    pub fn set_lease(&self, expires_at: Millis) -> Result<(), RuntimeError> {
        deadline::write_lease(&self.0.lease, expires_at.0)
            .map_err(|error| io_error(&self.0.path.join("lease"), error))
    }

    /// Makes the removal of status files durable. Blocking.
    ///
    /// # Errors
    /// [`RuntimeError::Io`].
    pub fn sync(&self) -> Result<(), RuntimeError> {
        let synced = self.0.attempts.sync_all();
        synced.map_err(|error| io_error(&self.attempts_dir(), error))
    }

    /// The shim of an attempt.
    pub fn shim(&self, attempt_dir: &AttemptDir) -> Shim {
        self.shim_of(attempt_dir.attempt_ref())
    }

    /// The shim of an attempt whose directory is not known.
    pub fn shim_of(&self, attempt_ref: AttemptRef) -> Shim {
        let name = attempt_dir::name(attempt_ref.attempt);
        Shim {
            shims: self.clone(),
            attempt: attempt_ref,
            name: format!("{name}-{}", attempt_ref.fencing_token),
        }
    }

    /// The fencing tokens with which an attempt was launched and not removed. Reads no directory.
    pub(crate) fn launched_as(&self, attempt: AttemptId) -> BTreeSet<AttemptRef> {
        let with_token = |token| AttemptRef {
            attempt,
            fencing_token: FencingToken(token),
        };
        self.launched()
            .range(with_token(0)..=with_token(u64::MAX))
            .copied()
            .collect()
    }

    fn launched(&self) -> std::sync::MutexGuard<'_, BTreeSet<AttemptRef>> {
        self.0
            .launched
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn waiting(&self) -> std::sync::MutexGuard<'_, BTreeSet<AttemptRef>> {
        self.0
            .waiting
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// The attempts that were launched and not removed. Blocking.
    ///
    /// # Errors
    /// [`RuntimeError::Io`].
    pub fn list(&self) -> Result<Vec<AttemptRef>, RuntimeError> {
        let dir = self.attempts_dir();
        let entries = fs::read_dir(&dir).map_err(|error| io_error(&dir, error))?;
        let names = entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
        Ok(names.filter_map(|name| parse_status_name(&name)).collect())
    }
}

impl Shim {
    /// The name of the attempt and its fencing token.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// A file of the attempt, beside those of its shim.
    pub(crate) fn path(&self, extension: &str) -> PathBuf {
        self.shims.file(&self.name, extension)
    }

    /// Waits until the attempt is no longer running, and returns its status. Cancel safe.
    ///
    /// # Errors
    /// [`RuntimeError::Io`].
    pub async fn wait(&self) -> Result<Option<ShimStatus>, RuntimeError> {
        let mut is_repeated = false;
        loop {
            let slot = match self.status()? {
                Some(status) if status.state.is_alive() => status.slot,
                status => return Ok(status),
            };
            if std::mem::replace(&mut is_repeated, true) {
                sleep(POLL_INTERVAL).await;
            }
            // The socket of a slot also exists after the exit.
            if let Ok(connection) = self.connect(slot.as_deref()).await
                && self.status()?.is_some_and(|status| status.state.is_alive())
            {
                connection.closed().await;
            }
        }
    }

    /// Sends a signal to the program, or kills all processes. Succeeds if it is not running.
    ///
    /// # Errors
    /// If the shim does not respond, for example because it is frozen.
    pub async fn signal(&self, signal: Signal) -> Result<(), RuntimeError> {
        let request = match signal {
            Signal::Kill => Request::Kill,
            other => Request::Signal(other.number().into()),
        };
        match self.request(&request).await {
            Err(error) if self.status()?.is_some_and(|it| it.state.is_alive()) => Err(error),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Changes when the shim stops the job on its own. Succeeds if it was never launched.
    ///
    /// # Errors
    /// [`RuntimeError::Io`].
    pub fn set_deadlines(&self, deadlines: Deadlines) -> Result<(), RuntimeError> {
        // Its journal may have the deadlines of the next task.
        if self
            .status()?
            .is_some_and(|status| status.released_with.is_some())
        {
            return Ok(());
        }
        let path = self.path(STATUS);
        let file = File::options().write(true).open(&path);
        ignore_missing(file.and_then(|file| deadlines.write(&file)))
            .map_err(|error| io_error(&path, error))
    }

    /// Removes the files of a shim that has exited.
    ///
    /// # Errors
    /// [`RuntimeError::Io`].
    pub fn remove(&self) -> Result<(), RuntimeError> {
        for extension in ETC_FILES.iter().chain(&[SOCKET]) {
            let path = self.path(extension);
            ignore_missing(fs::remove_file(&path)).map_err(|error| io_error(&path, error))?;
        }
        self.remove_status()
    }

    /// Like [`Shim::remove`], for a task whose other files were those of a slot.
    pub(crate) fn remove_status(&self) -> Result<(), RuntimeError> {
        let path = self.path(STATUS);
        ignore_missing(fs::remove_file(&path)).map_err(|error| io_error(&path, error))?;
        self.shims.waiting().remove(&self.attempt);
        self.shims.launched().remove(&self.attempt);
        Ok(())
    }
}

/// The predecessors of an attempt among `all`: those with older fencing tokens.
///
/// # Errors
/// [`RuntimeError::InvalidRequest`] if there is one with a newer token.
pub(crate) fn older_attempts(
    all: &BTreeSet<AttemptRef>,
    attempt_dir: &AttemptDir,
) -> Result<Vec<AttemptDir>, RuntimeError> {
    let attempt = attempt_dir.attempt;
    let same = all.iter().filter(|it| it.attempt == attempt);
    let tokens = same.map(|it| it.fencing_token);
    if let Some(token) = tokens.clone().find(|it| *it > attempt_dir.fencing_token) {
        let reason = format!("{attempt} exists with newer fencing token {token}");
        return Err(RuntimeError::InvalidRequest { reason });
    }
    let with_token = |fencing_token| AttemptDir {
        fencing_token,
        ..attempt_dir.clone()
    };
    let older = tokens.filter(|it| *it < attempt_dir.fencing_token);
    Ok(older.map(with_token).collect())
}

/// Parses `JOB-TASK-ATTEMPT-TOKEN.status`.
fn parse_status_name(name: &str) -> Option<AttemptRef> {
    let name = name.strip_suffix(STATUS)?.strip_suffix('.')?;
    let parts: Vec<&str> = name.split('-').collect();
    let [job, task, number, token] = parts[..] else {
        return None;
    };
    Some(AttemptRef {
        attempt: format!("{job}_{task}#{number}").parse().ok()?,
        fencing_token: FencingToken(token.parse().ok()?),
    })
}

pub(crate) fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

pub(crate) fn io_error(path: &Path, source: io::Error) -> RuntimeError {
    RuntimeError::Io {
        path: path.to_owned(),
        source,
    }
}
