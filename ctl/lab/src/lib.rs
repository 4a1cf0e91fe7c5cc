//! Replays workloads with the real scheduler and state machine, to compare policies.
//!
//! A [`Trace`] comes from a file, a generator or a [`History`]. [`replay()`] runs it on a
//! [`Cluster`] under a [`Policy`] and returns a [`Schedule`], of which there are a [`Summary`] and
//! [`plots`]. Equal inputs give equal results, except for the time that planning takes.

mod accuracy;
mod cluster;
mod error;
mod hardware;
mod history;
mod plot;
mod policy;
mod replay;
mod schedule;
mod shape;
mod statistics;
mod summary;
mod trace;

pub use accuracy::{Accuracy, Errors};
pub use cluster::Cluster;
pub use error::Error;
pub use history::History;
pub use plot::plots;
pub use policy::{DurationParser, Policy};
pub use replay::replay;
pub use schedule::Schedule;
pub use shape::Shape;
pub use statistics::round;
pub use summary::Summary;
pub use trace::{ReadOptions, Trace, synthetic};
