//! The commands that change the policy, replace the CA and recover the cluster.

pub(super) mod certificate;
pub(super) mod policy;
pub(super) mod recovery;
