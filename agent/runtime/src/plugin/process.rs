//! One process of a plugin: writes requests to it, and matches its answers to them by their ids.
//!
//! Requests may take long, so while any is pending, `hello` is repeated to detect a process that
//! hangs. A process that hangs or breaks the protocol is killed with its process group.

use std::collections::HashMap;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use agent_core::runtime_error::first_line;
use process_group::ProcessGroup;
use serde_json::Value;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{ChildStderr, ChildStdin, ChildStdout};
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::protocol::{self, Answer, Failure, Hello};

/// Longest answer, in bytes.
const ANSWER_BYTES_MAX: usize = 1 << 20;
/// Longer lines of standard error are logged in parts.
const STDERR_LINE_BYTES_MAX: usize = 4 << 10;
/// Pause after each line of standard error, which limits how fast a plugin can fill the log.
const STDERR_LINE_INTERVAL: Duration = Duration::from_millis(1);
/// Bytes of an invalid answer that are shown.
const EXCERPT_BYTES_MAX: usize = 80;
/// How long a process that has failed may take to complete its standard error, and to exit.
const EXIT_TIMEOUT: Duration = Duration::from_millis(500);

type Reply = oneshot::Sender<Result<Value, Failure>>;

/// A request for the process.
pub(super) struct Call {
    /// The request, without its id.
    pub(super) request: Value,
    /// Dropped without an answer if the process fails.
    pub(super) reply: Reply,
}

/// A running plugin. Dropping it kills its process group.
pub(super) struct Process(ProcessGroup);

/// The requests that have been written.
#[derive(Default)]
struct Pending(Mutex<(u64, HashMap<u64, Reply>)>);

impl Process {
    /// Starts the program with the environment of `goagent`.
    pub(super) fn start(path: &Path) -> Result<Process, String> {
        let mut command = Command::new(path);
        command.current_dir("/").stderr(Stdio::piped());
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut group = ProcessGroup::start(&mut command)
            .map_err(|error| format!("cannot start {}: {error}", path.display()))?;
        group.set_oom_score(0);
        Ok(Process(group))
    }

    /// Serves calls until the process fails or all senders are dropped. Passes the reason to
    /// `on_end` before it drops the replies of pending calls.
    pub(super) async fn serve(
        mut self,
        mut calls: mpsc::Receiver<Call>,
        hello_timeout: Duration,
        on_end: impl FnOnce(String),
    ) {
        let child = self.0.program();
        let (Some(Ok(mut stdin)), Some(Ok(stdout)), Some(Ok(stderr))) = (
            child.stdin.take().map(ChildStdin::from_std),
            child.stdout.take().map(ChildStdout::from_std),
            child.stderr.take().map(ChildStderr::from_std),
        ) else {
            return on_end("the plugin has no pipes".into());
        };
        let (pending, mut last_line) = (Pending::default(), String::new());
        let (hello_sender, mut hellos) = mpsc::channel(1);
        let reason = {
            let mut log = std::pin::pin!(log_stderr(stderr, &mut last_line));
            let mut is_logging = true;
            let mut failure = std::pin::pin!(async {
                tokio::select! {
                    end = write_requests(&mut stdin, &mut calls, &mut hellos, &pending) => end,
                    end = read_answers(stdout, &pending) => end,
                    end = detect_hang(hello_sender, &pending, hello_timeout) => Some(end),
                }
            });
            let reason = loop {
                tokio::select! {
                    reason = &mut failure => break reason,
                    () = &mut log, if is_logging => is_logging = false,
                }
            };
            if reason.is_some() {
                self.0.kill();
            }
            if is_logging {
                let _ = timeout(EXIT_TIMEOUT, log).await;
            }
            reason
        };
        let exit = self.stop().await;
        on_end(match (reason.unwrap_or(exit), last_line.as_str()) {
            (reason, "") => reason,
            (reason, line) => format!("{reason}; its standard error ends with: {line}"),
        });
    }

    /// Kills the process, and says how one that has closed a pipe has ended.
    async fn stop(&mut self) -> String {
        self.0.kill();
        let status = timeout(EXIT_TIMEOUT, spawn_blocking(self.0.waiter())).await;
        match status.ok().and_then(|status| status.ok()?.ok()?.code()) {
            Some(code) => format!("the plugin exited with code {code}"),
            None => "the plugin was killed, or closed its standard input or output".into(),
        }
    }
}

