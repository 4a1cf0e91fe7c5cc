//! Storage fault injection for real heads, whose data is on file systems in loop files: simulated
//! power loss without a flush, full disks, I/O errors, bit flips, and remounts.
//!
//! After a power loss, data that was not synced is gone, and a process that still runs gets EIO.
//! Nothing outside the files created here is touched. Leftovers of an earlier run are removed
//! ([`stale_runs`]).

pub mod bit_flip;
pub mod cluster;
pub mod disk;
pub mod stale_runs;
