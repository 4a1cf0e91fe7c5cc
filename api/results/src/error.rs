//! Why results cannot be read.

use model::store::StoreError;

/// Why files on a node that has left the cluster cannot be read.
pub const NODE_REMOVED: &str = "its node was removed, and the files there are gone";

/// A failed read, with a message for users.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{message}")]
pub struct ReadError {
    /// What the caller can do about it.
    pub kind: ErrorKind,
    /// The place and the cause.
    pub message: String,
}

/// See [`ReadError::kind`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ErrorKind {
    /// The node does not respond, or cannot read the directory now.
    NodeUnavailable,
    /// The node has too many requests.
    NodeBusy,
    /// The node no longer has the directory of the attempt.
    Removed,
    /// The history no longer has the task.
    Purged,
    /// The store of the copy does not respond, or refuses.
    StoreUnavailable,
    /// A part of the copy is missing or has other bytes.
    Damaged,
    /// The same, and the node does not have these bytes either.
    Lost,
    /// The reader may not use the volume that has the path.
    Denied,
    /// The path does not exist.
    Missing,
    /// The path is a directory.
    IsDirectory,
    /// The path is no directory.
    NotDirectory,
    /// The path is neither a readable file nor a directory.
    NotFile,
    /// The request exceeds a limit, or the state has changed since.
    Refused,
    /// The replicated log or the history has failed.
    Log(StoreError),
}

impl ErrorKind {
    /// An error of this kind.
    pub fn because(self, message: impl Into<String>) -> ReadError {
        ReadError {
            kind: self,
            message: message.into(),
        }
    }
}

impl ReadError {
    /// True if it is certain that the copy lacks something.
    pub fn is_damage(&self) -> bool {
        matches!(self.kind, ErrorKind::Damaged | ErrorKind::Lost)
    }

    /// Puts a place before the message.
    pub fn at(self, place: impl std::fmt::Display) -> ReadError {
        self.kind.because(format!("{place}: {}", self.message))
    }
}

impl From<StoreError> for ReadError {
    fn from(error: StoreError) -> ReadError {
        let message = error.to_string();
        ErrorKind::Log(error).because(message)
    }
}
