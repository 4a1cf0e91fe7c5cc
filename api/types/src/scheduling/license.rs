//! Licenses: resources that the cluster counts, and that belong to no node.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The licenses of one name.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct License {
    /// Name with which jobs request it.
    pub name: String,
    /// Number that jobs may use at once.
    pub total: u32,
    /// Number that jobs use. Can exceed `total` after that was lowered.
    pub used: u64,
}

/// Response of `GET /licenses`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct LicenseList {
    /// The licenses of the policy, ordered by name.
    pub items: Vec<License>,
}
