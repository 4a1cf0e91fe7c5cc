//! The size of a cluster, from which both its nodes and its workloads are generated.

/// A cluster of equal nodes.
#[derive(Clone, Copy, Debug)]
pub struct Shape {
    /// Number of nodes.
    pub nodes: u32,
    /// The CPUs of each, in thousandths.
    pub millicpus: u64,
    /// The memory of each.
    pub memory_bytes: u64,
}
