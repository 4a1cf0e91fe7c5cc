//! Errors of the state database.

use std::path::{Path, PathBuf};

use model::format::FormatError;
use versioned::DecodeError;

/// Remedy for a damaged state database.
const HINT: &str = "do not run this node with it: remove the node \
    (`goctl admin node remove NAME`) and join it again with an empty data directory";

/// Error of the state database. The process exits: it must not run attempts that it cannot persist.
#[derive(Debug, thiserror::Error)]
pub enum StateDbError {
    /// The file cannot be opened or written.
    #[error("state database {path}: {reason}; if it is damaged, {HINT}")]
    Database {
        /// The file.
        path: PathBuf,
        /// redb's message.
        reason: String,
    },
    /// A record is intact, but this release cannot read it.
    #[error("state database {path}: record `{record}` was {}", DecodeError::Newer(*version))]
    Newer {
        /// The file.
        path: PathBuf,
        /// Key of the record.
        record: String,
        /// Version of the record.
        version: u8,
    },
    /// A record is damaged.
    #[error("state database {path}: record `{record}` is damaged; {HINT}")]
    Corrupted {
        /// The file.
        path: PathBuf,
        /// Key of the record.
        record: String,
    },
    /// Acknowledged commits are missing.
    #[error("state database {path} has {found} commits, but {acked} were acknowledged; {HINT}")]
    RolledBack {
        /// The file.
        path: PathBuf,
        /// Commits in the file.
        found: u64,
        /// Acknowledged commits.
        acked: u64,
    },
    /// The writer thread has stopped after a failed write.
    #[error("the state database has stopped after a failed write")]
    Stopped,
}

/// Converts an error of redb or of the file system.
pub(super) fn database_error(path: &Path, error: &dyn std::fmt::Display) -> StateDbError {
    StateDbError::Database {
        path: path.to_path_buf(),
        reason: error.to_string(),
    }
}

/// Converts the error of a record that does not decode.
pub(super) fn record_error(path: &Path, key: &str, error: &FormatError) -> StateDbError {
    let path = path.to_owned();
    let record = key.to_owned();
    match *error {
        FormatError::UnknownVersion(version) => StateDbError::Newer {
            path,
            record,
            version,
        },
        _ => StateDbError::Corrupted { path, record },
    }
}
