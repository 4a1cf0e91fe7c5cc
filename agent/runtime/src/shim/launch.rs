//! Launches an attempt: creates the files of its shim, and sends them with the launch message.
//!
//! Invariant: the status file exists on disk before the program is executed, and is replaced only
//! if it proves that the program was not. So an attempt runs once, also across a power failure.
//! A prefetched task needs no sync, because the worker never starts it after a reboot.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;

use agent_core::attempt_dir::AttemptDir;
use agent_core::clock;
use agent_core::runtime_error::RuntimeError;
use model::Millis;
use model::jobs::assignment::Assignment;
use model::jobs::execution::IMAGE_PLACEHOLDER;
use model::jobs::spec::{Compat, JobSpec, Program};
use nix::fcntl::OFlag;
use shim::deadline::Deadlines;
use shim::launch::{Launch, LaunchFiles, ProcessPaths, SlurmJob, Terminal};
use shim::request::WindowSize;
use shim::status::{self, Record};
use tokio::time::{sleep, timeout};

use super::commands::mount_point;
use super::state::BOOT_ID;
use super::{
    Connection, POLL_INTERVAL, STATUS, Shim, ShimState, ShimStatus, StopTime, ignore_missing,
    io_error,
};
use crate::{blocking, output_bytes};

/// How often the shim measures the memory of a job that has a core or more.
const USAGE_INTERVAL_MS: u64 = 20;
/// How long a shim may take to execute the program. Then the attempt counts as running, so that
/// limits and stop requests apply to it.
const EXEC_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the launch of a task waits for its exit. A shorter one needs no record of its start.
const EXIT_WAIT: Duration = Duration::from_millis(100);
/// Permissions of the output files.
const OUTPUT_MODE: u32 = 0o640;

/// Everything that is needed to launch an attempt.
#[derive(Clone, Debug)]
pub struct LaunchSpec {
    /// The message for the shim.
    pub launch: Launch,
    /// Stored in the status file for the runtime: [`ShimStatus::metadata`].
    pub metadata: Vec<u8>,
    time_limit: Option<Millis>,
    grace_period: Millis,
    /// Its assignment is the durable record of its start.
    is_prefetched: bool,
}

impl LaunchSpec {
    /// Runs `argv` in `workdir` with the limits of the assignment, in the shim's own environment.
    pub fn new(assignment: &Assignment, argv: Vec<String>, workdir: PathBuf) -> LaunchSpec {
        let spec = &assignment.spec;
        let terminal = spec.terminal.map(|terminal| Terminal {
            size: WindowSize {
                rows: terminal.rows,
                columns: terminal.columns,
            },
            detach_timeout_ms: Some(terminal.detach_timeout.0),
        });
        let argv = if spec.only_waits(assignment.attempt.task.index) {
            vec![
                format!("{}/{}", mount_point(spec), shim::EXECUTABLE),
                shim::MODE_WAIT.into(),
            ]
        } else if spec.runs_shell() {
            // The shim finds the shell. A runtime may have filled in the image's command.
            Vec::new()
        } else {
            with_slurm_profile(spec, argv)
        };
        LaunchSpec {
            launch: Launch {
                argv,
                paths: process_paths(spec, &workdir),
                workdir,
                terminal,
                output_bytes: output_bytes(spec.output_limit),
                stop_on_lease_expiry: assignment.stop_on_lease_expiry,
                slurm: slurm_job(spec),
                keep_ms: (spec.execution().debug
                    && !spec.only_waits(assignment.attempt.task.index))
                .then_some(model::limits::DEBUG_TIME.0),
                usage_interval_ms: Some(usage_interval_ms(spec.resources.cpu)),
                ..Launch::default()
            },
            metadata: Vec::new(),
            time_limit: spec.time_limit,
            grace_period: spec.grace_period,
            is_prefetched: assignment.chain().is_some(),
        }
    }

    /// Lets the next task of an array use the sandbox with its first `count` mounts.
    pub(crate) fn share_mounts(&mut self, assignment: &Assignment, count: usize) {
        let may_be_followed = assignment.array.is_some() && assignment.hosts().is_empty();
        self.launch.shared_mounts = may_be_followed.then_some(count);
    }

    /// The deadlines until the worker sets them.
    fn deadlines(&self) -> Deadlines {
        let at = self.time_limit.map(|limit| clock::boottime().plus(limit));
        StopTime::time_limit(at, self.grace_period).into()
    }
}

