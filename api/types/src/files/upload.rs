//! Uploads: files, long lists of entries and environments that the heads store for jobs.

use std::collections::BTreeMap;

use primitives::Network;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Begins the ID of an upload, and the digest of a part.
pub const DIGEST_PREFIX: &str = "sha256:";

/// Request body of `POST /uploads`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UploadRequest {
    /// What is uploaded, for lists.
    #[serde(default)]
    pub name: String,
    /// `files` or `entries`. Default: `files`.
    #[serde(default)]
    pub kind: UploadKind,
    /// The content, cut into 1 to 32,768 parts.
    pub parts: Vec<UploadPart>,
}

/// What an upload contains.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum UploadKind {
    /// An uncompressed tar archive of files, directories and symbolic links, in parts of at most
    /// 4 MiB.
    #[default]
    Files,
    /// The entries of an array in UTF-8, each followed by NUL, with U+001F between the values of a
    /// row. A part has whole entries, and at most 256 KiB.
    Entries,
    /// Software that a build job has installed.
    Environment,
}

/// A section of the content of an upload.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UploadPart {
    /// `sha256:` and the digest of its bytes in hexadecimal.
    pub digest: String,
    /// The number of its bytes.
    pub size_bytes: u32,
    /// The number of entries in it.
    #[serde(default)]
    pub entries: u32,
}

/// Response of `POST /uploads`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct UploadResponse {
    /// The ID for job requests.
    pub id: String,
    /// The digests of the parts to send. If there are none, jobs can use the upload.
    pub missing: Vec<String>,
}

/// An upload. Only its owner can see and use it.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Upload {
    /// Its ID.
    pub id: String,
    /// What was uploaded.
    pub name: String,
    /// What it contains.
    pub kind: UploadKind,
    /// Its size. Parts that several uploads share count only once against the quota.
    pub size_bytes: u64,
    /// The number of its entries.
    pub entries: u64,
    /// True if the heads have all of it.
    pub complete: bool,
    /// Since when no head has a part of it. Upload the same content, or create the environment,
    /// again.
    pub lost_at: Option<String>,
    /// An unfinished job or a template that needs it, as text.
    pub needed_by: Option<String>,
    /// When it is removed, unless it is used again. Absent while it is needed.
    pub expires_at: Option<String>,
    /// For an environment: its last build job.
    pub build: Option<u64>,
    /// For an environment: the image that it is built for.
    pub image: Option<String>,
    /// For an environment: the installed packages with their versions. Absent in lists.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub packages: Vec<String>,
}

/// Response of `GET /uploads`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct UploadList {
    /// The caller's uploads, the last used first.
    pub items: Vec<Upload>,
    /// What they count against the quota.
    pub usage_bytes: u64,
    /// The quota. Uploads that nothing needs are removed to make room for new ones.
    pub quota_bytes: u64,
}

/// Request body of `POST /environments`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct EnvironmentRequest {
    /// The name of the file, such as `requirements.txt`, `environment.yml`, `uv.lock` or
    /// `pixi.lock`.
    pub name: String,
    /// The text of the file.
    pub content: String,
    /// The image of the jobs that will use it.
    pub image: Option<String>,
    /// The project of the build job.
    pub project: Option<String>,
    /// The queue of the build job.
    pub queue: Option<String>,
    /// The constraints of the jobs that will use it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub constraints: Vec<String>,
    /// True if those jobs have GPUs.
    #[serde(default)]
    pub gpus: bool,
    /// The memory of those jobs. The build job requests as much, between 4 and 32 GiB.
    pub memory_bytes: Option<u64>,
    /// An app whose packages are installed too.
    pub app: Option<String>,
    /// The texts of those files in its folder that count too: `.python-version`, the `uv.lock` of
    /// a `pyproject.toml`, and the `pixi.toml` or `pyproject.toml` of a `pixi.lock`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub beside: BTreeMap<String, String>,
    /// The ID of an upload with the paths that `POST /environments:check` names.
    pub local_files: Option<String>,
}

/// Response of `POST /environments:check`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct EnvironmentCheck {
    /// The relative paths in the file, by the names that they must have in `local_files`.
    pub local_paths: BTreeMap<String, String>,
    /// What is replaced or ignored.
    pub notes: Vec<String>,
}

/// The policy for what users bring: uploads, environments and images. Absent fields are reset to
/// their defaults.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SoftwarePolicy {
    /// The image of jobs that name none, unless a node runs jobs without images.
    pub default_image: Option<String>,
    /// The size of the uploads and environments of each user. Default: 20 GiB.
    pub upload_quota_bytes: Option<u64>,
    /// The size of the kept results of each user, initially 50 GiB. If absent, it stays as it is.
    pub keep_quota_bytes: Option<u64>,
    /// How long uploads are kept after their last use. Default: 7 days.
    pub upload_retention_seconds: Option<u64>,
    /// How long environments are kept after their last use. Default: 180 days.
    pub environment_retention_seconds: Option<u64>,
    /// The network of the jobs that build environments. Default: `none`.
    #[serde(default)]
    pub build_network: Network,
    /// The volume in which those jobs find `uv` and `micromamba`.
    pub build_volume: Option<String>,
    /// The allowed indexes of Python packages, the default one first. Default: PyPI.
    pub package_indexes: Option<Vec<String>>,
    /// The allowed conda channels, as names or URLs. Default: conda-forge and bioconda.
    pub conda_channels: Option<Vec<String>>,
}
