//! Stops a node whose data directory is a copy of that of a running one.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

use futures_util::future::join_all;
use model::node::NodeInfo;
use tokio::net::UdpSocket;
use tokio::time::timeout;
use transport::message::{HeadAddr, Hello, StreamRequest};
use transport::{Endpoint, Identity, Protocol, TransportError};
use worker::StateDb;

use crate::error::AgentError;
use crate::identity::{self, DataDir, NodeRecord};

/// How long a head waits for a response at its last address.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a copy waits for the heads to refuse it.
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);

/// A number that stays the same when `goagent` restarts, and differs in a copy. The lock of the
/// state database allows only one process for each.
pub(super) fn instance(dir: &DataDir) -> u64 {
    let boot = std::fs::read("/proc/sys/kernel/random/boot_id").ok();
    let file = dir
        .state_db()
        .metadata()
        .map(|file| (file.dev(), file.ino()));
    let mut hasher = DefaultHasher::new();
    (boot, file.ok()).hash(&mut hasher);
    hasher.finish()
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
    let heads = file.head_addrs();
    let Some(last) = heads.iter().find(|head| head.node == own.node) else {
        return Ok(());
    };
    let endpoint = Endpoint::dialer(own)?;
    let responds = async {
        // An address that can be bound is local and unused.
        let is_free = UdpSocket::bind(&last.addr).await.is_ok();
        !is_free
            && endpoint
                .connect(&last.addr, Some(own.node), Protocol::Worker)
                .await
                .is_ok()
    };
    // If the database is locked, the node was started twice on the same directory.
    if timeout(PROBE_TIMEOUT, responds).await != Ok(true) || StateDb::open(&dir.state_db()).is_err()
    {
        return Ok(());
    }
    let reports = heads
        .iter()
        .map(|head| report(&endpoint, head, instance(dir)));
    let _ = timeout(REPORT_TIMEOUT, join_all(reports)).await;
    Err(retire(dir))
}

/// Asks a head for a session, so that it raises the alarm.
async fn report(endpoint: &Endpoint, head: &HeadAddr, instance: u64) -> Result<(), TransportError> {
    let connection = endpoint
        .connect(&head.addr, Some(head.node), Protocol::Worker)
        .await?;
    let mut stream = connection.open().await?;
    let info = NodeInfo::default();
    stream
        .sender
        .send(&StreamRequest::Session(Hello { info, instance }))
        .await?;
    // A head that has no session of the original accepts this one, and it ends at once.
    stream.sender.finish()?;
    Err(connection.closed().await)
}
