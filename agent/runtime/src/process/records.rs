//! The records that the shim and the agent exchange in an attempt's state directory.
//!
//! Each record is one file, written once: to a temporary file, fsynced, renamed, and the directory
//! fsynced. `exec-started` is created with `O_EXCL` under its own name, so that no race can run an
//! attempt twice. The shim holds the lock from before it starts the program until the exit is
//! recorded; the kernel releases the lock if the shim dies.

use std::fs::{File, OpenOptions, Permissions, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use model::assignment::Mount;
use model::attempt::{ExitStatus, StartInfo};
use model::resource::Resources;
use model::{AttemptId, FencingToken};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::usage::UsageSample;
use crate::write_atomically;

/// Version of [`ProcessSpec`] that this release writes and accepts.
pub(crate) const SPEC_VERSION: u32 = 1;
const SPEC: &str = "spec.json";
const EXEC_STARTED: &str = "exec-started";
const STARTED: &str = "started";
const START_ERROR: &str = "start-error";
const EXIT: &str = "exit";
const LOCK: &str = "lock";
/// Mounted as the job's `/tmp`.
const TMP: &str = "tmp";
const LIVENESS: &str = "liveness";
/// Permissions of `/tmp`: writable for everybody, with the sticky bit.
const TMP_MODE: u32 = 0o1777;
/// The shim's own error log.
pub(crate) const LOG: &str = "shim.log";

/// Everything that the shim needs to run the attempt.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct ProcessSpec {
    /// [`SPEC_VERSION`] of the writer.
    pub(crate) version: u32,
    /// The attempt.
    pub(crate) attempt: AttemptId,
    /// The log index of its assignment.
    pub(crate) fencing_token: FencingToken,
    /// The host name in the attempt's namespace.
    pub(crate) hostname: String,
    /// The cgroup, relative to the root of every hierarchy.
    pub(crate) cgroup: String,
    /// CPU and memory limits.
    pub(crate) limits: Resources,
    /// Maximum number of processes and threads.
    pub(crate) processes: u32,
    /// The job's working directory.
    pub(crate) work: PathBuf,
    /// Mounted as `/tmp` and `/var/tmp`; on the node's own disk.
    pub(crate) tmp: PathBuf,
    /// File for the standard output.
    pub(crate) stdout: PathBuf,
    /// File for the standard error.
    pub(crate) stderr: PathBuf,
    /// Maximum size of both output files together.
    pub(crate) output_bytes: u64,
    /// Program and arguments.
    pub(crate) argv: Vec<String>,
    /// All environment variables.
    pub(crate) env: Vec<(String, String)>,
    /// User and group id.
    pub(crate) ids: (u32, u32),
    /// Supplementary group ids.
    pub(crate) groups: Vec<u32>,
    /// Bind mounts of volumes.
    pub(crate) mounts: Vec<Mount>,
    /// The agent's data directory or the shared storage, whichever contains the job directory.
    /// Hidden from the job, except for the job directory.
    pub(crate) job_root: PathBuf,
    /// The other of the two, hidden completely.
    pub(crate) other_root: Option<PathBuf>,
    /// Shares the host's network. Otherwise the job has only a loopback interface.
    pub(crate) host_network: bool,
}

/// Written when the program is running.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct StartRecord {
    /// The start as reported to the heads.
    pub(crate) started: StartInfo,
    /// The host's pid of process 1 in the attempt's pid namespace.
    pub(crate) init: i32,
    /// Start time of that process in clock ticks since boot, to detect a reused pid.
    pub(crate) init_ticks: u64,
}

/// Start time of a process in clock ticks since boot; `None` if there is no such process.
pub(crate) fn start_ticks(pid: i32) -> Option<u64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The name is in parentheses and may contain anything. The 20th field after it is the start.
    let (_, rest) = stat.rsplit_once(')')?;
    rest.split_whitespace().nth(19)?.parse().ok()
}

/// Written when the program cannot be executed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct StartErrorRecord {
    /// Exit code: 126 not executable, 127 not found.
    pub(crate) code: i32,
    /// The kernel's message.
    pub(crate) reason: String,
}

/// Written when the attempt has exited.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct ExitRecord {
    /// The exit status of the program.
    pub(crate) exit: ExitStatus,
    /// The resources it used.
    pub(crate) used: UsageSample,
    /// The shim, or process 1, died before the program did.
    pub(crate) killed_by_engine: bool,
    /// Why output is missing; `None` if it is complete.
    pub(crate) output_lost: Option<String>,
}

