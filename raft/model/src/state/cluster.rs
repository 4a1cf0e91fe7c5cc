//! Queries about the CA and the recoveries of the cluster.

use super::State;
use crate::cluster::certificate::Authority;
use crate::cluster::recovery::Fence;
use crate::id::{FencingToken, JobId};
use crate::nodes::{Node, NodeStatus};

impl State {
    /// The replicated settings of the CA.
    pub fn authority(&self) -> &Authority {
        &self.authority
    }

    /// The nodes that the rotation in progress waits for. It waits for no node that is down: such a
    /// node gets its certificate when it returns.
    pub fn nodes_awaited_by_rotation(&self) -> impl Iterator<Item = &Node> {
        let rotation = self.authority.rotation_in_progress();
        let generation = rotation.map(|rotation| rotation.generation);
        self.nodes().filter(move |node| {
            let is_up = match node.status {
                NodeStatus::Ready | NodeStatus::NotReady | NodeStatus::Suspect => true,
                NodeStatus::Initializing | NodeStatus::Down => false,
            };
            let signed_by = node.certificate.map_or(0, |own| own.profile.signed_by);
            is_up && generation.is_some_and(|generation| signed_by < generation)
        })
    }

    /// The fence of the last recovery.
    pub fn fence(&self) -> Option<Fence> {
        self.meta.recoveries.last().map(|recovery| recovery.fence)
    }

    /// True if an attempt was placed before the last recovery. It may have ended in the lost log,
    /// so it must not be assigned again.
    pub fn predates_recovery(&self, token: FencingToken) -> bool {
        self.fence().is_some_and(|fence| token.0 < fence.index.0)
    }

    /// Number of jobs submitted since the cluster was created, without lost and imported ones.
    pub fn submitted_jobs(&self) -> u64 {
        let skipped = self.meta.recoveries.iter().map(|it| &it.skipped_jobs);
        let skipped: u64 = skipped.map(|ids| ids.end - ids.start).sum();
        let imported = self.meta.imports.reserved();
        self.meta.next_job.saturating_sub(1 + skipped + imported)
    }

    /// True if a recovery has skipped the job id.
    pub(crate) fn is_skipped(&self, id: JobId) -> bool {
        let mut recoveries = self.meta.recoveries.iter();
        recoveries.any(|recovery| recovery.skipped_jobs.contains(&id.0))
    }
}
