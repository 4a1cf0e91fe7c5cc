//! Tests: openraft's conformance suite, known bugs of other log stores, clusters over real
//! connections and in the simulator, and damaged disks.
#![allow(clippy::unwrap_used, reason = "tests")]

mod conformance;
mod corruption;
mod finished_jobs;
mod golden;
mod heads;
mod history;
mod regressions;
mod segments;
mod sim;
mod stores;
mod usage;