impl Pending {
    fn lock(&self) -> MutexGuard<'_, (u64, HashMap<u64, Reply>)> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the id of the new request.
    fn add(&self, reply: Reply) -> u64 {
        let (last_id, replies) = &mut *self.lock();
        *last_id += 1;
        replies.insert(*last_id, reply);
        *last_id
    }

    /// Passes an answer on. One that comes too late is ignored.
    fn answer(&self, answer: Answer) -> Result<(), String> {
        let (last_id, replies) = &mut *self.lock();
        if answer.id > *last_id {
            return Err(format!("no request has the id {}", answer.id));
        }
        if let Some(reply) = replies.remove(&answer.id) {
            let _ = reply.send(answer.error.map_or(Ok(answer.result), Err));
        }
        Ok(())
    }

    /// True if any request has no answer. Forgets those that nobody waits for any more.
    fn take_any(&self) -> bool {
        let (_, replies) = &mut *self.lock();
        let has_any = !replies.is_empty();
        replies.retain(|_, reply| !reply.is_closed());
        has_any
    }
}

/// Returns `None` if the process has closed the pipe.
async fn write_requests(
    stdin: &mut ChildStdin,
    calls: &mut mpsc::Receiver<Call>,
    hellos: &mut mpsc::Receiver<Call>,
    pending: &Pending,
) -> Option<String> {
    loop {
        let call = tokio::select! {
            call = calls.recv() => call,
            call = hellos.recv() => call,
        };
        let Some(Call { mut request, reply }) = call else {
            return Some("the plugin was stopped".into());
        };
        request["id"] = pending.add(reply).into();
        let line = format!("{request}\n");
        stdin.write_all(line.as_bytes()).await.ok()?;
    }
}

/// Returns why an answer is invalid; `None` if the process has closed the pipe.
async fn read_answers(stdout: ChildStdout, pending: &Pending) -> Option<String> {
    let mut stdout = BufReader::new(stdout);
    loop {
        let line = read_line(&mut stdout, ANSWER_BYTES_MAX + 1).await?;
        let answer = match line.len() > ANSWER_BYTES_MAX {
            true => Err(format!("longer than {ANSWER_BYTES_MAX} bytes")),
            false => serde_json::from_slice(&line).map_err(|error| error.to_string()),
        };
        if let Err(reason) = answer.and_then(|answer| pending.answer(answer)) {
            let excerpt = String::from_utf8_lossy(&line[..line.len().min(EXCERPT_BYTES_MAX)]);
            let (excerpt, reason) = (first_line(&excerpt), first_line(&reason));
            return Some(format!(
                "invalid answer `{excerpt}` of the plugin: {reason}"
            ));
        }
    }
}

/// Returns when the process does not answer `hello` in time.
async fn detect_hang(hellos: mpsc::Sender<Call>, pending: &Pending, limit: Duration) -> String {
    loop {
        sleep(limit / 2).await;
        if !pending.take_any() {
            continue;
        }
        let (reply, answer) = oneshot::channel();
        let request = protocol::encode(&Hello::CURRENT, limit);
        // The channel is empty, because the previous request was answered.
        let _ = hellos.try_send(Call { request, reply });
        if timeout(limit, answer).await.is_err() {
            return format!(
                "the plugin did not answer `hello` within {} s (does it flush standard output, and \
                 serve requests concurrently?)",
                limit.as_secs()
            );
        }
    }
}

/// Logs standard error until it is closed, and keeps its last line.
async fn log_stderr(stderr: ChildStderr, last_line: &mut String) {
    let mut stderr = BufReader::new(stderr);
    while let Some(line) = read_line(&mut stderr, STDERR_LINE_BYTES_MAX).await {
        let line = first_line(&String::from_utf8_lossy(&line));
        if !line.is_empty() {
            tracing::info!(line, "standard error of the runtime plugin");
            *last_line = line;
        }
        sleep(STDERR_LINE_INTERVAL).await;
    }
}

/// Reads a line, or its first `max` bytes. `None` at the end of the pipe.
async fn read_line(pipe: &mut (impl AsyncBufRead + Unpin), max: usize) -> Option<Vec<u8>> {
    let mut line = Vec::new();
    let read = pipe.take(max as u64).read_until(b'\n', &mut line).await;
    read.is_ok_and(|length| length > 0).then_some(line)
}
