//! The cores and NUMA nodes of a node, and the selection of CPUs for an attempt.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::cpu_set::CpuSet;

/// The CPUs that jobs may use.
#[derive(Clone, Debug, Default)]
pub struct Topology {
    /// The cores of each NUMA node. A core is the set of its hardware threads.
    pub numa_nodes: Vec<Vec<CpuSet>>,
    /// The CPUs that are near each GPU, by its id.
    pub near_gpus: BTreeMap<String, CpuSet>,
}

impl Topology {
    /// All CPUs.
    pub fn cpus(&self) -> CpuSet {
        self.numa_nodes
            .iter()
            .flatten()
            .flatten()
            .copied()
            .collect()
    }

    /// Selects `count` of the `free` CPUs: near the GPUs, then on few NUMA nodes by best fit, then
    /// on few cores, idle ones first. `None` if there are fewer.
    pub fn select(&self, free: &CpuSet, count: usize, gpus: &[String]) -> Option<CpuSet> {
        let near = CpuSet::from_iter(
            gpus.iter()
                .filter_map(|id| self.near_gpus.get(id))
                .flatten()
                .copied(),
        );
        let mut nodes = Vec::from_iter(
            self.numa_nodes
                .iter()
                .map(|cores| Vec::from_iter(cores.iter().map(|core| core & free))),
        );
        let all_cores = self.numa_nodes.iter().flatten();
        let busy = CpuSet::from_iter(
            all_cores
                .filter(|core| !core.is_subset(free))
                .flatten()
                .copied(),
        );
        let mut selected = CpuSet::new();
        while selected.len() < count {
            let mut cores = take_best(&mut nodes, |cores| {
                let is_far = cores.iter().all(|core| core.is_disjoint(&near));
                let missing = count - selected.len();
                let (found, size) = fit(cores.iter().map(CpuSet::len).sum(), missing);
                let idle = cores.iter().flat_map(|core| core.difference(&busy)).count();
                (is_far, found, idle < missing, size)
            })?;
            while let missing @ 1.. = count - selected.len()
                && let Some(core) = take_best(&mut cores, |core| {
                    (core.is_subset(&busy), fit(core.len(), missing))
                })
            {
                selected.extend(core.into_iter().take(missing));
            }
        }
        Some(selected)
    }
}

/// Orders the smallest size that is enough first, and otherwise the largest.
fn fit(size: usize, missing: usize) -> (Reverse<usize>, usize) {
    (Reverse(size.min(missing)), size)
}

fn take_best<T, K: Ord>(items: &mut Vec<T>, key: impl Fn(&T) -> K) -> Option<T> {
    let best = (0..items.len()).min_by_key(|index| key(&items[*index]))?;
    Some(items.remove(best))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cpu_set::{format, parse};

    #[test]
    fn selection_is_compact_and_near_the_gpus() {
        // Two NUMA nodes of four cores. The second thread of core N is CPU N + 8.
        let cores = |first: u16| {
            (first..first + 4)
                .map(|core| [core, core + 8].into())
                .collect()
        };
        let topology = Topology {
            numa_nodes: vec![cores(0), cores(4)],
            near_gpus: [("1".into(), parse("4-7,12-15").unwrap())].into(),
        };
        for (free, count, gpu, expected) in [
            ("0-15", 4, "", "0-1,8-9"),
            ("1-15", 2, "", "1,9"),
            ("1-15", 1, "", "1"),
            ("4-15", 1, "", "4"),
            ("8-15", 1, "", "8"),
            ("1-15", 3, "", "1-2,9"),
            ("1-15", 8, "", "4-7,12-15"),
            ("0-4,8-12", 2, "", "4,12"),
            ("1-15", 10, "", "1,4-7,9,12-15"),
            ("0-15", 2, "1", "4,12"),
            ("0-4,8-12", 4, "1", "0,4,8,12"),
            ("0-2", 4, "", ""),
        ] {
            let selected = topology.select(&parse(free).unwrap(), count, &[gpu.into()]);
            assert_eq!(
                format(&selected.unwrap_or_default()),
                expected,
                "{count} of {free}"
            );
        }
    }
}