fn process_paths(spec: &JobSpec, job_dir: &Path) -> Option<ProcessPaths> {
    let execution = spec.execution();
    let (paths, mounts) = (&execution.paths, execution.mounts.iter());
    let path = |path: &Option<String>| path.as_ref().map(PathBuf::from);
    let mounts = mounts.map(|mount| PathBuf::from(&mount.target));
    paths.named().next().map(|_| ProcessPaths {
        job_dir: job_dir.into(),
        // Without an image that has one, it is the job directory.
        workdir: path(&paths.workdir).filter(|dir| dir != Path::new(IMAGE_PLACEHOLDER)),
        stdin: path(&paths.stdin),
        stdout: path(&paths.stdout),
        stderr: path(&paths.stderr),
        append: execution.append_output,
        shared: execution.shared_streams,
        create_in: mounts.chain([job_dir.into()]).collect(),
    })
}

/// Lets `sh` read [`shim::SLURM_SH_PROFILE`] before the script of a Slurm job. Unlike bash, it has
/// no variable for that.
fn with_slurm_profile(spec: &JobSpec, mut argv: Vec<String>) -> Vec<String> {
    if let Program::Script { text, args } = &spec.program
        && spec.compat == Some(Compat::Slurm)
        && text.lines().next().map(str::trim_end) == Some("#!/bin/sh")
        // An entrypoint gets the script itself.
        && argv.len() == args.len() + 1
    {
        let line = format!(
            r#". {}/{}; . "$0""#,
            mount_point(spec),
            shim::SLURM_SH_PROFILE
        );
        argv.splice(..0, ["/bin/sh".into(), "-c".into(), line]);
    }
    argv
}

/// A job with a part of a core fills memory more slowly. Its shim must also use less CPU time, or
/// the job would never be idle.
fn usage_interval_ms(cpu: model::MilliCpus) -> u64 {
    USAGE_INTERVAL_MS * 1_000 / cpu.0.clamp(1, 1_000)
}

fn slurm_job(spec: &JobSpec) -> Option<SlurmJob> {
    let warning = spec.warning_signal.filter(|it| !it.to_batch_script);
    (spec.compat == Some(Compat::Slurm)).then(|| SlurmJob {
        commands: mount_point(spec).into(),
        step_signal: warning.map(|it| it.signal.number().into()),
    })
}

impl Shim {
    /// Launches the attempt with the shim at the other end of `connection`, unless it was launched
    /// before. Waits until the program is running or has failed. `namespaces` is
    /// [`LaunchFiles::namespaces`]. May be dropped and called again with a new connection.
    ///
    /// # Errors
    /// [`RuntimeError::Io`], [`RuntimeError::TimedOut`]. Errors of the shim are in the status.
    pub async fn launch(
        &self,
        mut connection: Connection,
        spec: &LaunchSpec,
        attempt_dir: &AttemptDir,
        namespaces: Option<OwnedFd>,
    ) -> Result<ShimStatus, RuntimeError> {
        self.launch_after(|| Ok(()), &mut connection, spec, attempt_dir, namespaces)
            .await
            .map(|(status, _)| status)
    }

    /// Like [`Shim::launch`], but first calls `prepare` on the thread that creates the files. Also
    /// returns whether the shim waits for the next task already.
    pub(crate) async fn launch_after(
        &self,
        prepare: impl FnOnce() -> Result<(), RuntimeError> + Send + 'static,
        connection: &mut Connection,
        spec: &LaunchSpec,
        attempt_dir: &AttemptDir,
        namespaces: Option<OwnedFd>,
    ) -> Result<(ShimStatus, bool), RuntimeError> {
        let (shim, attempt_dir) = (self.clone(), attempt_dir.clone());
        let (deadlines, metadata) = (spec.deadlines(), spec.metadata.clone());
        let files = blocking("start", move || {
            prepare()?;
            shim.create_files(&attempt_dir, deadlines, metadata)
        });
        let files = files.await?;
        if !spec.is_prefetched {
            let shims = self.shims.clone();
            self.shims
                .0
                .syncs
                .run(blocking("start", move || shims.sync()))
                .await?;
        }
        let launch = async {
            let mut is_idle = false;
            if let Some(files) = files {
                let files = LaunchFiles {
                    namespaces,
                    ..files
                };
                let records_usage = self.shims.0.records_usage.load(Ordering::Relaxed);
                let launch = Launch {
                    usage_interval_ms: spec.launch.usage_interval_ms.filter(|_| records_usage),
                    ..spec.launch.clone()
                };
                let message = (shim::VERSION, launch);
                // If this fails, the status shows that the shim has not started the program.
                let sent = connection.send(&message, &files.into_vec()).await;
                if sent.is_ok() {
                    let limit = spec
                        .launch
                        .shared_mounts
                        .map_or(EXEC_TIMEOUT, |_| EXIT_WAIT);
                    is_idle = timeout(limit, connection.wait_idle()).await == Ok(true);
                }
            }
            Ok((
                self.wait_started().await?.ok_or(RuntimeError::NotFound)?,
                is_idle,
            ))
        };
        let timed_out = RuntimeError::TimedOut {
            call: "execute the program",
            seconds: EXEC_TIMEOUT.as_secs(),
        };
        timeout(EXEC_TIMEOUT, launch).await.or(Err(timed_out))?
    }

