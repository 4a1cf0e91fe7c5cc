//! Fault injection on real processes: nodes, networks, disks and container engines fail while
//! clients submit jobs. Afterwards all guarantees are checked.
//!
//! The default counts inject every kind of fault once or twice; `packaging/robustness.sh` sets
//! large ones. Recovery times are printed, not checked.
#![allow(clippy::unwrap_used, reason = "tests")]

mod env;
mod netns_cluster;
mod slow_readers;

mod crash;
mod engine;
mod lease_expiry;
mod overload;
mod packet_loss;
mod partition;
mod pause;
mod rolling_upgrade;
mod security;
mod steady_state;
mod storage;
