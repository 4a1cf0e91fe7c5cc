//! Finds out whether a firewall keeps the ranks of a gang from connecting to each other.
//!
//! Their programs choose the ports, and would take any connection for that of a rank. So a node
//! connects to a port on which nothing is expected: a firewall that drops packets gives no
//! answer, and firewalld gives another error than a closed port.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::Mutex;
use std::time::Duration;

use futures_util::future::join_all;
use model::cluster::policy::Network;
use model::jobs::assignment::Assignment;
use model::jobs::gang::GangNode;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use super::{Watcher, lock};

/// In the range from which Linux assigns ports. It gives listeners the odd ones first.
const PROBE_PORT: u16 = 60_998;
/// Long enough for the kernel to repeat a lost packet twice.
const PROBE_TIMEOUT: Duration = Duration::from_secs(4);
/// Each rank tries this many of the following ones.
const PEERS_MAX: usize = 8;
/// Interval at which a node that was not reached is tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// A node that no gang has needed for this long may have been removed.
const WARNING_LIFETIME: Duration = Duration::from_secs(3_600);

/// The nodes that were not reached, by name.
pub(super) type Unreached = Mutex<BTreeMap<String, Peer>>;

#[derive(Clone)]
pub(super) struct Peer {
    address: String,
    needed_at: Instant,
}

impl Watcher {
    /// Tries the other nodes of a gang. Returns a warning for its log if some are not reached.
    pub(crate) async fn probe_peers(&self, assignment: &Assignment) -> Option<String> {
        if assignment.spec.network != Some(Network::Host) {
            return None;
        }
        let peers = following_hosts(assignment.hosts(), assignment.attempt.task.index as usize);
        let reached = join_all(peers.iter().map(|peer| is_reached(&peer.address))).await;
        let mut names = Vec::new();
        for (peer, is_reached) in peers.into_iter().zip(reached) {
            if !is_reached {
                names.push(peer.name.as_str());
                let unreached = Peer {
                    address: peer.address.clone(),
                    needed_at: Instant::now(),
                };
                lock(&self.unreached).insert(peer.name.clone(), unreached);
            }
        }
        let warning = describe(&names)?;
        Some(format!("{}: {warning}", assignment.node))
    }

    /// Forgets the nodes that are reached again.
    pub(super) async fn watch_peers(&self) {
        loop {
            sleep(RETRY_INTERVAL).await;
            let peers = lock(&self.unreached).clone();
            let reached = join_all(peers.values().map(|peer| is_reached(&peer.address))).await;
            for ((name, peer), is_reached) in peers.iter().zip(reached) {
                if is_reached || peer.needed_at.elapsed() > WARNING_LIFETIME {
                    lock(&self.unreached).remove(name);
                }
            }
        }
    }

    pub(super) fn peer_warning(&self) -> Option<String> {
        let unreached = lock(&self.unreached);
        describe(&Vec::from_iter(
            unreached.keys().take(PEERS_MAX).map(String::as_str),
        ))
    }
}

/// The hosts after that of this rank, and then those before it.
fn following_hosts(hosts: &[GangNode], rank: usize) -> Vec<&GangNode> {
    let others = hosts.len().saturating_sub(1);
    let ring = hosts.iter().cycle().skip(rank + 1);
    ring.take(others.min(PEERS_MAX)).collect()
}

async fn is_reached(address: &str) -> bool {
    match timeout(PROBE_TIMEOUT, TcpStream::connect((address, PROBE_PORT))).await {
        Ok(Ok(_)) => true,
        Ok(Err(error)) => error.kind() == ErrorKind::ConnectionRefused,
        Err(_elapsed) => false,
    }
}

fn describe(names: &[&str]) -> Option<String> {
    if names.is_empty() {
        return None;
    }
    Some(format!(
        "TCP does not reach {} (tried: port {PROBE_PORT}), so the ranks of a job may wait for each \
         other until its time limit; an administrator must allow the TCP ports from 1024 between \
         the nodes, which must know each other's names",
        names.join(", ")
    ))
}
