//! Copies between one SSH channel and its session. Each channel has a task of its own.
//!
//! Output is only passed to `russh` when the window of the client has room for it: `russh` stops
//! the output of all channels while it holds data that it cannot send.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use api_types::sessions::{ExecRequest, ProcessExit, SessionEnd, SessionRequest};
use russh::server::{ChannelOpenHandle, Handle, Msg};
use russh::{ChannelOpenFailure, ChannelWriteHalf, Sig};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::input::{Event, Input, SIGNALS};
use crate::admission::pool::Permit;
use crate::backend::sessions::Output;
use crate::limits::ssh::LINGER_TIMEOUT;
use crate::service::error::Error;
use crate::sessions::JobSession;
use crate::sessions::key_login::KeyLogin;

/// Type of extended data for standard error (RFC 4254).
const STDERR: u32 = 1;
/// Exit status if the process has none. `ssh` uses it for its own errors too.
const FAILURE_STATUS: u32 = 255;

/// A channel that has no session yet.
pub(super) struct Channel {
    pub(super) login: Arc<KeyLogin>,
    pub(super) input: Arc<Input>,
    pub(super) output: ChannelWriteHalf<Msg>,
    /// Cancelled when the client has closed the channel or the connection.
    pub(super) closed: CancellationToken,
    pub(super) _permit: Permit,
}

impl Drop for Channel {
    fn drop(&mut self) {
        self.input.close();
    }
}

impl Channel {
    /// Runs a process, and reports how it has ended.
    pub(super) async fn exec(self, request: ExecRequest, handle: Handle) {
        let line_end = request.terminal.map_or("\n", |_| "\r\n");
        let run = async {
            let end = match self.open(SessionRequest::Exec(request)).await {
                Ok(session) => self.copy(session, &AtomicBool::default()).await,
                Err(error) => Err(describe(&error)),
            };
            match end.and_then(|end| end.exit.ok_or(end.message)) {
                Ok(exit) => self.send_exit(exit, &handle).await?,
                Err(reason) => {
                    let line = format!("godocker: {reason}{line_end}");
                    self.output.extended_data_bytes(STDERR, line).await?;
                    self.output.exit_status(FAILURE_STATUS).await?;
                }
            }
            self.output.eof().await?;
            self.output.close().await
        };
        // An error means that the connection has ended.
        let _ = self.closed.run_until_cancelled(run).await;
    }

    /// Connects to a port of the job, and accepts the channel if that succeeds.
    pub(super) async fn forward(self, port: u16, reply: ChannelOpenHandle) {
        let sent_eof = AtomicBool::default();
        let run = async {
            match self.open(SessionRequest::Forward { port }).await {
                Ok(session) => {
                    reply.accept().await;
                    let _ = self.copy(session, &sent_eof).await;
                    let _ = self.output.close().await;
                }
                Err(error) => {
                    let kind = ChannelOpenFailure::ConnectFailed;
                    reject(reply, &kind, describe(&error)).await;
                }
            }
        };
        let closed = async {
            self.closed.cancelled().await;
            // After the job's EOF, a client closes the channel as soon as it has sent its data.
            if sent_eof.load(Ordering::Relaxed) {
                sleep(LINGER_TIMEOUT).await;
            }
        };
        tokio::select! {
            () = run => {}
            () = closed => {}
        }
    }

    async fn open(&self, request: SessionRequest) -> Result<JobSession, Error> {
        let KeyLogin { caller, attempt } = &*self.login;
        let opened = caller.open_session(attempt.task.into(), Some(attempt.number), request);
        Box::pin(opened).await
    }

    /// Copies in both directions until the session ends.
    async fn copy(&self, session: JobSession, sent_eof: &AtomicBool) -> Result<SessionEnd, String> {
        let input = session.input;
        let mut output = session.output;
        let send_input = async {
            while let Some(event) = self.input.next().await {
                match event {
                    Event::Data(data) => input.write(data).await,
                    Event::Control(message) => input.control(message).await,
                }
            }
            pending().await
        };
        let send_output = async {
            loop {
                let sent = match output.next().await {
                    Output::Stdout(data) => self.output.data_bytes(data).await,
                    Output::Stderr(data) => self.output.extended_data_bytes(STDERR, data).await,
                    Output::Eof => {
                        sent_eof.store(true, Ordering::Relaxed);
                        self.output.eof().await
                    }
                    Output::End(end) => return Ok(end),
                };
                if let Err(error) = sent {
                    return Err(error.to_string());
                }
            }
        };
        tokio::select! {
            end = send_input => end,
            end = send_output => end,
            () = self.input.overflow.cancelled() => {
                Err("too much input waits for a process that does not read: use `ssh -n`".into())
            }
        }
    }

    /// A signal is also sent as an exit status, because `ssh` ignores `exit-signal`.
    async fn send_exit(&self, exit: ProcessExit, handle: &Handle) -> Result<(), russh::Error> {
        let mut signals = SIGNALS.into_iter();
        if let Some((name, _)) = signals.find(|(_, signal)| exit.signal == Some(*signal as u8)) {
            let id = self.output.id();
            let signal = Sig::Custom(name.into());
            let sent = handle.exit_signal_request(id, signal, false, String::new(), String::new());
            sent.await.map_err(|()| russh::Error::SendError)?;
        }
        self.output.exit_status(exit.code.into()).await
    }
}

/// Refuses to open a channel. `ssh` prints the reason.
pub(super) async fn reject(reply: ChannelOpenHandle, kind: &ChannelOpenFailure, reason: String) {
    let code = kind.code();
    reply
        .reject(ChannelOpenFailure::Other { code, reason })
        .await;
}

/// An error in one line.
pub(super) fn describe(error: &Error) -> String {
    match &error.field {
        Some(field) => format!("{field}: {} ({})", error.detail, error.hint),
        None => format!("{} ({})", error.detail, error.hint),
    }
}
