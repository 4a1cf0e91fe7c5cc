//! Commands about the order of jobs, why they wait, reservations and licenses.

pub mod fairshare;
pub mod licenses;
pub mod pending;
pub mod preview;
pub mod reservation_admin;
pub mod reservations;
pub mod simulate;
pub mod why;
