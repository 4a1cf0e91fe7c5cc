//! Supervises one attempt as its PID 1: starts the program, copies its output, forwards signals,
//! reaps orphans, enforces deadlines and records the exit.
//!
//! If anything fails after the start, the job is killed: it never runs without supervision.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt;
use std::rc::Rc;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::process::{Pid, WaitOptions};
use shim::deadline::{Deadlines, NEVER, read_lease};
use shim::launch::{Launch, LaunchFiles};
use shim::request::ProcessExit;
use shim::status::{self, Exit, ProcessUsage, Record, StopReason};

use crate::attempt_timer::{Action, AttemptTimer, Limits, Next};
use crate::clock::{boot_millis, cpu_micros, unix_millis};
use crate::container_stop::ContainerStop;
use crate::host_files::HostFiles;
use crate::memory_peak::MemorySampler;
use crate::oom_kills::OomKills;
use crate::output::{self, Output};
use crate::processes::process_exit;
use crate::redirect::Redirection;
use crate::sessions::Sessions;
use crate::slot::Slot;
use crate::spawn::Spawner;
use crate::{FAILED, kernel, slurm};

/// The deadlines are read again after this time at most, because `goagent` may have shortened them.
const RECHECK_INTERVAL_MS: u64 = 1_000;
/// Added to the detach timeout until the first client attaches, which learns of the start late.
const FIRST_CLIENT_MS: u64 = 30_000;
/// An attempt that has run for longer syncs its exit record. `goagent` persists the exit too, but
/// may be away.
const SYNC_AFTER_MS: u64 = 1_000;
/// Children that are reaped before the deadlines are checked again. A job can create orphans
/// without end.
const REAP_BATCH: usize = 64;

/// A launch message, its files, and the connection on which `goagent` waits for the start.
pub(crate) struct Launched(Launch, LaunchFiles, UnixStream);

/// A running attempt.
struct Attempt {
    status: File,
    program: Pid,
    signals: kernel::Signals,
    output: Output,
    redirection: Option<Redirection>,
    /// An output file is incomplete.
    has_copier_failed: bool,
    sessions: Sessions,
    /// The lease, if the job must stop when it expires.
    lease: Option<File>,
    /// A pidfd of PID 1 of the warm container.
    container: Option<OwnedFd>,
    container_stop: Option<ContainerStop>,
    /// See [`Launch::stops_all_processes`].
    stops_all_processes: bool,
    oom_kills: OomKills,
    memory: Option<MemorySampler>,
    /// The result of `memory`, once the program has exited.
    memory_peak_bytes: Option<u64>,
    /// The job's own terminal stays open even if the job closes it, for later output.
    _terminal: Option<OwnedFd>,
    detach_timeout_ms: Option<u64>,
    last_attached_at: u64,
    timer: AttemptTimer,
    stopped: Option<StopReason>,
    /// [`Record::Terminated`] was written.
    is_terminated: bool,
    exit: Option<ProcessExit>,
    /// Of all children that have exited.
    usage: ProcessUsage,
}

/// Receives the launch message.
pub(crate) fn receive(agent: UnixStream) -> io::Result<Launched> {
    let ((version, launch), files): ((u32, Launch), _) = shim::message::receive(&agent)?;
    let files = LaunchFiles::from_vec(files, &launch).filter(|_| version == shim::VERSION);
    let files = files.ok_or_else(|| io::Error::other("invalid launch message"))?;
    Ok(Launched(launch, files, agent))
}

