//! Asks the heads which blobs they have. A head that does not respond may have any.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use api::backend::files::{Backlog, Blobs};
use futures_util::future::join_all;
use model::files::census::Census;
use model::files::upload::Blob;
use model::nodes::NodeRole;
use model::store::ReplicatedStore;
use model::users::UserName;
use model::{NodeId, State};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use transport::message::{UploadOperation, UploadResponse};

use super::{Uploads, needed_blobs};

/// How long a head may take to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(4);
/// Blobs that one request names.
const FIND_BLOBS_MAX: usize = 4_096;

impl Uploads {
    /// Looks for blobs on all heads, also on those that have left the Raft group and are still
    /// nodes. Only those that a recovery has excluded for good are left out.
    pub(crate) async fn census_of_all(&self, state: &State, blobs: Blobs) -> Census {
        let is_fenced = |head: NodeId| state.fence().is_some_and(|fence| fence.excludes(head));
        let heads = state.nodes().filter(|node| node.role == NodeRole::Head);
        let heads = heads.map(|node| node.id).filter(|head| !is_fenced(*head));
        let heads = BTreeSet::from_iter(heads);
        self.census(blobs, &heads).await
    }

    /// Looks for blobs on these heads. The others are asked only for what this one lacks.
    pub(super) async fn census(&self, blobs: Blobs, heads: &BTreeSet<NodeId>) -> Census {
        let mut census = Census {
            unheld: blobs,
            silent: Vec::new(),
        };
        let me = self.raft.status().node;
        let (own, others): (Vec<NodeId>, Vec<NodeId>) = heads.iter().partition(|head| **head == me);
        for group in [own, others] {
            let requests = group.iter().map(|head| self.find_on(*head, &census.unheld));
            let responses = join_all(requests).await;
            for (head, lacking) in group.into_iter().zip(responses) {
                census.record(head, lacking);
            }
        }
        census
    }

    /// Those of the blobs that a head lacks. `None` if it does not say.
    pub(super) async fn find_on(&self, node: NodeId, blobs: &Blobs) -> Option<Blobs> {
        if blobs.is_empty() {
            return Some(Blobs::new());
        }
        if node == self.raft.status().node {
            return self.find_here(blobs.clone()).await;
        }
        let mut by_user = BTreeMap::<&UserName, Vec<Blob>>::new();
        for (user, blob) in blobs {
            by_user.entry(user).or_default().push(*blob);
        }
        let mut lacking = Blobs::new();
        for (user, blobs) in by_user {
            for chunk in blobs.chunks(FIND_BLOBS_MAX) {
                let response = self.ask(node, user, UploadOperation::Find(chunk.into()));
                let UploadResponse::Missing(missing) = response.await? else {
                    return None;
                };
                lacking.extend(missing.into_iter().map(|blob| (user.clone(), blob)));
            }
        }
        Some(lacking)
    }

    /// Those of the blobs that are not on the disk of this head.
    pub(super) async fn find_here(&self, mut blobs: Blobs) -> Option<Blobs> {
        let store = self.store.clone();
        let find = move || {
            let mut has_dropped = false;
            blobs.retain(|(user, blob)| {
                let was_stored = store.has(user, *blob);
                let is_lacking = !store.find(user, *blob);
                has_dropped |= was_stored && is_lacking;
                is_lacking
            });
            (blobs, has_dropped)
        };
        let (lacking, has_dropped) = spawn_blocking(find).await.ok()?;
        self.has_dropped_blob
            .fetch_or(has_dropped, Ordering::Relaxed);
        Some(lacking)
    }

    /// True if a head responds, and no majority of the other voters has all blobs.
    pub(crate) async fn is_source(&self, node: NodeId) -> bool {
        if needed_blobs(&self.raft.read()).is_empty() || self.request_backlog(node).await.is_none()
        {
            return false;
        }
        let mut voters = self.voters();
        voters.remove(&node);
        let backlogs = join_all(voters.iter().map(|voter| self.request_backlog(*voter))).await;
        let caught_up = backlogs
            .iter()
            .flatten()
            .filter(|backlog| backlog.blobs == 0);
        caught_up.count() <= voters.len() / 2
    }

    /// What a head lacks now. `None` if it does not respond.
    pub(super) async fn request_backlog(&self, node: NodeId) -> Option<Backlog> {
        if node == self.raft.status().node {
            return Some(self.current_backlog());
        }
        let anyone = UserName::default();
        match self.ask(node, &anyone, UploadOperation::Backlog).await? {
            UploadResponse::Backlog(blobs, has_no_room) => Some(Backlog {
                blobs,
                has_no_room,
                unavailable: 0,
            }),
            _ => None,
        }
    }

    async fn ask(
        &self,
        node: NodeId,
        user: &UserName,
        operation: UploadOperation,
    ) -> Option<UploadResponse> {
        let head = self.peers().into_iter().find(|head| head.node == node)?;
        let response = timeout(RESPONSE_TIMEOUT, self.call(&head, user, operation, &[])).await;
        Some(response.ok()?.ok()?.message)
    }
}
