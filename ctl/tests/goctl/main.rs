//! Runs the `goctl` binary against fake heads.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod accounts;
mod api_errors;
mod batch;
mod compatibility;
mod config;
mod events;
mod failover;
mod fake_head;
mod files;
mod help;
mod interrupts;
mod invalid_input;
mod jobs;
mod login;
mod output;
mod pending;
mod policy;
mod projects;
mod purged;
mod rerun;
mod scheduler_admin;
mod scripts;
mod secrets;
mod selectors;
mod simulate;
mod support;
mod tls;
mod usage;
mod watch;
mod why;
