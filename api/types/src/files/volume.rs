//! Volumes: directories on the nodes that jobs can mount by name.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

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
}
