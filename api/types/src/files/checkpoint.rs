//! The checkpoints that the attempts of a job have left.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The checkpoints of a job or of one task.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Checkpoints {
    /// The job whose checkpoints it has taken over.
    pub resumes: Option<u64>,
    /// The number of tasks that have one.
    pub tasks: u64,
    /// The size of all.
    pub size_bytes: u64,
    /// Except for a whole array: the newest one, and the last clean one if that is another.
    pub items: Vec<Checkpoint>,
    /// Set if the work of a task's last attempt is in none of them: why, for users.
    pub loss: Option<String>,
    /// Until when a rerun can resume from them. Absent while the job has not finished.
    pub expires_at: Option<String>,
}

/// What one attempt has left.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Checkpoint {
    /// That attempt, such as `42_0#2`.
    pub attempt: String,
    /// How its writer has ended: `clean`, `failed` or `killed`.
    pub state: String,
    /// Its size.
    pub size_bytes: u64,
    /// Its tar archive, as `VOLUME/PATH`. Absent if it is on the heads.
    pub file: Option<String>,
}
