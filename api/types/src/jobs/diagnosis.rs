//! What a failure coincides with.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Response of `GET /jobs/{id}/diagnosis`. It is empty unless a task has failed.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Diagnosis {
    /// The last similar job that succeeded, of those that the caller may see.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_success: Option<u64>,
    /// What may explain the failure, the most likely first. These are correlations, not proofs.
    pub suspects: Vec<Clue>,
    /// Other differences from `last_success`, which chance or other successes explain.
    pub differences: Vec<Clue>,
}

/// A difference between failures and successes.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
pub struct Clue {
    /// What differs, for example `image_digest`, `script`, `files`, `environment`, `variable`,
    /// `memory`, `node` or `column`. More may be added.
    pub code: String,
    /// The same for people, with the values.
    pub message: String,
}
