//! The record of one mock attempt, and its status at a given time.

use std::time::Duration;

use agent_core::container::{ContainerState, ContainerStatus, Signal};
use model::jobs::assignment::Assignment;
use model::jobs::attempt::{ExitStatus, StartInfo};
use model::jobs::spec::Program;
use model::unit::{Millis, Timestamp};
use model::{AttemptId, FencingToken};
use serde::{Deserialize, Serialize};

/// A shell reports a program killed by a signal as 128 plus the signal number.
const SIGNALLED: i32 = 128;
/// Shortest sleep: exits are due on a millisecond boundary.
const TICK: Duration = Duration::from_millis(1);

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct MockRecord {
    pub(super) attempt: AttemptId,
    pub(super) fencing_token: FencingToken,
    run_ms: u64,
    exit_code: i32,
    ignores_term: bool,
    pub(super) output: String,
    /// The user whose job it is.
    pub(super) owner: String,
    pub(super) start: Option<Start>,
    signal: Option<u8>,
    /// The exit is already in the trace.
    pub(super) exit_traced: bool,
}

/// When the attempt started and when it exits.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Start {
    at: Timestamp,
    boot_id: u128,
    ends_boot_ms: u64,
}

impl MockRecord {
    pub(super) fn new(assignment: &Assignment) -> MockRecord {
        let mut record = MockRecord {
            attempt: assignment.attempt,
            fencing_token: assignment.fencing_token,
            run_ms: 0,
            exit_code: 0,
            ignores_term: false,
            output: String::new(),
            owner: assignment.owner.0.clone(),
            start: None,
            signal: None,
            exit_traced: false,
        };
        let lines: Vec<Vec<&str>> = match &assignment.spec.program {
            Program::Exec(words) => vec![words.iter().map(String::as_str).collect()],
            Program::Script { text, .. } => text
                .lines()
                .map(|line| line.split_whitespace().collect())
                .collect(),
        };
        for line in lines {
            if record.parse_line(&line) {
                break;
            }
        }
        record
    }

    /// Interprets one line of the script. Returns true if it is an `exit`.
    fn parse_line(&mut self, line: &[&str]) -> bool {
        match line {
            ["sleep", seconds] => {
                let length = seconds
                    .parse()
                    .ok()
                    .and_then(|s| Duration::try_from_secs_f64(s).ok());
                let length = length.unwrap_or_default().as_millis();
                let length = u64::try_from(length).unwrap_or(u64::MAX);
                self.run_ms = self.run_ms.saturating_add(length);
            }
            ["echo", words @ ..] => {
                self.output.push_str(&words.join(" "));
                self.output.push('\n');
            }
            ["trap", "''", "TERM"] => self.ignores_term = true,
            ["exit"] => return true,
            ["exit", code] => {
                self.exit_code = code.parse::<u8>().map_or(2, i32::from);
                return true;
            }
            _ => {}
        }
        false
    }

    pub(super) fn start(&mut self, at: Timestamp, now: Millis, boot_id: u128) {
        let ends_boot_ms = now.0.saturating_add(self.run_ms);
        self.start = Some(Start {
            at,
            boot_id,
            ends_boot_ms,
        });
    }

    pub(super) fn start_info(&self) -> StartInfo {
        StartInfo {
            at: self.start.map_or(Timestamp(0), |start| start.at),
            ..StartInfo::default()
        }
    }

    /// The exit status, if the attempt has exited at `now`.
    pub(super) fn exit(&self, now: Millis, boot_id: u128) -> Option<ExitStatus> {
        let start = self.start?;
        let has_exited = start.boot_id != boot_id || start.ends_boot_ms <= now.0;
        let code = self
            .signal
            .map_or(self.exit_code, |signal| SIGNALLED + i32::from(signal));
        has_exited.then_some(ExitStatus {
            code: Some(code),
            signal: self.signal,
            oom_killed: false,
        })
    }

    /// How long the attempt still runs.
    pub(super) fn remaining(&self, now: Millis) -> Duration {
        let ends_ms = self.start.map_or(u64::MAX, |start| start.ends_boot_ms);
        Duration::from_millis(ends_ms.saturating_sub(now.0)).max(TICK)
    }

    /// Makes a running attempt exit now, unless it ignores the signal. Returns whether it did.
    pub(super) fn signal(&mut self, signal: Signal, now: Millis) -> bool {
        if signal == Signal::Term && self.ignores_term {
            return false;
        }
        match &mut self.start {
            Some(start) if start.ends_boot_ms > now.0 => {
                start.ends_boot_ms = now.0;
                self.signal = Some(signal.number());
                true
            }
            Some(_) | None => false,
        }
    }

    pub(super) fn status(&self, now: Millis, boot_id: u128) -> ContainerStatus {
        let state = match (self.start, self.exit(now, boot_id)) {
            (None, _) => ContainerState::Created,
            (Some(_), None) => ContainerState::Running(self.start_info()),
            (Some(start), Some(exit)) => ContainerState::Exited {
                start_info: self.start_info(),
                exit,
                // The host rebooted, which killed everything on it.
                killed_by_engine: start.boot_id != boot_id,
                shim: None,
            },
        };
        ContainerStatus {
            attempt: self.attempt,
            fencing_token: self.fencing_token,
            state,
        }
    }
}
