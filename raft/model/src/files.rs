//! The files of jobs: inputs and outputs, mounts, results, and the space that they use.

pub mod census;
pub mod disk_usage;
pub mod mount;
pub mod record;
pub mod results;
pub mod staging;
pub mod upload;
