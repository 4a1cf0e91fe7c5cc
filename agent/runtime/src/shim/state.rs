//! The state of an attempt, from the status file of its shim.

use std::fs::{File, TryLockError};
use std::io::{self, ErrorKind};
use std::sync::LazyLock;
use std::time::UNIX_EPOCH;

use agent_core::clock;
use agent_core::container::{ContainerState, ShimExit, ShimStop};
use agent_core::runtime_error::{RuntimeError, first_line};
use model::Timestamp;
use model::jobs::attempt::{ExitStatus, StartInfo, Usage};
use shim::status::{self, Exit, Record, StopReason};
use versioned::DecodeError;

use super::{STATUS, Shim, io_error};
use crate::small_file;

pub(super) static BOOT_ID: LazyLock<u128> = LazyLock::new(clock::boot_id);

/// `godocker-shutdown.service` writes this file when it stops the jobs. The file outlasts only
/// `systemctl soft-reboot`, which keeps the kernel and therefore the boot ID.
const SHUTDOWN_MARK: &str = "/run/godocker-shutdown";

/// When the host last shut down with the running kernel. `goagent` stops before that.
static SOFT_REBOOT: LazyLock<Option<Timestamp>> = LazyLock::new(|| {
    let written = std::fs::metadata(SHUTDOWN_MARK).ok()?.modified().ok()?;
    let since_epoch = written.duration_since(UNIX_EPOCH).ok()?;
    u64::try_from(since_epoch.as_millis()).ok().map(Timestamp)
});

/// What the status file of an attempt says.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShimStatus {
    /// The state.
    pub state: ShimState,
    /// When the program has started, if that was recorded.
    pub started_at: Option<Timestamp>,
    /// [`super::LaunchSpec::metadata`]. May be empty after a power failure.
    pub metadata: Vec<u8>,
    /// The host has not restarted since the launch.
    pub is_of_current_boot: bool,
    /// See [`Record::Terminated`]. Only together with a restart of the host or of the engine does
    /// this excuse the job, which can forge it.
    pub was_terminated: bool,
    /// See [`Record::Kept`].
    pub kept_with: Option<u8>,
    /// See [`Record::Slot`].
    pub slot: Option<String>,
    /// See [`Record::Released`].
    pub released_with: Option<Usage>,
    /// Another task may have its container.
    pub has_left_container: bool,
}

/// The state of a launched attempt.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ShimState {
    /// The shim has exited without executing the program, for this reason. It may be launched
    /// again.
    NotStarted(String),
    /// The shim is starting the program.
    Starting,
    /// The program cannot be executed.
    StartFailed {
        /// Exit code: 126 not executable, 127 not found.
        code: u8,
        /// The reason.
        reason: String,
    },
    /// The program is running.
    Running,
    /// All processes of the job have exited.
    Exited(Exit),
    /// The shim was killed, or the host has restarted. The program may have run.
    Crashed,
}

impl Shim {
    /// The status of the attempt; `None` if it was never launched. Reads a small local file.
    ///
    /// # Errors
    /// [`RuntimeError::Io`].
    pub fn status(&self) -> Result<Option<ShimStatus>, RuntimeError> {
        if self.shims.waiting().contains(&self.attempt) {
            return Ok(Some(ShimStatus::new(
                vec![waiting_record()],
                true,
                *BOOT_ID,
            )));
        }
        let path = self.path(STATUS);
        match File::open(&path).and_then(|file| read(&file, &self.name)) {
            Ok(status) => Ok(Some(status.after_soft_reboot(*SOFT_REBOOT))),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(io_error(&path, error)),
        }
    }

    /// Records that the files of an attempt that has exited are durable. Blocks.
    ///
    /// # Errors
    /// If the status file cannot be written.
    pub fn record_synced(&self) -> io::Result<()> {
        let file = File::options().append(true).open(self.path(STATUS))?;
        let status = read(&File::open(self.path(STATUS))?, &self.name)?;
        if let ShimState::Exited(exit) = status.state
            && status.released_with.is_none()
            && exit.is_unsynced
        {
            status::append(
                &file,
                &Record::Exited(Exit {
                    is_unsynced: false,
                    only_sessions_killed: false,
                    ..exit
                }),
            )?;
        }
        file.sync_data()
    }

