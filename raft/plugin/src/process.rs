//! Starts the program of a scheduling policy.

use std::io::ErrorKind;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Component, Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use nix::unistd::geteuid;
use process_group::ProcessGroup;

use crate::error::PluginError;
use crate::pipes::Pipes;

/// The user and group `nobody`.
const NOBODY: u32 = 65_534;
/// The only environment variable of a program on a head.
const PATH: &str = "/usr/local/bin:/usr/bin:/bin";
/// How long a program that has closed its pipes may take to exit, for its exit status.
const EXIT_TIMEOUT: Duration = Duration::from_millis(100);

/// Which programs may run, and how.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Programs {
    /// Any, with the user, environment, working directory and standard error of this process.
    /// Only `PYTHONUNBUFFERED` is removed.
    Any,
    /// Those below this directory, with a clean environment, and never as root. The policy is set
    /// by a cluster administrator, who must not be able to run other commands on a head.
    In(PathBuf),
}

/// A running program. Dropping it kills its process group.
pub(crate) struct Process(ProcessGroup);

impl Process {
    pub(crate) fn start(programs: &Programs, path: &Path) -> Result<(Process, Pipes), PluginError> {
        let (mut command, drops_root) = command(programs, path)?;
        let mut group =
            ProcessGroup::start_watched(&mut command).map_err(|error| match error.kind() {
                ErrorKind::PermissionDenied if drops_root => PluginError::StartUnprivileged(error),
                _ => PluginError::Start(error),
            })?;
        if drops_root {
            group.set_oom_score(1000);
        }
        let pipes = Pipes::of(group.program())?;
        Ok((Process(group), pipes))
    }

    /// Says how the program has ended; `None` while it runs.
    pub(crate) fn exit_reason(&mut self) -> Option<String> {
        let status = self.0.program().try_wait().ok()??;
        Some(match status.code() {
            Some(code) => format!("the program exited with code {code}"),
            None => format!("the program was killed by signal {}", status.signal()?),
        })
    }

    /// Like [`Process::exit_reason`], but waits for up to [`EXIT_TIMEOUT`].
    pub(crate) fn wait_exit_reason(&mut self) -> Option<String> {
        let started = Instant::now();
        while self.exit_reason().is_none() && started.elapsed() < EXIT_TIMEOUT {
            thread::sleep(Duration::from_millis(1));
        }
        self.exit_reason()
    }
}

/// Returns the command of a program, and whether it changes from root to [`NOBODY`].
fn command(programs: &Programs, path: &Path) -> Result<(Command, bool), PluginError> {
    let mut command = Command::new(path);
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let Programs::In(directory) = programs else {
        // On a head it is not set, so a missing flush must fail here too.
        command.env_remove("PYTHONUNBUFFERED");
        return Ok((command, false));
    };
    let has_parent_dir = path.components().any(|part| part == Component::ParentDir);
    // Every path starts with the empty one.
    if !directory.is_absolute() || !path.starts_with(directory) || has_parent_dir {
        return Err(PluginError::NotAllowed(directory.clone()));
    }
    command.env_clear().env("PATH", PATH);
    command.current_dir("/").stderr(Stdio::piped());
    let is_root = geteuid().is_root();
    if is_root {
        // This also drops the supplementary groups.
        command.uid(NOBODY).gid(NOBODY);
    }
    Ok((command, is_root))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn simulated_program_buffers_its_output_as_on_a_head() -> Result<(), PluginError> {
        let (command, _) = command(&Programs::Any, Path::new("/policy"))?;
        let changes: Vec<_> = command.get_envs().collect();
        assert_eq!(changes, [(std::ffi::OsStr::new("PYTHONUNBUFFERED"), None)]);
        Ok(())
    }
}
