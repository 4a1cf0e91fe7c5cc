//! What concerns the whole cluster: policy, alarms, certificates and recoveries.

pub mod alarm;
pub mod certificate;
pub mod policy;
pub mod raft_status;
pub mod recovery;
pub mod safety;
pub mod web;