    /// The status of the attempt; `None` if it may still be launched.
    ///
    /// # Errors
    /// [`RuntimeError::Io`].
    pub fn launched(&self) -> Result<Option<ShimStatus>, RuntimeError> {
        Ok(self.status()?.filter(ShimStatus::is_launched))
    }
}

/// The record of an attempt whose shim waits for its turn.
pub(super) fn waiting_record() -> Record {
    Record::SetupFailed("it has not had its turn".into())
}

fn read(file: &File, name: &str) -> io::Result<ShimStatus> {
    if let (records, None) = status::parse(&small_file::read(file)?) {
        let status = ShimStatus::new(section(records, name), false, *BOOT_ID);
        // Only this state does not depend on the lock.
        if matches!(status.state, ShimState::Exited(_)) {
            return Ok(status);
        }
    }
    // The lock first: once the shim has released it, no more records are written.
    let is_locked = match file.try_lock_shared() {
        Ok(()) => false,
        Err(TryLockError::WouldBlock) => true,
        Err(TryLockError::Error(error)) => return Err(error),
    };
    let (records, error) = status::parse(&small_file::read(file)?);
    let mut status = ShimStatus::new(section(records, name), is_locked, *BOOT_ID);
    match error {
        None => {}
        // The attempt keeps its file, and with it its result, until that release reads it.
        Some(error @ DecodeError::Newer(_)) => {
            tracing::error!(%error, "cannot read the status file of an attempt");
            return Err(io::Error::other(error));
        }
        Some(error) => {
            tracing::error!(%error, "the status file of an attempt is damaged");
            // The damaged records may include the start, so the attempt must not run again.
            if !status.is_launched() {
                status.state = ShimState::Crashed;
            }
        }
    }
    Ok(status)
}

/// The records of one attempt. After a power loss, a journal may have none.
fn section(mut records: Vec<Record>, name: &str) -> Vec<Record> {
    let mut is_own = true;
    records.retain(|record| {
        if let Record::Section(next) = record {
            is_own = next == name;
        }
        is_own
    });
    records
}

impl ShimStatus {
    fn new(records: Vec<Record>, is_locked: bool, current_boot: u128) -> ShimStatus {
        let if_locked = |locked, unlocked| if is_locked { locked } else { unlocked };
        let mut status = ShimStatus {
            state: ShimState::Crashed,
            started_at: None,
            metadata: Vec::new(),
            is_of_current_boot: false,
            was_terminated: false,
            kept_with: None,
            released_with: None,
            has_left_container: false,
            slot: None,
        };
        for record in records {
            status.state = match record {
                Record::Created { boot_id, metadata } => {
                    status.metadata = metadata;
                    status.is_of_current_boot = boot_id == current_boot;
                    let exited = ShimState::NotStarted("the shim has exited".into());
                    match status.is_of_current_boot {
                        true => if_locked(ShimState::Starting, exited),
                        false => ShimState::Crashed,
                    }
                }
                Record::Starting => if_locked(ShimState::Starting, ShimState::Crashed),
                Record::SetupFailed(reason) => ShimState::NotStarted(first_line(&reason)),
                Record::StartFailed { code, reason } => ShimState::StartFailed {
                    code,
                    reason: first_line(&reason),
                },
                Record::Started { at } => {
                    status.started_at = Some(Timestamp(at));
                    if_locked(ShimState::Running, ShimState::Crashed)
                }
                Record::Section(_) => status.state,
                Record::Slot(name) => {
                    status.slot = Some(name);
                    status.state
                }
                Record::Released(usage) => {
                    status.has_left_container = true;
                    status.released_with = (!usage.is_empty())
                        .then(|| serde_json::from_slice(&usage).unwrap_or_default());
                    status.state
                }
                Record::Kept(code) => {
                    status.kept_with = Some(code);
                    status.state
                }
                Record::Terminated => {
                    status.was_terminated = true;
                    status.state
                }
                // A success does not count without its files.
                Record::Exited(exit)
                    if exit.is_unsynced && exit.program.code == 0 && !status.is_of_current_boot =>
                {
                    ShimState::Crashed
                }
                Record::Exited(exit) => ShimState::Exited(exit),
            };
        }
        status
    }

