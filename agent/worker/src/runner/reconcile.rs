//! Reconciliation: removes containers of this node that are not in the attempt table.
//!
//! An engine may complete a request long after it has timed out. A node that lost its state
//! database joins again under a new id, while its old containers continue to run.

use std::time::Duration;

use agent_core::runtime_error::RuntimeError;
use tokio::time::sleep;

use super::Runner;
use super::shared::Shared;

/// Interval of the reconciliation.
const RECONCILE_INTERVAL: Duration = Duration::from_secs(60);

impl Runner {
    /// Reconciles immediately and then at intervals, until dropped.
    pub async fn reconcile(&self) {
        loop {
            if let Err(error) = self.shared.remove_unknown().await {
                tracing::debug!(%error, "reconciliation failed");
            }
            sleep(RECONCILE_INTERVAL).await;
        }
    }
}

impl Shared {
    async fn remove_unknown(&self) -> Result<(), RuntimeError> {
        match self.runtime.remove_stale().await {
            Ok(removed) if removed.is_empty() => {}
            Ok(removed) => tracing::warn!(
                ?removed,
                "removed containers of a previous node or of interrupted calls"
            ),
            Err(error) => tracing::debug!(%error, "cannot remove stale containers"),
        }
        // These may end while they are listed.
        let known = self.table().attempts();
        for status in self.runtime.list().await? {
            // Checked after listing: a new attempt is in the table before its container exists.
            if !self.table().is_new(status.attempt)
                || known
                    .binary_search_by_key(&status.attempt, |known| known.attempt)
                    .is_ok()
            {
                continue;
            }
            let attempt = status.attempt;
            let state = &status.state;
            tracing::warn!(%attempt, ?state, "removing an unknown container");
            let attempt_dir = self
                .options
                .storage
                .attempt_dir(attempt, status.fencing_token);
            // One failure must not block the others; the next pass tries again.
            if let Err(error) = self.runtime.remove(&attempt_dir).await {
                tracing::warn!(%attempt, %error, "cannot remove an unknown container");
            }
        }
        Ok(())
    }
}