/// Runs the attempt. Returns the exit code of its program, and the connection if another task may
/// follow. Only a shim of the fork server has a `slot`, and can set up a sandbox.
pub(crate) fn run(
    Launched(mut launch, files, agent): Launched,
    mut slot: Option<&mut Slot<'_>>,
) -> io::Result<(u8, Option<UnixStream>)> {
    slurm::add_commands(&mut launch);
    let status = File::from(files.status.try_clone()?);
    let log = files.stdout.try_clone()?;
    let keep_ms = launch.keep_ms;
    let keeps_connection = launch.shared_mounts.is_some();
    let was_prepared = launch.waits_for_turn;
    let mut turn = was_prepared.then_some(&agent);
    let mut attempt = match Attempt::start(launch, files, &mut turn, slot.as_deref_mut()) {
        Ok(attempt) => attempt,
        // The running task may be the cause. In its turn, it is set up again.
        Err(_) if turn.is_some() => return Ok((FAILED, None)),
        Err(failure) => {
            // After the record, the cgroup is removed or given to the next task.
            kernel::kill_job();
            while kernel::reap(WaitOptions::empty()).is_some() {}
            status::append(&status, &failure)?;
            return Ok(match failure {
                Record::StartFailed { code, .. } => (code, None),
                _ => (FAILED, None),
            });
        }
    };
    let (started_at, setup_micros) = (boot_millis(), cpu_micros());
    let result = status::append(&status, &Record::Started { at: unix_millis() });
    let setup_bytes = kernel::own_usage().written_bytes;
    let mut agent = keeps_connection.then_some(agent);
    if result.and_then(|()| attempt.supervise()).is_err() {
        attempt.stopped.get_or_insert(StopReason::ShimFailed);
    } else if let Some(time) = keep_ms {
        // An error only ends that time early.
        let _ = attempt.keep_after_failure(time);
    }
    let is_long = boot_millis() - started_at > SYNC_AFTER_MS;
    // Closed after the record is written, because `goagent` reads it when its connection ends.
    let (mut exit, sessions) = attempt.finish(setup_micros, is_long);
    // Without `goagent`, nobody else would sync the files before the next reboot.
    let is_synced = || {
        is_long
            && sessions.is_empty()
            && [log.as_fd(), status.as_fd()]
                .into_iter()
                .try_for_each(rustix::fs::syncfs)
                .is_ok()
    };
    exit.is_unsynced = !is_synced();
    drop(log);
    // The shim has written the logs.
    let log_bytes = kernel::own_usage()
        .written_bytes
        .saturating_sub(setup_bytes);
    exit.usage.written_bytes = exit.usage.written_bytes.saturating_add(log_bytes);
    let code = exit.program.code;
    agent.take_if(|_| exit.stopped.is_some());
    if let Some(slot) = slot.as_mut().filter(|_| agent.is_none()) {
        slot.close();
    }
    status::append(&status, &Record::Exited(exit))?;
    if is_long {
        status.sync_data()?;
    }
    if let Some(agent) = agent.as_mut().filter(|_| was_prepared) {
        agent.write_all(&[shim::SLOT_EXITED])?;
    }
    if let Some(slot) = slot {
        let listener = sessions.into_listener();
        listener.set_nonblocking(true)?;
        slot.listener = Some(listener);
        slot.refuse_requests();
    }
    Ok((code, agent))
}

