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
use std::sync::Arc;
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
use shim::sandbox::Mount;
use shim::status::{self, Record};
use tempfile::NamedTempFile;
use tokio::io::AsyncWriteExt;
use tokio::time::{sleep, timeout};

use super::commands::mount_point;
use super::slot_files::EtcFile;
use super::state::{BOOT_ID, waiting_record};
use super::{
    Connection, POLL_INTERVAL, STATUS, Shim, ShimState, ShimStatus, Shims, SlotFiles, StopTime,
    ignore_missing, io_error,
};
use crate::{blocking, output_bytes};

/// How often the shim measures the memory of a job that has a core or more.
const USAGE_INTERVAL_MS: u64 = 20;
/// How long a shim may take to execute the program. Then the attempt counts as running, so that
/// limits and stop requests apply to it.
const EXEC_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the launch of a task waits for its exit. A shorter one needs no record of its start.
const EXIT_WAIT: Duration = Duration::from_millis(model::jobs::prefetch::SHORT_TASK.0);
/// A single job records its start anyway, so it waits only for that.
const START_WAIT: Duration = Duration::from_millis(10);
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
    /// A single job that passes its slot on to another job.
    pub(crate) is_in_series: bool,
    /// The names and contents of its [`super::ETC_FILES`].
    etc_files: Vec<(&'static str, String)>,
    pub(crate) slot: Option<Arc<SlotFiles>>,
}

