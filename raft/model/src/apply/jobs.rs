//! The commands that submit, change and finish jobs.

pub(super) mod admission;
pub(super) mod attempts;
pub(super) mod cancel;
pub(super) mod control;
pub(super) mod dependencies;
pub(super) mod edit;
pub(super) mod extend;
pub(super) mod finish;
pub(super) mod idle;
pub(super) mod outcome;
mod prefetch;
pub(super) mod retry;
pub(super) mod schedule;
mod sizing;
mod study;
pub(super) mod submit;
pub(super) mod template;
pub(super) mod update;
