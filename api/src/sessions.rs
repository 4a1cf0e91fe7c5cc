//! Sessions in running jobs: processes, terminals and forwarded ports.
//!
//! Only the owner of a job may open them, whatever the role: a session acts with the owner's
//! identity, files and secrets. Each has a task that ends it when the caller's credential is no
//! longer valid, also while its client does not read.

mod byte_stream;
pub(crate) mod key_login;
pub(crate) mod websocket;

use std::sync::{Arc, OnceLock};

use api_types::sessions::{
    ClientMessage, EndReason, ExecRequest, Program, SessionEnd, SessionInfo, SessionRequest,
    TEXT_BYTES_MAX,
};
use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use model::users::{Role, Scope};
use model::{AttemptId, JobRef, NodeId};
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::backend::sessions::{Input, OpenSession, Output, SessionError};
use crate::history::audit_buffer::Outcome;
use crate::limits::{SESSION_CHECK_INTERVAL, STREAM_KEEP_ALIVE_INTERVAL};
use crate::service::caller::Caller;
use crate::service::error::Error;

/// An open session. Its halves are independent of each other.
pub(crate) struct JobSession {
    pub(crate) info: SessionInfo,
    pub(crate) input: SessionInput,
    pub(crate) output: SessionOutput,
}

/// The input of a session. Dropping it ends neither the session nor its input.
#[derive(Clone, Debug)]
pub(crate) struct SessionInput(mpsc::Sender<Input>);

/// The output of a session. Dropping it ends the session.
#[derive(Debug)]
pub(crate) struct SessionOutput {
    items: mpsc::Receiver<Output>,
    end: Arc<OnceLock<SessionEnd>>,
    aborted: CancellationToken,
}

impl SessionInput {
    /// Sends data of any length. Waits while the job does not read. Discards it after the end.
    pub(crate) async fn write(&self, data: Bytes) {
        let _ = self.0.send(Input::Data(data)).await;
    }

    /// Sends a message, in order with the data.
    pub(crate) async fn control(&self, message: ClientMessage) {
        let _ = self.0.send(Input::Control(message)).await;
    }
}

impl SessionOutput {
    /// The next output. After [`Output::End`], returns that again. Cancel safe.
    pub(crate) async fn next(&mut self) -> Output {
        self.items.recv().await.unwrap_or_else(|| {
            let aborted = || SessionEnd::new(EndReason::Failed, "the session was aborted");
            Output::End(self.end.get_or_init(aborted).clone())
        })
    }

    /// Cancelled when the head stops or the credential is revoked. A front end then no longer
    /// waits for a client that does not read.
    pub(crate) fn aborted(&self) -> CancellationToken {
        self.aborted.clone()
    }
}

impl Caller {
    /// Checks that the caller may open sessions in a task, and returns its running attempt.
    async fn check_session(&self, id: JobRef, attempt: Option<u32>) -> Result<AttemptId, Error> {
        Ok(self.find_running(id, attempt).await?.0)
    }

    /// Opens a session in a task. Its start and end are audited.
    pub(crate) async fn open_session(
        &self,
        id: JobRef,
        attempt: Option<u32>,
        request: SessionRequest,
    ) -> Result<JobSession, Error> {
        validate(&request)?;
        let sessions = &self.service.sessions;
        let permit = self.permit(&self.service.admission.sessions)?;
        let (attempt, node) = self.find_running(id, attempt).await?;
        let (input, receiver) = mpsc::channel(1);
        let summary = summary(&request);
        // Recorded even if this future is dropped, because the process may have started.
        let event = self.start_event_of(format!("SESSION {attempt} start"), &summary);
        let opened = self.service.backend().open_session(OpenSession {
            attempt,
            node,
            owner: self.name().clone(),
            request,
            input: receiver,
        });
        let opened = opened.await.map_err(|error| open_error(error, id));
        event.finish(match &opened {
            Ok(_) => Outcome::Done,
            Err(_) => Outcome::Failed("not opened".into()),
        });
        let opened = opened?;
        let (sender, items) = mpsc::channel(1);
        let end = Arc::new(OnceLock::new());
        let aborted = CancellationToken::new();
        let output = SessionOutput {
            items,
            end: end.clone(),
            aborted: aborted.clone(),
        };
        let caller = self.clone();
        sessions.tasks.spawn(async move {
            let ended = tokio::select! {
                biased;
                ended = caller.session_aborted() => {
                    aborted.cancel();
                    ended
                }
                () = sender.closed() => SessionEnd::new(EndReason::ClientLeft, "closed"),
                ended = forward(opened.output, &sender) => ended,
            };
            drop(permit);
            let reason = ended.reason;
            *caller.service.sessions.ended().entry(reason).or_default() += 1;
            let request = format!("SESSION {attempt} end ({})", reason.as_str());
            let event = caller.start_event_of(request, &summary);
            event.finish(Outcome::Done);
            end.get_or_init(|| ended);
        });
        Ok(JobSession {
            info: opened.info,
            input: SessionInput(input),
            output,
        })
    }

