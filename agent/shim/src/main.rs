//! `goshim`: PID 1 of every attempt.
//!
//! It is a static executable, because an image may have no libraries. So it must not look up users
//! or host names, for which the C library loads modules. It has a single thread, so that it can run
//! its own code after a fork.

mod attempt;
mod attempt_timer;
mod clock;
mod commands;
mod container_stop;
mod context;
mod environment;
mod exec_error;
mod fork_server;
mod host_files;
mod isolation;
mod kernel;
mod launchers;
mod memory_peak;
mod mounts;
mod network;
mod oom_kills;
mod output;
mod processes;
mod redirect;
mod seccomp;
mod sessions;
mod sftp;
mod slot;
mod slurm;
mod spawn;
mod steps;
mod variables;

use std::ffi::OsString;
use std::io::{self, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use rustix::process::{DumpableBehavior, set_dumpable_behavior};

/// Exit code for errors of the shim, as with `docker run`.
const FAILED: u8 = 125;
/// Bounds of the backoff while a shim in a container waits for `goagent`.
const CONNECT_INTERVAL_MIN: Duration = Duration::from_millis(1);
const CONNECT_INTERVAL_MAX: Duration = Duration::from_millis(200);

fn main() -> ExitCode {
    let args: Vec<OsString> = std::env::args_os().collect();
    if let Some(code) = commands::run(&args) {
        return ExitCode::from(code);
    }
    let words: Vec<&str> = args.iter().map_while(|arg| arg.to_str()).collect();
    let result = match words[..] {
        [_, shim::MODE_LAUNCHER, ..] if args.len() > 2 => launchers::start(&args[2], &args[3..]),
        // Further arguments only show the job's command in `docker ps`.
        [program, shim::MODE_INIT, ..] => run_in_container(Path::new(program)),
        [_, shim::MODE_PAUSE] => container_stop::pause(),
        [_, shim::MODE_STEP] => steps::relay::run(),
        [_, shim::MODE_WAIT] => steps::wait(),
        [_, shim::MODE_SERVER, state_dir] => fork_server::run(Path::new(state_dir)),
        [_, shim::MODE_SECCOMP, pid] => seccomp::print_filters(pid),
        _ => Err(io::Error::other("this program is started by goagent")),
    };
    ExitCode::from(result.unwrap_or_else(|error| {
        let _ = writeln!(io::stderr(), "goshim: {error}");
        FAILED
    }))
}

/// Waits for the launch message of `goagent` and runs the attempt. If the engine starts the
/// container a second time, no message arrives and nothing runs.
fn run_in_container(program: &Path) -> io::Result<u8> {
    // The job has the same user id. This denies it `ptrace` and the files in `/proc/1`.
    set_dumpable_behavior(DumpableBehavior::NotDumpable)?;
    // The engine passes on those that it ignores itself.
    kernel::reset_ignored_signals();
    let socket = program.with_file_name(shim::LAUNCH_SOCKET);
    let mut interval = CONNECT_INTERVAL_MIN;
    loop {
        let received = UnixStream::connect(&socket).and_then(attempt::receive);
        if let Ok(launched) = received {
            return attempt::run(launched, None).map(|(code, _)| code);
        }
        std::thread::sleep(interval);
        interval = (interval * 2).min(CONNECT_INTERVAL_MAX);
    }
}
