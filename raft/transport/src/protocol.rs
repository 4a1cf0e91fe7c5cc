//! The application protocols between nodes, with their ALPN names and frame limits.

use crate::limits;

/// The application protocol of a connection, negotiated by ALPN.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Protocol {
    /// Raft between heads. Both sides need a head certificate.
    Raft,
    /// Worker sessions: the agent of any node with a head.
    Worker,
    /// Requests of a head to a worker: logs, files, usage and job sessions. The worker connects.
    Data,
    /// A node without a certificate that joins the cluster.
    Join,
    /// Images: the agent of any node reads them from the cache of a head.
    Images,
    /// A node that needs a new certificate. It presents none, because its own may be invalid.
    Renew,
}

impl Protocol {
    /// Every protocol.
    pub const ALL: [Protocol; 6] = [
        Protocol::Raft,
        Protocol::Worker,
        Protocol::Data,
        Protocol::Join,
        Protocol::Images,
        Protocol::Renew,
    ];

    /// The ALPN protocol name.
    pub(crate) fn alpn(self) -> &'static [u8] {
        match self {
            Protocol::Raft => b"godocker-raft/1",
            Protocol::Worker => b"godocker-worker/1",
            Protocol::Data => b"godocker-data/1",
            Protocol::Join => b"godocker-join/1",
            Protocol::Images => b"godocker-images/1",
            Protocol::Renew => b"godocker-renew/1",
        }
    }

    pub(crate) fn from_alpn(name: &[u8]) -> Option<Protocol> {
        Protocol::ALL
            .into_iter()
            .find(|protocol| protocol.alpn() == name)
    }

    pub(crate) fn frame_max(self) -> usize {
        match self {
            Protocol::Raft => limits::RAFT_FRAME_MAX,
            Protocol::Worker | Protocol::Data => limits::FRAME_MAX,
            Protocol::Join | Protocol::Renew => limits::JOIN_FRAME_MAX,
            Protocol::Images => limits::IMAGE_FRAME_MAX,
        }
    }
}
