//! When an attempt clears the place of its directory.

use agent_core::run_state::Leftovers;
use runtime::attempt_meta::AttemptMeta;
use runtime::blocking;

use super::AttemptRunner;
use crate::state_db::StateDbError;

impl AttemptRunner {
    /// Returns early on a stop request, because shared storage can hang.
    pub(super) async fn clear_directory(&mut self) -> Result<(), StateDbError> {
        let options = &self.shared.options;
        if !self.shared.runtime.uses_workdir() || options.storage.is_known_clear(&self.attempt_dir)
        {
            self.run.leftovers = Leftovers::None;
            return Ok(());
        }
        // The next try follows an inspection, after which failed tries are counted.
        self.run.leftovers = Leftovers::OfAnyRun;
        let owner = AttemptMeta::of(&self.assignment, options.default_ids);
        let shared = self.shared.clone();
        let dir = self.attempt_dir.clone();
        let assignment = self.assignment.clone();
        let cleared = blocking("clear directory", move || {
            // Mounts of parts of the working directory would go on showing the old one.
            shared.options.volumes.unmount(&dir, &assignment);
            shared.options.storage.clear(&dir, &owner)
        });
        let cleared = tokio::select! {
            cleared = cleared => cleared,
            () = self.wait_new_stop() => return Ok(()),
        };
        if cleared.is_ok() {
            self.run.leftovers = Leftovers::None;
        }
        self.handle_start_error("clear directory", cleared).await
    }
}
