//! The exceptions from the settings that keep users apart.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The exceptions from the settings that keep users apart. A new cluster has none.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SafetyPolicy {
    /// True if a local account can get no user ID, or that of another, without `shared_uid`.
    pub allow_shared_uids: bool,
    /// True if `/api/1.0/config`, which needs no login, names volumes and labels.
    pub publish_config: bool,
    /// True if users may run the steps without an image of another user's analysis. Such steps can
    /// read all files of that user on the node.
    pub allow_analyses_without_image: bool,
    /// The unsafe settings that `GET /health` no longer names, by their `check`.
    pub confirmed: Vec<String>,
}