    /// Counts a soft reboot as a restart of the host, if the program had started before it.
    fn after_soft_reboot(mut self, soft_reboot: Option<Timestamp>) -> ShimStatus {
        if let (Some(started), Some(shutdown)) = (self.started_at, soft_reboot)
            && started <= shutdown
        {
            self.is_of_current_boot = false;
        }
        self
    }

    pub(crate) fn is_launched(&self) -> bool {
        !matches!(self.state, ShimState::NotStarted(_))
    }

    /// The result of a start: `start_info` with the time of the start.
    ///
    /// # Errors
    /// [`RuntimeError::StartFailed`]; [`RuntimeError::Unavailable`] if it may be tried again.
    pub fn start_result(&self, start_info: StartInfo) -> Result<StartInfo, RuntimeError> {
        let unavailable = |reason: &str| RuntimeError::Unavailable {
            call: "start",
            reason: reason.into(),
        };
        match &self.state {
            ShimState::NotStarted(reason) => Err(unavailable(reason)),
            ShimState::Starting => Err(unavailable("the program is still being started")),
            ShimState::StartFailed { code, reason } => Err(RuntimeError::StartFailed {
                reason: reason.clone(),
                code: (*code).into(),
            }),
            ShimState::Running | ShimState::Exited(_) | ShimState::Crashed => Ok(StartInfo {
                at: self.started_at.unwrap_or(start_info.at),
                ..start_info
            }),
        }
    }

    /// The state as runtimes report it. A program that cannot be executed counts as created:
    /// starting it returns the error.
    pub fn container_state(&self, start_info: StartInfo) -> ContainerState {
        if self.state == ShimState::Starting {
            return ContainerState::Running(start_info);
        }
        let Ok(start_info) = self.start_result(start_info) else {
            return ContainerState::Created;
        };
        match &self.state {
            ShimState::Exited(exit) => ContainerState::Exited {
                start_info,
                exit: ExitStatus {
                    code: Some(exit.program.code.into()),
                    signal: exit.program.signal,
                    oom_killed: exit.oom_killed && !exit.only_sessions_killed,
                },
                killed_by_engine: exit.stopped == Some(StopReason::ContainerExited)
                    || (self.was_terminated && !self.is_of_current_boot),
                shim: Some(ShimExit {
                    at: Timestamp(exit.at),
                    stop: exit.stopped.and_then(shim_stop),
                }),
            },
            ShimState::Crashed => ContainerState::Exited {
                start_info,
                exit: ExitStatus::default(),
                killed_by_engine: true,
                shim: None,
            },
            _ => ContainerState::Running(start_info),
        }
    }

    /// Why output of an exited attempt is missing, or may be.
    pub fn missing_output(self) -> Option<String> {
        match self.state {
            ShimState::Exited(exit) => exit.output_lost.as_deref().map(first_line),
            ShimState::Crashed => Some("killed before all output was copied".into()),
            _ => None,
        }
    }
}

fn shim_stop(reason: StopReason) -> Option<ShimStop> {
    match reason {
        StopReason::Deadline => Some(ShimStop::Deadline),
        StopReason::LeaseExpired => Some(ShimStop::LeaseExpired),
        StopReason::Detached => Some(ShimStop::Detached),
        StopReason::ShimFailed => Some(ShimStop::Failed),
        StopReason::Kept => Some(ShimStop::Kept),
        StopReason::ContainerExited => None,
    }
}

impl ShimState {
    /// True while processes of the job may be running.
    pub fn is_alive(&self) -> bool {
        matches!(self, ShimState::Starting | ShimState::Running)
    }
}

#[cfg(test)]
mod tests {
    use shim::request::ProcessExit;

    use super::*;

    fn exited(code: u8, is_unsynced: bool) -> Record {
        Record::Exited(Exit {
            at: 0,
            program: ProcessExit { code, signal: None },
            oom_killed: false,
            stopped: None,
            output_lost: None,
            shim_cpu_micros: 0,
            usage: status::ProcessUsage::default(),
            memory_peak_bytes: None,
            is_unsynced,
            only_sessions_killed: false,
        })
    }

