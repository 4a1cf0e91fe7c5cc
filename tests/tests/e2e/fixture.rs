//! Waits for the states of jobs, and finds free ports.

use std::hash::{BuildHasher, RandomState};
use std::net::{SocketAddr, TcpListener, UdpSocket};

use serde_json::Value;
use tests::cluster::{Cluster, Permanent, eventually};

/// Returns an address that is free for TCP and UDP. Its port is below those of `goagent dev` and
/// the ephemeral ones, which other tests could take before a node binds it.
pub(crate) fn free_address() -> anyhow::Result<SocketAddr> {
    eventually("a port is free", || {
        let offset = u16::try_from(RandomState::new().hash_one(0_u8) % 5_000)?;
        let address = SocketAddr::from(([127, 0, 0, 1], 10_000 + offset));
        TcpListener::bind(address)?;
        UdpSocket::bind(address)?;
        Ok(Some(address))
    })
}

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
