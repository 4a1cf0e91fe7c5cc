//! Records, which are a version byte and a [`versioned`] body, and the cluster version, which
//! limits the versions that heads write.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use versioned::{DecodeError, NeedsVersion};

use crate::id::JobId;
use crate::table::Table;

/// The cluster version after [`crate::Command::InitCluster`].
pub const FIRST_CLUSTER_VERSION: u8 = versioned::FIRST;

/// The newest cluster version that this release supports. A change of how `apply` handles an entry
/// must depend on [`crate::state::Meta::version`], because old logs are applied again.
pub const CLUSTER_VERSION: u8 = versioned::NEWEST;

/// That of the previous release. Only nodes that support it can be mixed with those of this one. A
/// cluster with an older version serves nobody until its leader has raised that.
pub const MIXED_VERSION: u8 = 4;

/// What to do about a node or a cluster before [`MIXED_VERSION`].
pub const UPGRADE_TOGETHER: &str = "a cluster before version 4 has no rolling upgrade: stop all \
                                    nodes, upgrade them together, and start them again";

/// The cluster versions that a release supports. The default is those of this release.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ClusterVersions {
    /// The oldest.
    pub oldest: u8,
    /// The newest.
    pub newest: u8,
}

impl Default for ClusterVersions {
    fn default() -> Self {
        ClusterVersions::up_to(CLUSTER_VERSION)
    }
}

impl ClusterVersions {
    /// A release supports its own cluster version and all earlier ones.
    pub const fn up_to(newest: u8) -> ClusterVersions {
        let oldest = FIRST_CLUSTER_VERSION;
        ClusterVersions { oldest, newest }
    }

    /// Why the release cannot be part of a cluster with this version, and the remedy.
    pub fn incompatibility(self, cluster: u8) -> Option<String> {
        let ClusterVersions { oldest, newest } = self;
        if cluster > newest {
            return Some(format!(
                "the cluster has version {cluster}, and this release supports up to {newest}: \
                 install the release that the heads run"
            ));
        }
        if newest < MIXED_VERSION {
            return Some(UPGRADE_TOGETHER.into());
        }
        (cluster < oldest).then(|| {
            format!(
                "the cluster has version {cluster}, and this release needs at least {oldest}: \
                 a release was skipped; upgrade all nodes to the releases in between first"
            )
        })
    }
}

/// A record cannot be decoded. Never skip such a record: stop instead.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FormatError {
    /// The record is empty.
    Empty,
    /// The record was written by a newer release.
    UnknownVersion(u8),
    /// The bytes do not decode.
    Malformed,
    /// The key is not valid for its table.
    BadKey(Table),
    /// The job has no spec record.
    MissingSpec(JobId),
}

impl fmt::Display for FormatError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FormatError::Empty => write!(f, "the record is empty"),
            FormatError::UnknownVersion(version) => DecodeError::Newer(*version).fmt(f),
            FormatError::Malformed => write!(f, "the record is malformed"),
            FormatError::BadKey(table) => write!(f, "malformed key in table {}", table.name()),
            FormatError::MissingSpec(job) => write!(f, "job {job} has no spec record"),
        }
    }
}

impl core::error::Error for FormatError {}

/// Initial buffer size: most records fit without reallocation.
const INITIAL_CAPACITY: usize = 512;

/// Encodes a record.
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    let mut bytes = header();
    bytes[0] = versioned::encode(value, &mut bytes);
    bytes
}

/// Encodes a record that all nodes of a cluster with this version can read.
///
/// # Errors
/// If the value needs a newer version.
pub fn encode_for<T: Serialize>(cluster: u8, value: &T) -> Result<Vec<u8>, NeedsVersion> {
    let mut bytes = header();
    bytes[0] = versioned::encode_for(cluster, value, &mut bytes)?;
    Ok(bytes)
}

/// A buffer with a place for the version.
fn header() -> Vec<u8> {
    let mut bytes = Vec::with_capacity(INITIAL_CAPACITY);
    bytes.push(0);
    bytes
}

/// Decodes a record.
///
/// # Errors
/// [`FormatError`] if a newer release wrote the record, or it is malformed.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, FormatError> {
    let (version, rest) = bytes.split_first().ok_or(FormatError::Empty)?;
    versioned::decode(*version, rest).map_err(|error| match error {
        DecodeError::Newer(version) => FormatError::UnknownVersion(version),
        DecodeError::Truncated | DecodeError::TrailingBytes | DecodeError::Malformed => {
            FormatError::Malformed
        }
    })
}
