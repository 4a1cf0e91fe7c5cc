//! Shared code of the integration tests: clusters, clients, fault injection and checks.

pub mod client;
pub mod cluster;
pub mod console;
pub mod datadriven;
pub mod dockerd;
pub mod execution_log;
pub mod large_history;
pub mod live_cluster;
pub mod logs;
pub mod lossy_proxy;
pub mod netns;
pub mod podman;
pub mod ports;
pub mod registry;
pub mod robustness;
pub mod stalling_proxy;
pub mod storage_faults;
pub mod tidy;
pub mod user;
