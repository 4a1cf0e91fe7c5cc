//! The address at which the other nodes of a job reach this one.
//!
//! Debian and Ubuntu resolve the name of a host to 127.0.1.1 on that host. A launcher that goes by
//! this name would give the other ranks a loopback address.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use model::cluster::policy::Network;
use model::jobs::assignment::Assignment;
use tokio::net::lookup_host;
use tokio::time::timeout;

/// The names that are looked up for one attempt: its own, and then those of other nodes.
const NAMES_MAX: usize = 3;
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
/// Nothing is sent to it.
const DISCARD_PORT: u16 = 9;

/// The last known address of each node, unless it is one of loopback. The variables of a job are
/// computed in code that must not wait for a name server.
static ADDRESSES: Mutex<BTreeMap<String, Ipv4Addr>> = Mutex::new(BTreeMap::new());

/// Looks up the nodes of a job on the host network. Call it before the container is created.
pub async fn resolve_nodes(assignment: &Assignment) {
    if assignment.spec.network != Some(Network::Host) {
        return;
    }
    for name in names(assignment) {
        let Ok(Ok(mut found)) = timeout(LOOKUP_TIMEOUT, lookup_host((name, DISCARD_PORT))).await
        else {
            continue;
        };
        let address = found.find_map(|address| match address.ip() {
            IpAddr::V4(address) if !address.is_loopback() => Some(address),
            IpAddr::V4(_) | IpAddr::V6(_) => None,
        });
        match address {
            Some(address) => addresses().insert(name.into(), address),
            None => addresses().remove(name),
        };
    }
}

/// The address that this node advertises, or else that of its route to the first name that leads
/// to a network.
pub(super) fn of(assignment: &Assignment) -> Option<IpAddr> {
    let names = names(assignment);
    if let Ok(literal) = names.first()?.parse() {
        return Some(literal);
    }
    names.into_iter().find_map(|name| {
        let address = *addresses().get(name)?;
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
        socket.connect((address, DISCARD_PORT)).ok()?;
        Some(socket.local_addr().ok()?.ip())
    })
}

/// Empty for a job without several nodes.
fn names(assignment: &Assignment) -> Vec<&str> {
    let hosts = assignment.hosts();
    let Some(own) = hosts.get(assignment.attempt.task.index as usize) else {
        return Vec::new();
    };
    let others = hosts.iter().filter(|host| host.address != own.address);
    let all = std::iter::once(own).chain(others).take(NAMES_MAX);
    all.map(|host| host.address.as_str()).collect()
}

fn addresses() -> MutexGuard<'static, BTreeMap<String, Ipv4Addr>> {
    ADDRESSES.lock().unwrap_or_else(PoisonError::into_inner)
}
