//! How people write and read values. `goctl` and the web UI share it, so that both accept and show
//! the same text. It does no I/O.

pub mod analysis;
pub mod availability;
pub mod checkpoints;
mod client;
pub mod counts;
pub mod cron;
pub mod declaration;
pub mod efficiency;
pub mod failures;
pub mod format;
pub mod image;
pub mod job;
pub mod kept;
pub mod leaving;
pub mod life;
pub mod outcome;
pub mod parse;
pub mod rerun;
pub mod result_paths;
pub mod settings;
pub mod sheet;
pub mod sizing;
pub mod usage;
pub mod usage_error;
pub mod why;
