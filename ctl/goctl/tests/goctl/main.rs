//! Runs the `goctl` binary against the real API, on the in-memory head of the REST tests.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

#[allow(dead_code, unreachable_pub, reason = "shared with the REST tests")]
#[path = "../../../../api/tests/rest/support.rs"]
mod support;

mod accounts;
mod api_errors;
mod batch;
mod cluster;
mod compatibility;
mod config;
mod events;
mod failover;
mod files;
mod help;
mod home;
mod interrupts;
mod invalid_input;
mod jobs;
mod lifecycle;
mod lives;
mod login;
mod output;
mod pending;
mod policy;
mod projects;
mod proxy;
mod purged;
mod rerun;
mod scheduler_admin;
mod scripts;
mod secrets;
mod selectors;
mod simulate;
mod slurm;
mod sweeps;
mod tls;
mod usage;
mod watch;
mod why;
