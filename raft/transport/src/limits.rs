//! Limits and timeouts of the network layer.
//!
//! Unauthenticated clients can make a head allocate at most [`JOINS_MAX`] × ([`JOIN_STREAMS_MAX`]
//! frames of [`JOIN_FRAME_MAX`] bytes and [`JOIN_WINDOW`] bytes in flight), plus [`HANDSHAKES_MAX`]
//! handshakes. The larger limits apply only to peers with a verified certificate.

use std::time::Duration;

/// Maximum bytes of a frame on the agent protocol.
pub const FRAME_MAX: usize = 4 << 20;
/// Maximum bytes of a frame on the Raft protocol.
pub const RAFT_FRAME_MAX: usize = 32 << 20;
/// Maximum bytes of a frame on the join protocol.
pub const JOIN_FRAME_MAX: usize = 256 << 10;
/// Concurrent streams that a head may open on one connection.
pub const STREAMS_MAX: u32 = 1_024;
/// Concurrent streams that a worker may open: its session, and requests for secrets. A head needs
/// memory for each, also while it is not open.
pub const WORKER_STREAMS_MAX: u32 = 96;
/// Concurrent streams per joining node.
pub const JOIN_STREAMS_MAX: u32 = 1;
/// Concurrent join connections. A new one closes the oldest.
pub const JOINS_MAX: usize = 64;
/// Concurrent join connections from one network. A new one closes the oldest of that network.
pub const JOINS_PER_NETWORK_MAX: usize = 32;
/// A connection that receives nothing for this long is closed.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(3);
/// A QUIC keep-alive packet is sent after nothing was received for this long. Longer than the
/// default heartbeat interval, so that the sessions of workers need none.
pub const KEEP_ALIVE_INTERVAL: Duration = Duration::from_millis(1_250);
/// The same for the side that opens a connection between heads.
pub const RAFT_KEEP_ALIVE_INTERVAL: Duration = Duration::from_millis(750);
/// Round-trip time assumed until one is measured. Nodes are close to each other, and with QUIC's
/// default a lost first packet would cost a second.
pub const INITIAL_RTT: Duration = Duration::from_millis(5);
/// Status updates in one message of a worker.
pub const STATUS_UPDATES_MAX: usize = 512;
/// Attempts that a worker may report.
pub const ATTEMPTS_MAX: usize = 65_536;
/// Timeout to connect, name resolution and handshake together.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Addresses tried per host name. They share [`HANDSHAKE_TIMEOUT`].
pub const ADDRESSES_MAX: usize = 4;
/// Concurrent incoming handshakes. A new one aborts the oldest.
pub const HANDSHAKES_MAX: usize = 256;
/// Concurrent incoming handshakes from one network. A new one aborts the oldest of that network.
pub const HANDSHAKES_PER_NETWORK_MAX: usize = HANDSHAKES_MAX / 2;
/// From this many handshakes on, clients must validate their address first (QUIC Retry).
pub const HANDSHAKES_UNVALIDATED_MAX: usize = HANDSHAKES_MAX / 4;
/// Authenticated connections waiting to be accepted.
pub const ACCEPTED_MAX: usize = 64;
/// Largest datagram with which a node sends files to a head, where the network has jumbo frames.
/// quinn passes ten at once to the kernel, which accepts 64 KiB.
pub const DATAGRAM_BYTES_MAX: u16 = 6_500;
/// Flow control window of a stream, in bytes.
pub const STREAM_WINDOW: u32 = 8 << 20;
/// Flow control window of a connection, in bytes, in each direction.
pub const CONNECTION_WINDOW: u32 = 32 << 20;
/// Flow control window of a stream in which a worker receives on a data connection, in bytes.
pub const DATA_STREAM_WINDOW: u32 = 512 << 10;
/// The same for all streams together. More than their sum, so that stalled streams cannot exhaust
/// it. A head needs no such window, because it grants credit only for what it can buffer.
pub const DATA_CONNECTION_WINDOW: u32 = 2 * STREAMS_MAX * DATA_STREAM_WINDOW;
/// Size requested for the kernel's buffers of a head's UDP socket, in bytes. With the default of
/// 208 KiB, a download from a worker causes the loss of heartbeats. The kernel grants at most
/// `net.core.rmem_max` and `net.core.wmem_max`.
pub const SOCKET_BUFFER_BYTES: usize = 4 << 20;
/// Priority of a session's stream: heartbeats and commands are sent before secrets.
pub const SESSION_PRIORITY: i32 = 1;
/// Flow control window of a join connection, in bytes.
pub const JOIN_WINDOW: u32 = 256 << 10;
/// DNS names and IP addresses of the REST API in a head's certificate.
pub const NAMES_MAX: usize = 64;
/// Former CAs to which the chain of a certificate leads. Nodes and clients that trust an older one
/// cannot verify the heads.
pub const CA_PREDECESSORS_MAX: usize = 3;
/// Logs and files use credit-based flow control: at most this many frames may be sent that the
/// receiver has not yet acknowledged. This bounds the memory that a slow reader occupies.
pub const DATA_WINDOW_FRAMES: u32 = 4;
/// Maximum bytes of a frame with file content.
pub const FILE_FRAME_MAX: usize = 256 << 10;
/// Maximum bytes of a frame with one point of a usage series.
pub const USAGE_POINT_FRAME_MAX: usize = 1 << 10;
/// Maximum bytes of a frame on the image protocol.
pub const IMAGE_FRAME_MAX: usize = 64 << 10;
/// Images that one node lists.
pub const NODE_IMAGES_MAX: usize = 2_000;
/// Volumes whose disk space one node reports.
pub const VOLUME_DISKS_MAX: usize = 100;
/// Concurrent requests of a node to the image cache of a head. Each occupies two frames there.
pub const IMAGE_STREAMS_MAX: u32 = 32;
/// Flow control window of a head on an image connection, in bytes. Small, because all nodes may
/// pull at once.
pub const IMAGE_WINDOW: u32 = 512 << 10;
/// Messages that may be in flight in each direction of a duplex stream.
pub const DUPLEX_WINDOW_FRAMES: usize = 8;
/// Maximum bytes of data in a message of a job session.
pub const CHUNK_BYTES_MAX: usize = 32 << 10;
/// Maximum bytes of a frame of a duplex stream: a chunk and its header.
pub const DUPLEX_FRAME_MAX: usize = CHUNK_BYTES_MAX + 16;
/// Concurrent requests of a node about uploads, at one head.
pub const UPLOAD_STREAMS_MAX: u32 = 6;

/// Concurrent calls of a node at one head. A step has one for each other node of its job.
pub const CALL_STREAMS_MAX: u32 = 2_048;
