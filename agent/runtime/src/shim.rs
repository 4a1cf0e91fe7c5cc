//! Shim: supervises one attempt without a container engine, `goagent shim DIR`.
//!
//! It outlives the `goagent` that started it, so that exits are recorded while no `goagent` runs.
//! There are four processes: the one that `goagent` starts, which only forks and exits; the
//! supervisor, in a session of its own; PID 1 of the attempt's namespaces ([`init`]); and the
//! program ([`program`]). All are forks of one executable image, so replacing the file of a running
//! `goagent` does not affect running attempts.
//!
//! Invariant: the program is executed only after [`StateDir::write_exec_started`], which succeeds
//! only once. Failures before that are retried by `goagent`, later ones never.

mod init;
mod mounts;
mod output;
mod pipes;
mod program;

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{OwnedFd, RawFd};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use agent_core::clock;
use model::attempt::{ExitStatus, StartInfo};
use nix::sched::CloneFlags;
use nix::sys::stat::Mode;
use nix::sys::wait::waitpid;
use nix::unistd::{Pid, dup2_stderr, dup2_stdin, dup2_stdout};

use self::output::{LogCopier, OutputLimit};
use self::pipes::{Message, MessageReader, Pipe, null};
use crate::kernel;
use crate::process::cgroup::Group;
use crate::process::records::{
    self, ExitRecord, ProcessSpec, SPEC_VERSION, StartErrorRecord, StartRecord, StateDir,
    start_ticks,
};

/// Runs the attempt whose state directory is `dir`. Must be called before the process has a second
/// thread. Waits for one byte on standard input, then returns in the process that the caller
/// started. Standard output stays open until the attempt runs or has failed, and carries an error
/// message in the latter case.
pub fn main(dir: &Path) -> ExitCode {
    // Otherwise `ps` would show the name `exe`.
    let _ = nix::sys::prctl::set_name(c"goagent-shim");
    // `goagent` first moves this process to its cgroup or systemd unit.
    if io::stdin().read_exact(&mut [0]).is_err() {
        let _ = writeln!(io::stdout(), "goagent has exited");
        return ExitCode::FAILURE;
    }
    if let Err(error) = close_inherited() {
        let _ = writeln!(
            io::stdout(),
            "cannot close inherited file descriptors: {error}"
        );
        return ExitCode::FAILURE;
    }
    kernel::reset_ignored_signals();
    let forked = kernel::fork(|| match supervise(dir) {
        Ok(()) => 0,
        Err(error) => {
            // Read by `goagent` from the pipe.
            let _ = writeln!(io::stdout(), "{error}");
            1
        }
    });
    match forked {
        Ok(_) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = writeln!(io::stdout(), "cannot fork the supervisor: {error}");
            ExitCode::FAILURE
        }
    }
}

fn supervise(dir: &Path) -> io::Result<()> {
    nix::unistd::setsid()?;
    nix::sys::stat::umask(Mode::from_bits_truncate(0o022));
    std::env::set_current_dir("/")?;
    dup2_stdin(null()?)?;
    let state = StateDir(dir.to_path_buf());
    dup2_stderr(log(&state)?)?;
    // Opened for reading and writing, so that open does not block until there is a reader.
    let liveness = File::options()
        .read(true)
        .write(true)
        .open(state.liveness_path()?)?;
    let lock = state.lock()?;
    let spec = state
        .read_spec()?
        .ok_or_else(|| io::Error::other("the process spec is missing"))?;
    if spec.version != SPEC_VERSION {
        return Err(io::Error::other(format!(
            "unsupported version {} of the process spec",
            spec.version
        )));
    }
    if state.has_exec_started() {
        return Ok(());
    }
    let group =
        Group::create(&spec.cgroup, &spec.limits, spec.processes).map_err(io::Error::other)?;
    let attempt = Supervised::launch(&spec, (liveness, lock)).inspect_err(|_| {
        // The program has not started: remove the cgroup, `goagent` will retry.
        let _ = group.kill().and_then(|()| group.delete());
    })?;
    let (record, open_files) = attempt.run(&state, &spec, &group)?;
    if let Some(record) = record {
        state.write_exit(&record)?;
    }
    // `goagent` removes the cgroup if this fails.
    let _ = group.delete();
    // Unlocks last: if the lock is free, all records have been written.
    drop(open_files);
    Ok(())
}

/// Closes all file descriptors except the standard streams. Those opened later have O_CLOEXEC. The
/// job inherits nothing, and locks of `goagent`'s caller are not held while the job runs.
fn close_inherited() -> io::Result<()> {
    let mut open = Vec::new();
    for entry in std::fs::read_dir("/proc/self/fd")? {
        open.extend(entry?.file_name().to_string_lossy().parse::<RawFd>());
    }
    for file in open.into_iter().filter(|file| *file > 2) {
        // The descriptor of /proc/self/fd itself is closed already.
        let _ = nix::unistd::close(file);
    }
    Ok(())
}

fn log(state: &StateDir) -> io::Result<File> {
    File::options()
        .create(true)
        .append(true)
        .mode(0o600)
        .open(state.0.join(records::LOG))
}

/// Files that stay open until the end: liveness pipe and lock.
type OpenFiles = (File, File);

/// An attempt whose setup is complete, waiting to execute the program.
struct Supervised {
    init: Pid,
    /// Messages of the program's process. Closed on exec.
    program: MessageReader,
    /// Messages of PID 1.
    status: MessageReader,
    /// A byte on this pipe makes the program's process call exec.
    exec_signal: OwnedFd,
    stdout: OwnedFd,
    stderr: OwnedFd,
    open_files: OpenFiles,
}

