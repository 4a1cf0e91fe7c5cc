//! The blobs of uploads: how a node stores them, and how it requests them from heads.

mod client;
mod store;

pub use client::{Client, REQUEST_TIMEOUT, Response};
pub use store::{Store, blob_of};
