//! Notices that the shim keeps a failed attempt for debugging.

use std::time::Duration;

use super::AttemptRunner;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

impl AttemptRunner {
    /// Returns the exit code of its program, unless that is known already.
    pub(super) fn wait_kept(&self) -> impl Future<Output = u8> + use<> {
        let is_awaited = self.run.stages.debug_hold && self.run.kept_with.is_none();
        let shim = is_awaited.then(|| self.shim()).flatten();
        async move {
            while let Some(shim) = &shim {
                tokio::time::sleep(CHECK_INTERVAL).await;
                if let Some(code) = shim.status().ok().and_then(|status| status?.kept_with) {
                    return code;
                }
            }
            std::future::pending().await
        }
    }
}
