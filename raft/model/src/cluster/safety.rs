//! The settings that keep users apart, and that no other part of the policy has.

use alloc::collections::BTreeSet;
use alloc::string::String;

use serde::{Deserialize, Serialize};

/// The default is that of an upgraded cluster. A new one gets [`SafetyPolicy::initial`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SafetyPolicy {
    /// True if a local account gets a user ID that others have only on request.
    pub needs_user_ids: bool,
    /// True if the API of the original GO-Docker names no volumes and labels without a login.
    pub hides_config: bool,
    /// True if users may run the steps without an image of another user's analysis.
    pub allows_analyses_without_image: bool,
    /// The checks of the health report whose advice an administrator has declined.
    pub confirmed: BTreeSet<String>,
}

impl SafetyPolicy {
    /// That of a new cluster.
    pub fn initial() -> SafetyPolicy {
        SafetyPolicy {
            needs_user_ids: true,
            hides_config: true,
            ..SafetyPolicy::default()
        }
    }
}
