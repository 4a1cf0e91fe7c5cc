//! The encoding of all stored and sent values: postcard, at the lowest version that can represent
//! the value.
//!
//! Postcard is positional, so whatever a release adds to a type has a mark with its version, such
//! as [`Since`]. A value that uses no addition keeps the bytes that earlier releases wrote, and
//! with them its length and checksum. Callers store the version beside the body.
//! `raft/model/golden/README.md` says how to change a type.

mod marks;
mod pass;
#[cfg(test)]
mod tests;

use std::fmt;

use serde::Serialize;
use serde::de::DeserializeOwned;

pub use marks::{OptionalSince, Since, UnitVariantSince, VariantSince};

/// The version of release 0.1.0. Every release reads and writes all versions from this one on.
pub const FIRST: u8 = 1;

/// The newest version of this release, which is also its newest cluster version.
///
/// | version | adds |
/// |---|---|
/// | 2 | the default memory of a queue; the host name of a warm task; unneeded jobs |
/// | | the encrypted environment of a job |
/// | | longer commands and more inputs; scripts with an entry point; settings of images in shims |
/// | | instances, clocks and warnings of nodes; recorded promotions; removing the keys of others |
/// | | uploads, environments and sample sheets; schedules; files of many tasks and of volumes |
/// | | prefetched tasks; slots of shims; tasks without a directory |
/// | | scratch space, named resources, lists of nodes, memory of GPUs, alternative labels |
/// | | quotas of GPU-hours; queues for `--qos` |
/// | | calls of jobs to the API; gangs with one program, and their steps |
/// | | apps; single sign-on |
/// | | automatic memory and time; containers that are kept for debugging |
/// | 3 | confined jobs; the submitter of a job, and its scopes; stopping the schedules of others |
/// | | lost uploads; finding blobs on heads; expiry by a trusted time |
/// | | proofs of a first sign-on; used device codes; the life of tokens; the cookies of apps |
/// | | gangs that wait for a node that is down; automatic memory without reruns, or by default |
/// | | time and user of a drain; the usage that a shim records at an exit |
/// | | why an attempt was not started; whether its outputs were copied |
/// | | repairs and consumers; kept and shared jobs; stored and pinned images |
/// | 4 | attributes and digests in kept copies; their damage; records that are set aside |
/// | | results that are passed on, failed or empty; notes for consumers; links as results |
/// | | checkpoints; results on volumes; columns of a row in paths |
/// | | analyses and their runs; titles of jobs; free disk space of nodes; slots with one name |
/// | | corrections and inherited tasks; what consumers have read |
/// | | who has cancelled tasks of an array |
/// | 5 | what counts as a success: kills for memory, exits after a signal, outputs of failures |
/// | | ranks that wait for each other with their outputs |
/// | | the safety policy; hidden paths; keepers of results; the changes in audit events |
pub const NEWEST: u8 = 5;

/// A value needs this version, which its reader does not support.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NeedsVersion(pub u8);

/// Bytes cannot be decoded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DecodeError {
    /// A newer release wrote them, with this version.
    Newer(u8),
    /// They end inside the value.
    Truncated,
    /// They continue after the value.
    TrailingBytes,
    /// They are no value of this type.
    Malformed,
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DecodeError::Newer(version) => write!(
                f,
                "written by a newer release (version {version}, this release reads up to \
                 {NEWEST}): install that release"
            ),
            DecodeError::Truncated => f.write_str("the value is truncated"),
            DecodeError::TrailingBytes => f.write_str("trailing bytes after the value"),
            DecodeError::Malformed => f.write_str("the value is malformed"),
        }
    }
}

impl std::error::Error for DecodeError {}

/// Appends the body of a value to `out`, and returns its version.
pub fn encode<T: Serialize>(value: &T, out: &mut Vec<u8>) -> u8 {
    match encode_for(NEWEST, value, out) {
        Ok(version) => version,
        Err(NeedsVersion(version)) => unreachable!("a mark of version {version} does not compile"),
    }
}

/// Like [`encode`], for a reader that supports versions up to `reader`. Omits the
/// [`OptionalSince`] fields that the reader does not know.
///
/// # Errors
/// If the value uses any other addition that the reader does not know. Nothing is appended.
pub fn encode_for<T: Serialize>(
    reader: u8,
    value: &T,
    out: &mut Vec<u8>,
) -> Result<u8, NeedsVersion> {
    let start = out.len();
    let mut version = FIRST;
    loop {
        let append = || postcard::to_extend(value, out);
        let (extended, needed) = pass::run(version, reader, append);
        // Postcard fails only on sequences of unknown length; no stored or sent type has one.
        extended.unwrap_or_else(|error| unreachable!("cannot encode a type: {error}"));
        if needed == version {
            return Ok(version);
        }
        out.truncate(start);
        if needed > reader {
            return Err(NeedsVersion(needed));
        }
        version = needed;
    }
}

/// Decodes a body of this version.
///
/// # Errors
/// [`DecodeError`].
pub fn decode<T: DeserializeOwned>(version: u8, body: &[u8]) -> Result<T, DecodeError> {
    match decode_prefix(version, body)? {
        (value, []) => Ok(value),
        (_, _) => Err(DecodeError::TrailingBytes),
    }
}

/// Decodes the body that `bytes` begin with. Also returns the bytes after it.
///
/// # Errors
/// [`DecodeError`].
pub fn decode_prefix<T: DeserializeOwned>(
    version: u8,
    bytes: &[u8],
) -> Result<(T, &[u8]), DecodeError> {
    if version > NEWEST {
        return Err(DecodeError::Newer(version));
    }
    if version < FIRST {
        return Err(DecodeError::Malformed);
    }
    let (decoded, _) = pass::run(version, version, || postcard::take_from_bytes(bytes));
    decoded.map_err(|error| match error {
        postcard::DeserializerError::Decode(postcard::DecodeError::Pop(_)) => {
            DecodeError::Truncated
        }
        _ => DecodeError::Malformed,
    })
}
