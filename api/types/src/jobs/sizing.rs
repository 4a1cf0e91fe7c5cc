//! Automatic memory and time.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The last choice of the cluster for a job.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
pub struct Sizing {
    /// The memory with which a task starts. Absent if it is not automatic.
    pub memory_bytes: Option<u64>,
    /// The most that a task can get.
    pub memory_max_bytes: Option<u64>,
    /// True if a task whose memory cannot grow in place ends as `out_of_memory`, because the
    /// request had `requeue: false`. Otherwise it runs again with more.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_rerun: bool,
    /// The estimated runtime. Absent if there is none.
    pub runtime_seconds: Option<u64>,
    /// What the choice follows from. Absent if no similar task had ended.
    pub basis: Option<SizingBasis>,
}

/// The tasks that a choice follows from.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
pub struct SizingBasis {
    /// The last similar job. Absent if they are tasks of the same array.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<u64>,
    /// Their number.
    pub tasks: u64,
    /// Their highest peak of memory.
    pub memory_peak_bytes: u64,
    /// Their longest runtime.
    pub longest_seconds: u64,
}
