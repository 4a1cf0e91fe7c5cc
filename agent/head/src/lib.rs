//! Head: the leader loops, the sessions with workers, and the backend of the REST API.
//!
//! Placement is decided in `scheduler`, the effect of a command in `model`. This crate connects
//! them to Raft and to the workers.

mod api_backend;
pub mod backup;
mod calls;
mod image_cache;
mod leader;
mod sessions;
mod uploads;

pub use api_backend::{ApiBackend, results_of};
pub use calls::Calls;
pub use image_cache::{ImageCache, ImageCacheConfig};
pub use leader::influx::config::InfluxConfig;
pub use leader::{LeaderLoop, head_addresses};
pub use sessions::{ChangedNodes, LeaderStatus, Sessions};
pub use uploads::{BucketConfig, Uploads};
