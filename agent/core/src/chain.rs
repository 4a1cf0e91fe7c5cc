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
    /// Wait for only this attempt.
    Next(AttemptId),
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

impl Turn {
    /// True while it is behind another attempt.
    pub fn is_waiting(self) -> bool {
        matches!(self, Turn::Behind(_) | Turn::Next(_))
    }

    /// The turn of the attempt that follows `attempt`, which has this one.
    fn after(self, attempt: AttemptId) -> Turn {
        match self {
            Turn::Behind(front) | Turn::Next(front) => Turn::Behind(front),
            Turn::Now | Turn::Recalled => Turn::Next(attempt),
        }
    }
}

impl Chains {
    /// Must be called in the order of the positions.
    pub(crate) fn insert(&mut self, position: Position) -> watch::Receiver<Turn> {
        let before = self.members(position.0).take(2);
        let (sender, receiver) =
            watch::channel(before.fold(Turn::Now, |turn, (member, _)| turn.after(member.2)));
        self.0.insert(position, sender);
        receiver
    }

    pub(crate) fn recall(&self, position: &Position) {
        if let Some(turn) = self.0.get(position) {
            turn.send_replace(Turn::Recalled);
        }
    }

    /// Wakes only the attempt that may start, and the next.
    pub(crate) fn remove(&mut self, position: &Position) {
        if self.0.remove(position).is_none() {
            return;
        }
        let mut next = Turn::Now;
        for (member, turn) in self.members(position.0) {
            turn.send_if_modified(|turn| {
                let moves = turn.is_waiting() && *turn != next;
                if moves {
                    *turn = next;
                }
                moves && !matches!(next, Turn::Behind(_))
            });
            next = next.after(member.2);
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