/// What the files of a launch begin with.
struct NewFiles {
    deadlines: Deadlines,
    records: Vec<Record>,
    etc_files: Vec<(&'static str, String)>,
    slot: Option<Arc<SlotFiles>>,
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
                stops_all_processes: spec.stops_all_processes(),
                fixed_memory_bytes: fixed_memory_bytes(spec),
                ..Launch::default()
            },
            metadata: Vec::new(),
            time_limit: spec.time_limit,
            grace_period: spec.grace_period,
            is_prefetched: assignment.chain().is_some(),
            is_in_series: false,
            etc_files: Vec::new(),
            slot: None,
        }
    }

    /// Lets the next task of the slot use the sandbox with its first `count` mounts.
    pub(crate) fn share_mounts(&mut self, slot: Option<&Arc<SlotFiles>>, count: usize) {
        self.slot = slot.cloned();
        self.launch.shared_mounts = slot.map(|_| count);
    }

    /// The shim of a slot applies the seccomp filters of its first task to all.
    pub(crate) fn omit_shared_filters(&mut self) {
        if let Some(sandbox) = &mut self.launch.sandbox {
            sandbox.seccomp_filters = Vec::new();
        }
    }

    /// Replaces a file in `/etc` of its sandbox. A slot keeps the mount, unless a volume hides it.
    pub(crate) fn add_etc_file(
        &mut self,
        shim: &Shim,
        name: &'static str,
        text: String,
        attributes: u32,
    ) {
        let Some(sandbox) = &mut self.launch.sandbox else {
            return;
        };
        let source = match &self.slot {
            Some(slot) => slot.path(name),
            None => shim.path(name),
        };
        let mount = Mount::bind(source, Path::new("/etc").join(name), attributes);
        let hides = |other: &Mount| mount.target.starts_with(&other.target);
        match &mut self.launch.shared_mounts {
            Some(count) if !sandbox.mounts[*count..].iter().any(hides) => {
                sandbox.mounts.insert(*count, mount);
                *count += 1;
            }
            Some(_) | None => sandbox.mounts.push(mount),
        }
        self.etc_files.push((name, text));
    }

    fn created_record(&self) -> Record {
        Record::Created {
            boot_id: *BOOT_ID,
            metadata: self.metadata.clone(),
        }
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

/// With automatic memory, the processes of the job are the first victims of the kernel too.
fn fixed_memory_bytes(spec: &JobSpec) -> Option<u64> {
    (spec.fails_on_oom_kill() && spec.auto_memory().is_none()).then_some(spec.resources.memory.0)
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
        let prepare = || Ok(Vec::new());
        let is_sent = self
            .send_launch(
                prepare,
                &mut connection,
                spec.clone(),
                attempt_dir,
                namespaces,
            )
            .await?;
        let (status, _) = self
            .wait_executed(is_sent.then_some(&mut connection), spec)
            .await?;
        Ok(status)
    }

    /// The first half of [`Shim::launch`], which calls `prepare` on the thread that creates the
    /// files, for [`Launch::kept_paths`]. Returns true if the shim has got the message.
    pub(crate) async fn send_launch(
        &self,
        prepare: impl FnOnce() -> Result<Vec<PathBuf>, RuntimeError> + Send + 'static,
        connection: &mut Connection,
        spec: LaunchSpec,
        attempt_dir: &AttemptDir,
        namespaces: Option<OwnedFd>,
    ) -> Result<bool, RuntimeError> {
        let (shim, attempt_dir) = (self.clone(), attempt_dir.clone());
        let new = self.new_files(&spec);
        let created = blocking("start", move || {
            // A call that has timed out goes on, and must leave the slot to its repetition.
            let _turn = new.slot.as_deref().map(SlotFiles::lock_launch);
            if !shim.make_room()? {
                return Ok((None, Vec::new()));
            }
            let mut kept_paths = prepare()?;
            let files = shim.create_files(&attempt_dir, &new, &mut kept_paths)?;
            Ok((files, kept_paths))
        });
        let (files, kept_paths) = created.await?;
        if !spec.is_prefetched {
            let shims = self.shims.clone();
            self.shims
                .0
                .syncs
                .run(blocking("start", move || shims.sync()))
                .await?;
        }
        let Some(files) = files else {
            return Ok(false);
        };
        if spec.launch.waits_for_turn {
            self.shims.waiting().insert(self.attempt);
        }
        let launch = Launch {
            keeps_listener: files.listener.is_none(),
            attempt: spec.slot.as_ref().map(|_| self.name.clone()),
            kept_paths,
            ..spec.launch
        };
        let files = LaunchFiles {
            namespaces,
            ..files
        }
        .into_vec();
        // If this fails, the status shows that the shim has not started the program.
        let sent = timeout(
            EXEC_TIMEOUT,
            connection.send(&(shim::VERSION, launch), &files),
        )
        .await;
        Ok(sent.map_err(|_| exec_timed_out())?.is_ok())
    }

    /// Lets a shim with [`Launch::waits_for_turn`] go on. Only now does the attempt count as
    /// launched. Returns true if the shim has got the message.
    pub(crate) async fn give_turn(
        &self,
        connection: &mut Connection,
        spec: &LaunchSpec,
    ) -> Result<bool, RuntimeError> {
        let path = self.path(STATUS);
        self.shims.waiting().remove(&self.attempt);
        let record = || {
            spec.deadlines()
                .write(&File::options().write(true).open(&path)?)?;
            status::append(
                &File::options().append(true).open(&path)?,
                &spec.created_record(),
            )
        };
        record().map_err(|error| io_error(&path, error))?;
        Ok(connection.0.write_all(&[0]).await.is_ok())
    }

    /// The second half of [`Shim::launch`], with the connection if the message was sent. Also
    /// returns whether the shim waits for the next task already.
    pub(crate) async fn wait_executed(
        &self,
        connection: Option<&mut Connection>,
        spec: &LaunchSpec,
    ) -> Result<(ShimStatus, bool), RuntimeError> {
        let limit = match spec.launch.shared_mounts {
            None => EXEC_TIMEOUT,
            Some(_) if spec.is_in_series => START_WAIT,
            Some(_) => EXIT_WAIT,
        };
        let executed = async {
            let is_idle = match connection {
                Some(connection) => {
                    timeout(limit, connection.next_notice()).await == Ok(Some(shim::SLOT_IDLE))
                }
                None => false,
            };
            Ok((
                self.wait_started().await?.ok_or(RuntimeError::NotFound)?,
                is_idle,
            ))
        };
        timeout(EXEC_TIMEOUT, executed)
            .await
            .map_err(|_| exec_timed_out())?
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

    fn new_files(&self, spec: &LaunchSpec) -> NewFiles {
        let mut records = Vec::new();
        if let Some(slot) = &spec.slot {
            records.push(Record::Section(self.name.clone()));
            records.push(Record::Slot(slot.name().into()));
        }
        records.push(if spec.launch.waits_for_turn {
            waiting_record()
        } else {
            spec.created_record()
        });
        NewFiles {
            deadlines: spec.deadlines(),
            records,
            etc_files: spec.etc_files.clone(),
            slot: spec.slot.clone(),
        }
    }

    /// Removes the files of a launch that has executed nothing. False if it was launched before.
    fn make_room(&self) -> Result<bool, RuntimeError> {
        match self.status()?.map(|status| status.state) {
            Some(ShimState::NotStarted(_)) => self.remove().map(|()| true),
            Some(_) => Ok(false),
            None => Ok(true),
        }
    }

    /// Returns `None` if a concurrent call has created them. Adds to `kept_paths` the files for
    /// `/etc` that its slot had.
    fn create_files(
        &self,
        attempt_dir: &AttemptDir,
        new: &NewFiles,
        kept_paths: &mut Vec<PathBuf>,
    ) -> Result<Option<LaunchFiles>, RuntimeError> {
        let state_error = |error| io_error(&self.path(STATUS), error);
        let status = match self.create_status(new) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Ok(None),
            result => result.map_err(state_error)?,
        };
        self.shims.launched().insert(self.attempt);
        let slot = new.slot.as_deref();
        for (name, text) in &new.etc_files {
            let path = slot.map_or_else(|| self.path(name), |slot| slot.path(name));
            let has_existed = match slot {
                Some(slot) => slot.write_etc_file(name, text),
                None => EtcFile::create(&path, text).map(|_| false),
            };
            if has_existed.map_err(|error| io_error(&path, error))? {
                kept_paths.push(path);
            }
        }
        let needs_listener = slot.is_none_or(SlotFiles::needs_listener);
        let listener = needs_listener.then(|| self.listen(slot.map(SlotFiles::name)));
        let dir = &self.shims.0;
        let output = |path: PathBuf| create_output(&path).map_err(|error| io_error(&path, error));
        let files = LaunchFiles {
            status: status.into(),
            listener: listener
                .transpose()
                .map_err(state_error)?
                .map(OwnedFd::from),
            lease: File::open(dir.path.join("lease"))
                .map_err(state_error)?
                .into(),
            stdout: output(attempt_dir.stdout())?,
            stderr: output(attempt_dir.stderr())?,
            namespaces: None,
        };

        Ok(Some(files))
    }

    /// Creates the status file, complete and locked. Fails if it exists.
    fn create_status(&self, new: &NewFiles) -> io::Result<File> {
        let Some(slot) = &new.slot else {
            let file = self.shims.new_status(new.deadlines, &new.records)?;
            return Ok(file.persist_noclobber(self.path(STATUS))?);
        };
        let journal = slot.begin_section(new.deadlines, &new.records)?;
        fs::hard_link(slot.path(STATUS), self.path(STATUS))?;
        Ok(journal)
    }

    fn listen(&self, slot: Option<&str>) -> io::Result<UnixListener> {
        let path = self.socket_path(slot);
        ignore_missing(fs::remove_file(&path))?;
        let listener = UnixListener::bind(&path)?;
        listener.set_nonblocking(true)?;
        Ok(listener)
    }
}

