//! Sends requests to a plugin. Starts it with the first one, and again after it has failed, with
//! exponential backoff.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use agent_core::backoff::Backoff;
use agent_core::runtime_error::{RuntimeError, first_line};
use serde_json::Value;
use tokio::sync::{Mutex, mpsc, oneshot};
use tokio::time::{Instant, timeout};

use super::process::{Call, Process};
use super::protocol::{self, Failure, FailureKind, Hello, Request, VERSION};

/// Delay before a plugin that has failed is started again.
const RESTART_BACKOFF: Backoff = Backoff {
    min: Duration::from_secs(1),
    max: Duration::from_secs(30),
};
/// After working this long, a plugin gets the first delay again.
const RESTART_RESET_INTERVAL: Duration = Duration::from_secs(600);
/// Requests that wait to be written. Further callers wait for room.
const CALLS_CAPACITY: usize = 16;

/// The program of a plugin. Dropping it kills the process.
pub(super) struct Program {
    path: PathBuf,
    hello_timeout: Duration,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The last process, running or failed.
    session: Option<Session>,
    /// Consecutive processes that have failed, without the last one.
    failures: u32,
}

/// The handle of one process.
#[derive(Clone)]
struct Session {
    calls: mpsc::Sender<Call>,
    started_at: Instant,
    /// True once it has answered `hello`.
    is_ready: bool,
    /// When and why it has failed.
    failure: Arc<OnceLock<(Instant, String)>>,
}

impl Program {
    pub(super) fn new(path: PathBuf, hello_timeout: Duration) -> Program {
        Program {
            path,
            hello_timeout,
            state: Mutex::default(),
        }
    }

    /// Sends a request and waits for its answer. Cancel safe, but the plugin may still execute it.
    ///
    /// # Errors
    /// The plugin's own; [`RuntimeError::Unavailable`] if it fails; [`RuntimeError::TimedOut`].
    pub(super) async fn call<R: Request>(
        &self,
        request: &R,
        limit: Duration,
    ) -> Result<R::Result, RuntimeError> {
        let session = self
            .session()
            .await
            .map_err(|reason| unavailable::<R>(&reason))?;
        session.call(request, limit).await
    }

    /// Returns a process that has answered `hello`, or why there is none.
    async fn session(&self) -> Result<Session, String> {
        let state = &mut *self.state.lock().await;
        if let Some(session) = &state.session
            && let Some((at, reason)) = session.failure.get()
        {
            if *at - session.started_at >= RESTART_RESET_INTERVAL {
                state.failures = 0;
            }
            if at.elapsed() < RESTART_BACKOFF.delay(state.failures.saturating_add(1)) {
                return Err(reason.clone());
            }
            state.failures = state.failures.saturating_add(1);
            state.session = None;
        }
        let session = state.session.get_or_insert_with(|| self.start());
        if !session.is_ready {
            session.greet(self.hello_timeout).await?;
        }
        Ok(session.clone())
    }

    fn start(&self) -> Session {
        let (calls, receiver) = mpsc::channel(CALLS_CAPACITY);
        let session = Session {
            calls,
            started_at: Instant::now(),
            is_ready: false,
            failure: Arc::default(),
        };
        let failure = Arc::downgrade(&session.failure);
        let on_end = move |reason| {
            // Otherwise the program was dropped, which is no failure.
            if let Some(failure) = failure.upgrade() {
                record_failure(&failure, reason);
            }
        };
        match Process::start(&self.path) {
            Ok(process) => drop(tokio::spawn(process.serve(
                receiver,
                self.hello_timeout,
                on_end,
            ))),
            Err(reason) => on_end(reason),
        }
        session
    }
}

impl Session {
    /// Checks that a new process speaks this version of the protocol, and stops it if not.
    async fn greet(&mut self, limit: Duration) -> Result<(), String> {
        let reason = match self.call(&Hello::CURRENT, limit).await {
            Ok(hello) if hello.version == VERSION => {
                tracing::info!(engine = first_line(&hello.engine), "runtime plugin started");
                self.is_ready = true;
                return Ok(());
            }
            Ok(hello) => format!(
                "the plugin has version {} of the protocol, and goagent version {VERSION}",
                hello.version
            ),
            Err(RuntimeError::TimedOut { seconds, .. }) => format!(
                "the plugin did not answer `hello` within {seconds} s (does it flush standard \
                 output?)"
            ),
            Err(RuntimeError::Unavailable { reason, .. }) => reason,
            Err(error) => error.to_string(),
        };
        record_failure(&self.failure, reason.clone());
        // The process is killed when its last sender is dropped.
        self.calls = mpsc::channel(1).0;
        Err(reason)
    }

    async fn call<R: Request>(
        &self,
        request: &R,
        limit: Duration,
    ) -> Result<R::Result, RuntimeError> {
        let (call, seconds) = (R::VERB, limit.as_secs());
        let answer = timeout(limit, self.exchange(protocol::encode(request, limit))).await;
        match answer.map_err(|_| RuntimeError::TimedOut { call, seconds })? {
            Some(Ok(result)) => serde_json::from_value(result)
                .map_err(|error| unavailable::<R>(&format!("invalid result: {error}"))),
            Some(Err(Failure { kind, message })) => Err(match (kind, request.image()) {
                (FailureKind::Image, Some(image)) => RuntimeError::Image {
                    image: image.into(),
                    reason: first_line(&message),
                },
                (FailureKind::Invalid, Some(_)) => RuntimeError::InvalidRequest {
                    reason: first_line(&message),
                },
                (FailureKind::Unavailable, _) | (_, None) => unavailable::<R>(&message),
            }),
            None => {
                let reason = self.failure.get().map(|(_, reason)| reason.as_str());
                Err(unavailable::<R>(reason.unwrap_or("the plugin was stopped")))
            }
        }
    }

    /// Returns `None` if the process has failed.
    async fn exchange(&self, request: Value) -> Option<Result<Value, Failure>> {
        let (reply, answer) = oneshot::channel();
        self.calls.send(Call { request, reply }).await.ok()?;
        answer.await.ok()
    }
}

fn record_failure(failure: &OnceLock<(Instant, String)>, reason: String) {
    failure.get_or_init(|| {
        tracing::warn!(reason, "runtime plugin failed");
        (Instant::now(), reason)
    });
}

fn unavailable<R: Request>(reason: &str) -> RuntimeError {
    RuntimeError::Unavailable {
        call: R::VERB,
        reason: first_line(reason),
    }
}