/// The state of an attempt, derived from the files in its state directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum ShimState {
    /// The spec is written; the program was never started.
    Created,
    /// The shim is running but has not reported that the program is.
    Starting,
    /// The program cannot be executed.
    StartFailed(StartErrorRecord),
    /// The program is running.
    Running(StartRecord),
    /// The attempt has exited.
    Exited(Option<StartRecord>, ExitRecord),
    /// The shim died before it recorded the exit.
    Crashed(Option<StartRecord>),
}

/// An attempt's state directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct StateDir(pub(crate) PathBuf);

impl StateDir {
    /// The attempt's state; `None` if there is no spec.
    pub(crate) fn shim_state(&self) -> io::Result<Option<ShimState>> {
        // Check the lock first: once it is released, no more records are written.
        let locked = self.is_locked()?;
        if self.read_spec()?.is_none() {
            return Ok(None);
        }
        if let Some(start_error) = self.read::<StartErrorRecord>(START_ERROR)? {
            return Ok(Some(ShimState::StartFailed(start_error)));
        }
        let started = self.read::<StartRecord>(STARTED)?;
        if let Some(exit) = self.read::<ExitRecord>(EXIT)? {
            return Ok(Some(ShimState::Exited(started, exit)));
        }
        let exec_started = self.0.join(EXEC_STARTED).exists();
        Ok(Some(match (locked, exec_started, started) {
            (true, _, Some(started)) => ShimState::Running(started),
            (true, _, None) => ShimState::Starting,
            (false, false, _) => ShimState::Created,
            (false, true, started) => ShimState::Crashed(started),
        }))
    }

    /// The spec, if it was written.
    pub(crate) fn read_spec(&self) -> io::Result<Option<ProcessSpec>> {
        self.read(SPEC)
    }

    /// The directory of the job's temporary files.
    pub(crate) fn tmp(&self) -> PathBuf {
        self.0.join(TMP)
    }

    /// Creates an empty directory for the job's temporary files, with the permissions of `/tmp`.
    pub(crate) fn make_tmp(&self) -> io::Result<()> {
        safepath::remove_all(&self.tmp()).map_err(io::Error::other)?;
        std::fs::create_dir_all(self.tmp())?;
        std::fs::set_permissions(self.tmp(), Permissions::from_mode(TMP_MODE))
    }

    /// Writes the spec; creates the directory.
    pub(crate) fn write_spec(&self, spec: &ProcessSpec) -> io::Result<()> {
        std::fs::create_dir_all(&self.0)?;
        if let Some(parent) = self.0.parent() {
            File::open(parent)?.sync_all()?;
        }
        self.write(SPEC, spec)
    }

    /// Records that the program is about to be executed. Fails if that was recorded before.
    pub(crate) fn write_exec_started(&self) -> io::Result<()> {
        let path = self.0.join(EXEC_STARTED);
        OpenOptions::new()
            .write(true)
            .create_new(true)
            .open(path)?
            .sync_all()?;
        File::open(&self.0)?.sync_all()
    }

    /// Records that the program is running.
    pub(crate) fn write_started(&self, record: &StartRecord) -> io::Result<()> {
        self.write(STARTED, record)
    }

    /// Records that the program cannot be executed.
    pub(crate) fn write_start_error(&self, record: &StartErrorRecord) -> io::Result<()> {
        self.write(START_ERROR, record)
    }

    /// Records the exit.
    pub(crate) fn write_exit(&self, record: &ExitRecord) -> io::Result<()> {
        self.write(EXIT, record)
    }

    /// True if the program was about to be executed at any time.
    pub(crate) fn has_exec_started(&self) -> bool {
        self.0.join(EXEC_STARTED).exists()
    }

    /// Waits for the lock. It is held until the last copy of the returned file is closed.
    ///
    /// # Errors
    /// An I/O error, or the directory was removed in the meantime.
    pub(crate) fn lock(&self) -> io::Result<File> {
        let lock = self.open_lock()?;
        lock.lock()?;
        self.check_current(lock)
    }

