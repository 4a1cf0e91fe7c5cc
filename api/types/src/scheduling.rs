//! The order of jobs, why they wait, reservations and licenses.

pub mod license;
pub mod policy;
pub mod preview;
pub mod priority;
pub mod reservation;
pub mod why;
