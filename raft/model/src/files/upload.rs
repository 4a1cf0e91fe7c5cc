//! Uploads: files, long lists of entries and built environments, which the heads store beside the
//! log (`docs/adr/0045-uploads.md`). The state has only the digests and sizes of their parts.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

pub use super::digest::{Blob, Digest};
use super::image_pin::JobImages;
use super::lineage::Lineage;
use super::stored_image::{Layer, StoredImage};
use crate::id::JobId;
use crate::unit::{Bytes, Millis, Timestamp};
use crate::users::UserName;

/// Where jobs find their environment.
pub const ENVIRONMENT_PATH: &str = "/mnt/environment";
/// Where a build job creates the environment, in its working directory.
pub const BUILD_DIRECTORY: &str = "environment";
/// The file in which a build job lists the installed packages, one on each line.
pub const PACKAGES_FILE: &str = "packages.txt";

const DAY_SECONDS: u64 = 86_400;
/// Uploads that one message names.
const NAMED_MAX: usize = 5;
/// Characters of each name in it.
const NAME_CHARS_MAX: usize = 40;

/// A section of the content of an upload.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Part {
    /// Its bytes.
    pub blob: Blob,
    /// The number of entries in it, for [`Content::Entries`].
    pub entries: u32,
}

/// An upload of one user.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Upload {
    /// What the user has uploaded, for lists.
    pub name: String,
    /// What the parts contain.
    pub content: Content,
    /// The content, in order.
    pub parts: Arc<Vec<Part>>,
    /// True once a majority of the voters has had each part.
    pub is_complete: bool,
    /// When it was last uploaded, or a job with it has finished.
    pub used_at: Timestamp,
    /// Since when no head has one of its parts. It is then not complete.
    #[serde(default, with = "versioned::Since::<3>")]
    pub lost_at: Option<Timestamp>,
}

/// What an upload contains.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Content {
    /// A tar archive for the working directory.
    Files,
    /// The entries of an array, each followed by NUL. No entry spans two parts.
    Entries,
    /// A tar archive for [`ENVIRONMENT_PATH`]. It has no parts until its build job has ended.
    Environment(Box<Environment>),
    /// A batch of the blobs of a [kept job](super::kept). It does not expire.
    #[serde(with = "versioned::UnitVariantSince::<3>")]
    Results,
    /// An image. It does not expire while it has a tag.
    Image(#[serde(with = "versioned::VariantSince::<3>")] Box<StoredImage>),
    /// The archive of a [checkpoint](super::checkpoint). It ends with that, and enters no backup.
    #[serde(with = "versioned::UnitVariantSince::<4>")]
    Checkpoint,
}

/// Software that a build job installs.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Environment {
    /// The last build job.
    pub build: JobId,
    /// The image of that job, which jobs with this environment must have too.
    pub image: String,
    /// What that job has installed.
    pub installed: Installed,
}

/// What the node of a build job reports.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Installed {
    /// The processor architecture of the node.
    pub architecture: String,
    /// The text of [`PACKAGES_FILE`].
    pub packages: String,
}

/// The uploads of a job, and how it uses them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Attachments {
    /// Unpacked into the working directory, in this order.
    pub files: Vec<Digest>,
    /// Replaces the entries in the spec.
    pub entries: Option<Digest>,
    /// If entries are rows: the variable for each of their values.
    pub columns: Vec<String>,
    /// The environment to mount, or to build.
    pub environment: Option<Digest>,
    /// The job that builds the environment to mount. Set when the job is submitted.
    pub build: Option<JobId>,
    /// True if this job builds the environment.
    pub is_build: bool,
    /// Absent if it equals [`Lineage::NONE`].
    #[serde(default, with = "versioned::Since::<3>")]
    pub lineage: Option<Box<Lineage>>,
    /// Absent if it equals [`JobImages::NONE`].
    #[serde(default, with = "versioned::Since::<3>")]
    pub images: Option<Box<JobImages>>,
}

/// The cluster-wide policy for what users bring: uploads, environments and images.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SoftwarePolicy {
    /// The image of jobs that name none.
    pub default_image: Option<String>,
    /// The size of the blobs of each user.
    pub upload_quota: Bytes,
    /// How long files and entries are kept after their last use.
    pub upload_retention: Millis,
    /// The same for environments.
    pub environment_retention: Millis,
    /// The network of build jobs, whatever their users may request.
    pub build_network: primitives::Network,
    /// The volume with `uv` and `micromamba`.
    pub build_volume: Option<String>,
    /// The URLs of the allowed indexes of Python packages.
    pub package_indexes: Vec<String>,
    /// The allowed conda channels, as names or URLs.
    pub conda_channels: Vec<String>,
    /// The size of the kept results of each user; `None`: [`super::kept::DEFAULT_QUOTA`].
    #[serde(default, with = "versioned::Since::<3>")]
    pub keep_quota: Option<Bytes>,
}

impl Default for SoftwarePolicy {
    fn default() -> Self {
        SoftwarePolicy {
            default_image: None,
            keep_quota: None,
            upload_quota: Bytes::mebi(20 << 10),
            upload_retention: Millis::seconds(7 * DAY_SECONDS),
            environment_retention: Millis::seconds(180 * DAY_SECONDS),
            build_network: primitives::Network::None,
            build_volume: None,
            package_indexes: Vec::from(["https://pypi.org/simple".into()]),
            conda_channels: Vec::from(["conda-forge".into(), "bioconda".into()]),
        }
    }
}

impl Upload {
    /// The blob of each part.
    pub fn blobs(&self) -> impl Iterator<Item = Blob> {
        self.parts.iter().map(|part| part.blob)
    }

