//! Notices that the shim keeps a failed attempt for debugging.

use std::time::Duration;

use super::AttemptRunner;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

impl AttemptRunner {
    /// Never returns.
    pub(super) fn report_if_kept(&self) -> impl Future<Output = ()> + use<> {
        let watched = self
            .assignment
            .spec
            .execution()
            .debug
            .then(|| (self.shim(), self.control.kept_with.clone()));
        async move {
            while let Some((Some(shim), kept_with)) = &watched {
                tokio::time::sleep(CHECK_INTERVAL).await;
                if let Ok(Some(status)) = shim.status()
                    && status.kept_with.is_some()
                {
                    kept_with.send_replace(status.kept_with);
                    break;
                }
            }
            std::future::pending().await
        }
    }
}
