//! What the scheduler reads: its policy, classes of pending jobs, fair share and reservations.

pub mod association;
pub mod blocked;
pub mod class;
pub mod decay;
pub mod placement;
pub mod policy;
pub mod reservation;
