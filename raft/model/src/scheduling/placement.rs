//! What a job requires and prefers of its nodes, besides resources.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
pub use primitives::Strategy;
use serde::{Deserialize, Serialize};

use crate::Bytes;
use crate::nodes::label::{LabelSelector, Labels};
use crate::nodes::named::NamedResources;

/// See [`crate::jobs::spec::JobSpec::placement`].
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct PlacementSpec {
    /// A node must match all of these.
    pub required: Vec<LabelSelector>,
    /// Of the nodes that have room, those that match the most of these are used first.
    pub preferred: Vec<LabelSelector>,
    /// Each task gets all CPUs and memory of its node, and is charged for them. The resources of
    /// the job are then the minimum size of the node.
    pub exclusive: bool,
    /// `None`: the strategy of the cluster.
    pub strategy: Option<Strategy>,
    /// Makes the job a gang: an array with the indices `0..nodes`, whose tasks start together on
    /// different nodes. They are also requeued together, and cancelled when one does not succeed.
    pub nodes: Option<u32>,
    /// The names of the nodes that it may use; empty: all.
    #[serde(default, with = "versioned::Since::<2>")]
    pub only_nodes: BTreeSet<String>,
    /// The names of nodes that it must not use.
    #[serde(default, with = "versioned::Since::<2>")]
    pub excluded_nodes: BTreeSet<String>,
    /// What each task takes of the [`crate::nodes::named`] resources of its node.
    #[serde(default, with = "versioned::Since::<2>")]
    pub resources: NamedResources,
    /// The least memory of each of its GPUs.
    #[serde(default, with = "versioned::Since::<2>")]
    pub gpu_memory: Bytes,
    /// Only the first task of the gang runs the program, and the others wait for its steps. The job
    /// ends with that task.
    #[serde(default, with = "versioned::Since::<2>")]
    pub first_node_only: bool,
    /// The names of the nodes that have reported that they cannot get its image.
    #[serde(default, with = "versioned::Since::<3>")]
    pub nodes_without_image: BTreeSet<String>,
    /// The memory that it takes of a GPU, which it shares with other such jobs; 0: none.
    #[serde(default, with = "versioned::Since::<3>")]
    pub gpu_share: Bytes,
}

impl PlacementSpec {
    /// The placement of a job without options.
    pub(crate) const DEFAULT: &PlacementSpec = &PlacementSpec {
        required: Vec::new(),
        preferred: Vec::new(),
        exclusive: false,
        strategy: None,
        nodes: None,
        only_nodes: BTreeSet::new(),
        excluded_nodes: BTreeSet::new(),
        resources: NamedResources::new(),
        gpu_memory: Bytes(0),
        gpu_share: Bytes(0),
        first_node_only: false,
        nodes_without_image: BTreeSet::new(),
    };

    /// True if it tells nodes apart by their names.
    pub fn names_nodes(&self) -> bool {
        !self.only_nodes.is_empty()
            || !self.excluded_nodes.is_empty()
            || !self.nodes_without_image.is_empty()
    }

    /// True if its lists allow the node with this name.
    pub fn allows_node(&self, name: &str) -> bool {
        (self.only_nodes.is_empty() || self.only_nodes.contains(name))
            && !self.excluded_nodes.contains(name)
            && !self.nodes_without_image.contains(name)
    }

    /// The first required selector that a node with these labels does not match.
    pub fn missing_label(&self, labels: &Labels) -> Option<&LabelSelector> {
        let mut required = self.required.iter();
        required.find(|selector| !selector.matches(labels))
    }

    pub(crate) fn texts(&self) -> impl Iterator<Item = &String> {
        let selectors = self.required.iter().chain(&self.preferred);
        selectors
            .flat_map(LabelSelector::texts)
            .chain(&self.only_nodes)
            .chain(&self.excluded_nodes)
            .chain(&self.nodes_without_image)
            .chain(self.resources.keys())
    }
}
