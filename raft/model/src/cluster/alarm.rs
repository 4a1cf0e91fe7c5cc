//! Alarms: conditions of the cluster that need an administrator, as in etcd.

use alloc::string::String;
use serde::{Deserialize, Serialize};

use crate::unit::Timestamp;

/// The name of the alarm that is raised while the program of the scheduling policy fails.
pub const SCHEDULER_PLUGIN: &str = "scheduler_plugin";
/// The name of the alarm that is raised while a connected node fails to renew its certificate,
/// or delays a rotation of the CA.
pub const CERTIFICATE_RENEWAL: &str = "certificate_renewal";
/// The name of the alarm that is raised when a scheduled backup fails, until one succeeds.
pub const BACKUP: &str = "backup";
/// The name of the alarm that is raised while the clock of a node differs from the leader's.
pub const NODE_CLOCK: &str = "node_clock";
/// The name of the alarm that is raised while a node does not work as it is configured.
pub const NODE_DEGRADED: &str = "node_degraded";
/// The name of the alarm that is raised for a while after a copy of a node was refused.
pub const NODE_DUPLICATE: &str = "node_duplicate";

/// An active alarm. Heads raise and clear it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Alarm {
    /// The unique name.
    pub name: String,
    /// When it was raised.
    pub since: Timestamp,
    /// What is wrong, for administrators.
    pub message: String,
}
