//! The settings and findings of a volume that concern its nodes.

use alloc::string::String;

use serde::{Deserialize, Serialize};

/// What a volume says about its nodes.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct VolumeNodes {
    /// The name of the node whose files inputs, outputs and `cp` use.
    pub home: Option<String>,
    /// An administrator has stated that all nodes see the same files.
    pub is_assumed_shared: bool,
    /// Nodes create the directory of each user.
    pub creates_dirs: bool,
    /// What the cluster has found out. Commands cannot set it.
    pub sharing: Sharing,
    /// True while a probe file could tell more.
    pub needs_probe: bool,
    /// An administrator has stated that a file with the same size and time has the same content.
    #[serde(default, with = "versioned::Since::<5>")]
    pub trusts_times: bool,
}

/// Whether nodes see the same files.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub enum Sharing {
    /// They do, or there is only one.
    #[default]
    Same,
    /// They have not been compared.
    Unknown,
    /// They do not.
    Different,
}
