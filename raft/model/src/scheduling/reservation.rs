//! Advance reservations: nodes that only some users or projects may use for a time.

use alloc::collections::BTreeSet;
use alloc::string::String;
use serde::{Deserialize, Serialize};

use crate::id::NodeId;
use crate::projects::AccessList;
use crate::unit::Timestamp;
use crate::users::UserName;

/// A reservation of whole nodes. No other job starts on them unless it ends before. Attempts that
/// run when the reservation is created are not stopped.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Reservation {
    /// The unique name.
    pub name: String,
    /// The description.
    pub description: String,
    /// When it begins.
    pub starts_at: Timestamp,
    /// When it ends. It is removed soon after.
    pub ends_at: Timestamp,
    /// The nodes; `None`: all, including those that join later.
    pub nodes: Option<BTreeSet<NodeId>>,
    /// Whose jobs may use the nodes. A maintenance window is a reservation for nobody.
    pub access: AccessList,
}

impl Reservation {
    /// True if the node is one of the reservation.
    pub fn covers(&self, node: NodeId) -> bool {
        let nodes = self.nodes.as_ref();
        nodes.is_none_or(|nodes| nodes.contains(&node))
    }

    /// True if a job of this user and project may not run on its nodes from `start` until `end`.
    pub fn excludes(
        &self,
        (owner, project): (&UserName, &str),
        start: Timestamp,
        end: Timestamp,
    ) -> bool {
        start < self.ends_at && self.starts_at < end && !self.access.allows(owner, project)
    }
}