impl Attempt {
    /// Returns the record of the failure if the program was not started. `turn` is the connection
    /// on which it waits for its turn, until that has come.
    fn start(
        mut launch: Launch,
        files: LaunchFiles,
        turn: &mut Option<&UnixStream>,
        mut slot: Option<&mut Slot<'_>>,
    ) -> Result<Attempt, Record> {
        if std::process::id() != 1 {
            return Err(io::Error::other("the shim is not PID 1").into());
        }
        let kept = slot.as_mut().and_then(|slot| slot.listener.take());
        let listener = files.listener.or(kept.map(OwnedFd::from));
        let listener = listener.ok_or_else(|| io::Error::other("the launch has no socket"))?;
        let signals = kernel::Signals::block_all()?;
        let (oom_counter, memory) = match &mut slot {
            Some(slot) => {
                slot.files
                    .begin_task(std::mem::take(&mut launch.kept_paths));
                open_memory_files(&launch, &mut slot.files)
            }
            None => open_memory_files(&launch, &mut HostFiles::default()),
        };
        let enter = |sandbox| {
            let slot = slot.ok_or(io::Error::from(io::ErrorKind::Unsupported))?;
            slot.enter(sandbox, launch.shared_mounts, files.namespaces.as_ref())
        };
        let isolation = launch.sandbox.map(enter).transpose()?;
        let spawner = Spawner::new(launch.env, &launch.workdir, isolation, launch.image)?;
        let (mut streams, logs, master) = match launch.terminal {
            Some(terminal) => {
                let (streams, master) = spawner.terminal(terminal.size)?;
                let logs = vec![(master.try_clone()?, files.stdout)];
                (streams, logs, Some(master))
            }
            None => {
                let (streams, [stdout, stderr]) = spawner.output_pipes()?;
                let logs = vec![(stdout, files.stdout), (stderr, files.stderr)];
                (streams, logs, None)
            }
        };
        let slave = master.as_ref().map(|_| streams.clone_output());
        let slave = slave.transpose()?;
        let output = Output::new(logs, launch.output_bytes)?;
        let status = File::from(files.status);
        if let Some(agent) = turn {
            agent.read_exact(&mut [0])?;
            *turn = None;
        }
        let container_stop = files
            .namespaces
            .as_ref()
            .and_then(|_| ContainerStop::delay());
        status::append(&status, &Record::Starting)?;
        let redirect = |paths| spawner.redirect(paths, &mut streams);
        let redirection = launch.paths.map(redirect).transpose()?;
        let memory = memory.map(|memory| memory.starting_at(boot_millis()));
        let program = spawner.start_program(&launch.argv, streams, redirection.as_ref())?;
        Ok(Attempt {
            status,
            program,
            signals,
            output,
            redirection,
            has_copier_failed: false,
            sessions: Sessions::new(
                listener,
                spawner,
                program,
                master,
                launch.slurm,
                launch.attempt,
            ),
            lease: launch.stop_on_lease_expiry.then(|| files.lease.into()),
            container: files.namespaces,
            container_stop,
            stops_all_processes: launch.stops_all_processes,
            oom_kills: OomKills::new(oom_counter, launch.fixed_memory_bytes),
            memory,
            memory_peak_bytes: None,
            _terminal: slave,
            detach_timeout_ms: launch.terminal.and_then(|it| it.detach_timeout_ms),
            last_attached_at: boot_millis() + FIRST_CLIENT_MS,
            timer: AttemptTimer::default(),
            stopped: None,
            is_terminated: false,
            exit: None,
            usage: ProcessUsage::default(),
        })
    }

    /// Returns when the program has exited, and its output files are written.
    fn supervise(&mut self) -> io::Result<()> {
        let mut check_at = 0;
        while !self.has_ended() {
            let now = boot_millis();
            if self.sessions.has_attached_client() {
                self.last_attached_at = now;
            }
            if now >= check_at {
                if self.notice_container_stop() && !self.is_terminated {
                    self.terminate();
                }
                check_at = self.enforce_limits(now)?.min(now + RECHECK_INTERVAL_MS);
            }
            let sample_at = self
                .memory
                .as_mut()
                .map_or(NEVER, |memory| memory.poll(now));
            let mut timeout = Duration::from_millis(check_at.min(sample_at) - now);
            if self.output.is_disk_full() {
                timeout = timeout.min(output::RETRY_INTERVAL);
            }
            self.handle_events(timeout)?;
        }
        // systemd sends its signal to the program too.
        self.notice_container_stop();
        self.memory_peak_bytes = self
            .memory
            .take()
            .map(|memory| memory.finish(boot_millis()));
        Ok(())
    }

    /// Lets the copiers finish once no process is awaited. Returns true when they have.
    fn has_ended(&self) -> bool {
        if self.exit.is_none() || !self.sessions.stopping_processes().is_empty() {
            return false;
        }
        self.redirection.iter().for_each(Redirection::finish);
        self.redirection.iter().all(|it| it.copiers.is_empty())
    }

    fn terminate(&mut self) {
        self.begin_stop();
        self.sessions.signal_job(libc::SIGTERM);
    }

    /// Must precede the stop signal.
    fn begin_stop(&mut self) {
        if self.stops_all_processes {
            let copiers = self.redirection.iter().flat_map(|it| &it.copiers);
            let copiers = copiers.map(|copier| copier.pid).collect();
            self.sessions.stop_all_processes(copiers);
        }
    }

