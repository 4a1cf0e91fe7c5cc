//! Decisions of workers and leaders about attempts, and the plain types that they share.
//!
//! Nothing here does I/O: state, messages and times are arguments. The loops of workers and leaders
//! carry the decisions out; the simulation calls the same functions. Only [`clock`] reads the time,
//! and only [`activity`] logs, for those loops.

pub mod activity;
pub mod attempt_dir;
pub mod attempt_table;
pub mod backoff;
pub mod barrier;
pub mod chain;
pub mod checkpoint;
pub mod clock;
pub mod container;
pub mod control;
pub mod cpu_set;
pub mod error_chain;
pub mod init_steps;
pub mod inputs;
pub mod join_token;
pub mod lease_deadline;
pub mod limit;
pub mod next_action;
pub mod node_lifecycle;
pub mod outcome;
pub mod probe_state;
pub mod progress;
pub mod publishing;
pub mod run_state;
pub mod runtime_error;
pub mod session_state;
pub mod status_updates;
pub mod topology;
pub mod trusted_time;
pub mod update_inbox;
pub mod usage_recorder;
pub mod worker_view;

/// The `User-Agent` header of all HTTP requests of the daemon.
pub const USER_AGENT: &str = concat!("goagent/", env!("CARGO_PKG_VERSION"));
