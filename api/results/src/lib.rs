//! The results of jobs: how they are read, kept, checked and repaired (ADR 60 and 64).
//!
//! It reaches the cluster through three traits, [`Log`], [`node::Nodes`] and [`store::BlobStore`],
//! so tests and the simulation run all of it. It knows neither HTTP nor permissions.

pub mod analysis;
mod cluster;
mod comparisons;
pub mod copy;
mod error;
pub mod extract;
pub mod history;
mod item;
pub mod keep;
pub mod node;
pub mod paths;
mod presence;
pub mod published;
pub mod read;
pub mod store;
pub mod summary;

pub use cluster::{Log, Results};
pub use error::{ErrorKind, NODE_REMOVED, ReadError};
pub use item::{Item, Kind};
