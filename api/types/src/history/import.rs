//! Import of finished jobs from another scheduler, and what `goctl admin import` shares with the
//! API of the original GO-Docker.

pub use primitives::limits::IMPORT_BATCH_MAX;
pub use primitives::limits::IMPORTED_JOB_ID_MAX;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::jobs::JobState;
use crate::jobs::request::JobRequest;
use crate::projects::Quota;

/// The annotation with the description of a job of the original.
pub const DESCRIPTION: &str = "godocker/description";
/// The annotation with its image, as it was submitted.
pub const IMAGE: &str = "godocker/image";
/// Bytes in a unit of the original's `ram`.
pub const GIB: f64 = (1_u64 << 30) as f64;
/// Seconds per hour.
const HOUR: f64 = 3_600.0;

/// Request body of `POST /jobs:import`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ImportRequest {
    /// Highest ID that the other scheduler has issued. New jobs get higher IDs.
    pub last_id: u64,
    /// Only report what would happen.
    #[serde(default)]
    pub dry_run: bool,
    /// Finished jobs, at most 1,000.
    pub jobs: Vec<ImportedJob>,
}

/// A finished job of another scheduler.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ImportedJob {
    /// Its ID in the other scheduler, from 1 to `last_id`.
    pub id: u64,
    /// User who submitted it. The account need not exist.
    pub owner: String,
    /// What was submitted: no array, and no dependency.
    pub spec: JobRequest,
    /// Final state.
    pub state: JobState,
    /// Time of submission.
    pub submitted_at: String,
    /// Start time. Absent if the job did not run.
    pub started_at: Option<String>,
    /// End time.
    pub finished_at: String,
    /// Exit code.
    pub exit_code: Option<u8>,
    /// Name of the node that ran it.
    #[serde(default)]
    pub node: String,
    /// Details of how it finished.
    #[serde(default)]
    pub message: String,
}

/// Response of `POST /jobs:import`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ImportResponse {
    /// Results, in the order of the request.
    pub items: Vec<ImportItem>,
}

/// Result of the import of one job.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct ImportItem {
    /// What happened to the job.
    pub result: ImportResult,
    /// Its ID in this cluster: the same, unless the cluster had issued that. Absent if `invalid`.
    pub id: Option<u64>,
    /// The reason for `invalid`.
    pub message: Option<String>,
}

/// What happened to a job in an import.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ImportResult {
    /// It was added to the history.
    Added,
    /// It had been imported before.
    Exists,
    /// It was left out.
    Invalid,
}

/// The limits of a user or project in the original GO-Docker. 0: none. It summed the requested
/// cores, GiB and runtimes of all jobs in the usage window. Here they limit the cores and GiB of
/// running jobs, and the core-seconds in the window.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct OriginalQuota {
    /// CPU cores.
    pub quota_cpu: Option<f64>,
    /// Memory in GiB.
    pub quota_ram: Option<f64>,
    /// Time in seconds.
    pub quota_time: Option<f64>,
}

impl OriginalQuota {
    /// The corresponding limits of a quota.
    pub fn of(quota: &Quota) -> OriginalQuota {
        OriginalQuota {
            quota_cpu: Some(quota.cpu.unwrap_or(0.0)),
            quota_ram: Some(quota.memory_bytes.unwrap_or(0) as f64 / GIB),
            quota_time: Some((quota.core_hours.unwrap_or(0.0) * HOUR).round()),
        }
    }

    /// Changes the limits of a quota that are set and differ from [`OriginalQuota::of`] it.
    #[allow(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the cast saturates"
    )]
    pub fn applied_to(self, mut quota: Quota) -> Quota {
        let current = OriginalQuota::of(&quota);
        let changed = |new: Option<f64>, current| {
            let new = new.filter(|_| new != current)?;
            Some(Some(new).filter(|limit| *limit > 0.0))
        };
        if let Some(cores) = changed(self.quota_cpu, current.quota_cpu) {
            quota.cpu = cores;
        }
        if let Some(gib) = changed(self.quota_ram, current.quota_ram) {
            quota.memory_bytes = gib.map(|gib| (gib * GIB) as u64);
        }
        if let Some(seconds) = changed(self.quota_time, current.quota_time) {
            quota.core_hours = seconds.map(|seconds| seconds / HOUR);
        }
        quota
    }
}
