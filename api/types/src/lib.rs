//! Requests and responses of the REST API, `/api/v1`.
//!
//! `api` converts between these types and `model`; `ctl` and other clients use them directly.
//! Requests with unknown fields are rejected; later versions may add fields to responses. Times are
//! RFC 3339 in UTC. Names of durations and sizes end in their unit.

pub mod header;
pub mod problem;

pub mod import;
pub mod job;
pub mod job_request;
pub mod job_update;
pub mod notification;
pub mod overview;
pub mod priority;
pub mod query;
pub mod results;
pub mod session;
pub mod ssh;
pub mod staging;
pub mod step;
pub mod terminal;
pub mod top;
pub mod usage_series;
pub mod why;

pub mod event;
pub mod file;
pub mod node;
pub mod raft;

pub mod key;
pub mod login;
pub mod project;
pub mod text;
pub mod token;
pub mod usage;
pub mod user;

pub mod audit;
pub mod ca;
pub mod cluster;
pub mod health;
pub mod identity_provider;
pub mod join_token;
pub mod license;
pub mod policy;
pub mod reservation;
pub mod scheduler_policy;
pub mod secret;
pub mod snapshot;
pub mod template;
pub mod upgrade;
pub mod volume;

pub use primitives::limits;

/// Path prefix of this version of the API.
pub const PREFIX: &str = "/api/v1";

/// Version of the API, as in the OpenAPI document and [`cluster::ClusterInfo`].
pub const VERSION: &str = "1.0";