    /// Returns true once, when its warm container is being stopped.
    fn notice_container_stop(&mut self) -> bool {
        let is_new =
            self.stopped.is_none() && self.container_stop.iter().any(ContainerStop::is_requested);
        if is_new {
            self.stopped = Some(StopReason::ContainerExited);
        }
        is_new
    }

    /// Serves sessions for this long if the program has failed by itself.
    fn keep_after_failure(&mut self, millis: u64) -> io::Result<()> {
        let code = self.exit.map_or(0, |exit| exit.code);
        if code == 0 || self.is_stopping()? {
            return Ok(());
        }
        self.oom_kills.close(self.sessions.has_started_any);
        status::append(&self.status, &Record::Kept(code))?;
        let until = boot_millis().saturating_add(millis);
        while boot_millis() < until && !self.is_stopping()? {
            self.handle_events(Duration::from_millis(RECHECK_INTERVAL_MS))?;
            self.enforce_limits(boot_millis())?;
        }
        self.stopped = Some(StopReason::Kept);
        Ok(())
    }

    fn is_stopping(&self) -> io::Result<bool> {
        let is_in_grace_period = self.is_in_grace_period()?;
        Ok(self.stopped.is_some() || self.sessions.is_stop_requested || is_in_grace_period)
    }

    /// `goagent` writes the end of the grace period before it sends the stop signal. That tells it
    /// from the signal that announces the time limit.
    fn is_in_grace_period(&self) -> io::Result<bool> {
        let deadlines = Deadlines::read(&self.status)?;
        Ok(deadlines.terminate_at == NEVER && deadlines.kill_at != NEVER)
    }

    /// Stops the job if a deadline has passed. Returns the time of the next one.
    fn enforce_limits(&mut self, now: u64) -> io::Result<u64> {
        let detach_timeout = self.detach_timeout_ms.unwrap_or(NEVER);
        let limits = Limits {
            deadlines: Deadlines::read(&self.status)?,
            lease_expires_at: self.lease.as_ref().map_or(Ok(NEVER), read_lease)?,
            hang_up_at: self.last_attached_at.saturating_add(detach_timeout),
        };
        loop {
            let (action, reason) = match self.timer.next(limits, now) {
                Next::Act(action, reason) => (action, reason),
                Next::WaitUntil(next_at) => return Ok(next_at),
            };
            self.stopped.get_or_insert(reason);
            match action {
                Action::Terminate => self.terminate(),
                Action::HangUp => kernel::kill(-self.program.as_raw_pid(), libc::SIGHUP),
                Action::Kill => kernel::kill_job(),
            }
        }
    }

    /// Passes a signal to the program.
    fn forward(&mut self, signal: kernel::Signal) {
        let is_external_stop = signal.number == libc::SIGTERM && signal.is_external;
        self.sessions.is_stop_requested |= is_external_stop;
        if is_external_stop && self.exit.is_none() && !self.is_terminated {
            self.is_terminated = true;
            // Without the record, the exit code of the program counts.
            let _ = status::append(&self.status, &Record::Terminated);
        }
        if is_external_stop && self.stops_all_processes {
            self.terminate();
        } else {
            kernel::kill(self.program.as_raw_pid(), signal.number);
        }
    }

