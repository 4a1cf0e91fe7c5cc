//! The container images that nodes have.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An image that jobs may use.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct NodeImage {
    /// The name for job requests.
    pub name: String,
    /// The largest size that a node reports. Absent if no node has the image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size_bytes: Option<u64>,
    /// The number of responding nodes that have it.
    pub nodes: u32,
    /// True for the image of jobs that name none.
    pub default: bool,
    /// True if a user has stored it on the heads. It then has its size there, and counts no nodes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stored: bool,
}

/// Response of `GET /images`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct NodeImageList {
    /// The images, ordered by name.
    pub items: Vec<NodeImage>,
    /// The number of nodes that have a container engine.
    pub nodes: u32,
    /// The number of those that were asked and have responded.
    pub responding_nodes: u32,
}
