//! Encoding of all stored and sent data: a version byte followed by postcard.
//!
//! Before the first release, a changed type changes version 1 in place, together with its golden
//! files (`raft/model/golden/README.md`). After it, such a change needs a new version, which may
//! only be written once the cluster version ([`crate::state::Meta::version`]) allows it.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::id::JobId;
use crate::table::Table;

/// The format version that is written and read.
pub const VERSION: u8 = 1;

/// The cluster version of a new cluster.
pub const FIRST_CLUSTER_VERSION: u8 = 1;

/// The newest cluster version that this release supports. Increment it with every change of a
/// stored or sent type, and with every change of how `apply` handles an entry.
pub const CLUSTER_VERSION: u8 = 1;

const _: () = assert!(ClusterVersions::up_to(CLUSTER_VERSION).oldest <= FIRST_CLUSTER_VERSION);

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
    /// A release supports its own cluster version and the one before.
    pub const fn up_to(newest: u8) -> ClusterVersions {
        let oldest = if newest > 1 { newest - 1 } else { newest };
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
            FormatError::UnknownVersion(version) => {
                write!(
                    f,
                    "unknown record version {version}: this release reads up to {VERSION}"
                )
            }
            FormatError::Malformed => write!(f, "the record is malformed"),
            FormatError::BadKey(table) => write!(f, "malformed key in table {}", table.name()),
            FormatError::MissingSpec(job) => write!(f, "job {job} has no spec record"),
        }
    }
}

impl core::error::Error for FormatError {}

/// Initial buffer size: most records fit without reallocation.
const INITIAL_CAPACITY: usize = 512;

/// Encodes a record: version byte and postcard.
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(INITIAL_CAPACITY);
    bytes.push(VERSION);
    // Postcard fails only on sequences of unknown length; no record has any.
    match postcard::to_extend(value, bytes) {
        Ok(bytes) => bytes,
        Err(error) => unreachable!("record type not supported by postcard: {error}"),
    }
}

/// Decodes a record.
///
/// # Errors
/// [`FormatError`] if a newer release wrote the record, or it is malformed.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, FormatError> {
    let (version, rest) = bytes.split_first().ok_or(FormatError::Empty)?;
    if *version != VERSION {
        return Err(FormatError::UnknownVersion(*version));
    }
    // Trailing bytes are an error.
    match postcard::take_from_bytes(rest) {
        Ok((value, [])) => Ok(value),
        Ok((_, _)) | Err(_) => Err(FormatError::Malformed),
    }
}
