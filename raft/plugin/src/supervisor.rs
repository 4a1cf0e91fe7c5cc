//! Keeps a program running, and decides whether a pass waits for it.
//!
//! A program that has failed is started again with exponential backoff. It is then probed in
//! another thread while the fallback plans, so one that hangs every time delays only one pass.

use std::mem;
use std::path::Path;
use std::thread::{self, JoinHandle};

use model::command::CommitPlan;
use model::text::truncated_to;
use model::{Millis, Timestamp};
use scheduler::Scheduler;

use crate::error::PluginError;
use crate::mirror::Input;
use crate::process::{Process, Programs};
use crate::session::Session;

/// The first delay before a restart. It doubles with each failure.
const RESTART_DELAY_MIN: Millis = Millis::seconds(1);
/// The longest delay, unless [`RESTART_DELAY_TIMEOUTS`] is more.
const RESTART_DELAY_MAX: Millis = Millis::seconds(60);
/// The delay can grow to this many time-outs, which bounds the part of the time that passes wait.
const RESTART_DELAY_TIMEOUTS: u64 = 10;
/// After working this long, a program gets the first delay again.
const RESTART_RESET_INTERVAL: Millis = Millis::seconds(600);
/// The least time for the first request of a probe, which has the whole state.
const PROBE_TIMEOUT_MIN: Millis = Millis::seconds(10);
/// The longest reason of a failure. With the end of standard error, it fits in an alarm.
const REASON_BYTES_MAX: usize = 512;

/// The program of a policy.
pub(crate) struct Supervisor {
    pub(crate) path: String,
    /// Set from a failure until a probe succeeds.
    pub(crate) failure: Option<String>,
    status: Status,
    /// When it last failed or recovered.
    changed_at: Timestamp,
    restart_delay: Millis,
}

/// The thread of a probe. It ends when the process is killed, or else at its time-out.
type Probe = JoinHandle<(Box<Session>, Result<(), PluginError>)>;

enum Status {
    Stopped,
    Running(Process, Box<Session>),
    Probing(Process, Probe),
}

impl Supervisor {
    pub(crate) fn new(path: String) -> Supervisor {
        Supervisor {
            path,
            failure: None,
            status: Status::Stopped,
            changed_at: Timestamp(0),
            restart_delay: Millis(0),
        }
    }

    /// Returns the program's plan; `None` if it has failed, or if there is nothing to ask it.
    pub(crate) fn plan(
        &mut self,
        programs: &Programs,
        scheduler: &mut Scheduler,
        input: Input<'_>,
    ) -> Option<CommitPlan> {
        let (mut process, mut session) = self.take_running(programs, input)?;
        let mut plan = None;
        let result = if process.exit_reason().is_some() {
            Err(PluginError::Closed)
        } else if !scheduler.has_work(input.state, input.now) {
            session.skip();
            Ok(())
        } else if self.failure.is_some() {
            match start_probe(session, input) {
                Ok(probe) => self.status = Status::Probing(process, probe),
                Err(error) => self.fail(error.to_string(), &[], input),
            }
            return None;
        } else {
            let planned = session.plan(scheduler, input, timeout(input));
            planned.map(|planned| plan = Some(planned))
        };
        match result {
            Ok(()) => self.status = Status::Running(process, session),
            Err(error) => self.stop(process, &mut session, &error, input),
        }
        plan
    }

    /// Returns the process if it can take a request. Starts it or ends its probe if that is due.
    fn take_running(
        &mut self,
        programs: &Programs,
        input: Input<'_>,
    ) -> Option<(Process, Box<Session>)> {
        // A clock that was set back ends the delay.
        let delay = self.changed_at..self.changed_at.plus(self.restart_delay);
        match mem::replace(&mut self.status, Status::Stopped) {
            Status::Running(process, session) => return Some((process, session)),
            Status::Stopped if delay.contains(&input.now) => {}
            Status::Stopped => match Process::start(programs, Path::new(&self.path)) {
                Ok((process, pipes)) => return Some((process, Box::new(Session::new(pipes)))),
                Err(error) => self.fail(error.to_string(), &[], input),
            },
            Status::Probing(process, probe) if probe.is_finished() => match probe.join() {
                Ok((session, Ok(()))) => {
                    (self.failure, self.changed_at) = (None, input.now);
                    return Some((process, session));
                }
                Ok((mut session, Err(error))) => self.stop(process, &mut session, &error, input),
                Err(panic) => std::panic::resume_unwind(panic),
            },
            probing @ Status::Probing(..) => self.status = probing,
        }
        None
    }

    fn stop(
        &mut self,
        mut process: Process,
        session: &mut Session,
        error: &PluginError,
        input: Input<'_>,
    ) {
        let exit = match error {
            PluginError::Closed => process.wait_exit_reason(),
            _ => None,
        };
        drop(process);
        let reason = exit.unwrap_or_else(|| error.to_string());
        self.fail(reason, session.pipes.read_stderr(), input);
    }

    fn fail(&mut self, reason: String, stderr: &[u8], input: Input<'_>) {
        if self.failure.is_none() && input.now.since(self.changed_at) >= RESTART_RESET_INTERVAL {
            self.restart_delay = Millis(0);
        }
        let max = RESTART_DELAY_MAX.max(Millis(timeout(input).0 * RESTART_DELAY_TIMEOUTS));
        let doubled = self.restart_delay.plus(self.restart_delay);
        (self.restart_delay, self.changed_at) = (doubled.clamp(RESTART_DELAY_MIN, max), input.now);
        let reason = one_line(&truncated_to(reason, REASON_BYTES_MAX));
        self.failure = Some(match one_line(&String::from_utf8_lossy(stderr)) {
            stderr if stderr.is_empty() => reason,
            stderr => format!("{reason}; its standard error ends with: {stderr}"),
        });
    }
}

/// Asks twice about a copy of the state and discards the plans: with the whole state and time to
/// start, then as a pass would.
fn start_probe(mut session: Box<Session>, input: Input<'_>) -> Result<Probe, PluginError> {
    let (state, in_backoff, now) = (input.state.clone(), input.in_backoff.clone(), input.now);
    let probe = move || {
        let input = Input {
            state: &state,
            in_backoff: &in_backoff,
            now,
        };
        let mut scheduler = Scheduler::default();
        let mut timeouts = [timeout(input).max(PROBE_TIMEOUT_MIN), timeout(input)].into_iter();
        let result = timeouts.try_for_each(|it| session.plan(&mut scheduler, input, it).map(drop));
        (session, result)
    };
    Ok(thread::Builder::new().name("probe".into()).spawn(probe)?)
}

fn timeout(input: Input<'_>) -> Millis {
    input.state.policy().scheduler.plugin_timeout
}

/// Joins the words of a text with single spaces, without control characters.
fn one_line(text: &str) -> String {
    let words = text.split(|it: char| it.is_control() || it.is_whitespace());
    let words: Vec<_> = words.filter(|word| !word.is_empty()).collect();
    words.join(" ")
}
