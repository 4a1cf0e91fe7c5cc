//! Clients that submit jobs continuously through any head and record the acknowledged ones.
//!
//! A submission that failed or has an unknown outcome is retried with its idempotency key through
//! the next head until it is acknowledged, as every client must do.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::store::{ReplicatedStore, StoreError};
use model::{JobId, Reply};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::{Heads, TEST_TIMEOUT};
use crate::node::RaftNode;
use crate::tests::stores::submit;

/// Running clients.
pub(crate) struct Load {
    shared: Arc<Shared>,
    clients: JoinSet<()>,
}

#[derive(Default)]
struct Shared {
    heads: Mutex<Vec<RaftNode>>,
    /// The acknowledged jobs by idempotency key.
    acknowledged: Mutex<BTreeMap<String, JobId>>,
    count: AtomicU64,
    stop: AtomicBool,
}

impl Load {
    /// Starts `clients` that each submit one job after the other, with scripts of `bytes` bytes.
    pub(crate) fn start(heads: &Heads, clients: u64, bytes: usize) -> Load {
        let shared = Arc::new(Shared::default());
        let mut load = Load {
            shared: shared.clone(),
            clients: JoinSet::new(),
        };
        load.set_heads(heads);
        for client in 0..clients {
            load.clients
                .spawn(submit_all(shared.clone(), client, bytes));
        }
        load
    }

    /// Directs the clients to the heads that run now.
    pub(crate) fn set_heads(&self, heads: &Heads) {
        let handles = heads
            .nodes()
            .into_iter()
            .map(|node| heads.handle(node).clone());
        *self.shared.heads.lock().unwrap() = handles.collect();
    }

    /// Waits until `more` further jobs are acknowledged.
    pub(crate) async fn wait_acknowledged(&self, more: u64) {
        let (deadline, expected) = (Instant::now() + TEST_TIMEOUT, self.count() + more);
        while self.count() < expected {
            assert!(
                Instant::now() < deadline,
                "{} of {expected} acknowledged",
                self.count()
            );
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    pub(crate) fn count(&self) -> u64 {
        self.shared.count.load(Ordering::Acquire)
    }

    /// Stops the clients after their current submission; returns the acknowledged jobs by key.
    pub(crate) async fn stop(mut self) -> BTreeMap<String, JobId> {
        self.shared.stop.store(true, Ordering::Release);
        while let Some(result) = super::with_timeout(self.clients.join_next()).await {
            result.unwrap();
        }
        self.shared.acknowledged.lock().unwrap().clone()
    }
}

async fn submit_all(shared: Arc<Shared>, client: u64, bytes: usize) {
    for number in 0.. {
        if shared.stop.load(Ordering::Acquire) {
            return;
        }
        let key = format!("client-{client}-{number}");
        let job = submit_one(&shared, client + number, &key, bytes).await;
        let before = shared.acknowledged.lock().unwrap().insert(key, job);
        assert_eq!(before, None);
        shared.count.fetch_add(1, Ordering::AcqRel);
    }
}

async fn submit_one(shared: &Shared, first: u64, key: &str, bytes: usize) -> JobId {
    let deadline = Instant::now() + TEST_TIMEOUT;
    for attempt in first.. {
        let result = match shared.head(attempt) {
            Some(head) => head.propose(submit(key, bytes)).await,
            None => Err(StoreError::NoLeader),
        };
        match result {
            Ok(applied) => match applied.reply {
                Reply::Submitted {
                    first, count: 1, ..
                } => return first,
                other => panic!("{key}: {other:?}"),
            },
            Err(error) => {
                assert!(Instant::now() < deadline, "{key}: {error}");
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
    }
    unreachable!("the range is unbounded")
}

impl Shared {
    /// The head for this attempt.
    fn head(&self, attempt: u64) -> Option<RaftNode> {
        let heads = self.heads.lock().unwrap();
        let index = usize::try_from(attempt).unwrap().checked_rem(heads.len())?;
        Some(heads[index].clone())
    }
}

/// Checks that a head's state contains exactly the acknowledged jobs, with their ids.
pub(crate) fn assert_jobs(head: &RaftNode, acknowledged: &BTreeMap<String, JobId>) {
    let state = head.read();
    let found: BTreeMap<String, JobId> = state
        .jobs()
        .map(|job| (job.spec.name.clone(), job.id))
        .collect();
    assert_eq!(
        state.active_jobs(),
        found.len(),
        "two jobs have the same idempotency key"
    );
    let lost: Vec<_> = acknowledged
        .iter()
        .filter(|(key, id)| found.get(*key) != Some(id))
        .collect();
    assert!(lost.is_empty(), "acknowledged jobs are missing: {lost:?}");
    assert_eq!(found.len(), acknowledged.len());
}
