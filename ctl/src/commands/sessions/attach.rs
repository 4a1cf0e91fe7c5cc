//! `attach`: connect to the terminal or the output of a running job.
//!
//! A lost session is opened again, on any head, at the next byte of the output.

use api_types::jobs::{Job, JobRef, JobState};
use api_types::sessions::{AttachRequest, EndReason, SessionRequest};
use tokio::time::{Instant, sleep};

use crate::args::interactive::Attach;
use crate::client::Client;
use crate::client::socket::{Socket, ended};
use crate::commands::files::logs;
use crate::commands::jobs::{outcome, wait};
use crate::error::{CliError, ErrorKind};
use crate::limits::{BACKOFF_MAX, BACKOFF_MIN, OUTAGE_TIMEOUT};
use crate::output::{format, print_stderr};
use crate::resolve;
use crate::session::Session;
use crate::terminal::detach_keys::DetachKeys;
use crate::terminal::{Console, Signals};

/// Seconds between checks whether the end of an attempt was reported without ending its job.
const END_POLL_SECONDS: u32 = 1;

/// Why a client is no longer attached.
enum End {
    /// The attempt of this job has ended.
    AttemptEnded(Box<Job>),
    /// The job has succeeded, but the end of its output could not be read.
    OutputMissing(CliError),
    /// The user has left, by the detach keys or a signal.
    Detached { exit_code: u8 },
}

/// A client of one attempt.
pub(in crate::commands) struct Attachment<'a> {
    session: &'a Session,
    client: &'a Client,
    id: JobRef,
    attempt: Option<u32>,
    /// The next bytes of the output, once they are known.
    offsets: AttachRequest,
    /// The detach timeout in seconds, if the job has a terminal.
    detach_timeout: Option<u64>,
    reads_input: bool,
}

/// `goctl attach`. Returns the exit code of the job, or 0 after the detach keys.
///
/// # Errors
/// Returns an error if the job is not running, or cannot be reached for a long time.
pub async fn attach(session: &Session, args: Attach) -> Result<u8, CliError> {
    let client = session.client()?;
    let job = resolve::job(client, resolve::one(client, &args.job).await?).await?;
    let mut attachment = Attachment::new(session, &job, AttachRequest::default())?;
    attachment.reads_input = !args.no_stdin;
    let socket = attachment.open().await?;
    let keys = args.detach.detach_keys;
    Box::pin(attachment.run(Some(socket), keys, &mut Signals::new()?)).await
}

