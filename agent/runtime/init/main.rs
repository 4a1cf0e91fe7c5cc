//! The container init (PID 1): starts the program, copies its output to the job's log files,
//! forwards signals and reaps orphans.
//!
//! `build.rs` compiles this file to a static executable, because the image may have no libraries.
//! It uses the standard library only. It reports to the agent with lines in [`STATUS`]:
//!
//! 1. `starting`. If the file is not empty, the container has run before, and nothing is started.
//! 2. `started`, or `failed CODE REASON`.
//! 3. After `started`: `lost REASON` if output was lost, then `complete`. Without `complete` this
//!    process was killed while it copied output.
//! 4. `oom` if the OOM killer has killed a process of the container, then `exit CODE`.
//!
//! The job can write to that file too. So each report replaces the whole content, and the last one
//! follows the end of all other processes. The file stays open, and the job cannot trace this
//! process to close it. A job that lowers this process's resource limits can still make it fail,
//! and then chooses its own exit code and OOM flag, as it can anyway.
//!
//! Threads are started only after the program. The agent relies on that.
//!
//! The signal [`signals::KILL_JOB`] kills the job but leaves time to copy its remaining output.
#![allow(
    unsafe_code,
    reason = "signals and processes, which the standard library does not offer"
)]

mod exec_error;
#[path = "../src/shim/output.rs"]
mod output;

use std::ffi::{OsStr, OsString, c_int};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Child, Command, ExitCode, ExitStatus, Stdio};
use std::sync::Arc;

use output::{LogCopier, OutputLimit};

/// Log file for the standard output.
const STDOUT: &str = "/.godocker/stdout";
/// Log file for the standard error.
const STDERR: &str = "/.godocker/stderr";
/// Status file for the agent.
const STATUS: &str = "/.godocker/status";
/// The files of the container's cgroup that count OOM kills, with cgroup v2 and v1.
const OOM_COUNTERS: [&str; 2] = [
    "/sys/fs/cgroup/memory.events",
    "/sys/fs/cgroup/memory/memory.oom_control",
];
/// Exit code for errors of this process, as with `docker run`.
const INIT_FAILED: u8 = 125;
/// Exit code of a second start. The agent then uses the code that the first has reported.
const STARTED_BEFORE: u8 = 255;

/// [`STATUS`], and the lines that were reported.
struct Report {
    file: File,
    text: String,
}

/// Usage: `init BYTES PROGRAM [ARG…]`. `BYTES` is the output limit.
fn main() -> ExitCode {
    if std::fs::metadata(STATUS).is_ok_and(|status| status.len() > 0) {
        return ExitCode::from(STARTED_BEFORE);
    }
    let Ok(file) = File::options().write(true).open(STATUS) else {
        return ExitCode::from(INIT_FAILED);
    };
    let text = String::new();
    let mut report = Report { file, text };
    let code = run(&mut report).unwrap_or_else(|error| {
        signals::kill_and_reap_others();
        let _ = report.add(&format!("lost {error}"));
        INIT_FAILED
    });
    // The engine also observes both, unless it crashes.
    if has_oom_kills() {
        let _ = report.add("oom");
    }
    let _ = report.add(&format!("exit {code}"));
    ExitCode::from(code)
}

