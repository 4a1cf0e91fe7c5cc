//! Which GPUs and how many licenses and named resources the placed tasks use.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::State;
use super::indexes::entry;
use crate::jobs::spec::JobSpec;
use crate::jobs::task::Task;
use crate::nodes::Node;
use crate::nodes::gpu::{self, Gpu};
use crate::nodes::named;
use crate::scheduling::blocked::BlockedReason;

impl State {
    /// The approved GPUs of a node that no attempt has. None are free while an attempt has a GPU
    /// that the node no longer lists: it may be listed under another id.
    pub fn free_gpus<'a>(&'a self, node: &'a Node) -> impl Iterator<Item = &'a Gpu> {
        let allocation = self.allocations.get(&node.id);
        let is_free = move |gpu: &&Gpu| allocation.is_none_or(|used| !used.gpus.contains(&gpu.id));
        let used = allocation.map_or(0, |used| used.gpus.size());
        let all_listed = node.gpus().filter(|gpu| !is_free(gpu)).count() == used;
        node.gpus().filter(move |gpu| all_listed && is_free(gpu))
    }

    /// The GPUs that a task of the job would get on a node; `None` if too few are free.
    pub fn select_gpus<'a>(&'a self, node: &'a Node, spec: &JobSpec) -> Option<Vec<&'a Gpu>> {
        gpu::select(self.free_gpus(node), spec.resources.gpus, spec.gpu_filter())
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
            allocation.gpus.insert_mut(id.clone());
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
                allocation.gpus.remove_mut(id);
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

    /// Every attempt has the GPUs that it requests and shares none, and the indexes match.
    pub(super) fn check_gpus_and_licenses(&self) -> Result<(), String> {
        let (mut gpus, mut licenses) = (BTreeSet::new(), BTreeMap::new());
        for (job, task) in self.tasks() {
            let Some(attempt) = task.attempt() else {
                continue;
            };
            if attempt.gpus.len() != job.spec.resources.gpus as usize
                || !attempt
                    .gpus
                    .iter()
                    .all(|id| gpus.insert((attempt.node, id)))
            {
                return Err(format!("task {} lacks or shares a GPU", task.id));
            }
            for (name, count) in &job.spec.licenses {
                *licenses.entry(name).or_default() += u64::from(*count);
            }
        }
        let indexed = self.allocations.iter();
        let indexed = indexed.flat_map(|(node, used)| used.gpus.iter().map(|id| (*node, id)));
        let usages = self.license_usages.iter().map(|(name, used)| (name, *used));
        match indexed.eq(gpus) && usages.eq(licenses) {
            true => Ok(()),
            false => Err("the GPUs or licenses in use differ from the attempts".into()),
        }
    }
}