impl Supervised {
    fn launch(spec: &ProcessSpec, open_files: OpenFiles) -> io::Result<Supervised> {
        let (program, status, exec_signal) = (Pipe::new()?, Pipe::new()?, Pipe::new()?);
        let (stdout, stderr) = (Pipe::new()?, Pipe::new()?);
        for stream in [&stdout, &stderr] {
            // The program may open /dev/stdout and /dev/stderr by name.
            let (uid, gid) = spec.ids;
            nix::unistd::fchown(&stream.write, Some(uid.into()), Some(gid.into()))?;
        }
        let own_namespace = File::open("/proc/self/ns/pid")?;
        // Affects children only: the first one becomes PID 1 of the new namespace.
        nix::sched::unshare(CloneFlags::CLONE_NEWPID)?;
        let child_ends = (
            program.write,
            exec_signal.read,
            status.write,
            stdout.write,
            stderr.write,
        );
        let own_ends = (
            program.read,
            status.read,
            exec_signal.write,
            stdout.read,
            stderr.read,
        );
        let mut inherited = Some((open_files, own_ends, child_ends));
        let forked = kernel::fork(|| {
            let Some((open_files, own_ends, child_ends)) = inherited.take() else {
                return 1;
            };
            // These copies would outlive the supervisor and hide its exit.
            drop((open_files, own_ends));
            let (program, exec_signal, status, stdout, stderr) = child_ends;
            init::main(
                spec,
                init::InitPipes {
                    program,
                    exec_signal,
                    status,
                    stdout,
                    stderr,
                },
            )
        });
        // Required before the supervisor can create threads.
        nix::sched::setns(&own_namespace, CloneFlags::CLONE_NEWPID)?;
        let init = forked?;
        let Some((open_files, own_ends, child_ends)) = inherited else {
            return Err(io::Error::other("the pipes were moved into the child"));
        };
        drop(child_ends);
        let (program, status, exec_signal, stdout, stderr) = own_ends;
        let (mut program, mut status) = (MessageReader::new(program), MessageReader::new(status));
        wait_ready(&mut program, &mut status)?;
        Ok(Supervised {
            init,
            program,
            status,
            exec_signal,
            stdout,
            stderr,
            open_files,
        })
    }

    /// Executes the program and waits for its exit. Returns no record if exec failed.
    fn run(
        mut self,
        state: &StateDir,
        spec: &ProcessSpec,
        group: &Group,
    ) -> io::Result<(Option<ExitRecord>, OpenFiles)> {
        state.write_exec_started()?;
        nix::unistd::write(&self.exec_signal, b"g")?;
        drop(self.exec_signal);
        let limit = Arc::new(OutputLimit::new(spec.output_bytes));
        let out = LogCopier::start(self.stdout, output::open(&spec.stdout)?, limit.clone())?;
        let err = LogCopier::start(self.stderr, output::open(&spec.stderr)?, limit)?;
        if let Some(Message::Exec { code, reason }) = self.program.next() {
            state.write_start_error(&StartErrorRecord { code, reason })?;
            waitpid(self.init, None)?;
            return Ok((None, self.open_files));
        }
        let init_ticks = start_ticks(self.init.as_raw()).unwrap_or(0);
        let started = StartInfo {
            at: clock::now(),
            ..StartInfo::default()
        };
        let init = self.init.as_raw();
        state.write_started(&StartRecord {
            started,
            init,
            init_ticks,
        })?;
        dup2_stdout(null()?)?;
        let end = self.status.next();
        // PID 1 exits last: the kernel kills everything else in its namespace.
        waitpid(self.init, None)?;
        let errors = [out.finish(), err.finish()];
        let record = exit_record(
            end.as_ref(),
            group,
            errors.into_iter().find_map(Result::err),
        );
        Ok((Some(record), self.open_files))
    }
}

/// Waits until the program is about to be executed. Returns the error if the setup failed.
fn wait_ready(program: &mut MessageReader, status: &mut MessageReader) -> io::Result<()> {
    let reason = match program.next() {
        Some(Message::Ready) => return Ok(()),
        Some(Message::Setup { reason }) => reason,
        Some(Message::Exec { .. } | Message::Ended { .. }) | None => match status.next() {
            Some(Message::Setup { reason }) => reason,
            Some(Message::Ready | Message::Exec { .. } | Message::Ended { .. }) | None => {
                "PID 1 of the attempt exited during its setup".into()
            }
        },
    };
    Err(io::Error::other(reason))
}

fn exit_record(end: Option<&Message>, group: &Group, output_lost: Option<String>) -> ExitRecord {
    let paths = group.paths().ok();
    let used = paths.as_ref().and_then(|paths| paths.read().ok());
    let oom_kills = paths.and_then(|paths| paths.oom_kills().ok());
    let oom_killed = oom_kills.is_some_and(|kills| kills > 0);
    let (exit, killed_by_engine) = match end {
        Some(Message::Ended { code, signal }) => (
            ExitStatus {
                code: Some(*code),
                signal: *signal,
                oom_killed,
            },
            false,
        ),
        Some(Message::Ready | Message::Setup { .. } | Message::Exec { .. }) | None => (
            ExitStatus {
                oom_killed,
                ..ExitStatus::default()
            },
            true,
        ),
    };
    ExitRecord {
        exit,
        used: used.unwrap_or_default(),
        killed_by_engine,
        output_lost,
    }
}
