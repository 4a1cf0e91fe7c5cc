//! Buffer for audit events that are not commands: access to job files, and denied requests.
//!
//! Repeated events are aggregated. The first event of a kind (same user, token, address, request
//! and result) is written within [`crate::limits::AUDIT_FLUSH_INTERVAL`]; further ones are counted
//! and written as one event per [`AUDIT_AGGREGATION_WINDOW`]. The number of kinds per user is
//! limited.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};

use model::command::AuditedAction;
use model::history::accounting::{Actor, AuditResult};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::limits::{AUDIT_AGGREGATION_WINDOW, AUDIT_BUFFER_CAPACITY, AUDIT_BUFFER_PER_USER_MAX};

/// Recorded in place of the request when a user exceeds the number of kinds.
const OTHERS: &str = "other requests, first";

/// Events of the same kind are aggregated.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Kind {
    pub(crate) user: String,
    pub(crate) token: String,
    pub(crate) source_ip: String,
    pub(crate) request: String,
    pub(crate) outcome: Outcome,
}

/// The result of a request.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Outcome {
    Done,
    /// Denied for this reason.
    Denied(String),
    /// Started, but not confirmed to have succeeded, for this reason.
    Failed(String),
}

/// Audit events that have not been written yet.
#[derive(Debug, Default)]
pub(crate) struct AuditBuffer {
    events: Mutex<HashMap<Kind, AggregatedEvents>>,
    /// Notified when an event is added.
    pub(crate) not_empty: Notify,
}

/// Aggregated events of one kind.
#[derive(Clone, Debug)]
pub(crate) struct AggregatedEvents {
    /// Number of events that have not been written.
    times: u32,
    /// File path of the first event.
    path: String,
    /// True if the other events have different paths.
    others: bool,
    /// Time at which the events are written.
    due: Instant,
}

impl AuditBuffer {
    /// Adds an event. If there are too many kinds, new ones are aggregated per user.
    pub(crate) fn add(&self, now: Instant, mut kind: Kind, path: String) {
        let mut events = self.events.lock().unwrap_or_else(PoisonError::into_inner);
        if !events.contains_key(&kind) {
            let own = events.keys().filter(|existing| existing.user == kind.user);
            let full = events.len() >= AUDIT_BUFFER_CAPACITY;
            if full || own.count() >= AUDIT_BUFFER_PER_USER_MAX {
                kind = Kind {
                    token: String::new(),
                    source_ip: String::new(),
                    request: OTHERS.into(),
                    ..kind
                };
            }
        }
        let aggregated = events.entry(kind).or_insert_with(|| AggregatedEvents {
            times: 0,
            path: path.clone(),
            others: false,
            due: now,
        });
        if aggregated.times == 0 {
            aggregated.path = path;
            aggregated.others = false;
        } else {
            aggregated.others |= aggregated.path != path;
        }
        aggregated.times = aggregated.times.saturating_add(1);
        drop(events);
        self.not_empty.notify_one();
    }

    /// Takes the events that are due, oldest first. Their kinds stay in the buffer for the
    /// aggregation window.
    pub(crate) fn take(&self, now: Instant, all: bool) -> Vec<(Kind, AggregatedEvents)> {
        let mut events = self.events.lock().unwrap_or_else(PoisonError::into_inner);
        let mut taken = Vec::new();
        events.retain(|kind, aggregated| {
            if aggregated.due > now && !all {
                return true;
            }
            if aggregated.times == 0 {
                return false;
            }
            taken.push((kind.clone(), aggregated.clone()));
            aggregated.times = 0;
            aggregated.due = now + AUDIT_AGGREGATION_WINDOW;
            true
        });
        drop(events);
        taken.sort_by(|(one, first), (other, second)| {
            (first.due, &one.request).cmp(&(second.due, &other.request))
        });
        taken
    }