    /// Finds the running attempt of one of the caller's tasks, and its node.
    async fn find_running(
        &self,
        id: JobRef,
        number: Option<u32>,
    ) -> Result<(AttemptId, NodeId), Error> {
        self.require(Scope::Jobs, Role::User)?;
        let snapshot = self.service.linearizable_snapshot().await?;
        // The caller may have been authenticated long ago, for the whole connection.
        if !self.is_valid(&snapshot.data, self.service.now()) {
            return Err(Error::unauthenticated("the credential is no longer valid"));
        }
        let record = self.find_job(&snapshot, id).await?;
        if record.owner() != self.name() {
            let detail = format!("only {} can open sessions in job {id}", record.owner());
            return Err(Error::forbidden(detail, "read its logs and files instead"));
        }
        if self.calling_job().is_some_and(|own| own != id.job) {
            return Err(Error::forbidden(
                "a job cannot enter another job",
                "run this outside of a job",
            ));
        }
        let attempt = record.attempt(number)?;
        let Some(attempt) = attempt.filter(|attempt| attempt.started && !attempt.finished) else {
            return Err(if record.is_finished() {
                job_ended(id)
            } else {
                Error::conflict(
                    format!("job {id} is not running"),
                    "wait until it runs; `goctl why` shows what it waits for",
                )
            });
        };
        let current = snapshot.data.task(attempt.id.task);
        let current = current.and_then(|(_, task)| task.attempt());
        if current.is_some_and(|current| current.suspension().is_some()) {
            let hint = "resume it first: `goctl resume`";
            return Err(Error::conflict(format!("job {id} is suspended"), hint));
        }
        Ok((attempt.id, attempt.node))
    }

    /// Resolves when the head stops, or the credential or account is no longer valid.
    async fn session_aborted(&self) -> SessionEnd {
        let service = &self.service;
        let invalid = async {
            while self.is_valid(&service.state(), service.now()) {
                sleep(SESSION_CHECK_INTERVAL).await;
            }
        };
        let removed = async {
            while service.account_exists(&self.user).await {
                sleep(STREAM_KEEP_ALIVE_INTERVAL).await;
            }
        };
        let revoked = |message| SessionEnd::new(EndReason::CredentialRevoked, message);
        tokio::select! {
            () = service.stopping.cancelled() => {
                SessionEnd::new(EndReason::HeadStopping, "the head is stopping")
            }
            () = invalid => revoked("the credential is revoked or expired, or the account changed"),
            () = removed => revoked("the account no longer exists"),
        }
    }
}

/// Passes output on until its end.
async fn forward(
    mut output: impl Stream<Item = Output> + Unpin,
    sender: &mpsc::Sender<Output>,
) -> SessionEnd {
    loop {
        match output.next().await {
            Some(Output::End(end)) => return end,
            Some(item) => drop(sender.send(item).await),
            None => {
                let message = "the connection to the job's node was lost; the job may still run";
                return SessionEnd::new(EndReason::NodeLost, message);
            }
        }
    }
}

/// Describes a request for the audit log. Omits arguments, which may be confidential.
fn summary(request: &SessionRequest) -> String {
    match request {
        SessionRequest::Exec(exec) => match &exec.program {
            Program::Argv(argv) => {
                let program = argv.first().map_or("", String::as_str);
                format!("exec {}", program.escape_debug())
            }
            Program::Shell => "shell".into(),
            Program::CommandLine(_) => "command line".into(),
            Program::Sftp => "sftp".into(),
        },
        SessionRequest::Attach(_) => "attach".into(),
        SessionRequest::Forward { port } => format!("forward {port}"),
    }
}

fn validate(request: &SessionRequest) -> Result<(), Error> {
    match request {
        SessionRequest::Exec(exec) => validate_exec(exec),
        SessionRequest::Forward { port: 0 } => {
            let hint = "name the port on which the job listens";
            Err(Error::invalid("forward.port", "must be 1 to 65535", hint))
        }
        SessionRequest::Attach(_) | SessionRequest::Forward { .. } => Ok(()),
    }
}

fn validate_exec(exec: &ExecRequest) -> Result<(), Error> {
    let words = match &exec.program {
        Program::Argv(argv) if argv.is_empty() => {
            let hint = "name a program, or use `shell`";
            return Err(Error::invalid("exec.program", "must not be empty", hint));
        }
        Program::Argv(argv) => argv.as_slice(),
        Program::CommandLine(line) => std::slice::from_ref(line),
        Program::Shell | Program::Sftp => &[],
    };
    if exec.env.keys().any(|it| it.is_empty() || it.contains('=')) {
        let message = "names must not be empty or contain `=`";
        return Err(Error::invalid("exec.env", message, "rename the variable"));
    }
    let texts = || words.iter().chain(exec.env.keys()).chain(exec.env.values());
    if texts().any(|text| text.contains('\0')) {
        let hint = "send binary data as standard input";
        return Err(Error::invalid("exec", "must not contain NUL", hint));
    }
    if texts().map(|text| text.len() + 1).sum::<usize>() > TEXT_BYTES_MAX {
        let what = "the command with its variables";
        let hint = "send data as standard input";
        return Err(Error::too_large(what, TEXT_BYTES_MAX, hint));
    }
    Ok(())
}

fn job_ended(id: JobRef) -> Error {
    let hint = "sessions need a running job; `goctl logs` and `goctl files` show what it has left";
    Error::conflict(format!("job {id} has ended"), hint)
}

fn open_error(error: SessionError, id: JobRef) -> Error {
    match error {
        SessionError::NotRunning => job_ended(id),
        SessionError::Busy(reason) => Error::slow_down(reason, 1),
        SessionError::Failed(reason) => {
            Error::conflict(reason, "retry when this no longer applies")
        }
        SessionError::Backend(error) => error.into(),
    }
}
