//! Accounting, the audit log, and the import of finished jobs.

pub mod audit;
pub mod import;
pub mod usage;
