//! The order in which the tasks of a [`model::jobs::prefetch::Chain`] use their resources.
//!
//! The order follows from the assignments alone, so it is the same after a restart.

use std::collections::BTreeMap;

use model::jobs::assignment::{Assignment, AttemptRef};
use model::{AttemptId, FencingToken};
use tokio::sync::watch;

/// The first attempt of a chain, and the position of an attempt in it.
pub(crate) type Position = (AttemptRef, FencingToken, AttemptId);

/// What an attempt may do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Turn {
    /// Wait for this attempt, and for those between them.
    Behind(AttemptId),
    /// Start.
    Now,
    /// Be given back, unless it has started.
    Recalled,
}

/// The attempts of arrays that use their resources, or wait for them.
#[derive(Debug, Default)]
pub(crate) struct Chains(BTreeMap<Position, watch::Sender<Turn>>);

/// `None` unless the attempt is of an array.
pub(crate) fn position(assignment: &Assignment) -> Option<Position> {
    let first = assignment
        .array
        .as_ref()?
        .chain
        .unwrap_or(assignment.attempt_ref());
    Some((first, assignment.fencing_token, assignment.attempt))
}

impl Chains {
    /// Must be called in the order of the positions.
    pub(crate) fn insert(&mut self, position: Position) -> watch::Receiver<Turn> {
        let front = self.members(position.0).next();
        let (sender, receiver) =
            watch::channel(front.map_or(Turn::Now, |(front, _)| Turn::Behind(front.2)));
        self.0.insert(position, sender);
        receiver
    }

    pub(crate) fn recall(&self, position: &Position) {
        if let Some(turn) = self.0.get(position) {
            turn.send_replace(Turn::Recalled);
        }
    }

    /// Wakes only the attempt that may start.
    pub(crate) fn remove(&mut self, position: &Position) {
        if self.0.remove(position).is_none() {
            return;
        }
        let mut next = Turn::Now;
        for (member, turn) in self.members(position.0) {
            turn.send_if_modified(|turn| {
                let is_waiting = matches!(turn, Turn::Behind(_));
                if is_waiting {
                    *turn = next;
                }
                is_waiting && next == Turn::Now
            });
            if next == Turn::Now {
                next = Turn::Behind(member.2);
            }
        }
    }

    /// True if a later task of the chain uses its resources, or waits for them.
    pub(crate) fn is_followed(&self, position: &Position) -> bool {
        self.members(position.0)
            .any(|(member, _)| member > position)
    }

    fn members(
        &self,
        first: AttemptRef,
    ) -> impl Iterator<Item = (&Position, &watch::Sender<Turn>)> {
        self.0
            .range((first, FencingToken(0), first.attempt)..)
            .take_while(move |(member, _)| member.0 == first)
    }
}