    /// Returns events to the buffer after writing them failed.
    pub(crate) fn requeue(&self, taken: Vec<(Kind, AggregatedEvents)>) {
        let mut events = self.events.lock().unwrap_or_else(PoisonError::into_inner);
        for (kind, failed) in taken {
            let current = events.entry(kind).or_insert_with(|| AggregatedEvents {
                times: 0,
                ..failed.clone()
            });
            current.others |= failed.others || (current.times > 0 && current.path != failed.path);
            current.path = failed.path;
            current.due = failed.due;
            current.times = current.times.saturating_add(failed.times);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        let events = self.events.lock().unwrap_or_else(PoisonError::into_inner);
        events.is_empty()
    }
}

/// Converts aggregated events to one event of the audit log.
pub(crate) fn to_action((kind, aggregated): (Kind, AggregatedEvents)) -> AuditedAction {
    let times = aggregated.times;
    let others = if aggregated.others { " and others" } else { "" };
    AuditedAction {
        actor: Actor {
            user: kind.user,
            token: kind.token,
            source_ip: kind.source_ip,
        },
        request: format!("{} {}{others}", kind.request, aggregated.path),
        result: match kind.outcome {
            Outcome::Done => AuditResult::Repeated { times },
            Outcome::Denied(reason) => AuditResult::Denied { reason, times },
            Outcome::Failed(reason) => AuditResult::Failed { reason, times },
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kind(user: &str, job: u64, outcome: Outcome) -> Kind {
        Kind {
            user: user.into(),
            token: "t".into(),
            source_ip: "::1".into(),
            request: format!("PUT /jobs/{job}/files/content"),
            outcome,
        }
    }

    fn taken(buffer: &AuditBuffer, now: Instant) -> Vec<(String, AuditResult)> {
        let taken = buffer.take(now, false).into_iter();
        let actions = taken
            .map(to_action)
            .map(|action| (action.request, action.result));
        let mut actions: Vec<_> = actions.collect();
        actions.sort_by(|one, other| one.0.cmp(&other.0));
        actions
    }

    #[test]
    fn first_event_is_written_at_once_and_repeats_are_aggregated() {
        let buffer = AuditBuffer::default();
        let now = Instant::now();
        let put = |path: &str| buffer.add(now, kind("alice", 1, Outcome::Done), path.into());
        put("work/a");
        let action = |request: &str, times| {
            let request = format!("PUT /jobs/1/files/content {request}");
            vec![(request, AuditResult::Repeated { times })]
        };
        assert_eq!(taken(&buffer, now), action("work/a", 1));
        for number in 0..1_000 {
            put(&format!("work/{number}"));
        }
        assert_eq!(taken(&buffer, now + AUDIT_AGGREGATION_WINDOW / 2), []);
        let then = now + AUDIT_AGGREGATION_WINDOW;
        assert_eq!(taken(&buffer, then), action("work/0 and others", 1_000));
        assert!(!buffer.is_empty());
        assert_eq!(taken(&buffer, then + AUDIT_AGGREGATION_WINDOW), []);
        assert!(buffer.is_empty(), "kinds without new events are removed");
    }

    #[test]
    fn different_events_are_not_aggregated() {
        let buffer = AuditBuffer::default();
        let now = Instant::now();
        buffer.add(now, kind("alice", 1, Outcome::Done), "work/a".into());
        buffer.add(now, kind("alice", 2, Outcome::Done), "work/a".into());
        buffer.add(now, kind("bob", 1, Outcome::Done), "work/a".into());
        for _ in 0..2 {
            let denied = Outcome::Denied("413".into());
            buffer.add(now, kind("alice", 1, denied), "work/b".into());
        }
        let actions = taken(&buffer, now);
        assert_eq!(actions.len(), 4);
        let denied = AuditResult::Denied {
            reason: "413".into(),
            times: 2,
        };
        let request = "PUT /jobs/1/files/content work/b".to_owned();
        assert!(actions.contains(&(request, denied)), "{actions:?}");
    }

    #[test]
    fn failed_writes_are_retried() {
        let buffer = AuditBuffer::default();
        let now = Instant::now();
        let put = |path: &str| buffer.add(now, kind("alice", 1, Outcome::Done), path.into());
        put("work/a");
        let lost = buffer.take(now, false);
        put("work/b");
        buffer.requeue(lost);
        let request = "PUT /jobs/1/files/content work/a and others".to_owned();
        let both = vec![(request, AuditResult::Repeated { times: 2 })];
        assert_eq!(taken(&buffer, now), both);
    }

    #[test]
    fn kinds_per_user_are_limited() {
        let buffer = AuditBuffer::default();
        let now = Instant::now();
        for job in 0..3 * AUDIT_BUFFER_PER_USER_MAX as u64 {
            buffer.add(now, kind("alice", job, Outcome::Done), "work/a".into());
        }
        buffer.add(now, kind("bob", 1, Outcome::Done), "work/a".into());
        let taken = buffer.take(now, false);
        assert_eq!(taken.len(), AUDIT_BUFFER_PER_USER_MAX + 2);
        let times: u32 = taken.iter().map(|(_, aggregated)| aggregated.times).sum();
        assert_eq!(times as usize, 3 * AUDIT_BUFFER_PER_USER_MAX + 1);
        assert!(taken.iter().any(|(kind, _)| kind.user == "bob"));
    }
}