fn run(report: &mut Report) -> io::Result<u8> {
    report.add("starting")?;
    let mut args = std::env::args_os().skip(1);
    let limit = args.next().and_then(|arg| arg.to_str()?.parse().ok());
    let program = args.next().unwrap_or_default();
    // Open the logs before the program starts: without them its output would be lost.
    let (stdout, stderr) = (open(STDOUT)?, open(STDERR)?);
    limits::limit_open_files()?;
    limits::deny_tracing()?;
    signals::block();
    let mut child = match start(&program, args) {
        Ok(child) => child,
        Err(error) => {
            let (code, reason) = exec_error::of(&program, &error, &path());
            report.add(&format!("failed {code} {reason}"))?;
            return Ok(code);
        }
    };
    report.add("started")?;
    let output_limit = Arc::new(OutputLimit::new(limit.unwrap_or(u64::MAX)));
    let mut copiers = Vec::new();
    if let (Some(out), Some(err)) = (child.stdout.take(), child.stderr.take()) {
        copiers.push(LogCopier::start(out.into(), stdout, output_limit.clone())?);
        copiers.push(LogCopier::start(err.into(), stderr, output_limit)?);
    }
    let status = signals::serve(child.id().cast_signed());
    // Remaining processes of the job would keep the pipes open.
    signals::kill_and_reap_others();
    let mut reported = Ok(());
    for copier in copiers {
        if let Err(reason) = copier.finish() {
            reported = reported.and(report.add(&format!("lost {reason}")));
        }
    }
    // An error means that the agent misses a line. The exit code is still the program's.
    let _ = reported.and_then(|()| report.add("complete"));
    Ok(exit_code(status))
}

fn open(path: &str) -> io::Result<File> {
    output::open(Path::new(path)).map_err(|error| io::Error::other(format!("{path}: {error}")))
}

fn start(program: &OsStr, args: impl Iterator<Item = OsString>) -> io::Result<Child> {
    let mut command = Command::new(program);
    command
        .args(args)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        // In its own process group, a signal that the program sends to its group does not reach
        // this process, which would forward it back.
        .process_group(0);
    // SAFETY: the call is async-signal-safe and does not touch the parent's memory.
    unsafe { command.pre_exec(signals::unblock) };
    command.spawn()
}

/// The search path for programs, also passed to the program.
fn path() -> OsString {
    std::env::var_os("PATH").unwrap_or_else(|| OsStr::new("/usr/bin:/bin").to_owned())
}

fn has_oom_kills() -> bool {
    let mut texts = OOM_COUNTERS.iter().flat_map(std::fs::read_to_string);
    texts.any(|text| {
        let mut counts = text
            .lines()
            .filter_map(|line| line.strip_prefix("oom_kill "));
        counts.any(|count| count != "0")
    })
}

impl Report {
    fn add(&mut self, line: &str) -> io::Result<()> {
        let printable = line.chars().filter(|character| !character.is_control());
        self.text.extend(printable.chain(['\n']));
        // Truncating first would lose the record of the start if this process is killed.
        let written = self.file.write_all_at(self.text.as_bytes(), 0);
        written.and(self.file.set_len(self.text.len() as u64))
    }
}

/// The exit code in shell convention: 128 + signal number for a killed program.
fn exit_code(status: ExitStatus) -> u8 {
    let signal = || status.signal().map_or(0, |signal| 128 + signal);
    u8::try_from(status.code().unwrap_or_else(signal)).unwrap_or(u8::MAX)
}

/// Resource limits and process attributes, through the C library.
mod limits {
    use std::ffi::c_ulong;

    use super::{c_int, io};

    const RLIMIT_NOFILE: c_int = 7;
    const PR_SET_DUMPABLE: c_int = 4;
    /// Limit of open files. High enough for programs that sort with many temporary files, low
    /// enough for programs that close every possible descriptor at start.
    const OPEN_FILES_MAX: u64 = 65_536;

    #[repr(C)]
    struct ResourceLimit {
        current: u64,
        maximum: u64,
    }

    unsafe extern "C" {
        fn getrlimit(resource: c_int, limit: *mut ResourceLimit) -> c_int;
        fn setrlimit(resource: c_int, limit: *const ResourceLimit) -> c_int;
        fn prctl(option: c_int, ...) -> c_int;
    }