    #[test]
    fn exit_is_not_the_jobs_if_a_shutdown_has_caused_it() {
        let is_killed = |boot_id, was_terminated: bool, code| {
            let metadata = Vec::new();
            let mut records = vec![Record::Created { boot_id, metadata }, Record::Starting];
            records.extend(was_terminated.then_some(Record::Terminated));
            records.push(exited(code, false));
            let state = ShimStatus::new(records, false, 2).container_state(StartInfo::default());
            matches!(state, ContainerState::Exited { killed_by_engine, .. } if killed_by_engine)
        };
        assert!(is_killed(1, true, 0), "the job has handled the signal");
        assert!(!is_killed(1, false, 143), "the job has ended before");
        assert!(!is_killed(2, true, 143), "the host has not restarted");
    }

    #[test]
    fn soft_reboot_is_no_success_of_a_job_that_handles_its_signal() {
        let is_killed = |soft_reboot: Option<u64>| {
            let created = Record::Created {
                boot_id: 2,
                metadata: Vec::new(),
            };
            let started = Record::Started { at: 100 };
            let records = vec![created, started, Record::Terminated, exited(0, false)];
            let status = ShimStatus::new(records, false, 2);
            let status = status.after_soft_reboot(soft_reboot.map(Timestamp));
            let state = status.container_state(StartInfo::default());
            matches!(state, ContainerState::Exited { killed_by_engine, .. } if killed_by_engine)
        };
        assert!(is_killed(Some(200)), "the soft reboot has stopped the job");
        assert!(!is_killed(Some(50)), "the job has started afterwards");
        assert!(!is_killed(None), "the host has not shut down");
    }

    #[test]
    fn success_outlasts_a_reboot_only_after_a_sync() {
        let state = |boot_id, records: &[bool]| {
            let created = Record::Created {
                boot_id,
                metadata: Vec::new(),
            };
            let exits = records.iter().map(|is_unsynced| exited(0, *is_unsynced));
            ShimStatus::new([created].into_iter().chain(exits).collect(), false, 2).state
        };
        assert_eq!(
            state(1, &[true]),
            ShimState::Crashed,
            "its files may be lost"
        );
        assert!(matches!(state(1, &[true, false]), ShimState::Exited(_)));
        assert!(matches!(state(2, &[true]), ShimState::Exited(_)));
    }

    #[test]
    fn undecodable_record_never_allows_a_second_launch() {
        let read_with = |tail: &[u8]| {
            let mut file = tempfile::NamedTempFile::new()?;
            let created = Record::Created {
                boot_id: *BOOT_ID,
                metadata: Vec::new(),
            };
            status::create(file.as_file(), shim::deadline::Deadlines::NONE, &created)?;
            io::Write::write_all(&mut file, tail)?;
            read(&file.reopen()?, "")
        };
        assert!(read_with(&[]).is_ok_and(|status| !status.is_launched()));
        assert!(read_with(&[99]).is_ok_and(|status| status.state == ShimState::Crashed));
        let newer = read_with(&[0xff, 200, 1]);
        assert!(newer.is_err_and(|error| error.to_string().contains("newer release")));
    }

    #[test]
    fn only_an_attempt_that_cannot_have_run_may_be_launched_again() {
        let created = |boot_id| Record::Created {
            boot_id,
            metadata: Vec::new(),
        };
        let setup_failed = Record::SetupFailed("no space".into());
        for (records, is_locked, may_launch) in [
            (vec![created(1)], false, true),
            (
                vec![created(1), Record::Starting, setup_failed],
                false,
                true,
            ),
            (vec![created(1)], true, false),
            (vec![created(1), Record::Starting], false, false),
            // A power failure may have lost any number of records.
            (vec![created(2)], false, false),
            (vec![], false, false),
        ] {
            let state = ShimStatus::new(records.clone(), is_locked, 1).state;
            let is_not_started = matches!(state, ShimState::NotStarted(_));
            assert_eq!(is_not_started, may_launch, "{records:?}");
        }
    }
}
