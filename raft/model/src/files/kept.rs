//! Kept jobs: copies of results and logs that outlive their nodes and the history (ADR 60).

pub mod index;

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::lineage::Relatives;
use super::published::{Amount, KeepOn};
pub use super::record::WHOLE_DIRECTORY;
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
    /// What is wrong with its copy. Until that is replaced, nodes keep the files of the job.
    #[serde(default, with = "versioned::Since::<4>")]
    pub damage: Option<Damage>,
    /// What its owner has removed from the nodes, which therefore cannot answer for the copy.
    #[serde(default, with = "versioned::Since::<4>")]
    pub trimmed: Trimmed,
    /// True if its owner has given up its uploaded files, its environment and its images.
    #[serde(default, with = "versioned::Since::<4>")]
    pub has_released_inputs: bool,
    /// The user to whom an administrator has given its results.
    #[serde(default, with = "versioned::Since::<5>")]
    pub keeper: Option<UserName>,
}

/// See [`KeptJob::damage`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Damage {
    /// What cannot be read, or why the last repair has failed.
    pub reason: String,
    /// Whether a repair can succeed.
    pub outlook: Outlook,
}

/// See [`Damage::outlook`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Outlook {
    /// The leader tries it, and again after a failure.
    Repairing,
    /// The nodes lack a part too. The leader tries again only on request.
    Lost,
    /// The same, and some files on the nodes are not those that were kept.
    NodesDiffer,
}

/// Why a kept job needs an administrator.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Trouble {
    /// It cannot be copied now.
    Blocked,
    /// Its copy waits for a repair.
    Damaged,
    /// A part of its copy cannot be repaired.
    Lost,
}

/// See [`KeptJob::trimmed`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Trimmed {
    /// Kept files.
    pub files: bool,
    /// Logs.
    pub logs: bool,
}

/// What to keep of a job, besides its logs.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct KeepRequest {
    /// The name of the job, for lists.
    pub name: String,
    /// The paths in its working directory that its copy is to have.
    pub paths: Vec<String>,
    /// Its files, its sheet and its environment, which then do not expire.
    pub uploads: Vec<Digest>,
    /// The further paths that its tasks keep on a volume.
    #[serde(default, with = "versioned::Since::<4>")]
    pub on_volume: Option<KeepOn>,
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
    /// What is needed to make it again without its index.
    #[serde(default, with = "versioned::Since::<4>")]
    pub recipe: Option<Recipe>,
    /// What the tasks have kept on a volume, beside this copy.
    #[serde(default, with = "versioned::Since::<4>")]
    pub published: Amount,
}

/// See [`CopySummary::recipe`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Recipe {
    /// The paths that were requested.
    pub paths: Vec<String>,
    /// The digest of the names and bytes of its files, and of its links.
    pub content: Digest,
    /// True if it also has the targets of links, outside these paths.
    pub has_targets: bool,
}

impl KeepRequest {
    /// Its paths, with those on a volume, in their order.
    pub fn all_paths(&self) -> Vec<String> {
        let mut all = self.paths.clone();
        all.extend(self.on_volume.iter().flat_map(|on| on.paths.clone()));
        all.sort_unstable();
        all
    }
}

impl Damage {
    /// Damage that has just been found.
    pub fn new(reason: String) -> Damage {
        Damage {
            reason,
            outlook: Outlook::Repairing,
        }
    }
}

impl KeptJob {
    /// The user who bears its quota, and who may share and delete it.
    pub fn holder(&self) -> &UserName {
        self.keeper.as_ref().unwrap_or(&self.owner)
    }

    /// What it counts against the quota.
    pub fn size(&self) -> Bytes {
        self.copy
            .as_ref()
            .map_or(Bytes(0), |copy| copy.summary.size)
    }

    /// True while the directories on the nodes may have something that its copy lacks.
    pub fn awaits_copy(&self) -> bool {
        !matches!(self.status, KeepStatus::Done | KeepStatus::Removed)
    }

    /// Whether its copy can be repaired; `None` unless it is damaged.
    pub fn outlook(&self) -> Option<Outlook> {
        self.damage.as_ref().map(|damage| damage.outlook)
    }

    /// True if its copy is damaged, and a repair has failed for good.
    pub fn is_lost(&self) -> bool {
        matches!(self.outlook(), Some(Outlook::Lost | Outlook::NodesDiffer))
    }

    /// The worst that is wrong with it.
    pub fn trouble(&self) -> Option<Trouble> {
        match (self.outlook(), &self.status) {
            (Some(Outlook::Repairing), _) => Some(Trouble::Damaged),
            (Some(Outlook::Lost | Outlook::NodesDiffer), _) => Some(Trouble::Lost),
            (
                None,
                KeepStatus::AwaitsNodes(_) | KeepStatus::OverQuota(_) | KeepStatus::Failed(_),
            ) => Some(Trouble::Blocked),
            (None, _) => None,
        }
    }

    /// The recipe of its copy.
    pub fn recipe(&self) -> Option<&Recipe> {
        self.copy.as_ref()?.summary.recipe.as_ref()
    }

    /// True if its copy was made for only some of the wanted paths.
    pub fn lacks_paths(&self) -> bool {
        let wanted = &self.request.paths;
        self.recipe()
            .is_some_and(|copied| wanted.iter().any(|path| !copied.paths.contains(path)))
    }

    /// True if its owner may have removed kept files from the nodes. Version 3 has allowed that for
    /// a whole working directory, and not recorded it.
    pub fn may_be_trimmed(&self) -> bool {
        let is_whole = self
            .request
            .paths
            .iter()
            .any(|path| path == WHOLE_DIRECTORY);
        self.trimmed.files || is_whole && self.copy.is_some() && self.recipe().is_none()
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

    /// The job in a [`CopyLocation::batch_id`].
    pub(crate) fn job_of_batch(id: Digest) -> JobId {
        let (numbers, _) = id.0.as_chunks();
        JobId(u64::from_be_bytes(numbers[1]))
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