    /// The size of its content.
    pub fn size(&self) -> Bytes {
        Bytes(self.blobs().map(|blob| u64::from(blob.size)).sum())
    }

    /// True if backups include it.
    pub fn is_backed_up(&self) -> bool {
        self.content != Content::Checkpoint
    }

    /// The number of its entries.
    pub fn entry_count(&self) -> u64 {
        self.parts.iter().map(|part| u64::from(part.entries)).sum()
    }

    /// The blob with the entry of a task, and the position of the entry in it.
    pub fn locate_entry(&self, mut index: u32) -> Option<(Blob, usize)> {
        for part in self.parts.iter() {
            match index.checked_sub(part.entries) {
                Some(rest) => index = rest,
                None => return Some((part.blob, index as usize)),
            }
        }
        None
    }

    /// The environment that it contains.
    pub fn environment(&self) -> Option<&Environment> {
        match &self.content {
            Content::Environment(environment) => Some(environment),
            Content::Files
            | Content::Entries
            | Content::Results
            | Content::Image(_)
            | Content::Checkpoint => None,
        }
    }

    /// The image that it contains.
    pub fn image(&self) -> Option<&StoredImage> {
        let Content::Image(image) = &self.content else {
            return None;
        };
        Some(image)
    }

    /// The layers of that image, with their parts.
    pub fn layers(&self) -> impl Iterator<Item = (Layer, &[Part])> {
        let mut rest = self.parts.get(1..).unwrap_or_default();
        let layers = self.image().into_iter().flat_map(|image| &image.layers);
        layers.map_while(move |layer| Some((*layer, rest.split_off(..layer.parts)?)))
    }

    /// If it is lost: the cause and the remedy, for its owner.
    pub fn loss_message(&self) -> Option<String> {
        let remedy = match self.content {
            Content::Files | Content::Entries => "submit the same files again",
            Content::Checkpoint => "run the job again",
            Content::Image(_) => "push or save the image again",
            Content::Results => "keep the job again, while its nodes have the files",
            Content::Environment(_) => "submit with its file again, which builds it anew",
        };
        let name = self.short_name();
        self.lost_at
            .map(|_| format!("{name} is lost, because no head has it any more: {remedy}"))
    }

    fn short_name(&self) -> String {
        let printable = self.name.chars().filter(|letter| !letter.is_control());
        format!("`{}`", String::from_iter(printable.take(NAME_CHARS_MAX)))
    }

    /// When it is removed, unless a job or a template needs it.
    pub fn expires_at(&self, policy: &SoftwarePolicy) -> Timestamp {
        self.used_at.plus(match self.content {
            Content::Environment(_) => policy.environment_retention,
            Content::Files
            | Content::Entries
            | Content::Results
            | Content::Image(_)
            | Content::Checkpoint => policy.upload_retention,
        })
    }
}

/// The number and the size of some uploads, and the first names with their owners. `None` if there
/// are none.
pub fn describe<'a>(uploads: impl Iterator<Item = (&'a UserName, &'a Upload)>) -> Option<String> {
    let uploads = Vec::from_iter(uploads);
    let bytes: u64 = uploads.iter().map(|(_, upload)| upload.size().0).sum();
    let size = match bytes.div_ceil(1 << 10) {
        kibibytes @ ..1_024 => format!("{kibibytes}K"),
        1_024.. => format!("{}M", bytes >> 20),
    };
    let first = uploads.iter().take(NAMED_MAX);
    let names = first.map(|(user, upload)| format!("{} of {user}", upload.short_name()));
    let names = Vec::from_iter(names).join(", ");
    match uploads.len() {
        0 => None,
        1 => Some(format!("1 upload with {size} ({names})")),
        count @ ..=NAMED_MAX => Some(format!("{count} uploads with {size} ({names})")),
        count => Some(format!("{count} uploads with {size} ({names}, and others)")),
    }
}

/// The entries in a blob. There are none if it is not UTF-8.
pub fn entries_in(blob: &[u8]) -> impl Iterator<Item = &str> {
    str::from_utf8(blob)
        .unwrap_or_default()
        .split_terminator('\0')
}

impl Attachments {
    /// Those of a job without any.
    pub const NONE: &Attachments = &Attachments {
        files: Vec::new(),
        entries: None,
        columns: Vec::new(),
        environment: None,
        build: None,
        is_build: false,
        lineage: None,
        images: None,
    };

    /// How the job relates to earlier ones.
    pub fn lineage(&self) -> &Lineage {
        self.lineage.as_deref().unwrap_or(Lineage::NONE)
    }

    /// The name of the task with this row, if that is the name of its folder.
    pub fn task_name(&self, entry: &str) -> Option<String> {
        let named_by = self.lineage().named_by()?;
        Some(crate::row::name(&self.columns, named_by, entry))
    }

    /// Its images.
    pub fn images(&self) -> &JobImages {
        self.images.as_deref().unwrap_or(JobImages::NONE)
    }

    /// The owner and the id of all that a job of this user reads from the heads.
    pub fn needed(&self, owner: &UserName) -> impl Iterator<Item = (UserName, Digest)> {
        self.ids()
            .map(|id| (owner.clone(), id))
            .chain(self.images().stored())
    }

    /// Those of them that stay while the job is kept.
    pub fn kept_ids(&self, owner: &UserName) -> Vec<Digest> {
        self.needed(owner)
            .filter_map(|(user, id)| (user == *owner).then_some(id))
            .collect()
    }

    /// The ids of its uploads, without images.
    pub fn ids(&self) -> impl Iterator<Item = Digest> {
        self.files
            .iter()
            .copied()
            .chain(self.lineage().row_upload())
            .chain(self.entries)
            .chain(self.environment)
    }
}
