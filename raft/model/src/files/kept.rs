//! Kept jobs: copies of results and logs that outlive their nodes and the history (ADR 60).

pub mod index;

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::lineage::Relatives;
use super::upload::{Blob, Digest};
use crate::id::{JobId, LogIndex, NodeId};
use crate::unit::{Bytes, Timestamp};
use crate::users::UserName;

/// The size of the kept results of each user, unless the policy names another.
pub const DEFAULT_QUOTA: Bytes = Bytes::mebi(50 << 10);
/// Kept jobs of one user.
pub const KEPT_JOBS_PER_USER_MAX: usize = 20_000;
/// Kept paths of one job.
pub const KEPT_PATHS_MAX: usize = 32;
/// Bytes of these paths together.
pub const KEPT_PATH_BYTES_MAX: usize = 2 << 10;
/// The path that stands for the whole working directory.
pub const WHOLE_DIRECTORY: &str = ".";

/// A job that its owner wants to keep.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct KeptJob {
    /// The owner of the job.
    pub owner: UserName,
    /// What is wanted.
    pub request: KeepRequest,
    /// What is left to do.
    pub status: KeepStatus,
    /// The last finished copy. It stays until another one is finished.
    pub copy: Option<KeptCopy>,
    /// The copy that is being written.
    pub draft: Option<CopyLocation>,
    /// The copies that are still to be deleted from the bucket.
    pub discarded: Vec<LogIndex>,
    /// Its relatives, once the state has dropped those of other jobs of its age.
    pub relatives: Option<Relatives>,
}

/// What to keep of a job, besides its logs.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct KeepRequest {
    /// The name of the job, for lists.
    pub name: String,
    /// Paths in its working directory.
    pub paths: Vec<String>,
    /// Its files, its sheet and its environment, which then do not expire.
    pub uploads: Vec<Digest>,
}

/// See [`KeptJob::status`]. Until it is done, nodes do not remove the directories of the job.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum KeepStatus {
    /// It is copied once it has finished.
    #[default]
    Pending,
    /// The copy has all that exists.
    Done,
    /// The copy lacks the tasks of these nodes, which have not responded.
    AwaitsNodes(Vec<NodeId>),
    /// It needs more than this, which was left of the quota.
    OverQuota(Bytes),
    /// The last try has failed, for this reason.
    Failed(String),
    /// The record remains only for [`KeptJob::discarded`].
    Removed,
}

/// Where the blobs of a copy are.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct CopyLocation {
    /// The entry that has begun it.
    pub id: LogIndex,
    /// True if they are in the bucket of the site, and not on the heads.
    pub is_in_bucket: bool,
    /// The number of the uploads that list them on the heads.
    pub batches: u32,
}

/// A finished copy.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct KeptCopy {
    /// Where it is.
    pub location: CopyLocation,
    /// When it was finished.
    pub at: Timestamp,
    /// What it has.
    pub summary: CopySummary,
}

/// What the leader reports about a copy.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct CopySummary {
    /// The parts of its manifest, which names all other blobs.
    pub manifest: Vec<Blob>,
    /// What it counts against the quota.
    pub size: Bytes,
    /// The number of its files, without logs.
    pub files: u64,
    /// The paths at which no task has written a file.
    pub empty_paths: Vec<String>,
    /// What it lacks, for its owner.
    pub gap: Option<String>,
}

impl KeptJob {
    /// What it counts against the quota.
    pub fn size(&self) -> Bytes {
        self.copy
            .as_ref()
            .map_or(Bytes(0), |copy| copy.summary.size)
    }

    /// True while the directories on the nodes may have something that its copy lacks.
    pub fn needs_nodes(&self) -> bool {
        !matches!(self.status, KeepStatus::Done | KeepStatus::Removed)
    }
}

impl CopyLocation {
    /// The id of the upload with a batch of its blobs. No content has such a digest.
    pub fn batch_id(&self, job: JobId, batch: u32) -> Digest {
        let mut id = [0; 32];
        id.copy_from_slice(
            [0, job.0, self.id.0, batch.into()]
                .map(u64::to_be_bytes)
                .as_flattened(),
        );
        Digest(id)
    }
}

/// A path as its user has typed it, without `./` and a final slash.
pub fn plain_path(path: &str) -> String {
    let path = path.trim_end_matches('/');
    path.trim_start_matches("./").into()
}

/// Why these paths cannot be kept.
pub fn paths_error(paths: &[String]) -> Option<String> {
    if paths.len() > KEPT_PATHS_MAX
        || paths.iter().map(String::len).sum::<usize>() > KEPT_PATH_BYTES_MAX
    {
        return Some(format!(
            "at most {KEPT_PATHS_MAX} paths with {KEPT_PATH_BYTES_MAX} bytes"
        ));
    }
    let is_name = |name: &str| {
        !matches!(name, "" | "." | "..")
            && !name.contains(['*', '?', '\\'])
            && !name.contains(char::is_control)
    };
    let invalid = paths
        .iter()
        .find(|path| *path != WHOLE_DIRECTORY && !path.split('/').all(is_name))?;
    Some(format!(
        "`{invalid:.80}` is no path in the working directory, or has wildcards"
    ))
}
