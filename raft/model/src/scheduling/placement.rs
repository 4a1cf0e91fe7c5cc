//! What a job requires and prefers of its nodes, besides resources.

use alloc::string::String;
use alloc::vec::Vec;
pub use primitives::Strategy;
use serde::{Deserialize, Serialize};

use crate::nodes::label::{LabelSelector, Labels};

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
}

impl PlacementSpec {
    /// The placement of a job without options.
    pub(crate) const DEFAULT: &PlacementSpec = &PlacementSpec {
        required: Vec::new(),
        preferred: Vec::new(),
        exclusive: false,
        strategy: None,
        nodes: None,
    };

    /// The first required selector that a node with these labels does not match.
    pub fn missing_label(&self, labels: &Labels) -> Option<&LabelSelector> {
        let mut required = self.required.iter();
        required.find(|selector| !selector.matches(labels))
    }

    pub(crate) fn texts(&self) -> impl Iterator<Item = &String> {
        let selectors = self.required.iter().chain(&self.preferred);
        selectors.flat_map(LabelSelector::texts)
    }
}
