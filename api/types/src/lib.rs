//! Requests and responses of the REST API, `/api/v1`.
//!
//! `api` converts between these types and `model`; `ctl` and other clients use them directly.
//! Requests with unknown fields are rejected; later versions may add fields to responses. Times are
//! RFC 3339 in UTC. Names of durations and sizes end in their unit.

pub mod analyses;
pub mod apps;
pub mod files;
pub mod header;
pub mod history;
pub mod jobs;
pub mod nodes;
pub mod notifications;
pub mod problem;
pub mod projects;
pub mod results;
pub mod scheduling;
pub mod sessions;
pub mod studies;
pub mod users;

pub mod query;

pub mod text;

pub mod cluster;

pub use primitives::{encoding, limits, row};

/// Path prefix of this version of the API.
pub const PREFIX: &str = "/api/v1";

/// Version of the API, as in the OpenAPI document and [`cluster::ClusterInfo`].
pub const VERSION: &str = "1.0";