    /// Like [`Shim::launched`], but first waits up to [`EXEC_TIMEOUT`] for a start in progress.
    ///
    /// # Errors
    /// [`RuntimeError::Io`].
    pub async fn wait_launched(&self) -> Result<Option<ShimStatus>, RuntimeError> {
        match timeout(EXEC_TIMEOUT, self.wait_started()).await {
            Ok(status) => Ok(status?.filter(ShimStatus::is_launched)),
            Err(_) => self.launched(),
        }
    }

    async fn wait_started(&self) -> Result<Option<ShimStatus>, RuntimeError> {
        loop {
            match self.status()? {
                Some(status) if status.state == ShimState::Starting => sleep(POLL_INTERVAL).await,
                status => return Ok(status),
            }
        }
    }

    /// Returns `None` if the attempt was launched before.
    fn create_files(
        &self,
        attempt_dir: &AttemptDir,
        deadlines: Deadlines,
        metadata: Vec<u8>,
    ) -> Result<Option<LaunchFiles>, RuntimeError> {
        match self.status()?.map(|status| status.state) {
            // The files for `/etc` stay, because only the creation of an attempt writes them.
            Some(ShimState::NotStarted(_)) => self.remove_with(&[])?,
            Some(_) => return Ok(None),
            None => {}
        }
        let state_error = |error| io_error(&self.path(STATUS), error);
        let Some(status) = self
            .create_status(deadlines, metadata)
            .map_err(state_error)?
        else {
            return Ok(None);
        };
        self.shims.launched().insert(self.attempt);
        let dir = &self.shims.0;
        let output = |path: PathBuf| create_output(&path).map_err(|error| io_error(&path, error));
        let files = LaunchFiles {
            status: status.into(),
            listener: self.listen().map_err(state_error)?.into(),
            lease: File::open(dir.path.join("lease"))
                .map_err(state_error)?
                .into(),
            stdout: output(attempt_dir.stdout())?,
            stderr: output(attempt_dir.stderr())?,
            namespaces: None,
        };

        Ok(Some(files))
    }

    /// Creates the status file, complete and locked; `None` if a concurrent call has.
    fn create_status(&self, deadlines: Deadlines, metadata: Vec<u8>) -> io::Result<Option<File>> {
        let mut file = tempfile::Builder::new();
        let file = file.append(true).tempfile_in(self.shims.attempts_dir())?;
        file.as_file().lock()?;
        let boot_id = *BOOT_ID;
        let created = Record::Created { boot_id, metadata };
        status::create(file.as_file(), deadlines, &created)?;
        match file.persist_noclobber(self.path(STATUS)) {
            Ok(file) => Ok(Some(file)),
            Err(error) if error.error.kind() == io::ErrorKind::AlreadyExists => Ok(None),
            Err(error) => Err(error.error),
        }
    }

    fn listen(&self) -> io::Result<UnixListener> {
        let path = self.socket_path();
        ignore_missing(fs::remove_file(&path))?;
        let listener = UnixListener::bind(&path)?;
        listener.set_nonblocking(true)?;
        Ok(listener)
    }
}

/// Opens an output file. It belongs to the agent, in a directory that the job cannot write to.
fn create_output(path: &Path) -> io::Result<OwnedFd> {
    let mut options = File::options();
    options.create(true).append(true).mode(OUTPUT_MODE);
    let file = options.custom_flags(OFlag::O_NOFOLLOW.bits()).open(path)?;
    // Whatever the umask is.
    file.set_permissions(Permissions::from_mode(OUTPUT_MODE))?;
    Ok(file.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shim::{Shims, parse_status_name};

    #[test]
    fn second_try_of_a_launch_still_has_its_hosts_file() {
        let dir = tempfile::tempdir().unwrap();
        let id = parse_status_name("1-0-1-5.status").unwrap();
        let attempt_dir = AttemptDir {
            attempt: id.attempt,
            fencing_token: id.fencing_token,
            dir: dir.path().into(),
        };
        let shim = Shims::open(dir.path()).unwrap().shim_of(id);
        let hosts = shim.write_etc_file("hosts", "").unwrap();
        for _ in 0..2 {
            let deadlines = Deadlines {
                terminate_at: 0,
                kill_at: 0,
            };
            let files = shim.create_files(&attempt_dir, deadlines, Vec::new());
            assert!(files.unwrap().is_some() && hosts.exists());
        }
    }
}
