//! Heads on real file systems with storage faults: power losses, failed syncs, full disks and bit
//! flips. Afterwards all guarantees are checked.
//!
//! `POWER_LOSSES=100` injects more of them, `SEED=7` other ones. Needs root, loop devices and
//! mkfs.ext4.

mod bit_flip;
mod disk_full;
mod io_error;
mod power_loss;
mod schedule;
