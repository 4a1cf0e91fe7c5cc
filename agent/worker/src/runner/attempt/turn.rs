//! A prefetched task waits for its turn, or is given back.

use std::time::Duration;

use agent_core::chain::Turn;
use agent_core::run_state::TurnState;
use tokio::time::sleep;

use super::AttemptRunner;

/// Tasks are given back if their chain has not moved for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(1);

impl AttemptRunner {
    pub(super) async fn wait_for_turn(&mut self) {
        self.run.turn = TurnState::Recalled;
        let mut before = None;
        while let Some(turn) = &mut self.turn
            && self.stops.borrow_and_update().is_none()
        {
            let now = *turn.borrow_and_update();
            if now == Turn::Now {
                self.run.turn = TurnState::Taken;
            }
            if !matches!(now, Turn::Behind(_)) || before.replace(now) == Some(now) {
                return;
            }
            tokio::select! {
                _ = turn.changed() => {}
                _ = self.stops.changed() => {}
                () = sleep(STALL_TIMEOUT) => {}
            }
        }
    }
}
