//! Last step before the job's program: joins the cgroup, drops all privileges, waits for the signal
//! to execute the program.
//!
//! Everything that can fail without having run the job happens before that signal.

#[path = "../../init/exec_error.rs"]
mod exec_error;

use std::convert::Infallible;
use std::io::{self, ErrorKind, Read};
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::SigSet;
use nix::unistd::{Gid, Uid, setgroups, setresgid, setresuid};

use super::pipes::{Message, context, send};
use crate::kernel;
use crate::process::cgroup::Group;
use crate::process::records::ProcessSpec;

/// Maximum number of open files of a job's process, the same as in a container.
const FILES_MAX: u64 = 65_536;

/// Pipe ends of the program's process until exec.
pub(super) struct ProgramPipes {
    pub(super) program: OwnedFd,
    pub(super) exec_signal: OwnedFd,
    pub(super) stdout: OwnedFd,
    pub(super) stderr: OwnedFd,
}

pub(super) fn main(spec: &ProcessSpec, pipes: &ProgramPipes) -> u8 {
    if let Err(error) = drop_privileges(spec) {
        // Fails only if the supervisor is dead.
        let _ = send(
            &pipes.program,
            &Message::Setup {
                reason: error.to_string(),
            },
        );
        return 1;
    }
    let sent = send(&pipes.program, &Message::Ready).and_then(|()| wait_exec_signal(pipes));
    if sent.is_err() {
        return 1;
    }
    let error = match execute(spec, pipes) {
        Ok(never) => match never {},
        Err(error) => error,
    };
    let program = spec.argv.first().map_or("", String::as_str);
    let path = spec.env.iter().find(|(name, _)| name == "PATH");
    let path = path.map_or("", |(_, path)| path);
    let (code, reason) = exec_error::of(program.as_ref(), &error, path.as_ref());
    let _ = send(
        &pipes.program,
        &Message::Exec {
            code: i32::from(code),
            reason,
        },
    );
    code
}

fn drop_privileges(spec: &ProcessSpec) -> io::Result<()> {
    let group = Group::open(&spec.cgroup);
    group.join().map_err(io::Error::other)?;
    nix::unistd::setsid()?;
    // `goagent` may be protected from the OOM killer; its jobs must not be.
    std::fs::write("/proc/self/oom_score_adj", "0")?;
    setrlimit(Resource::RLIMIT_CORE, 0, 0)?;
    limit_files()?;
    // Still as root, because parents of the directory may be closed to the user.
    std::env::set_current_dir(&spec.work)
        .map_err(|error| context("cannot enter the job directory", &error))?;
    kernel::new_session_keyring()
        .map_err(|error| context("cannot create a session keyring", &error))?;
    kernel::drop_capability_bounds()
        .map_err(|error| context("cannot drop capabilities", &error))?;
    let (uid, gid) = (Uid::from_raw(spec.ids.0), Gid::from_raw(spec.ids.1));
    let groups: Vec<Gid> = spec.groups.iter().copied().map(Gid::from_raw).collect();
    setgroups(&groups)?;
    setresgid(gid, gid, gid)?;
    setresuid(uid, uid, uid)?;
    nix::sys::prctl::set_no_new_privs()?;
    SigSet::empty().thread_set_mask()?;
    Ok(())
}

/// Limits the number of open files. `goagent`'s own limit is far higher, and programs that loop
/// over all possible descriptors would take minutes.
fn limit_files() -> io::Result<()> {
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    let limit = hard.min(FILES_MAX);
    setrlimit(Resource::RLIMIT_NOFILE, limit, limit)?;
    Ok(())
}

/// Waits for the signal to execute the program. Fails if the supervisor is gone.
fn wait_exec_signal(pipes: &ProgramPipes) -> io::Result<()> {
    let mut signal = std::fs::File::from(pipes.exec_signal.try_clone()?);
    signal.read_exact(&mut [0])
}

fn execute(spec: &ProcessSpec, pipes: &ProgramPipes) -> io::Result<Infallible> {
    let Some((program, args)) = spec.argv.split_first() else {
        return Err(io::Error::new(ErrorKind::NotFound, "the command is empty"));
    };
    let error = Command::new(program)
        .args(args)
        .env_clear()
        .envs(spec.env.iter().map(|(name, value)| (name, value)))
        .stdin(Stdio::null())
        .stdout(pipes.stdout.try_clone()?)
        .stderr(pipes.stderr.try_clone()?)
        .exec();
    Err(error)
}
