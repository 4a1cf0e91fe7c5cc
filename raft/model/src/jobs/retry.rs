//! Which failures of a task are retried, how often, and after which backoff.
//!
//! A task has two counts. Failures with a cause that [`Retry`] names count against
//! [`Retry::count`]. Other failures of the node count against [`limits::NODE_FAILURES_MAX`].

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use core::fmt;
use core::str::FromStr;
use serde::{Deserialize, Serialize};

use super::result::{AttemptResult, ExitStatus, Outcome};
use crate::limits;
use crate::unit::{Bytes, Millis};

/// The causes of a [`Retry`] that names none.
const DEFAULT_CAUSES: [Cause; 4] = [Cause::Node, Cause::Image, Cause::Oom, Cause::Exit];

/// When the tasks of a job are retried. Count and causes are written as `3:node,oom,exit=75`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Retry {
    /// Retries of each task, for all causes together.
    pub count: u32,
    /// The failures that are retried.
    pub causes: BTreeSet<Cause>,
    /// The backoff before the first retry. It doubles with each further one.
    pub delay: Millis,
    /// How the memory of a task grows after [`Cause::Oom`]; `None`: it stays the same.
    pub memory: Option<MemoryGrowth>,
}

/// A kind of failure.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Cause {
    /// The node or its engine failed. Requires [`crate::jobs::spec::JobSpec::requeue`], which makes
    /// the node stop the attempt when its lease expires.
    Node,
    /// The image could not be pulled.
    Image,
    /// The attempt ran out of memory.
    Oom,
    /// The attempt reached its time limit.
    Timeout,
    /// The program exited with any code but 0, or was killed by a signal.
    Exit,
    /// The program exited with this code. A signal counts as 128 plus its number.
    ExitCode(u8),
    /// An input could not be fetched.
    Input,
}

/// See [`Retry::memory`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MemoryGrowth {
    /// The new memory in percent of the previous one.
    pub percent: u32,
    /// The most that the user wants a task to get.
    pub max: Option<Bytes>,
}

/// What a failure counts against.
#[derive(PartialEq)]
struct Limit<'a> {
    /// `None`: [`limits::NODE_FAILURES_MAX`].
    retry: Option<&'a Retry>,
}

/// Returns how long a task waits after the attempt `last`; `None` if it is not retried. `requeue`
/// and `retry` are those of the job, `earlier` are the attempts before `last`.
pub fn backoff(
    requeue: bool,
    retry: Option<&Retry>,
    earlier: &[AttemptResult],
    last: &AttemptResult,
) -> Option<Millis> {
    let limit_of = |result| Limit::of(requeue, retry, result);
    let limit = limit_of(last)?;
    let counts = |result| limit_of(result).is_some_and(|other| other == limit);
    let used = earlier.iter().filter(|result| counts(*result)).count();
    let (count, delay) = match limit.retry {
        Some(retry) => (retry.count, retry.delay),
        None => (limits::NODE_FAILURES_MAX - 1, limits::REQUEUE_BACKOFF),
    };
    let used = u32::try_from(used).ok().filter(|used| *used < count)?;
    let doubled = delay.0.saturating_mul(2_u64.saturating_pow(used));
    Some(Millis(doubled).min(limits::RETRY_BACKOFF_MAX))
}

impl<'a> Limit<'a> {
    /// An attempt that never started is retried for every job. That requires that the node reported
    /// [`Outcome::NotStarted`]; a missing start is not enough.
    fn of(requeue: bool, retry: Option<&'a Retry>, result: &AttemptResult) -> Option<Limit<'a>> {
        if result.outcome == Outcome::NotStarted && result.started.is_none() {
            return Some(Limit { retry: None });
        }
        let matches = |cause: &Cause| cause.matches(result.outcome, &result.exit);
        let retry = retry.filter(|retry| retry.causes.iter().any(matches));
        let is_retried = match matches(&Cause::Node) {
            true => requeue,
            false => retry.is_some(),
        };
        is_retried.then_some(Limit { retry })
    }
}

impl Cause {
    /// True if an attempt with this outcome can have this cause.
    fn is_about(self, outcome: Outcome) -> bool {
        match self {
            Cause::Node => matches!(
                outcome,
                Outcome::SystemError | Outcome::NodeFailed | Outcome::NotStarted
            ),
            Cause::Image => outcome == Outcome::ImagePullFailed,
            Cause::Input => outcome == Outcome::InputFailed,
            Cause::Oom => outcome == Outcome::OutOfMemory,
            Cause::Timeout => outcome == Outcome::TimedOut,
            Cause::Exit | Cause::ExitCode(_) => outcome == Outcome::Failed,
        }
    }

    pub(crate) fn matches(self, outcome: Outcome, exit: &ExitStatus) -> bool {
        let signal = exit.signal.map(|signal| 128 + i32::from(signal));
        if let Cause::ExitCode(code) = self
            && signal.or(exit.code) != Some(i32::from(code))
        {
            return false;
        }
        self.is_about(outcome)
    }
}

impl MemoryGrowth {
    /// Multiplies the memory and rounds it up to whole MiB. Ignores [`MemoryGrowth::max`].
    pub fn multiply(self, memory: Bytes) -> Bytes {
        let bytes = memory.0.saturating_mul(self.percent.into()) / 100;
        Bytes::mebi(bytes.div_ceil(1 << 20))
    }
}

impl FromStr for Retry {
    type Err = String;

    fn from_str(text: &str) -> Result<Retry, String> {
        let (count, causes) = match text.split_once(':') {
            Some((count, causes)) => (count, causes.split(',').map(str::parse).collect()),
            None => (text, Ok(DEFAULT_CAUSES.into())),
        };
        let max = limits::RETRIES_MAX;
        let invalid = |_| format!("must begin with the number of retries, 1 to {max}");
        Ok(Retry {
            count: count.parse().map_err(invalid)?,
            causes: causes?,
            delay: limits::RETRY_DELAY_DEFAULT,
            memory: None,
        })
    }
}

impl FromStr for Cause {
    type Err = String;

    fn from_str(text: &str) -> Result<Cause, String> {
        match (text, text.strip_prefix("exit=").map(str::parse)) {
            ("node", _) => Ok(Cause::Node),
            ("image", _) => Ok(Cause::Image),
            ("input", _) => Ok(Cause::Input),
            ("oom", _) => Ok(Cause::Oom),
            ("timeout", _) => Ok(Cause::Timeout),
            ("exit", _) => Ok(Cause::Exit),
            (_, Some(Ok(code @ 1..))) => Ok(Cause::ExitCode(code)),
            (_, Some(_)) => Err("an exit code must be 1 to 255".into()),
            (_, None) => {
                Err("a cause must be node, image, input, oom, timeout, exit or exit=CODE".into())
            }
        }
    }
}

impl fmt::Display for Retry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.count)?;
        for (position, cause) in self.causes.iter().enumerate() {
            f.write_str(if position == 0 { ":" } else { "," })?;
            match cause {
                Cause::Node => f.write_str("node"),
                Cause::Image => f.write_str("image"),
                Cause::Input => f.write_str("input"),
                Cause::Oom => f.write_str("oom"),
                Cause::Timeout => f.write_str("timeout"),
                Cause::Exit => f.write_str("exit"),
                Cause::ExitCode(code) => write!(f, "exit={code}"),
            }?;
        }
        Ok(())
    }
}
