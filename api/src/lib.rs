//! What users can do with a cluster, and the REST API for it.
//!
//! Each subject, such as `jobs` or `nodes`, has a module with its handlers and conversions. They
//! authorize and validate requests, convert them to commands, and propose these to the replicated
//! log. `v1` routes to them; `tes`, `legacy` and `ssh` are further front ends, and `admission`
//! limits all of them. The package makes no scheduling decisions and has no durable state.
//! [`Backend`] is its only interface to the head that runs it.

pub mod backend;
pub mod credentials;
pub mod error;
pub mod limits;

mod admission;
mod convert;
mod request_id;
mod service;

mod analyses;
mod apps;
mod cluster;
mod files;
mod history;
mod jobs;
mod nodes;
mod notifications;
mod projects;
mod scheduling;
mod sessions;
mod users;

mod app;
mod denied_requests;
mod drain_body;
mod front_end;
mod job_server;
mod metrics;
mod peer;
mod request_limits;
mod request_log;
mod router;
mod server;
mod shared_route;
mod write_timeout;

mod corrections;
mod legacy;
mod ssh;
mod study;
mod tes;
mod v1;

pub use admission::pages::{PageMemory, PageMemoryFull, PagePermit};
pub use admission::rate::RateLimit;
pub use backend::{Backend, BackendError};
pub use error::ServeError;
pub use files::consumers::result_archive::ResultRequest;
pub use files::images::image_draft::NewImage;
pub use job_server::JobConnection;
pub use jobs::schedules::runner::run_due_schedules;
pub use nodes::full::FULL_NODE_REMEDY;
pub use peer::JobPeer;
pub use router::router;
pub use server::serve;
pub use v1::{authz, openapi_text};
