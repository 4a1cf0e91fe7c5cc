//! The output of a job session, and its end.

use std::io::{self, SeekFrom};
use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join_all;
use rustix::process::Signal;
use shim::request::{ProcessExit, Response};
use tokio::fs::File;
use tokio::io::{AsyncReadExt, AsyncSeekExt};
use tokio::sync::{Notify, mpsc};
use tokio::time::{sleep, timeout};
use transport::limits::CHUNK_BYTES_MAX;
use transport::message::{Chunk, JobOutput, JobSessionEnd, LogStart};

use super::descriptor::{Descriptor, Kind};
use crate::shim::Connection;

/// How long to wait, after the exit of a process, for children that still have its output open.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(2);
/// Bytes that are still read after that: all that a pipe or terminal can hold.
const PIPE_BYTES_MAX: usize = 1 << 20;
/// The same for the two buffers of a TCP connection.
const SOCKET_BYTES_MAX: usize = 64 << 20;
/// If the shim exits this soon after a process was killed, the end of the job has killed it.
const JOB_END_TIMEOUT: Duration = Duration::from_millis(500);
/// The messages for standard output and error.
const CHANNELS: [fn(Chunk) -> JobOutput; 2] = [JobOutput::Stdout, JobOutput::Stderr];

/// Where output comes from.
#[derive(Debug)]
pub(super) enum Source {
    /// Standard output and, without a terminal, standard error.
    Process(Vec<Descriptor>),
    /// The job's standard output and error.
    Logs(Box<[Log; 2]>),
    Socket(Descriptor),
}

/// An output file of a job, at the position from which it is sent.
#[derive(Debug)]
pub struct Log {
    file: File,
    offset: u64,
}

impl Log {
    /// Seeks to `start`.
    ///
    /// # Errors
    /// Those of the file system.
    pub async fn new(mut file: File, start: LogStart) -> io::Result<Log> {
        let offset = match start {
            LogStart::Offset(offset) => offset,
            LogStart::BeforeEnd(count) => file.metadata().await?.len().saturating_sub(count),
        };
        file.seek(SeekFrom::Start(offset)).await?;
        Ok(Log { file, offset })
    }
}

impl Source {
    pub(super) fn offsets(&self) -> [u64; 2] {
        match self {
            Source::Logs(logs) => logs.each_ref().map(|log| log.offset),
            Source::Process(_) | Source::Socket(_) => [0, 0],
        }
    }

    /// Sends all output, and returns why the session has ended.
    pub(super) async fn copy(
        self,
        connection: Connection,
        output: &mpsc::Sender<JobOutput>,
        input_closed: &Notify,
    ) -> JobSessionEnd {
        match self {
            Source::Process(streams) => {
                let end = wait_exit(connection).shared();
                let streams = streams.iter().zip(CHANNELS);
                let copies =
                    streams.map(|(from, channel)| copy(from, channel, output, end.clone()));
                tokio::join!(join_all(copies), end.clone()).1
            }
            Source::Logs(logs) => match follow(*logs, connection, output).await {
                Ok(()) => JobSessionEnd::JobEnded,
                Err(error) => {
                    JobSessionEnd::Failed(format!("cannot read the job's output: {error}"))
                }
            },
            Source::Socket(socket) => {
                let job_end = connection.closed().shared();
                let is_eof = copy(&socket, JobOutput::Stdout, output, job_end.clone()).await;
                if is_eof {
                    let _ = output.send(JobOutput::Eof).await;
                }
                tokio::select! {
                    biased;
                    () = job_end => JobSessionEnd::JobEnded,
                    () = input_closed.notified() => JobSessionEnd::Closed,
                    () = async {}, if !is_eof => JobSessionEnd::Closed,
                }
            }
        }
    }
}

/// Waits until the process has exited or the attempt has ended.
async fn wait_exit(mut connection: Connection) -> JobSessionEnd {
    let Ok((Response::Exited(ProcessExit { code, signal }), _)) = connection.receive().await else {
        return JobSessionEnd::JobEnded;
    };
    let was_killed = signal.map(i32::from) == Some(Signal::KILL.as_raw());
    if was_killed && timeout(JOB_END_TIMEOUT, connection.closed()).await.is_ok() {
        return JobSessionEnd::JobEnded;
    }
    JobSessionEnd::Exited { code, signal }
}

/// Sends what a descriptor has until it ends, or until [`OUTPUT_TIMEOUT`] after `end`. What was
/// written before `end` is sent however slow the client is. Returns true after a regular end.
async fn copy(
    from: &Descriptor,
    channel: fn(Chunk) -> JobOutput,
    output: &mpsc::Sender<JobOutput>,
    end: impl Future,
) -> bool {
    let mut expired = pin!(async {
        drop(end.await);
        sleep(OUTPUT_TIMEOUT).await;
    });
    loop {
        let data = tokio::select! {
            biased;
            () = &mut expired => break,
            data = from.read() => data,
        };
        match data {
            Ok(data) if !data.is_empty() => drop(output.send(channel(Chunk(data))).await),
            result => return result.is_ok(),
        }
    }
    let mut remaining = match from.kind {
        Kind::Pipe | Kind::Terminal => PIPE_BYTES_MAX,
        Kind::Socket => SOCKET_BYTES_MAX,
    };
    while remaining > 0
        && let Some(data) = from.try_read().ok().filter(|data| !data.is_empty())
    {
        remaining = remaining.saturating_sub(data.len());
        let _ = output.send(channel(Chunk(data))).await;
    }
    false
}

/// Sends what the logs have, and more whenever the shim reports that they have grown.
async fn follow(
    mut logs: [Log; 2],
    mut connection: Connection,
    output: &mpsc::Sender<JobOutput>,
) -> io::Result<()> {
    let mut is_running = true;
    loop {
        let mut has_more = false;
        for (log, channel) in logs.iter_mut().zip(CHANNELS) {
            let mut data = Vec::with_capacity(CHUNK_BYTES_MAX);
            if log.file.read_buf(&mut data).await? > 0 {
                has_more |= data.len() == CHUNK_BYTES_MAX || !is_running;
                let _ = output.send(channel(Chunk(data.into()))).await;
            }
        }
        match (has_more, is_running) {
            (true, _) => {}
            (false, false) => return Ok(()),
            (false, true) => {
                let notified = connection.0.read(&mut [0; 256]).await;
                is_running = notified.is_ok_and(|length| length > 0);
            }
        }
    }
}
