//! Node health: decides whether this node can run attempts, and reports it to the heads.
//!
//! A failure to create, start or stop an attempt may be caused by the job or by the node. A probe
//! that involves no job decides: it checks the storage of the job directories, and
//! [`Runtime::probe`]. A node whose probe fails is unhealthy and gets no new attempts until a later
//! probe succeeds. Otherwise a broken node, always idle, would attract and fail one job after the
//! other.
//!
//! [`ProbeState`] decides when to probe; [`Health`] runs the probes.

use std::sync::Arc;
use std::time::Duration;

use agent_core::clock;
use agent_core::probe_state::ProbeState;
use agent_core::runtime_error::RuntimeError;
use runtime::Runtime;
use tokio::sync::{Notify, watch};

use crate::files::attempt_dirs::AttemptDirs;

/// Interval at which a healthy node checks that its engine still listens.
const ENGINE_INTERVAL: Duration = Duration::from_secs(5);

/// Runs the probes of one node and publishes its health.
#[derive(Debug)]
pub(crate) struct Health {
    failures: Notify,
    reason: watch::Sender<Option<String>>,
}

impl Health {
    /// Creates a node that is healthy until a probe fails, unless its runtime has a lasting fault.
    pub(crate) fn new(runtime: &dyn Runtime) -> Arc<Health> {
        Arc::new(Health {
            failures: Notify::new(),
            reason: watch::Sender::new(runtime.lasting_fault().map(str::to_owned)),
        })
    }

    /// Reports a failure that the node may have caused, which triggers a probe.
    pub(crate) fn report_failure(&self) {
        self.failures.notify_one();
    }

    /// Subscribes to the reason why the node cannot run attempts; `None` while it is healthy.
    pub(crate) fn unhealthy_reason(&self) -> watch::Receiver<Option<String>> {
        self.reason.subscribe()
    }

    /// Probes the node whenever necessary, until dropped.
    pub(crate) async fn run(&self, runtime: &dyn Runtime, storage: &AttemptDirs) {
        if runtime.lasting_fault().is_some() {
            return std::future::pending().await;
        }
        let mut state = ProbeState::new(clock::boottime());
        let mut failure_reported = false;
        loop {
            let now = clock::boottime();
            match state.next_probe(failure_reported) {
                None => {
                    let reported = tokio::time::timeout(ENGINE_INTERVAL, self.failures.notified());
                    failure_reported = reported.await.is_ok() || !runtime.is_listening().await;
                }
                Some(at) if at > now => {
                    tokio::time::sleep(Duration::from_millis(at.0 - now.0)).await;
                }
                Some(_) => {
                    failure_reported = false;
                    let result = probe(runtime, storage).await;
                    let result = result.map_err(|error| error.to_string());
                    state.record_probe(clock::boottime(), result);
                    self.publish(state.unhealthy_reason());
                }
            }
        }
    }

    fn publish(&self, reason: Option<&str>) {
        self.reason.send_if_modified(|published| {
            let changed = published.as_deref() != reason;
            match (published.is_some(), reason) {
                (false, Some(reason)) => {
                    tracing::error!(reason, "node unhealthy: it cannot run attempts")
                }
                (true, None) => tracing::info!("node healthy again"),
                (true, Some(_)) | (false, None) => {}
            }
            if changed {
                *published = reason.map(str::to_owned);
            }
            changed
        });
    }
}

/// Checks that job directories can be created and that the runtime works.
async fn probe(runtime: &dyn Runtime, storage: &AttemptDirs) -> Result<(), RuntimeError> {
    storage.probe().await?;
    runtime.probe().await
}
