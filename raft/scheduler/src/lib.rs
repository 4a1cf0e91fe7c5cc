//! The scheduler: the leader's decisions as pure functions of state and time.
//!
//! A plan is proposed to the log and checked again when it is applied. There is no I/O and no
//! clock. Floating point is allowed here, because only decisions are replicated.
//!
//! To follow a job, start at [`plan`](mod@plan): a pass takes jobs in the order of a [`policy`],
//! and places them, plans their later start, or preempts others.
#![no_std]

extern crate alloc;

pub mod backoff;
mod class_cache;
mod cluster;
pub mod estimate;
pub mod failure_detector;
pub mod fair_share;
pub mod locality;
mod pass;
mod pending_queue;
pub mod pending_reason;
pub mod plan;
pub mod policy;
mod position;
pub mod prefetch;
mod quota_tracker;
pub mod reconcile;
mod request;
pub mod simulation;
mod volume_paths;
pub mod why;

pub use plan::{Scheduler, plan};
