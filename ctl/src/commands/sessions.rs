//! Commands that connect to a running job.

pub mod attach;
pub mod cp;
pub mod enter;
pub mod exec;
pub mod port_forward;
pub mod shell;
pub mod ssh_config;
pub mod ssh_proxy;
