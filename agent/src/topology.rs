//! Reads the topology of the CPUs that `runtime.cpuset` gives to jobs.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use agent_core::cpu_set::{self, CpuSet};
use agent_core::topology::Topology;
use model::nodes::NodeInfo;

use crate::gpus;

/// True for the values of `runtime.cpuset`.
pub(crate) fn is_valid(setting: &str) -> bool {
    matches!(setting, "auto" | "none") || cpu_set::parse(setting).is_some()
}

/// The topology; `None` if jobs get no CPUs of their own, as on a node that offers more CPUs than
/// it has.
pub(crate) async fn read(setting: &str, info: &NodeInfo) -> Option<Topology> {
    let cpus = if setting == "auto" {
        let status = fs::read_to_string("/proc/self/status").ok()?;
        cpu_set::parse(
            status
                .lines()
                .find_map(|line| line.strip_prefix("Cpus_allowed_list:"))?,
        )?
    } else {
        cpu_set::parse(setting)?
    };
    let sysfs = Path::new("/sys/devices/system");
    let cpus = &cpus & &read_list(&sysfs.join("cpu/online"))?;
    if info.capacity?.cpu.0 > cpus.len() as u64 * 1_000 {
        tracing::info!("jobs share all CPUs, because the node offers more than it has");
        return None;
    }
    let near_gpus = if info.gpus.is_empty() {
        BTreeMap::new()
    } else {
        near_gpus().await
    };
    Some(Topology {
        numa_nodes: numa_nodes(sysfs, &cpus),
        near_gpus,
    })
}

async fn near_gpus() -> BTreeMap<String, CpuSet> {
    let near = |(id, bus): (String, String)| {
        // nvidia-smi prints the PCI domain with eight digits, the kernel with four.
        let device = bus.strip_prefix("0000")?.to_ascii_lowercase();
        Some((
            id,
            read_list(
                &Path::new("/sys/bus/pci/devices")
                    .join(device)
                    .join("local_cpulist"),
            )?,
        ))
    };
    gpus::property("pci.bus_id", None)
        .await
        .into_iter()
        .filter_map(near)
        .collect()
}

fn numa_nodes(sysfs: &Path, cpus: &CpuSet) -> Vec<Vec<CpuSet>> {
    let entries = fs::read_dir(sysfs.join("node"))
        .into_iter()
        .flatten()
        .flatten();
    let lists = Vec::from_iter(entries.filter_map(|node| read_list(&node.path().join("cpulist"))));
    let mut nodes: BTreeMap<_, BTreeSet<CpuSet>> = BTreeMap::new();
    for cpu in cpus {
        let threads = read_list(&sysfs.join(format!("cpu/cpu{cpu}/topology/thread_siblings_list")));
        let node = lists.iter().find(|list| list.contains(cpu));
        nodes
            .entry(node)
            .or_default()
            .insert(threads.map_or([*cpu].into(), |threads| &threads & cpus));
    }
    nodes.into_values().map(Vec::from_iter).collect()
}

fn read_list(file: &Path) -> Option<CpuSet> {
    cpu_set::parse(&fs::read_to_string(file).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cores_are_grouped_by_numa_node_and_limited_to_the_cpuset() {
        let sysfs = tempfile::tempdir().unwrap();
        let write = |path: String, text: &str| {
            let path = sysfs.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };
        for (cpu, list) in ["0,2\n", "1,3\n", "0,2\n", "1,3\n"].iter().enumerate() {
            write(format!("cpu/cpu{cpu}/topology/thread_siblings_list"), list);
            write(format!("node/node{}/cpulist", cpu % 2), list);
        }
        write("node/node2/cpulist".into(), "\n");
        assert_eq!(
            numa_nodes(sysfs.path(), &[1, 2, 3].into()),
            [[CpuSet::from([2])], [CpuSet::from([1, 3])]]
        );
    }
}
