//! Errors of the `goagent` commands, one variant per decision that a caller or operator can take.

use std::path::PathBuf;

use agent_core::join_token::InvalidJoinToken;

/// The error message for selecting the mock runtime in a build without it.
pub(crate) const MOCK_UNAVAILABLE: &str = "this goagent was built without the mock runtime: \
    choose `docker` or `process`, or build it with `--features mock`";

/// Error of a `goagent` command.
#[derive(Debug, thiserror::Error)]
pub enum AgentError {
    /// Invalid configuration.
    #[error(transparent)]
    Config(#[from] crate::config::ConfigError),
    /// The data directory contains no valid node identity.
    #[error("cannot load the node identity")]
    Identity(#[from] crate::identity::IdentityError),
    /// Network or TLS error.
    #[error("network")]
    Transport(#[from] transport::TransportError),
    /// Raft error.
    #[error("raft")]
    Raft(#[from] raft::RaftError),
    /// A command could not be committed.
    #[error("cannot commit to the raft log")]
    Log(#[from] model::store::StoreError),
    /// State database error.
    #[error(transparent)]
    StateDb(#[from] worker::StateDbError),
    /// The configured runtime is unavailable.
    #[error("runtime: {reason}; see `goagent check`")]
    Runtime {
        /// The reason.
        reason: String,
    },
    /// REST API error.
    #[error("REST API")]
    Api(#[from] api::ServeError),
    /// The data directory already contains a node.
    #[error(
        "{path} already contains a node, with its keys and state. Start it with `systemctl start \
         goagent`; to give it up, see \"Reset a node\" in the handbook"
    )]
    AlreadyInitialized {
        /// The directory.
        path: PathBuf,
    },
    /// The data directory contains no node.
    #[error("{path} contains no node: run `goagent init` or `goagent join TOKEN` first")]
    NotInitialized {
        /// The directory.
        path: PathBuf,
    },
    /// The heads rejected the join request.
    #[error("join request rejected: {reason}")]
    JoinRejected {
        /// The head's message.
        reason: String,
    },
    /// No head has responded to the join request.
    #[error(
        "no response from {addr} ({reason}): check that goagent runs there and that this UDP port \
         is open, then try again with the same token"
    )]
    JoinUnanswered {
        /// The address of the last head that was tried.
        addr: String,
        /// The reason.
        reason: String,
    },
    /// The join token is malformed.
    #[error(transparent)]
    InvalidJoinToken(#[from] InvalidJoinToken),
    /// A write failed because the disk is full.
    #[error("no space left in {path}")]
    DiskFull {
        /// The directory.
        path: PathBuf,
        /// The write that failed.
        #[source]
        source: Box<AgentError>,
    },
    /// A container engine or a GPU has become available: the node restarts to use it.
    #[error("{0} detected")]
    Detected(&'static str),
    /// The data directory is a copy of that of a running node.
    #[error(
        "another machine runs this node, with a copy of its data directory: empty the directory \
         here, and join with another name; if the other machine is off for good, remove {marker}"
    )]
    Duplicate {
        /// The file that keeps the node from starting.
        marker: PathBuf,
    },
    /// A system call failed.
    #[error("{what}")]
    Io {
        /// The operation.
        what: String,
        /// The cause.
        #[source]
        source: std::io::Error,
    },
}

impl AgentError {
    /// True for failed reads and writes: a full disk shows up as one of these.
    pub fn is_storage_error(&self) -> bool {
        match self {
            AgentError::Raft(_) | AgentError::StateDb(_) | AgentError::Io { .. } => true,
            AgentError::Config(_)
            | AgentError::Identity(_)
            | AgentError::Transport(_)
            | AgentError::Log(_)
            | AgentError::Runtime { .. }
            | AgentError::Api(_)
            | AgentError::AlreadyInitialized { .. }
            | AgentError::NotInitialized { .. }
            | AgentError::JoinRejected { .. }
            | AgentError::JoinUnanswered { .. }
            | AgentError::DiskFull { .. }
            | AgentError::Detected(_)
            | AgentError::Duplicate { .. }
            | AgentError::InvalidJoinToken(_) => false,
        }
    }

    /// Wraps an I/O error with the name of the operation.
    pub fn io(what: impl Into<String>) -> impl FnOnce(std::io::Error) -> AgentError {
        let what = what.into();
        move |source| AgentError::Io { what, source }
    }
}
