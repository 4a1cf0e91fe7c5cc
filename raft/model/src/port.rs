//! Published ports of containers.

use serde::{Deserialize, Serialize};

/// A TCP port of a container and the port of the node that forwards to it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct PortBinding {
    /// The container port.
    pub container: u16,
    /// The node port.
    pub host: u16,
}
