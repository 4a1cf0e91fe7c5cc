//! Waits for the states of jobs.

use serde_json::Value;
use tests::cluster::{Cluster, Permanent, eventually};

/// Waits until a job has this state, and returns it. Fails at once if it finishes in another one.
pub(crate) fn wait_state(cluster: &Cluster, id: u64, state: &str) -> anyhow::Result<Value> {
    eventually(&format!("job {id} is {state}"), || {
        let job = cluster.goctl_json(&["show", &id.to_string()])?;
        if job["state"] != state && job["finished_at"].is_string() {
            return Err(Permanent(format!("the job has finished: {job}")).into());
        }
        Ok((job["state"] == state).then_some(job))
    })
}
