//! Commands for accounting, the audit log and imports.

pub mod audit;
pub mod import;
pub mod usage;