impl Shims {
    /// Writes and locks a status file that has no name yet.
    pub(super) fn new_status(
        &self,
        deadlines: Deadlines,
        records: &[Record],
    ) -> io::Result<NamedTempFile> {
        let mut file = tempfile::Builder::new();
        let file = file.append(true).tempfile_in(self.attempts_dir())?;
        file.as_file().lock()?;
        status::create(file.as_file(), deadlines, &records[0])?;
        status::append_all(file.as_file(), &records[1..])?;
        Ok(file)
    }
}

fn exec_timed_out() -> RuntimeError {
    RuntimeError::TimedOut {
        call: "execute the program",
        seconds: EXEC_TIMEOUT.as_secs(),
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
    use crate::shim::{SOCKET, parse_status_name};

    /// Creates the files of a task, whose deadline and `hosts` are its index.
    fn create(dir: &Path, index: u64, slot: Option<&Arc<SlotFiles>>) -> (Shim, LaunchFiles) {
        let id = parse_status_name(&format!("1-{index}-1-5.status")).unwrap();
        let attempt_dir = AttemptDir {
            attempt: id.attempt,
            fencing_token: id.fencing_token,
            dir: dir.into(),
        };
        let shim = Shims::open(dir).unwrap().shim_of(id);
        let deadlines = Deadlines {
            terminate_at: index,
            kill_at: index,
        };
        let records = vec![
            Record::Section(shim.name.clone()),
            Record::Created {
                boot_id: *BOOT_ID,
                metadata: Vec::new(),
            },
        ];
        let new = NewFiles {
            deadlines,
            records,
            etc_files: vec![("hosts", index.to_string())],
            slot: slot.cloned(),
        };
        assert!(shim.make_room().unwrap());
        let files = shim.create_files(&attempt_dir, &new, &mut Vec::new());
        let hosts = slot.map_or(shim.path("hosts"), |slot| slot.path("hosts"));
        assert_eq!(fs::read_to_string(hosts).unwrap(), index.to_string());
        (shim, files.unwrap().unwrap())
    }

    #[test]
    fn second_try_of_a_launch_still_has_its_hosts_file() {
        let dir = tempfile::tempdir().unwrap();
        for _ in 0..2 {
            create(dir.path(), 1, None);
        }
    }

    #[test]
    fn task_has_only_its_own_section_of_a_journal() {
        let dir = tempfile::tempdir().unwrap();
        let slot = Arc::new(SlotFiles::new(&Shims::open(dir.path()).unwrap()));
        let (first, files) = create(dir.path(), 10, Some(&slot));
        let end = Record::StartFailed {
            code: 127,
            reason: String::new(),
        };
        status::append(&files.status.into(), &end).unwrap();
        slot.end_section(&Default::default(), true).unwrap();
        let before = first.status().unwrap();
        let length = first.path(STATUS).metadata().unwrap().len();

        let (second, files) = create(dir.path(), 2, Some(&slot));
        assert!(files.listener.is_none() && !first.path(SOCKET).exists());
        assert_eq!(
            first.status().unwrap(),
            before,
            "it has the records of another task"
        );
        let state = || second.status().unwrap().unwrap().state;
        assert_eq!(state(), ShimState::Starting);
        let journal = File::from(files.status);
        first.set_deadlines(Deadlines::NONE).unwrap();
        assert_eq!(Deadlines::read(&journal).unwrap().kill_at, 2);
        // As after a power loss.
        journal.set_len(length).unwrap();
        assert_eq!(state(), ShimState::Crashed);
    }
}