    /// Denies `ptrace` and `/proc/1/mem` to the job, which has the same user id. The program does
    /// not inherit this.
    pub(super) fn deny_tracing() -> io::Result<()> {
        let disabled: c_ulong = 0;
        // SAFETY: no pointers.
        match unsafe { prctl(PR_SET_DUMPABLE, disabled) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    }

    /// Lowers the engine's limit, which may be a billion. The program may raise it again.
    pub(super) fn limit_open_files() -> io::Result<()> {
        let mut limit = ResourceLimit {
            current: 0,
            maximum: 0,
        };
        // SAFETY: the structure matches the C library's and outlives the call.
        if unsafe { getrlimit(RLIMIT_NOFILE, &raw mut limit) } != 0 {
            return Err(io::Error::last_os_error());
        }
        limit.current = limit.maximum.min(OPEN_FILES_MAX);
        // SAFETY: as above.
        match unsafe { setrlimit(RLIMIT_NOFILE, &raw const limit) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    }
}

/// Signals and child processes, through the C library.
mod signals {
    use super::{ExitStatus, ExitStatusExt, c_int, io};

    /// `sigset_t` of Linux: 1,024 bits.
    type SignalSet = [u64; 16];

    /// Kills all processes except this one. `SIGRTMIN+6`, a real-time signal that programs do not
    /// use.
    pub(super) const KILL_JOB: c_int = 40;
    const SIG_SETMASK: c_int = 2;
    const SIGKILL: c_int = 9;
    const SIGCHLD: c_int = 17;
    const WNOHANG: c_int = 1;
    /// The pid argument of `kill` for all other processes.
    const OTHERS: c_int = -1;

    unsafe extern "C" {
        fn sigfillset(set: *mut SignalSet) -> c_int;
        fn sigprocmask(how: c_int, set: *const SignalSet, old: *mut SignalSet) -> c_int;
        fn sigwait(set: *const SignalSet, signal: *mut c_int) -> c_int;
        fn waitpid(pid: c_int, status: *mut c_int, options: c_int) -> c_int;
        fn kill(pid: c_int, signal: c_int) -> c_int;
    }

    fn full_set() -> SignalSet {
        let mut set = [0; 16];
        // SAFETY: the set has the size that the function writes.
        unsafe { sigfillset(&raw mut set) };
        set
    }

    fn set_mask(set: &SignalSet) -> io::Result<()> {
        // SAFETY: both pointers are null or outlive the call.
        match unsafe { sigprocmask(SIG_SETMASK, set, std::ptr::null_mut()) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    }

    /// Blocks all signals until [`serve`] receives them. Threads inherit the mask.
    pub(super) fn block() {
        // Fails only for an invalid `how`.
        let _ = set_mask(&full_set());
    }

    pub(super) fn unblock() -> io::Result<()> {
        set_mask(&[0; 16])
    }

    /// Forwards signals to the program and reaps children until the program has exited.
    pub(super) fn serve(program: c_int) -> ExitStatus {
        loop {
            while let Some((pid, status)) = reap(WNOHANG) {
                if pid == program {
                    return status;
                }
            }
            let (signals, mut signal) = (full_set(), 0);
            // SAFETY: both pointers outlive the call.
            unsafe { sigwait(&raw const signals, &raw mut signal) };
            match signal {
                // `sigwait` was interrupted, or a child has exited.
                0 | SIGCHLD => {}
                KILL_JOB => kill_others(),
                other => {
                    // SAFETY: no pointers. The pid is still the program's, because it is not
                    // reaped.
                    unsafe { kill(program, other) };
                }
            }
        }
    }

    /// Kills the remaining processes of the job and waits until all have exited.
    pub(super) fn kill_and_reap_others() {
        kill_others();
        while reap(0).is_some() {}
    }

    fn kill_others() {
        // PID 1 of a pid namespace only reaches processes of that namespace.
        if std::process::id() == 1 {
            // SAFETY: no pointers.
            unsafe { kill(OTHERS, SIGKILL) };
        }
    }

    fn reap(options: c_int) -> Option<(c_int, ExitStatus)> {
        let mut status = 0;
        // SAFETY: the pointer outlives the call.
        let pid = unsafe { waitpid(-1, &raw mut status, options) };
        (pid > 0).then(|| (pid, ExitStatus::from_raw(status)))
    }
}
