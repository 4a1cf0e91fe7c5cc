//! Raft RPCs between heads: one connection per peer and direction, one stream per request.
//!
//! Heartbeats and votes have streams with a higher priority, so that they never wait behind
//! appended entries or a snapshot. Each RPC needs a timeout here, because openraft cancels none.
//! Connecting continues in the background, so that a slow handshake is not restarted by every
//! attempt.

pub(crate) mod client;
pub(crate) mod message;
pub(crate) mod peers;
pub(crate) mod rpc;
