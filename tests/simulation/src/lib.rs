//! Deterministic simulation: random command streams for the state machine, and whole clusters in
//! one thread without disk, sockets or clocks.
//!
//! A separate package, because it runs millions of times and is compiled with optimisations.

mod access_oracle;
mod account_oracle;
pub mod generator;
pub mod gpu_and_license_oracle;
pub mod invariants;
pub mod memory_log;
pub mod oracle;
mod placement_oracle;
mod quota_oracle;
mod random_tasks;
mod request_oracle;
mod retry_oracle;
pub mod rng;
mod samples;
pub mod seeds;
pub mod sim;
mod task_oracle;
