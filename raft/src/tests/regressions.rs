//! Regression tests for bugs that other openraft storage implementations have had.

mod durability;
mod files;
mod heads;
mod recovery;
mod snapshots;
