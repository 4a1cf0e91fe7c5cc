//! Volumes: directories on the nodes that jobs can mount by name.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::nodes::DiskSpace;
use crate::projects::AccessList;

/// A volume.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Volume {
    /// Volume name.
    pub name: String,
    /// Absolute path of the directory on the nodes. `$USER`, `$UID` and `$PROJECT` are replaced by
    /// those of the job. Only visible to administrators.
    pub host_path: Option<String>,
    /// Who may mount the volume. Only visible to administrators.
    pub access: Option<AccessList>,
    /// Absolute mount path in the container.
    pub mount_path: String,
    /// True if jobs may write to the volume.
    pub writable: bool,
    /// The node whose files inputs, outputs and `cp` use, if nodes have different ones.
    pub node: Option<String>,
    /// True if all nodes are taken to see the same files, whatever the cluster finds.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub assume_shared: bool,
    /// True if nodes create the directory of each user.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub create_dirs: bool,
    /// True if a large input with the same size and time counts as unchanged.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub trust_times: bool,
    /// Whether its nodes see the same files. Absent if that is not known.
    pub shared: Option<bool>,
    /// The number of nodes that have its directory. Absent until a node has looked for it.
    pub node_count: Option<u64>,
    /// The first 100 of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<String>,
    /// For administrators: the first 100 nodes that lack it, each as `NODE: REASON`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<String>,
    /// Its file system, on the one of `nodes` that has the least available. With variables in its
    /// path, that of the directory above them. Absent until a node has measured it.
    pub disk: Option<DiskSpace>,
}

/// Response of `GET /volumes`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct VolumeList {
    /// Volumes, ordered by name.
    pub items: Vec<Volume>,
}

/// Request body of `PUT /volumes/{name}`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct VolumeRequest {
    /// Absolute path of the directory on the nodes. `$USER`, `$UID` and `$PROJECT` are replaced by
    /// those of the job.
    pub host_path: String,
    /// Absolute mount path in the container.
    pub mount_path: String,
    /// Allow jobs to write to the volume.
    #[serde(default)]
    pub writable: bool,
    /// Who may mount the volume. Default: all users.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<AccessList>,
    /// The node whose files inputs, outputs and `cp` use, if nodes have different ones.
    /// Empty: none. Default: unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// True if all nodes are taken to see the same files, whatever the cluster finds.
    /// Default: unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assume_shared: Option<bool>,
    /// True if nodes create the directory of each user.
    /// Default: unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub create_dirs: Option<bool>,
    /// True if a large input with the same size and time counts as unchanged.
    /// Default: unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trust_times: Option<bool>,
}

/// Query parameters of `POST /volumes/{name}/rescan`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct RescanQuery {
    /// The file systems at and below this path were unmounted on purpose.
    pub unmounted: Option<String>,
    /// The node on which they were unmounted. Default: all.
    pub node: Option<String>,
}
