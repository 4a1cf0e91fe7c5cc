//! Runs an external program in a process group that ends with its owner.
//!
//! The leader of the group is reaped only after the group was killed, so the id of the group cannot
//! belong to another one.

use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

/// A program with all that it starts. Dropping it kills them.
pub struct ProcessGroup {
    /// The leader of the group comes first, and the program last. Empty once it is released.
    children: Vec<Child>,
}

impl ProcessGroup {
    /// Starts a program as the leader of a group.
    ///
    /// # Errors
    /// If it cannot be executed.
    pub fn start(command: &mut Command) -> io::Result<ProcessGroup> {
        let children = vec![command.process_group(0).spawn()?];
        Ok(ProcessGroup { children })
    }

    /// Starts a program in a group that also ends if this process is killed: its leader is a shell
    /// that waits for the end of a pipe.
    ///
    /// # Errors
    /// If either cannot be executed.
    pub fn start_watched(command: &mut Command) -> io::Result<ProcessGroup> {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", "trap '' HUP INT TERM; read -r line; kill -s KILL 0"]);
        shell.env_clear().current_dir("/").stdin(Stdio::piped());
        let mut group = ProcessGroup::start(shell.stdout(Stdio::null()).stderr(Stdio::null()))?;
        command.process_group(group.program().id().cast_signed());
        group.children.push(command.spawn()?);
        Ok(group)
    }

    /// The program, for its pipes. It may be reaped only in a watched group.
    pub fn program(&mut self) -> &mut Child {
        self.children
            .last_mut()
            .expect("only `release` and `drop` remove it")
    }

    /// Replaces the protection from the OOM killer that the program has inherited from `goagent`.
    pub fn set_oom_score(&mut self, score: u16) {
        let path = format!("/proc/{}/oom_score_adj", self.program().id());
        // It may have exited.
        let _ = std::fs::write(path, score.to_string());
    }

    /// Returns a function that blocks until the program has exited, and does not reap it.
    #[cfg(target_os = "linux")]
    pub fn waiter(&mut self) -> impl FnOnce() -> io::Result<std::process::ExitStatus> + use<> {
        use std::os::unix::process::ExitStatusExt;

        use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};

        let pid = Pid::from_raw(self.program().id().cast_signed());
        move || loop {
            let status = match waitid(Id::Pid(pid), WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT) {
                Ok(WaitStatus::Exited(_, code)) => code << 8,
                Ok(WaitStatus::Signaled(_, signal, _)) => signal as i32,
                Ok(_) | Err(nix::errno::Errno::EINTR) => continue,
                Err(error) => return Err(error.into()),
            };
            return Ok(ExitStatusExt::from_raw(status));
        }
    }

    /// Kills the group, and the program if it has left that.
    pub fn kill(&mut self) {
        if let Some(leader) = self.children.first() {
            // Both fail only if nothing is left to kill.
            let _ = killpg(Pid::from_raw(leader.id().cast_signed()), Signal::SIGKILL);
            let _ = self.program().kill();
        }
    }

    /// Leaves running what the program has started.
    pub fn release(mut self) {
        self.reap();
    }

    fn reap(&mut self) {
        for mut child in self.children.drain(..) {
            // A process in uninterruptible sleep ends late.
            if let Ok(None) = child.try_wait() {
                let _ = std::thread::Builder::new().spawn(move || child.wait());
            }
        }
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        self.kill();
        self.reap();
    }
}
