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
    /// Uploads: any node reads their blobs from a head, or sends them to it.
    Uploads,
    /// Calls: any node asks a head on behalf of its attempts and hooks.
    Calls,
}

impl Protocol {
    /// Every protocol.
    pub const ALL: [Protocol; 8] = [
        Protocol::Raft,
        Protocol::Worker,
        Protocol::Data,
        Protocol::Join,
        Protocol::Images,
        Protocol::Renew,
        Protocol::Uploads,
        Protocol::Calls,
    ];

    /// The ALPN names of all versions, newest first: the handshake selects the newest one that
    /// both nodes support.
    pub(crate) fn alpn_names(self) -> impl Iterator<Item = Vec<u8>> {
        let versions = (versioned::FIRST..=versioned::NEWEST).rev();
        versions.map(move |version| format!("{}/{version}", self.name()).into_bytes())
    }

    /// The protocol and the version that an ALPN name stands for.
    pub(crate) fn from_alpn(name: &[u8]) -> Option<(Protocol, u8)> {
        let (name, version) = str::from_utf8(name).ok()?.split_once('/')?;
        let protocol = Protocol::ALL
            .into_iter()
            .find(|known| known.name() == name)?;
        Some((protocol, version.parse().ok()?))
    }

    fn name(self) -> &'static str {
        match self {
            Protocol::Raft => "godocker-raft",
            Protocol::Worker => "godocker-worker",
            Protocol::Data => "godocker-data",
            Protocol::Join => "godocker-join",
            Protocol::Images => "godocker-images",
            Protocol::Renew => "godocker-renew",
            Protocol::Uploads => "godocker-uploads",
            Protocol::Calls => "godocker-calls",
        }
    }

    pub(crate) fn frame_max(self) -> usize {
        match self {
            Protocol::Raft => limits::RAFT_FRAME_MAX,
            Protocol::Worker | Protocol::Data | Protocol::Uploads => limits::FRAME_MAX,
            Protocol::Join | Protocol::Renew => limits::JOIN_FRAME_MAX,
            Protocol::Images => limits::IMAGE_FRAME_MAX,
            Protocol::Calls => limits::DUPLEX_FRAME_MAX,
        }
    }
}
