//! Authorization of messages: which role may send which message on which protocol.
//!
//! Every message type implements [`Authorize`], so a message without a rule does not compile. A
//! message from the wrong role closes the connection.
//!
//! The [`PeerRole`] follows from the protocol and the side that connected; the certificate was
//! checked against the protocol when the connection was accepted. Authorization by content happens
//! elsewhere: status updates of a worker only apply to attempts on its own node
//! (`model::State::apply`).
//!
//! | message | protocol | sender |
//! |---|---|---|
//! | [`JoinRequest`] | join | a node without a certificate |
//! | [`RenewRequest`] | renew | a node without a certificate |
//! | [`StreamRequest::Session`], [`StreamRequest::Secrets`] | agent | the node that connected |
//! | [`ToHead`] | agent | the node that connected |
//! | [`ToWorker`] | agent | the head that accepted the connection |
//! | other [`StreamRequest`]s | data | the head that accepted the connection |
//! | [`ImageRequest`] | images | the node that connected |
//! | [`UploadRequest`] | uploads | the node that connected |
//! | [`CallRequest`] | calls | the node that connected |
//! | Raft messages (crate `raft`) | Raft | a head |

use quinn::Side;

use crate::message::CallRequest;
use crate::message::{
    ImageRequest, JoinRequest, RenewRequest, StreamRequest, ToHead, ToWorker, UploadRequest,
};
use crate::protocol::Protocol;

/// The role of the peer on a connection.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum PeerRole {
    /// A node without a certificate of this cluster.
    Unauthenticated,
    /// A node that connected to a head as a worker.
    Worker,
    /// A head.
    Head,
}

impl PeerRole {
    /// The role of the remote side. On the agent and join protocols, the accepting side is the
    /// head.
    pub(crate) fn of_remote(protocol: Protocol, own: Side) -> PeerRole {
        match (protocol, own) {
            (Protocol::Raft, Side::Client | Side::Server)
            | (Protocol::Worker | Protocol::Data | Protocol::Join, Side::Client) => PeerRole::Head,
            (Protocol::Worker | Protocol::Data, Side::Server) => PeerRole::Worker,
            (Protocol::Join | Protocol::Renew, Side::Server) => PeerRole::Unauthenticated,
            (
                Protocol::Images | Protocol::Renew | Protocol::Uploads | Protocol::Calls,
                Side::Client,
            ) => PeerRole::Head,
            (Protocol::Images | Protocol::Uploads | Protocol::Calls, Side::Server) => {
                PeerRole::Worker
            }
        }
    }
}

/// Authorization rule of a message type.
pub trait Authorize {
    /// The protocol that carries the message.
    const PROTOCOL: Protocol;

    /// The role that may send the message.
    fn sender(&self) -> PeerRole;

    /// The protocol of this message, if its type is used on several.
    fn protocol(&self) -> Protocol {
        Self::PROTOCOL
    }
}

impl Authorize for JoinRequest {
    const PROTOCOL: Protocol = Protocol::Join;

    fn sender(&self) -> PeerRole {
        PeerRole::Unauthenticated
    }
}

impl Authorize for RenewRequest {
    const PROTOCOL: Protocol = Protocol::Renew;

    fn sender(&self) -> PeerRole {
        PeerRole::Unauthenticated
    }
}

impl Authorize for ImageRequest {
    const PROTOCOL: Protocol = Protocol::Images;

    fn sender(&self) -> PeerRole {
        PeerRole::Worker
    }
}

impl Authorize for UploadRequest {
    const PROTOCOL: Protocol = Protocol::Uploads;

    fn sender(&self) -> PeerRole {
        PeerRole::Worker
    }
}

impl Authorize for CallRequest {
    const PROTOCOL: Protocol = Protocol::Calls;

    fn sender(&self) -> PeerRole {
        PeerRole::Worker
    }
}

impl Authorize for StreamRequest {
    const PROTOCOL: Protocol = Protocol::Worker;

    fn protocol(&self) -> Protocol {
        match self.sender() {
            PeerRole::Head => Protocol::Data,
            PeerRole::Worker | PeerRole::Unauthenticated => Self::PROTOCOL,
        }
    }

    fn sender(&self) -> PeerRole {
        match self {
            StreamRequest::Session(_) | StreamRequest::Secrets(_) => PeerRole::Worker,
            StreamRequest::Files(_)
            | StreamRequest::JobSession(_)
            | StreamRequest::Diagnostics
            | StreamRequest::Images
            | StreamRequest::ImageIds(_)
            | StreamRequest::OomKill(_)
            | StreamRequest::RequestId(_)
            | StreamRequest::Log { .. }
            | StreamRequest::Usage { .. }
            | StreamRequest::Samples(_) => PeerRole::Head,
        }
    }
}

impl Authorize for ToHead {
    const PROTOCOL: Protocol = Protocol::Worker;

    fn sender(&self) -> PeerRole {
        match self {
            ToHead::Heartbeat(_)
            | ToHead::Attempts { .. }
            | ToHead::StatusUpdates(_)
            | ToHead::Condition(_)
            | ToHead::DiskUsage(_)
            | ToHead::Warnings(_)
            | ToHead::Certificate(_) => PeerRole::Worker,
        }
    }
}

impl Authorize for ToWorker {
    const PROTOCOL: Protocol = Protocol::Worker;

    fn sender(&self) -> PeerRole {
        match self {
            ToWorker::HeartbeatAck(_) | ToWorker::Command { .. } | ToWorker::ConnectData => {
                PeerRole::Head
            }
        }
    }
}
