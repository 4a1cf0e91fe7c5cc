//! Which GPUs and how many licenses and named resources the placed tasks use.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::State;
use super::indexes::entry;
use crate::jobs::Job;
use crate::jobs::spec::JobSpec;
use crate::jobs::task::Task;
use crate::nodes::Node;
use crate::nodes::named;
use crate::nodes::{gpu::Gpu, gpu_selection};
use crate::scheduling::blocked::BlockedReason;
use crate::{Bytes, NodeId, TaskId};

impl State {
    /// The usable GPUs of a node that no attempt has for itself, with the memory that shares have
    /// of them. There are none while an attempt has a GPU that the node no longer lists: it may be
    /// listed under another id.
    pub fn open_gpus<'a>(&'a self, node: &'a Node) -> impl Iterator<Item = (&'a Gpu, Bytes)> {
        let used = self.allocations.get(&node.id).map(|used| &used.gpus);
        let shared = move |gpu: &Gpu| used?.get(&gpu.id).copied();
        let all_listed =
            node.gpus().filter_map(shared).count() == used.map_or(0, |used| used.size());
        let open = node
            .usable_gpus()
            .filter(move |gpu| all_listed && shared(gpu) != Some(Bytes(0)));
        open.map(move |gpu| (gpu, shared(gpu).unwrap_or_default()))
    }

    /// Those of them that no attempt has.
    pub fn free_gpus<'a>(&'a self, node: &'a Node) -> impl Iterator<Item = &'a Gpu> {
        self.open_gpus(node)
            .filter_map(|(gpu, shared)| (shared.0 == 0).then_some(gpu))
    }

    /// The GPUs that a task of the job would get on a node; `None` if too few are free.
    pub fn select_gpus<'a>(
        &'a self,
        node: &'a Node,
        spec: &JobSpec,
        requeued: Option<&Task>,
    ) -> Option<Vec<&'a Gpu>> {
        if spec.gpu_count() == 0 {
            return Some(Vec::new());
        }
        gpu_selection::select(self.open_gpus(node), spec, (node.id, requeued))
    }

    /// The GPUs that the attempts on a node have, each with its task.
    pub fn gpu_users(&self, node: NodeId) -> impl Iterator<Item = (&str, &Job, TaskId)> {
        let with_gpus = self
            .allocations_on(node)
            .filter(|(_, own)| own.spec.gpu_count() > 0);
        with_gpus
            .filter_map(|(id, _)| self.task(id))
            .flat_map(|(job, task)| {
                let ids = task.attempt().into_iter().flat_map(|attempt| &attempt.gpus);
                ids.map(move |id| (id.as_str(), job, task.id))
            })
    }

    /// Like [`State::allocated`], but each shared GPU counts as one.
    pub fn occupied(&self, node: NodeId) -> crate::Resources {
        let count = self
            .allocations
            .get(&node)
            .map_or(0, |used| used.gpus.size());
        crate::Resources {
            gpus: u32::try_from(count).unwrap_or(u32::MAX),
            gpu_parts: 0,
            ..self.allocated(node)
        }
    }

    /// The first named resource of which a node has too few free for a task of the job.
    pub fn busy_resource<'a>(&self, node: &Node, spec: &'a JobSpec) -> Option<&'a str> {
        named::missing(&node.labels, &spec.placement().resources, |name| {
            self.allocations_on(node.id)
                .filter_map(|(_, allocation)| allocation.spec.placement().resources.get(name))
                .map(|count| u64::from(*count))
                .sum()
        })
    }

    /// How many licenses of this name the placed tasks use.
    pub fn licenses_in_use(&self, name: &str) -> u64 {
        self.license_usages.get(name).copied().unwrap_or_default()
    }

    /// Returns the licenses of which too few are left for a task or gang, if `used` are in use.
    pub fn missing_licenses(
        &self,
        spec: &JobSpec,
        used: impl Fn(&str) -> u64,
    ) -> impl Iterator<Item = BlockedReason> {
        spec.licenses.iter().filter_map(move |(name, count)| {
            let requested = count.saturating_mul(spec.width());
            let total = self.policy.jobs.licenses.get(name).copied().unwrap_or(0);
            let used = used(name);
            (used + u64::from(requested) > total.into()).then(|| BlockedReason::License {
                name: name.clone(),
                requested,
                used,
                total,
            })
        })
    }

    /// Adds the GPUs and licenses of a task to the indexes, if it is placed.
    pub(super) fn index_gpus_and_licenses(&mut self, task: &Task, spec: &JobSpec) {
        let Some(attempt) = task.attempt() else {
            return;
        };
        for id in &attempt.gpus {
            let allocation = entry(&mut self.allocations, &attempt.node);
            entry(&mut allocation.gpus, id).0 += spec.placement().gpu_share.0;
        }
        for (name, count) in &spec.licenses {
            *entry(&mut self.license_usages, name) += u64::from(*count);
        }
    }

    /// Reverts [`State::index_gpus_and_licenses`].
    pub(super) fn unindex_gpus_and_licenses(&mut self, task: &Task, spec: &JobSpec) {
        let Some(attempt) = task.attempt() else {
            return;
        };
        if let Some(allocation) = self.allocations.get_mut(&attempt.node) {
            for id in &attempt.gpus {
                let shared = entry(&mut allocation.gpus, id);
                shared.0 = shared.0.saturating_sub(spec.placement().gpu_share.0);
                if shared.0 == 0 {
                    allocation.gpus.remove_mut(id);
                }
            }
        }
        for (name, count) in &spec.licenses {
            let used = entry(&mut self.license_usages, name);
            *used = used.saturating_sub((*count).into());
            if *used == 0 {
                self.license_usages.remove_mut(name);
            }
        }
    }

    /// Every attempt has the GPUs that it requests, only shares have one together, and
    /// the indexes match.
    pub(super) fn check_gpus_and_licenses(&self) -> Result<(), String> {
        let (mut gpus, mut licenses) = (BTreeMap::new(), BTreeMap::new());
        for (job, task) in self.tasks() {
            let Some(attempt) = task.attempt() else {
                continue;
            };
            let share = job.spec.placement().gpu_share;
            let add = |id| {
                let before: Option<Bytes> = gpus.get(&(attempt.node, id)).copied();
                gpus.insert(
                    (attempt.node, id),
                    Bytes(before.unwrap_or_default().0 + share.0),
                );
                before.is_none_or(|before| before.0 > 0 && share.0 > 0)
            };
            if attempt.gpus.len() != job.spec.gpu_count() as usize || !attempt.gpus.iter().all(add)
            {
                return Err(format!("task {} lacks or shares a GPU", task.id));
            }
            for (name, count) in &job.spec.licenses {
                *licenses.entry(name).or_default() += u64::from(*count);
            }
        }
        let indexed = self.allocations.iter();
        let indexed = indexed
            .flat_map(|(node, used)| used.gpus.iter().map(|(id, shared)| ((*node, id), *shared)));
        let usages = self.license_usages.iter().map(|(name, used)| (name, *used));
        match indexed.eq(gpus) && usages.eq(licenses) {
            true => Ok(()),
            false => Err("the GPUs or licenses in use differ from the attempts".into()),
        }
    }
}
