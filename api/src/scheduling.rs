//! The settings and explanations of the scheduler, and reservations.

pub(crate) mod policy;
pub(crate) mod preview;
pub(crate) mod priority;
pub(crate) mod reservations;
pub(crate) mod why;
