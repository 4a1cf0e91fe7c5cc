//! The disk space that a node reports in each session. It never enters the log.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::spawn_blocking;
use transport::limits::VOLUME_DISKS_MAX;
use transport::message::NodeDisks;

use super::client::HeadClient;

/// Pause between two measurements, and so between two reports.
const MEASURE_INTERVAL: Duration = Duration::from_secs(5);

impl HeadClient {
    /// Measures until dropped. Shared storage that hangs blocks one thread, and no session.
    pub(super) async fn measure_disks(self: Arc<Self>) {
        loop {
            let runner = self.runner.clone();
            let own = spawn_blocking(move || runner.options().storage.disk_space()).await;
            let watcher = self.runner.options().watcher.iter();
            let volumes = watcher.flat_map(|watcher| watcher.volume_disks());
            self.disks.send_replace(NodeDisks {
                own: own.ok().flatten(),
                volumes: volumes.take(VOLUME_DISKS_MAX).collect(),
            });
            tokio::time::sleep(MEASURE_INTERVAL).await;
        }
    }
}
