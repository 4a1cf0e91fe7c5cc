//! The planner with real programs, which are shell scripts, on a simulated cluster.
#![allow(clippy::unwrap_used, reason = "tests")]

mod answers;
mod failures;
mod fixture;
mod process;
mod requests;
