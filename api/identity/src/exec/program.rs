//! Runs a program once, with a time-out, and kills everything it has started.

use std::pin::pin;
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use process_group::ProcessGroup;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::process::{ChildStderr, ChildStdin, ChildStdout};
use tokio::task::spawn_blocking;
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
    let mut group = spawn(command)?;
    let child = group.program();
    let (Some(Ok(mut stdin)), Some(Ok(stdout)), Some(Ok(stderr))) = (
        child.stdin.take().map(ChildStdin::from_std),
        child.stdout.take().map(ChildStdout::from_std),
        child.stderr.take().map(ChildStderr::from_std),
    ) else {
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
        let exited = timeout(limit, async { spawn_blocking(group.waiter()).await? }).await;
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
    let timed_out = |elapsed| {
        let reason = format!("the program did not exit within {} ms", limit.as_millis());
        IdentityError::unavailable_from(reason, elapsed)
    };
    let failed = |error| IdentityError::unavailable_from("cannot wait for the program", error);
    let status = exited.map_err(timed_out)?.map_err(failed)?;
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

fn spawn(command: &[String]) -> Result<ProcessGroup, IdentityError> {
    let failed = |error| IdentityError::unavailable_from("cannot start the program", error);
    let (program, arguments) = command.split_first().ok_or_else(|| {
        IdentityError::misconfigured("command", "must start with the program's absolute path")
    })?;
    let mut command = Command::new(program);
    command.args(arguments).env_clear().current_dir("/");
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    ProcessGroup::start(command.stderr(Stdio::piped())).map_err(failed)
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
