//! Errors of the network layer, one variant per decision the caller can take.

use model::NodeId;

/// A failed or closed connection, stream or endpoint.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TransportError {
    /// A key, certificate or certificate request is malformed.
    #[error("invalid certificate: {0}")]
    Certificate(String),
    /// An address cannot be bound.
    #[error("cannot listen on {addr}: {reason}")]
    Listen {
        /// The address.
        addr: String,
        /// The error of the operating system.
        reason: String,
    },
    /// The address cannot be resolved or does not respond. Retry later.
    #[error("cannot reach {addr}: {reason}")]
    Unreachable {
        /// The address.
        addr: String,
        /// The reason.
        reason: String,
    },
    /// TLS verification failed on either side, because the CAs differ. Retrying does not help.
    #[error("TLS verification with {addr} failed: {reason}")]
    Untrusted {
        /// The address.
        addr: String,
        /// The reason that TLS reported.
        reason: String,
    },
    /// A head of the cluster, but not the expected node: the address was reassigned.
    #[error("{addr} is node {found}, not node {expected}")]
    WrongNode {
        /// The address.
        addr: String,
        /// The node that was expected.
        expected: NodeId,
        /// The node that responded.
        found: NodeId,
    },
    /// The peer's certificate is expired or not yet valid. One of the two clocks may be wrong.
    #[error("the certificate of {addr} is expired or not yet valid")]
    PeerExpired {
        /// The address.
        addr: String,
    },
    /// The peer rejected this node's certificate as expired: it must be renewed.
    #[error("{addr} rejected this node's certificate as expired")]
    OwnExpired {
        /// The address.
        addr: String,
    },
    /// The certificate is valid but does not allow this, or the node was removed from the cluster.
    #[error("forbidden: {0}")]
    Forbidden(String),
    /// The connection or stream is closed.
    #[error("closed: {0}")]
    Closed(String),
    /// The peer sent bytes that cannot be decoded.
    #[error("malformed frame: {0}")]
    Malformed(&'static str),
    /// The peer's release could not read a message. Nothing was sent.
    #[error("this needs version {needed}, and the node has {supported}: finish the upgrade")]
    PeerOutdated {
        /// The version of the message.
        needed: u8,
        /// The newest version that the peer reads.
        supported: u8,
    },
    /// A frame is larger than the limit of its protocol.
    #[error("frame too large: {bytes} bytes, the limit is {limit}")]
    TooLarge {
        /// Size of the frame's body.
        bytes: usize,
        /// The limit in bytes.
        limit: usize,
    },
}

/// Why a head closes a connection, if the node must act on that.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// The node is no member any more.
    NodeRemoved,
    /// The leader has a session with another copy of the node.
    DuplicateNode,
    /// Another head has one.
    SessionExists,
    /// The node has opened another session.
    SessionReplaced,
    /// The node does not support the cluster version.
    IncompatibleRelease,
}

impl Refusal {
    /// Its encoding as the reason phrase of QUIC, in all releases. A colon and details may follow.
    pub const fn phrase(self) -> &'static str {
        match self {
            Refusal::NodeRemoved => "this node was removed from the cluster",
            Refusal::DuplicateNode => "another machine runs this node",
            Refusal::SessionExists => "the node has another session",
            Refusal::SessionReplaced => "replaced by a new session of the node",
            Refusal::IncompatibleRelease => "incompatible release",
        }
    }
}

impl TransportError {
    /// Decodes the refusal with which the peer has closed the connection.
    pub fn refusal(&self) -> Option<Refusal> {
        use Refusal::{
            DuplicateNode, IncompatibleRelease, NodeRemoved, SessionExists, SessionReplaced,
        };
        let (TransportError::Closed(reason) | TransportError::Forbidden(reason)) = self else {
            return None;
        };
        let all = [
            NodeRemoved,
            DuplicateNode,
            SessionExists,
            SessionReplaced,
            IncompatibleRelease,
        ];
        all.into_iter()
            .find(|refusal| reason.split(':').next() == Some(refusal.phrase()))
    }
}
