//! Alarms: conditions of the cluster that need an administrator, as in etcd.

use alloc::string::String;
use serde::{Deserialize, Serialize};

use crate::unit::Timestamp;

/// The name of the alarm that is raised while the program of the scheduling policy fails.
pub const SCHEDULER_PLUGIN: &str = "scheduler_plugin";

/// An active alarm. The leader raises and clears it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Alarm {
    /// The unique name.
    pub name: String,
    /// When it was raised.
    pub since: Timestamp,
    /// What is wrong, for administrators.
    pub message: String,
}
