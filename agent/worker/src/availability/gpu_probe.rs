//! Finds the GPUs that the driver knows, but that the runtime cannot give to a container.
//!
//! The probe involves no job, so no image or option of a user can make a node withhold a GPU.

use std::collections::BTreeMap;
use std::time::Duration;

use runtime::Runtime;
use tokio::time::Instant;

/// The time between two probes that no start has asked for.
const PROBE_INTERVAL: Duration = Duration::from_secs(600);
/// The same while a GPU is withheld for it.
const RETRY_INTERVAL: Duration = Duration::from_secs(15);

/// What the last probes have found.
#[derive(Default)]
pub(super) struct GpuProbe {
    /// By GPU, the cause with its remedy.
    pub(super) faults: BTreeMap<String, String>,
    probed_at: BTreeMap<String, Instant>,
}

impl GpuProbe {
    /// Probes those of these GPUs whose last probe is old. Before a start, it probes all that have
    /// passed theirs.
    pub(super) async fn refresh(&mut self, runtime: &dyn Runtime, ids: &[String], is_asked: bool) {
        let mut due = ids.to_vec();
        due.retain(|id| {
            let age = self
                .probed_at
                .get(id)
                .map_or(Duration::MAX, Instant::elapsed);
            if self.faults.contains_key(id) {
                age >= RETRY_INTERVAL
            } else {
                is_asked || age >= PROBE_INTERVAL
            }
        });
        // An engine that fails without GPUs too is a matter of the node's health.
        if let Ok(found) = runtime.probe_gpus(&due).await {
            self.faults.retain(|id, _| !due.contains(id));
            self.faults.extend(found);
        }
        let now = Instant::now();
        self.probed_at.extend(due.into_iter().map(|id| (id, now)));
    }
}