    /// Takes the lock unless it is held.
    pub(crate) fn try_lock(&self) -> io::Result<Option<File>> {
        let lock = self.open_lock()?;
        match lock.try_lock() {
            Ok(()) => self.check_current(lock).map(Some),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    /// True if a shim is running.
    pub(crate) fn is_locked(&self) -> io::Result<bool> {
        let lock = match File::open(self.0.join(LOCK)) {
            Ok(lock) => lock,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
            Err(error) => return Err(error),
        };
        match lock.try_lock_shared() {
            Ok(()) => Ok(false),
            Err(TryLockError::WouldBlock) => Ok(true),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    fn open_lock(&self) -> io::Result<File> {
        let path = self.0.join(LOCK);
        OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .mode(0o600)
            .open(path)
    }

    /// Rejects the lock if its file was removed from the directory, because it protects nothing.
    fn check_current(&self, lock: File) -> io::Result<File> {
        let (locked, current) = (lock.metadata()?, std::fs::metadata(self.0.join(LOCK))?);
        if (locked.dev(), locked.ino()) == (current.dev(), current.ino()) {
            return Ok(lock);
        }
        Err(io::Error::other(
            "the attempt was removed while waiting for its lock",
        ))
    }

    /// A pipe that the shim holds open for writing until it exits. A reader can wait for that.
    /// Creates the pipe if it does not exist.
    pub(crate) fn liveness_path(&self) -> io::Result<PathBuf> {
        let path = self.0.join(LIVENESS);
        let mode = nix::sys::stat::Mode::from_bits_truncate(0o600);
        match nix::unistd::mkfifo(&path, mode) {
            Ok(()) | Err(nix::errno::Errno::EEXIST) => Ok(path),
            Err(error) => Err(error.into()),
        }
    }

    fn read<T: DeserializeOwned>(&self, name: &str) -> io::Result<Option<T>> {
        let path = self.0.join(name);
        match std::fs::read(&path) {
            Ok(bytes) => match serde_json::from_slice(&bytes) {
                Ok(record) => Ok(Some(record)),
                Err(error) => Err(corrupt_record(&path, &error)),
            },
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn write<T: Serialize>(&self, name: &str, record: &T) -> io::Result<()> {
        write_atomically(&self.0.join(name), &serde_json::to_vec(record)?, 0o600)
    }
}

fn corrupt_record(path: &Path, error: &serde_json::Error) -> io::Error {
    let text = format!("corrupt record {}: {error}", path.display());
    io::Error::new(ErrorKind::InvalidData, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec() -> ProcessSpec {
        ProcessSpec {
            version: SPEC_VERSION,
            attempt: AttemptId::default(),
            fencing_token: FencingToken(7),
            hostname: "h".into(),
            cgroup: "g".into(),
            limits: Resources::default(),
            processes: 1,
            work: "/".into(),
            tmp: "/tmp".into(),
            stdout: "/dev/null".into(),
            stderr: "/dev/null".into(),
            output_bytes: 0,
            argv: vec!["true".into()],
            env: Vec::new(),
            groups: Vec::new(),
            ids: (1, 1),
            mounts: Vec::new(),
            job_root: PathBuf::new(),
            other_root: None,
            host_network: false,
        }
    }

    #[test]
    fn state_follows_records_and_lock() {
        let dir = tempfile::tempdir().unwrap();
        let state = StateDir(dir.path().join("1-0-1-7"));
        assert_eq!(state.shim_state().unwrap(), None);
        state.write_spec(&spec()).unwrap();
        assert_eq!(state.shim_state().unwrap(), Some(ShimState::Created));
        let lock = state.lock().unwrap();
        assert_eq!(state.shim_state().unwrap(), Some(ShimState::Starting));
        state.write_exec_started().unwrap();
        let record = StartRecord {
            started: StartInfo::default(),
            init: 3,
            init_ticks: 4,
        };
        state.write_started(&record).unwrap();
        assert_eq!(
            state.shim_state().unwrap(),
            Some(ShimState::Running(record.clone()))
        );
        drop(lock);
        assert_eq!(
            state.shim_state().unwrap(),
            Some(ShimState::Crashed(Some(record.clone())))
        );
        let exit = ExitRecord {
            exit: ExitStatus {
                code: Some(3),
                ..ExitStatus::default()
            },
            used: UsageSample::default(),
            killed_by_engine: false,
            output_lost: None,
        };
        state.write_exit(&exit).unwrap();
        assert_eq!(
            state.shim_state().unwrap(),
            Some(ShimState::Exited(Some(record), exit))
        );
    }

    #[test]
    fn exec_starts_once() {
        let dir = tempfile::tempdir().unwrap();
        let state = StateDir(dir.path().to_path_buf());
        state.write_exec_started().unwrap();
        assert_eq!(
            state.write_exec_started().unwrap_err().kind(),
            ErrorKind::AlreadyExists
        );
    }

    #[test]
    fn lock_of_recreated_directory_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let state = StateDir(dir.path().join("x"));
        state.write_spec(&spec()).unwrap();
        let old = state.open_lock().unwrap();
        std::fs::remove_dir_all(&state.0).unwrap();
        state.write_spec(&spec()).unwrap();
        let _new = state.open_lock().unwrap();
        old.lock().unwrap();
        assert!(state.check_current(old).is_err());
    }

    #[test]
    fn corrupt_record_is_an_error_with_its_path() {
        let dir = tempfile::tempdir().unwrap();
        let state = StateDir(dir.path().to_path_buf());
        std::fs::write(dir.path().join("spec.json"), b"{").unwrap();
        assert!(
            state
                .shim_state()
                .unwrap_err()
                .to_string()
                .contains("spec.json")
        );
    }
}
