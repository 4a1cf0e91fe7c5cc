//! The network layer between nodes: length-prefixed messages over QUIC with mutual TLS.
pub mod authz;
pub mod codec;
pub mod duplex;
pub mod endpoint;
pub mod error;
pub mod join;
pub mod limits;
mod local_address;
pub mod message;
mod pool;
mod protocol;
pub mod tls;
pub use endpoint::{Connection, Datagrams, Endpoint, FrameReceiver, FrameSender, Stream};
pub use error::{Refusal, TransportError};
pub use local_address::is_local_address;
pub use pool::ConnectionPool;
pub use protocol::Protocol;
pub use tls::{Identity, Peer};
