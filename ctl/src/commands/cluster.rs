//! Commands with which administrators run the cluster.

pub mod announce;
pub mod ca;
pub mod debug;
pub mod health;
pub mod policy;
pub mod raft;
pub mod snapshot;
pub mod upgrade;
