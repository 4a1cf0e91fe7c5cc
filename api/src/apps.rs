//! Apps: jobs that serve HTTP to the browser of their owner (ADR 50).

pub(crate) mod access;
pub(crate) mod catalog;
mod cookies;
pub(crate) mod definitions;
pub(crate) mod gateway;
