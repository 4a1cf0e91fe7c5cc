//! The daemon `goagent`: runs containers on every node, and on heads Raft, the leader loops and the
//! REST API.
//!
//! This crate connects the packages `worker` and `head` to one node's configuration, identity and
//! network, and holds no rules.

pub mod allocator;
pub mod bootstrap;
pub mod check;
pub mod config;
pub mod daemon;
pub mod dev;
mod error;
pub mod extract;
mod failpoint;
mod gpus;
pub mod identity;
mod machine;
pub mod package;
pub mod recovery;
pub mod systemd;
pub mod telemetry;
mod topology;

pub use error::AgentError;
