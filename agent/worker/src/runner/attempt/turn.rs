//! A prefetched task waits for its turn, or is given back.

use std::time::Duration;

use agent_core::chain::Turn;
use agent_core::clock;
use model::jobs::assignment::ExitReport;
use tokio::time::sleep;

use super::AttemptRunner;
use crate::state_db::StateDbError;

/// Tasks are given back if their chain has not moved for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(1);

impl AttemptRunner {
    pub(super) async fn wait_for_turn(&mut self) -> Result<(), StateDbError> {
        let Some(mut turn) = self.turn.take() else {
            return Ok(());
        };
        let mut before = None;
        while self.stops.borrow_and_update().is_none() {
            let now = *turn.borrow_and_update();
            if now == Turn::Now {
                return Ok(());
            }
            if now == Turn::Recalled || before.replace(now) == Some(now) {
                break;
            }
            tokio::select! {
                _ = turn.changed() => {}
                _ = self.stops.changed() => {}
                () = sleep(STALL_TIMEOUT) => {}
            }
        }
        // It may have had its turn before a restart of `goagent`.
        if self.inspect().await.is_some() {
            return Ok(());
        }
        self.report_exit(ExitReport::given_back(clock::now())).await
    }
}
