//! Tells the leader loops which sessions have changed, so that they need not read all of them.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use model::NodeId;
use tokio::sync::Notify;

/// The nodes whose sessions have changed since one reader last took them.
#[derive(Default)]
pub struct ChangedNodes {
    nodes: Mutex<BTreeSet<NodeId>>,
    added: Notify,
}

/// The readers of one kind of change. Nothing is recorded while there is none, as on a follower.
#[derive(Default)]
pub(super) struct Subscribers(Mutex<Vec<Weak<ChangedNodes>>>);

impl ChangedNodes {
    /// Removes the nodes and returns them.
    pub fn take(&self) -> BTreeSet<NodeId> {
        std::mem::take(&mut self.nodes())
    }

    /// Waits until there is a node to take. Cancel safe.
    pub async fn wait(&self) {
        while self.nodes().is_empty() {
            self.added.notified().await;
        }
    }

    pub(super) fn add(&self, node: NodeId) {
        self.nodes().insert(node);
        self.added.notify_one();
    }

    fn nodes(&self) -> MutexGuard<'_, BTreeSet<NodeId>> {
        self.nodes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Subscribers {
    /// Adds a reader, until it is dropped.
    pub(super) fn subscribe(&self) -> Arc<ChangedNodes> {
        let reader = Arc::new(ChangedNodes::default());
        self.readers().push(Arc::downgrade(&reader));
        reader
    }

    /// Tells every reader that a node's session has changed.
    pub(super) fn notify(&self, node: NodeId) {
        self.readers()
            .retain(|reader| reader.upgrade().map(|reader| reader.add(node)).is_some());
    }

    fn readers(&self) -> MutexGuard<'_, Vec<Weak<ChangedNodes>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
