//! Inbox for the status updates of one node that wait to be committed: the latest of each attempt.
//!
//! A session never waits for a commit, because that would delay its heartbeats. Updates that do not
//! fit are dropped: workers resend whatever is not acknowledged.

use std::collections::BTreeMap;

use model::jobs::assignment::{AttemptEvent, AttemptRef, StatusUpdate};
use model::jobs::control::ControlEvent;

/// Maximum number of attempts with pending updates per node.
const UPDATES_MAX: usize = 16 * 1_024;
/// Maximum text bytes of the pending updates per node.
const BYTES_MAX: usize = 4 << 20;

/// Pending status updates of one node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct UpdateInbox {
    updates: BTreeMap<AttemptRef, AttemptEvent>,
    bytes: usize,
}

impl UpdateInbox {
    /// Adds updates. An exit replaces earlier updates of the attempt, because it includes them.
    pub fn put(&mut self, updates: impl IntoIterator<Item = StatusUpdate>) {
        for update in updates {
            let update = update.bounded();
            let attempt = AttemptRef {
                attempt: update.attempt,
                fencing_token: update.fencing_token,
            };
            let previous = self.updates.get(&attempt);
            let previous_bytes = match previous {
                Some(AttemptEvent::Exited(_)) => continue,
                Some(previous) => text_bytes(previous),
                None if self.updates.len() >= UPDATES_MAX => continue,
                None => 0,
            };
            let bytes = self.bytes - previous_bytes + text_bytes(&update.event);
            if bytes <= BYTES_MAX {
                self.bytes = bytes;
                self.updates.insert(attempt, update.event);
            }
        }
    }

    /// Removes the updates of the oldest attempts: at most `updates_max`, with about `bytes_max`
    /// bytes of text.
    pub fn take(&mut self, updates_max: usize, bytes_max: usize) -> Vec<StatusUpdate> {
        let (mut taken, mut bytes) = (Vec::new(), 0);
        while taken.len() < updates_max && bytes < bytes_max {
            let Some((attempt, event)) = self.updates.pop_first() else {
                break;
            };
            bytes += text_bytes(&event);
            taken.push(StatusUpdate {
                attempt: attempt.attempt,
                fencing_token: attempt.fencing_token,
                event,
            });
        }
        self.bytes -= bytes;
        taken
    }
}

/// Text bytes of an event: the part without a fixed size.
pub fn text_bytes(event: &AttemptEvent) -> usize {
    let (started, message) = match event {
        AttemptEvent::Running(started) | AttemptEvent::PortsBound(started, _) => (Some(started), 0),
        AttemptEvent::Exited(exit) => {
            let json = exit
                .results
                .as_ref()
                .map_or(0, |results| results.json.len());
            (exit.start_info.as_ref(), exit.message.len() + json)
        }
        AttemptEvent::Control(ControlEvent::NotFrozen(_, reason)) => (None, reason.len()),
        AttemptEvent::Control(ControlEvent::StepsEnded(steps)) => (None, size_of_val(&steps[..])),
        AttemptEvent::Control(_) => (None, 0),
    };
    let start = started.map_or(0, |start| {
        start.container.len() + start.image_digest.len() + start.fresh_reason().map_or(0, str::len)
    });
    message + start
}

#[cfg(test)]
mod tests {
    use model::jobs::assignment::ExitReport;
    use model::jobs::attempt::{ExitStatus, Outcome, StartInfo, Usage};
    use model::{FencingToken, JobId, Timestamp};

    use super::*;

    fn update(job: u64, event: AttemptEvent) -> StatusUpdate {
        StatusUpdate {
            attempt: JobId(job).task().attempt(1),
            fencing_token: FencingToken(job),
            event,
        }
    }

    fn running() -> AttemptEvent {
        AttemptEvent::Running(StartInfo::default())
    }

    fn exited(message: String) -> AttemptEvent {
        AttemptEvent::Exited(ExitReport {
            start_info: Some(StartInfo::default()),
            exited_at: Timestamp(1),
            outcome: Outcome::Succeeded,
            status: ExitStatus::default(),
            usage: Usage::default(),
            message,
            results: None,
            not_started: None,
        })
    }

    #[test]
    fn exit_replaces_other_updates_of_its_attempt() {
        let mut inbox = UpdateInbox::default();
        let ports_bound = AttemptEvent::PortsBound(StartInfo::default(), Vec::new());
        inbox.put([
            update(3, running()),
            update(4, running()),
            update(3, ports_bound),
            update(3, exited("first".into())),
            update(3, exited("second".into())),
            update(3, running()),
        ]);
        let expected = vec![update(3, exited("first".into())), update(4, running())];
        assert_eq!(inbox.take(10, BYTES_MAX), expected);
        assert_eq!(inbox, UpdateInbox::default());
    }

    #[test]
    fn size_is_limited() {
        let mut inbox = UpdateInbox::default();
        let long = |job| update(job, exited("x".repeat(5_000)));
        inbox.put((1..=10_000).map(long));
        assert!(inbox.bytes <= BYTES_MAX && inbox.updates.len() < 2_000);
        let some = inbox.take(usize::MAX, 100_000);
        assert!((20..30).contains(&some.len()), "{}", some.len());
        inbox.put((1..=100_000).map(|job| update(job, running())));
        assert!(inbox.updates.len() <= UPDATES_MAX);
        while !inbox.take(1_000, BYTES_MAX).is_empty() {}
        assert_eq!(inbox, UpdateInbox::default());
    }
}
