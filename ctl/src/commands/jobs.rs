//! Commands that submit, list, follow and change jobs.

pub mod cancel;
pub mod eff;
pub mod failures;
mod follow;
pub mod outcome;
pub mod overview;
pub mod ps;
pub mod rerun;
pub mod schedule;
pub mod show;
pub mod study;
pub mod submit;
pub mod template;
pub mod top;
pub mod update;
pub mod wait;
pub mod watch;
