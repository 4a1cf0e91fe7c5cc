//! Gives a job the results of earlier ones (ADR 59).

pub(crate) mod availability;
pub(crate) mod own_sample;
mod readings;
pub(crate) mod result_archive;
