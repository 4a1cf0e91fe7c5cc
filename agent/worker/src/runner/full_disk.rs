//! What a full node does about results that have not expired: it removes those with a verified
//! copy, and reports if that is not enough.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use model::JobId;
use model::nodes::availability::Observation;
use model::since;
use tokio::task::spawn_blocking;
use transport::message::CallRequest;

use super::Runner;
use crate::calls::CallClient;
use crate::files::needed::is_of;

/// Job ids in one call.
const ASKED_JOBS_MAX: usize = 128;

impl Runner {
    /// While space is short, removes the directories that are older than `age` and have a verified
    /// copy. Skips the jobs in `verified`, and adds those of which it has removed all that it may.
    pub async fn evict_copied(self: &Arc<Self>, age: Duration, verified: &mut BTreeSet<JobId>) {
        let Some(calls) = self.calls_of_full_node() else {
            return;
        };
        let runner = self.clone();
        let jobs = spawn_blocking(move || {
            let storage = &runner.shared.options.storage;
            storage.jobs_in_removal_order(age, runner.is_active_name())
        });
        let mut jobs = jobs.await.unwrap_or_default();
        jobs.retain(|job| !verified.contains(job));
        for mut asked in jobs.chunks(ASKED_JOBS_MAX) {
            while let Some(job) = calls.evictable(asked).await
                && let Some(position) = asked.iter().position(|other| *other == job)
            {
                asked = &asked[position + 1..];
                let runner = self.clone();
                let is_low = spawn_blocking(move || {
                    runner.evict(job, age);
                    runner.is_low_on_space()
                });
                if !is_low.await.unwrap_or(false) {
                    return;
                }
                verified.insert(job);
            }
        }
    }

    /// Tells a head whether this node lacks space. Returns true if one has recorded that.
    pub async fn report_full(&self, is_full: bool) -> bool {
        let Some(calls) = self.calls_of_full_node() else {
            return false;
        };
        let request = CallRequest::Observe(Observation::Full(is_full).into());
        calls.call(&request, 0).await.is_ok()
    }

    fn evict(&self, job: JobId, age: Duration) {
        let is_active = self.is_active_name();
        let only = BTreeSet::from([job]);
        let storage = &self.shared.options.storage;
        let removed = storage.gc_to_min_free(age, |name| is_active(name) || !is_of(&only, name));
        tracing::info!(%job, removed, "low disk space: removed directories that have a kept copy");
        self.shared.disk_usage.prune();
    }

    fn calls_of_full_node(&self) -> Option<&CallClient> {
        if self.shared.cluster_version.load(Ordering::Relaxed) < since::FULL_DISK_CALLS {
            return None;
        }
        self.shared.options.calls.as_deref()
    }
}
