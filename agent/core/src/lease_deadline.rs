//! Deadline of the node lease, and when it must be persisted. No I/O: the time is an argument.

use model::unit::Millis;
use serde::{Deserialize, Serialize};

/// Deadline of a lease, in milliseconds since boot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaseDeadline {
    until: Millis,
    persisted: Millis,
}

impl LeaseDeadline {
    /// Restores the persisted deadline. A lease from before a reboot has expired.
    pub fn resume(persisted: PersistedLease, boot: u128) -> LeaseDeadline {
        let until = if persisted.boot_id == boot {
            Millis(persisted.until_boot_ms)
        } else {
            Millis(0)
        };
        LeaseDeadline {
            until,
            persisted: until,
        }
    }

    /// Extends the lease to `duration` after `sent_at`, the send time of an acknowledged heartbeat.
    /// Returns the deadline if it must be persisted: once per quarter of the lease.
    pub fn renew(&mut self, sent_at: Millis, duration: Millis) -> Option<Millis> {
        let until = sent_at.plus(duration);
        self.until = self.until.max(until);
        let due = until.0 >= self.persisted.0.saturating_add(duration.0 / 4);
        due.then(|| {
            self.persisted = until;
            until
        })
    }

    /// When the lease expires.
    pub fn until(&self) -> Millis {
        self.until
    }

    /// Remaining time; zero once the lease has expired.
    pub fn remaining(&self, now: Millis) -> Millis {
        Millis(self.until.0.saturating_sub(now.0))
    }
}

/// Persisted lease of the node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct PersistedLease {
    /// Deadline in milliseconds since boot.
    pub until_boot_ms: u64,
    /// Id of that boot.
    pub boot_id: u128,
}
