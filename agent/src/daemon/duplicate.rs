//! Stops a node whose data directory is a copy of that of a running one.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

use futures_util::future::join_all;
use model::nodes::NodeInfo;
use tokio::net::UdpSocket;
use tokio::time::timeout;
use transport::message::{HeadAddr, Hello, StreamRequest};
use transport::{Endpoint, Identity, Protocol, Refusal};

use crate::error::AgentError;
use crate::identity::{self, DataDir, NodeRecord};

/// How long a head that may be a copy tries to reach the heads.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a copy waits for the heads to refuse it.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(10);

/// A number that stays the same when `goagent` restarts, and differs in a copy. The lock of the
/// state database allows only one process for each.
fn instance(dir: &DataDir) -> u64 {
    let boot = std::fs::read("/proc/sys/kernel/random/boot_id").ok();
    let file = dir
        .state_db()
        .metadata()
        .map(|file| (file.dev(), file.ino()));
    let mut hasher = DefaultHasher::new();
    (boot, file.ok()).hash(&mut hasher);
    hasher.finish()
}

/// Returns the instance of this start, and stores it for the next.
pub(super) fn record_instance(dir: &DataDir) -> u64 {
    let instance = instance(dir);
    // A node with a full disk must still start.
    let _ = identity::write(&dir.instance(), instance.to_string().as_bytes(), 0o644);
    instance
}

/// Keeps the node from starting again: it would take over whenever the other one restarts.
pub(super) fn retire(dir: &DataDir) -> AgentError {
    let marker = dir.duplicate();
    match identity::write(&marker, b"Another machine runs this node.\n", 0o644) {
        Ok(()) => AgentError::Duplicate { marker },
        Err(error) => error.into(),
    }
}

/// Fails if the node is known to be a copy. A head must find out before it starts, because the
/// copy of a leader would lead in the same term.
pub(super) async fn check(
    dir: &DataDir,
    file: &NodeRecord,
    own: &Identity,
) -> Result<(), AgentError> {
    let marker = dir.duplicate();
    if marker.exists() {
        return Err(AgentError::Duplicate { marker });
    }
    let current = instance(dir);
    let is_unchanged = identity::read(&dir.instance())
        .ok()
        .is_none_or(|last| last == current.to_string());
    if !file.head || is_unchanged {
        return Ok(());
    }
    let (endpoint, heads) = (Endpoint::dialer(own)?, file.head_addrs());
    let refusals = heads.iter().map(|head| refusal(&endpoint, head, current));
    let is_copy =
        |refusal: &Refusal| matches!(refusal, Refusal::DuplicateNode | Refusal::SessionExists);
    if join_all(refusals).await.iter().flatten().any(is_copy) {
        return Err(retire(dir));
    }
    Ok(())
}

/// Asks a head for a session that ends at once, and returns why it was closed.
async fn refusal(endpoint: &Endpoint, head: &HeadAddr, instance: u64) -> Option<Refusal> {
    let connect = async {
        // An address that can be bound is local and unused.
        UdpSocket::bind(&head.addr).await.err()?;
        endpoint
            .connect(&head.addr, Some(head.node), Protocol::Worker)
            .await
            .ok()
    };
    let connection = timeout(CONNECT_TIMEOUT, connect).await.ok()??;
    let mut stream = connection.open().await.ok()?;
    let info = NodeInfo::default();
    stream
        .sender
        .send(&StreamRequest::Session(Hello { info, instance }))
        .await
        .ok()?;
    stream.sender.finish().ok()?;
    timeout(REFUSAL_TIMEOUT, connection.closed())
        .await
        .ok()?
        .refusal()
}
