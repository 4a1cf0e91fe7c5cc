//! What users can do with a cluster, and the REST API for it.
//!
//! `service` authorizes and validates requests, converts them to commands, and proposes these to
//! the replicated log. `v1`, `tes`, `legacy` and `ssh` are front ends on it. It makes no scheduling
//! decisions and has no durable state. [`Backend`] is its only interface to the head that runs it.

pub mod backend;
pub mod credentials;
pub mod error;
pub mod limits;

mod rate_limit;
mod service;

mod app;
mod connections;
mod denied_requests;
mod drain_body;
mod front_end;
mod metrics;
mod peer;
mod request_body;
mod request_limits;
mod request_log;
mod router;
mod server;
mod write_timeout;

mod legacy;
mod ssh;
mod tes;
mod v1;

pub use backend::{Backend, BackendError};
pub use error::ServeError;
pub use rate_limit::RateLimit;
pub use router::router;
pub use server::serve;
pub use service::convert::node::status_name;
pub use v1::{authz, openapi_text};
