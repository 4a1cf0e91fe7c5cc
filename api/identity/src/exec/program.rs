//! Runs a program once, with a time-out, and kills everything it has started.
//!
//! The program leads its own process group. When it exits or times out, the whole group is killed;
//! only then is the program reaped, because the kernel may reuse its pid as soon as it is reaped.

use std::pin::pin;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::signal::{Signal, killpg};
use nix::sys::wait::{Id, WaitPidFlag, waitid};
use nix::unistd::Pid;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, Command};
use tokio::time::error::Elapsed;
use tokio::time::timeout;

use crate::IdentityError;
use crate::limits::{PIPE_CLOSE_TIMEOUT, RESPONSE_BYTES_MAX, STDERR_EXCERPT_BYTES_MAX};

/// The exit status and output of a program.
pub(crate) struct ProgramOutput {
    pub(crate) status: ExitStatus,
    pub(crate) stdout: Vec<u8>,
    /// The first [`STDERR_EXCERPT_BYTES_MAX`] bytes.
    pub(crate) stderr: Vec<u8>,
}

/// Runs a command with `input` on stdin and an empty environment.
pub(crate) async fn run(
    command: &[String],
    input: &[u8],
    limit: Duration,
) -> Result<ProgramOutput, IdentityError> {
    let (mut child, group) = spawn(command)?;
    let pipes = (child.stdin.take(), child.stdout.take(), child.stderr.take());
    let (Some(mut stdin), Some(stdout), Some(stderr)) = pipes else {
        return Err(IdentityError::unavailable(
            "the program's pipes are missing",
        ));
    };
    let write = async move {
        // A failed write is not an error: the program may respond without reading the request.
        let _ = stdin.write_all(input).await;
        drop(stdin);
    };
    let exit = async {
        let exited = timeout(limit, group.wait_exit()).await;
        // Kills the program if it timed out, and the processes it left behind.
        group.kill();
        exited
    };
    let pipes = async {
        let (out, err) = (
            read(stdout, RESPONSE_BYTES_MAX + 1),
            read(stderr, STDERR_EXCERPT_BYTES_MAX),
        );
        tokio::join!(write, out, err)
    };
    let (exited, pipes) = wait_exit_and_pipes(exit, pipes).await;
    let status = reap(&mut child, group).await?;
    let timed_out = |elapsed| {
        let reason = format!("the program did not exit within {} ms", limit.as_millis());
        IdentityError::unavailable_from(reason, elapsed)
    };
    exited.map_err(timed_out)??;
    let pipes_open =
        |elapsed| IdentityError::unavailable_from("the program's pipes are still open", elapsed);
    let ((), stdout, stderr) = pipes.map_err(pipes_open)?;
    let failed = |error| IdentityError::unavailable_from("cannot read the program's output", error);
    let stdout = stdout.map_err(failed)?;
    let stderr = stderr.map_err(failed)?;
    if stdout.len() > RESPONSE_BYTES_MAX {
        let reason = format!("the program's response is longer than {RESPONSE_BYTES_MAX} bytes");
        return Err(IdentityError::unavailable(reason));
    }
    Ok(ProgramOutput {
        status,
        stdout,
        stderr,
    })
}

/// Waits for the exit and for the end of the pipes. After the exit, the pipes get
/// [`PIPE_CLOSE_TIMEOUT`]: a process that left the group may keep them open for ever.
async fn wait_exit_and_pipes<E, P>(
    exit: impl Future<Output = E>,
    pipes: impl Future<Output = P>,
) -> (E, Result<P, Elapsed>) {
    let (mut exit, mut pipes) = (pin!(exit), pin!(pipes));
    let mut output = None;
    let exited = loop {
        tokio::select! {
            exited = &mut exit => break exited,
            read = &mut pipes, if output.is_none() => output = Some(read),
        }
    };
    match output {
        Some(read) => (exited, Ok(read)),
        None => (exited, timeout(PIPE_CLOSE_TIMEOUT, pipes).await),
    }
}

fn spawn(command: &[String]) -> Result<(Child, ProcessGroup), IdentityError> {
    let failed = |error| IdentityError::unavailable_from("cannot start the program", error);
    let (program, arguments) = command.split_first().ok_or_else(|| {
        IdentityError::misconfigured("command", "must start with the program's absolute path")
    })?;
    let child = Command::new(program)
        .args(arguments)
        .env_clear()
        .current_dir("/")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .process_group(0)
        .kill_on_drop(true)
        .spawn()
        .map_err(failed)?;
    let pid = child.id().and_then(|pid| i32::try_from(pid).ok());
    let pid = pid.ok_or_else(|| IdentityError::unavailable("the program has no pid"))?;
    Ok((child, ProcessGroup(Some(Pid::from_raw(pid)))))
}

/// The process group of a program that is not reaped yet. Killed on drop.
struct ProcessGroup(Option<Pid>);

impl ProcessGroup {
    fn kill(&self) {
        if let Some(leader) = self.0 {
            // ESRCH: the group is already empty.
            let _ = killpg(leader, Signal::SIGKILL);
        }
    }

    /// Waits until the program exits, without reaping it. The blocking thread returns at the latest
    /// when the group is killed.
    async fn wait_exit(&self) -> Result<(), IdentityError> {
        let Some(leader) = self.0 else {
            return Ok(());
        };
        let wait = move || loop {
            match waitid(Id::Pid(leader), WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT) {
                Err(Errno::EINTR) => {}
                other => return other.map(|_| ()),
            }
        };
        let failed = |error| IdentityError::unavailable_from("cannot wait for the program", error);
        let waited = tokio::task::spawn_blocking(wait).await;
        waited
            .map_err(failed)?
            .map_err(|error| IdentityError::unavailable_from("cannot wait for the program", error))
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Kills the group and reaps the program. The pid must not be used afterwards: it may belong to
/// another process.
async fn reap(child: &mut Child, mut group: ProcessGroup) -> Result<ExitStatus, IdentityError> {
    group.kill();
    group.0 = None;
    let failed = |error| IdentityError::unavailable_from("cannot wait for the program", error);
    // A process in uninterruptible sleep cannot be killed. tokio reaps it later.
    let timed_out = |elapsed| IdentityError::unavailable_from("cannot kill the program", elapsed);
    timeout(PIPE_CLOSE_TIMEOUT, child.wait())
        .await
        .map_err(timed_out)?
        .map_err(failed)
}

/// Reads up to `bytes_max` bytes and discards the rest, so that the program does not block on a
/// full pipe.
async fn read(mut pipe: impl AsyncRead + Unpin, bytes_max: usize) -> std::io::Result<Vec<u8>> {
    let mut output = Vec::new();
    let limit = u64::try_from(bytes_max).unwrap_or(u64::MAX);
    (&mut pipe).take(limit).read_to_end(&mut output).await?;
    tokio::io::copy(&mut pipe, &mut tokio::io::sink()).await?;
    Ok(output)
}
