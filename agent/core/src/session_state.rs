//! State of a worker's session with one head. No I/O: time and messages are arguments.

use std::cmp::Ordering;
use std::collections::VecDeque;

use model::jobs::assignment::StatusUpdate;
use model::unit::Millis;

use crate::attempt_table::AttemptTable;

/// Unanswered heartbeats after which the session is closed.
const UNANSWERED_MAX: usize = 10;

/// State of one session with a head.
#[derive(Clone, Debug, Default)]
pub struct SessionState {
    /// Number and send time of unanswered heartbeats.
    unacked: VecDeque<(u64, Millis)>,
    last_heartbeat: u64,
    /// The head's term if it is leader.
    leader_term: Option<u64>,
    /// Sequence number up to which status updates have been sent.
    sent_up_to: u64,
}

/// A Raft term compared with the highest one seen.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TermOrder {
    /// Lower: the sender is no longer leader.
    Stale,
    /// Equal.
    Current,
    /// Higher: must be persisted before a command of that term is executed.
    Newer,
}

/// Compares a Raft term with the highest one seen.
pub fn compare_term(term: u64, highest: u64) -> TermOrder {
    match term.cmp(&highest) {
        Ordering::Less => TermOrder::Stale,
        Ordering::Equal => TermOrder::Current,
        Ordering::Greater => TermOrder::Newer,
    }
}

impl SessionState {
    /// Returns the number of the next heartbeat; `None` if the session must be closed.
    pub fn next_heartbeat(&mut self, now: Millis) -> Option<u64> {
        if self.unacked.len() >= UNANSWERED_MAX {
            return None;
        }
        self.last_heartbeat += 1;
        self.unacked.push_back((self.last_heartbeat, now));
        Some(self.last_heartbeat)
    }

    /// Handles a heartbeat response and returns when it was sent; `None` for a duplicate.
    pub fn heartbeat_acked(&mut self, number: u64) -> Option<Millis> {
        let mut sent_at = None;
        while let Some((heartbeat, at)) = self.unacked.front().copied() {
            if heartbeat > number {
                break;
            }
            self.unacked.pop_front();
            sent_at = Some(at);
        }
        sent_at
    }

    /// True if the head is leader.
    pub fn is_leader(&self) -> bool {
        self.leader_term.is_some()
    }

    /// The head reports that it is not leader.
    pub fn on_follower(&mut self) {
        self.leader_term = None;
    }

    /// The head reports that it is leader. Returns true for a new term: everything must be resent.
    pub fn on_leader(&mut self, term: u64) -> bool {
        let new = self.leader_term != Some(term);
        if new {
            self.leader_term = Some(term);
            self.sent_up_to = 0;
        }
        new
    }

    /// Returns the status updates that have not been sent, and marks them as sent.
    pub fn unsent_updates(&mut self, attempts: &AttemptTable) -> Vec<StatusUpdate> {
        let (updates, sequence) = attempts.updates_after(self.sent_up_to);
        self.sent_up_to = sequence;
        updates
    }

    /// Marks all unacknowledged status updates as unsent.
    pub fn resend(&mut self) {
        self.sent_up_to = 0;
    }
}
