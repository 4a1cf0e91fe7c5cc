//! Accounting, the audit log, and imported jobs.

pub(crate) mod audit;
pub(crate) mod audit_buffer;
pub(crate) mod audit_details;
pub(crate) mod hourly_usage;
pub(crate) mod import;
pub(crate) mod usage;
