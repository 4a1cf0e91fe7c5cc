//! Membership changes among the heads, and snapshots for followers that lag too far behind.

use anyhow::Result;

use super::{Event, World};
use crate::invariants::reload;

impl World {
    /// Replaces a voter by another head, once that has caught up with the leader.
    pub(super) fn change_members(&mut self) -> Result<()> {
        let Some(leader) = self.log.leader.filter(|leader| self.has_quorum(*leader)) else {
            return Ok(());
        };
        let others = (0..self.heads.len()).filter(|head| !self.log.voters.contains(head));
        let ready = |head: &usize| self.heads[*head].up && self.connected(leader, *head);
        let others: Vec<usize> = others.filter(ready).collect();
        let Some(new) = self.rng.pick(&others) else {
            return Ok(());
        };
        self.receive_snapshot(new)?;
        self.follow(new, self.log.entries.len())?;
        let at = self.rng.index(self.log.voters.len());
        if !self.remove_blobs_of(self.log.voters[at], leader)? {
            return Ok(());
        }
        let old = std::mem::replace(&mut self.log.voters[at], new);
        self.next_index();
        self.trace_event(|| format!("  head {new} votes instead of head {old}"));
        self.cover(if old == leader {
            "the leader was replaced"
        } else {
            "a head was replaced"
        });
        if old == leader {
            self.log.leader = None;
            self.schedule_in(0, 1_000, Event::Depose(old, self.log.term));
        }
        Ok(())
    }

    /// Replaces the state of a head by the leader's.
    pub(super) fn receive_snapshot(&mut self, head: usize) -> Result<()> {
        let Some(leader) = self.log.leader else {
            return Ok(());
        };
        let (state, applied) = (&self.heads[leader].state, self.heads[leader].applied);
        if applied > self.heads[head].applied {
            self.heads[head].state = reload(state)?;
            self.heads[head].applied = applied;
            self.cover("a head received a snapshot");
        }
        Ok(())
    }
}