    fn handle_events(&mut self, timeout: Duration) -> io::Result<()> {
        let own = std::iter::once(self.signals.as_fd());
        let own = own.chain(self.container.iter().map(AsFd::as_fd));
        let sources = own.chain(self.output.sources());
        let readable = |source| PollFd::from_borrowed_fd(source, PollFlags::IN);
        let mut sources: Vec<PollFd<'_>> = sources.map(readable).collect();
        let first_session = sources.len();
        sources.extend(self.sessions.sources().map(readable));
        let timeout = Timespec::try_from(timeout).map_err(io::Error::other)?;
        match poll(&mut sources, Some(&timeout)) {
            // The freezer interrupts the call.
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        let ready: Vec<bool> = sources.iter().map(|it| !it.revents().is_empty()).collect();
        if self.output.copy() {
            self.sessions.on_output();
        }
        let has_request = ready[first_session..].contains(&true);
        if has_request || self.sessions.has_started_any {
            self.oom_kills.update(self.sessions.has_started_any);
        }
        if has_request && self.stops_all_processes && self.is_in_grace_period()? {
            self.begin_stop();
        }
        self.sessions
            .serve(&ready[first_session..], &self.oom_kills)?;
        if self.container.is_some() && ready[1] {
            self.container = None;
            self.stopped.get_or_insert(StopReason::ContainerExited);
            kernel::kill_job();
        }
        if ready[0] {
            let signal = self.signals.next()?;
            match signal.number {
                libc::SIGCHLD => {
                    if (0..REAP_BATCH).all(|_| self.reap(WaitOptions::NOHANG)) {
                        kernel::kill(1, libc::SIGCHLD);
                    }
                }
                // The kernel sends these for the shim's own writes.
                libc::SIGPIPE | libc::SIGXFSZ => {}
                _ => self.forward(signal),
            }
        }
        Ok(())
    }

    /// Handles one child that has exited. Returns false if there is none.
    fn reap(&mut self, options: WaitOptions) -> bool {
        let Some((pid, status, usage)) = kernel::reap(options) else {
            return false;
        };
        if let Some(signal) = status.stopped_signal() {
            // It has made the shim its tracer, with PTRACE_TRACEME.
            kernel::detach(pid, if signal == libc::SIGTRAP { 0 } else { signal });
            return true;
        }
        self.usage = ProcessUsage {
            resident_peak_bytes: usage
                .resident_peak_bytes
                .max(self.usage.resident_peak_bytes),
            written_bytes: usage.written_bytes.saturating_add(self.usage.written_bytes),
        };
        self.oom_kills
            .on_exit(pid.as_raw_pid(), usage.resident_peak_bytes);
        if pid == self.program && self.exit.is_none() {
            // After its exit, the program's id may belong to another process.
            self.exit = Some(process_exit(status));
        } else if self.redirection.as_mut().is_some_and(|it| it.on_exit(pid)) {
            self.has_copier_failed |= process_exit(status).code != 0;
        } else {
            self.sessions.on_exit(pid, process_exit(status));
        }
        true
    }

    /// Kills the remaining processes, and completes the output. `setup_micros` is the CPU time of
    /// the shim at the start of the program.
    fn finish(mut self, setup_micros: u64, syncs_output: bool) -> (Exit, Sessions) {
        let at = unix_millis();
        self.oom_kills.close(self.sessions.has_started_any);
        kernel::kill_job();
        while self.reap(WaitOptions::empty()) {}
        let output_lost = self.output.finish(syncs_output);
        self.sessions.on_output();
        let failed = ProcessExit {
            code: FAILED,
            signal: None,
        };
        let program = (self.exit).filter(|exit| exit.code != 0 || !self.has_copier_failed);
        let exit = Exit {
            at,
            program: program.unwrap_or(failed),
            oom_killed: self.oom_kills.has_any(),
            only_sessions_killed: self.oom_kills.only_of_sessions(),
            stopped: self.stopped,
            output_lost,
            shim_cpu_micros: cpu_micros().saturating_sub(setup_micros),
            usage: self.usage,
            memory_peak_bytes: self.memory_peak_bytes,
            is_unsynced: false,
        };
        (exit, self.sessions)
    }
}

/// Opens the counter of OOM kills, and the statistics beside it.
fn open_memory_files(
    launch: &Launch,
    files: &mut HostFiles,
) -> (Option<Rc<File>>, Option<MemorySampler>) {
    for path in &launch.oom_counters {
        if let Ok(counter) = files.for_reading(path) {
            let sampler = (path.parent().zip(launch.usage_interval_ms))
                .and_then(|(dir, interval_ms)| MemorySampler::open(dir, interval_ms, files));
            return (Some(counter), sampler);
        }
    }
    (None, None)
}
