//! Replicated state: a Raft log and state machine on openraft and RocksDB.
//!
//! This package replicates commands; `model` defines what they do and `transport` authenticates the
//! peers. Only this package uses openraft and RocksDB.
//!
//! A command is acknowledged once a quorum has it on disk. When the local disk fails, the head
//! stops ([`RaftNode::failed`]) and acknowledges nothing more.

mod backup;
mod codec;
mod config;
mod database;
mod disk;
mod env;
mod error;
mod failpoints;
mod layout;
mod limits;
mod log_store;
mod network;
mod node;
mod recovery;
mod snapshot;
mod state_machine;
mod thread;
mod types;

#[cfg(test)]
mod tests;

pub use backup::{Export, Import};
pub use config::Config;
pub use env::Env;
pub use error::RaftError;
pub use failpoints::{Failpoint, Failpoints};
pub use model::cluster::raft_status::{Member, RaftStatus, Role};
pub use node::{Metrics, RaftNode, is_head_running};
pub use recovery::{DATA_FILES, Recovery};
pub use state_machine::history::UsageCursor;