impl<'a> Attachment<'a> {
    /// Prepares to attach to the last attempt of a job.
    pub(in crate::commands) fn new(
        session: &'a Session,
        job: &Job,
        offsets: AttachRequest,
    ) -> Result<Attachment<'a>, CliError> {
        let terminal = job.spec.as_ref().and_then(|spec| spec.terminal);
        Ok(Attachment {
            session,
            client: session.client()?,
            id: job.reference(),
            attempt: job.attempts.last().map(|attempt| attempt.number),
            offsets,
            detach_timeout: terminal.and_then(|terminal| terminal.detach_timeout_seconds),
            reads_input: true,
        })
    }

    /// Stays attached until the attempt ends or the user leaves. Returns the exit code of goctl.
    pub(in crate::commands) async fn run(
        mut self,
        socket: Option<Socket>,
        keys: DetachKeys,
        signals: &mut Signals,
    ) -> Result<u8, CliError> {
        let (session, client, id) = (self.session, self.client, self.id);
        if self.attempt.is_some() {
            session.output.status(&self.greeting(&keys));
        }
        let mut console = Console::new(&session.environment, keys);
        let result = tokio::select! {
            result = client.with_timeout(self.follow(socket, &mut console)) => result,
            signal = signals.next() => Ok(End::Detached { exit_code: 128 + signal }),
        };
        drop(console);
        match result {
            Ok(End::AttemptEnded(job)) if job.state.is_finished() => {
                session.output.status(&outcome::describe(&job));
                for note in notation::image::notes(&job) {
                    session.output.status(&note);
                }
                let cli_error = session.environment.cli_error_code();
                Ok(outcome::exit_code(&job, cli_error))
            }
            Ok(End::AttemptEnded(_)) => {
                let message = format!("the attempt has ended, and job {id} was requeued");
                Err(CliError::failed(message).hint(format!("once it runs: goctl attach {id}")))
            }
            Ok(End::OutputMissing(error)) => {
                let cause = error.message;
                let message = format!("job {id} has succeeded, but output is missing: {cause}");
                Err(CliError::failed(message).hint(format!("try again with goctl logs {id}")))
            }
            Ok(End::Detached { exit_code }) => {
                session
                    .output
                    .status(&format!("detached; {}", self.detach_hint()));
                Ok(exit_code)
            }
            Err(error) => {
                let hints: Vec<_> = error
                    .hint
                    .iter()
                    .cloned()
                    .chain([self.detach_hint()])
                    .collect();
                Err(error.hint(hints.join("; ")))
            }
        }
    }

    fn greeting(&self, keys: &DetachKeys) -> String {
        let (id, stdin_tty) = (self.id, self.session.environment.stdin_tty);
        let has_input = self.reads_input && self.detach_timeout.is_some();
        let prompt = match self.offsets.stdout_offset {
            Some(0) => "",
            Some(_) | None => "; press Enter for a prompt",
        };
        match (has_input, stdin_tty, keys.is_empty()) {
            (true, true, false) => format!("attached to job {id}; {keys} detaches{prompt}"),
            (true, true, true) => format!("attached to job {id}{prompt}"),
            (true, false, _) => format!("attached to job {id}; the end of input does not end it"),
            (false, _, _) => format!("attached to job {id}; Ctrl-C detaches"),
        }
    }

    /// What happens to the job without this client.
    fn detach_hint(&self) -> String {
        let id = self.id;
        let effect = match self.detach_timeout {
            Some(seconds) => format!(
                "ends after {} without a client",
                format::millis(seconds.saturating_mul(1000))
            ),
            None => "keeps running".into(),
        };
        format!("job {id} {effect}; to reattach: goctl attach {id}")
    }

    /// Relays until the end of the attempt or the detach keys.
    async fn follow(
        &mut self,
        mut first: Option<Socket>,
        console: &mut Console,
    ) -> Result<End, CliError> {
        let mut was_lost = false;
        let mut unread = None;
        loop {
            let socket = match first.take() {
                Some(socket) => Some(socket),
                None => self.open_retrying().await?,
            };
            let Some(mut socket) = socket else {
                let rest = logs::print_from(self.client, self.id, self.attempt, self.offsets);
                unread = rest.await.err();
                break;
            };
            if was_lost {
                self.session.output.status("reconnected");
            }
            if socket.info.terminal && self.reads_input {
                console.read_input();
            }
            let result = console.relay(&mut socket).await;
            self.advance(&socket, console.written);
            let reason = match result {
                Ok(None) => return Ok(End::Detached { exit_code: 0 }),
                Ok(Some(end)) if end.reason == EndReason::JobEnded => break,
                Ok(Some(end)) if is_transient(end.reason) => format::sanitize(&end.message),
                Ok(Some(end)) => return Err(ended(&end)),
                Err(error) if error.kind == ErrorKind::Unreachable => error.message,
                Err(error) => return Err(error),
            };
            let status = format!("{reason}; reconnecting (Ctrl-C detaches)");
            self.session.output.status(&status);
            was_lost = true;
            self.client.prefer_next_head();
            sleep(BACKOFF_MIN).await;
        }
        loop {
            let job = wait::poll_job(self.client, self.id, END_POLL_SECONDS).await?;
            if self.has_ended(&job) {
                if job.exit_code.is_some() && job.signal.is_none() {
                    console.program_exited();
                }
                match unread {
                    Some(error) if job.state == JobState::Succeeded => {
                        return Ok(End::OutputMissing(error));
                    }
                    // How the job has ended matters more, and explains a node that is down.
                    Some(error) => print_stderr(&format!("output is missing: {}", error.message)),
                    None => {}
                }
                return Ok(End::AttemptEnded(Box::new(job)));
            }
        }
    }

    async fn open(&mut self) -> Result<Socket, CliError> {
        let request = SessionRequest::Attach(self.offsets);
        let socket = self.client.open_session(self.id, self.attempt, &request);
        let socket = socket.await?;
        self.advance(&socket, (0, 0));
        Ok(socket)
    }

    /// Retries while no head or the node cannot be reached. `None` if the attempt has ended.
    async fn open_retrying(&mut self) -> Result<Option<Socket>, CliError> {
        let (started, mut pause) = (Instant::now(), BACKOFF_MIN);
        loop {
            let error = match self.open().await {
                Ok(socket) => return Ok(Some(socket)),
                Err(error) => error,
            };
            if self.has_ended(&wait::poll_job(self.client, self.id, 0).await?) {
                return Ok(None);
            }
            if !is_retryable(&error) || started.elapsed() >= OUTAGE_TIMEOUT {
                return Err(error);
            }
            self.client.prefer_next_head();
            sleep(pause).await;
            pause = (pause * 2).min(BACKOFF_MAX);
        }
    }

    /// Moves the offsets behind the bytes that were written of a session.
    fn advance(&mut self, socket: &Socket, (stdout, stderr): (u64, u64)) {
        let after = |start: u64, count| i64::try_from(start.saturating_add(count)).ok();
        self.offsets = AttachRequest {
            stdout_offset: after(socket.info.stdout_offset, stdout),
            stderr_offset: after(socket.info.stderr_offset, stderr),
        };
    }

    fn has_ended(&self, job: &Job) -> bool {
        let mut attempts = job.attempts.iter();
        let attempt = attempts.find(|attempt| Some(attempt.number) == self.attempt);
        job.state.is_finished() || attempt.is_some_and(|attempt| attempt.finished_at.is_some())
    }
}

/// True if a later request for a session may succeed. After a conflict, the job is suspended, or
/// its node has not yet reported a change.
fn is_retryable(error: &CliError) -> bool {
    let status = error.problem.as_ref().map(|problem| problem.status);
    matches!(error.kind, ErrorKind::Unreachable | ErrorKind::Conflict)
        || matches!(status, Some(429 | 500..))
}

/// True if a new session can continue one that has ended for this reason.
fn is_transient(reason: EndReason) -> bool {
    matches!(
        reason,
        EndReason::NodeLost | EndReason::HeadStopping | EndReason::ClientLeft
    )
}
