//! Verification of peer certificates.

use std::sync::{Arc, OnceLock};

use model::nodes::NodeRole;
use model::{ClusterId, NodeId};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;
use x509_parser::extensions::GeneralName;

use super::{DOMAIN, Peer, node_name, role_name};
use crate::error::TransportError;

/// The node that a client expects to reach.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ExpectedPeer {
    /// The head with this node id.
    Node(NodeId),
    /// Any head of the cluster.
    AnyHead,
}

/// Verifies that a server is the expected head: signed by the cluster's CA, with a matching node
/// name.
#[derive(Debug)]
pub(crate) struct HeadVerifier {
    pub(crate) roots: TrustAnchor,
    pub(crate) cluster: Option<ClusterId>,
    pub(crate) expect: ExpectedPeer,
    pub(crate) algorithms: WebPkiSupportedAlgorithms,
    pub(crate) rejection: Arc<Rejection>,
}

/// Why a verifier rejected the server. TLS itself would report only an alert.
#[derive(Default, Debug)]
pub(crate) struct Rejection(OnceLock<RejectReason>);

#[derive(Clone, Debug)]
enum RejectReason {
    Untrusted(String),
    Expired,
    WrongNode { expected: NodeId, found: NodeId },
}

impl Rejection {
    /// Returns the reason, if the verifier has rejected the server.
    pub(crate) fn take(&self, addr: &str) -> Option<TransportError> {
        let addr = addr.to_owned();
        Some(match self.0.get()?.clone() {
            RejectReason::Untrusted(reason) => TransportError::Untrusted { addr, reason },
            RejectReason::Expired => TransportError::PeerExpired { addr },
            RejectReason::WrongNode { expected, found } => TransportError::WrongNode {
                addr,
                expected,
                found,
            },
        })
    }
}

/// How the CA is known.
#[derive(Debug)]
pub(crate) enum TrustAnchor {
    /// By its certificate.
    Certificate(Arc<RootCertStore>),
    /// By the SHA-256 of its certificate, which the head sends in its chain.
    Fingerprint([u8; 32]),
}

impl HeadVerifier {
    pub(crate) fn new(
        roots: TrustAnchor,
        cluster: Option<ClusterId>,
        expect: ExpectedPeer,
        provider: &CryptoProvider,
    ) -> Arc<HeadVerifier> {
        let algorithms = provider.signature_verification_algorithms;
        Arc::new(HeadVerifier {
            roots,
            cluster,
            expect,
            algorithms,
            rejection: Arc::default(),
        })
    }

    fn roots(&self, chain: &[CertificateDer<'_>]) -> Result<Arc<RootCertStore>, RejectReason> {
        let expected = match &self.roots {
            TrustAnchor::Certificate(roots) => return Ok(roots.clone()),
            TrustAnchor::Fingerprint(expected) => expected,
        };
        let matches =
            |ca: &&CertificateDer<'_>| bool::from(Sha256::digest(ca).as_slice().ct_eq(expected));
        let ca = chain.iter().find(matches);
        let ca = ca.ok_or_else(|| {
            RejectReason::Untrusted("its CA does not match the fingerprint".into())
        })?;
        let mut roots = RootCertStore::empty();
        roots.add(ca.clone().into_owned()).map_err(reject_reason)?;
        Ok(Arc::new(roots))
    }

    fn verify(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), RejectReason> {
        let untrusted = |reason: &str| Err(RejectReason::Untrusted(reason.into()));
        let roots = self.roots(intermediates)?;
        let parsed = ParsedCertificate::try_from(end_entity).map_err(reject_reason)?;
        let algorithms = self.algorithms.all;
        // A node whose clock is behind must still connect, so that the heads can report it.
        let now = valid_from(end_entity).map_or(now, |start| start.max(now));
        verify_server_cert_signed_by_trust_anchor(&parsed, &roots, intermediates, now, algorithms)
            .map_err(reject_reason)?;
        let Some((peer, cluster)) = peer_from_certificate(end_entity) else {
            return untrusted("its certificate has no node name");
        };
        if self.cluster.is_some_and(|own| own != cluster) {
            return untrusted("it belongs to another cluster");
        }
        match (self.expect, peer.role) {
            (_, NodeRole::Worker) => untrusted("it is not a head"),
            (ExpectedPeer::Node(node), NodeRole::Head) if peer.node != node => {
                Err(RejectReason::WrongNode {
                    expected: node,
                    found: peer.node,
                })
            }
            (ExpectedPeer::Node(_) | ExpectedPeer::AnyHead, NodeRole::Head) => Ok(()),
        }
    }
}

fn valid_from(certificate: &CertificateDer<'_>) -> Option<UnixTime> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let seconds = u64::try_from(parsed.validity().not_before.timestamp()).ok()?;
    Some(UnixTime::since_unix_epoch(std::time::Duration::from_secs(
        seconds,
    )))
}

fn reject_reason(error: Error) -> RejectReason {
    match error {
        Error::InvalidCertificate(
            CertificateError::Expired
            | CertificateError::ExpiredContext { .. }
            | CertificateError::NotValidYet
            | CertificateError::NotValidYetContext { .. },
        ) => RejectReason::Expired,
        other => RejectReason::Untrusted(other.to_string()),
    }
}

impl ServerCertVerifier for HeadVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verified = self.verify(end_entity, intermediates, now);
        verified.map_err(|reason| {
            let alert = match &reason {
                RejectReason::Expired => CertificateError::Expired,
                RejectReason::Untrusted(_) => CertificateError::UnknownIssuer,
                RejectReason::WrongNode { .. } => CertificateError::NotValidForName,
            };
            // A verifier serves one connection attempt. If it runs twice, the first reason counts.
            let _ = self.rejection.0.set(reason);
            Error::from(alert)
        })?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::General("TLS 1.3 only".into()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        rustls::crypto::verify_tls13_signature(message, cert, dss, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// The node and cluster named in a certificate whose signature is already verified. `None` if it
/// contains no node name or several.
pub(crate) fn peer_from_certificate(certificate: &CertificateDer<'_>) -> Option<(Peer, ClusterId)> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let names = parsed.subject_alternative_name().ok()??;
    let mut node_names = names
        .value
        .general_names
        .iter()
        .filter_map(|name| match name {
            GeneralName::DNSName(name) => parse_name(name),
            _ => None,
        });
    let first = node_names.next()?;
    node_names.next().is_none().then_some(first)
}

/// Parses a node name. Only the exact form that [`node_name`] produces is accepted.
fn parse_name(name: &str) -> Option<(Peer, ClusterId)> {
    let rest = name.strip_suffix(DOMAIN)?.strip_suffix('.')?;
    let mut parts = rest.split('.');
    let (node, role, cluster) = (parts.next()?, parts.next()?, parts.next()?);
    let node = NodeId(node.strip_prefix("node-")?.parse().ok()?);
    let role = [NodeRole::Head, NodeRole::Worker]
        .into_iter()
        .find(|r| role_name(*r) == role)?;
    let cluster = ClusterId(u128::from_str_radix(cluster, 16).ok()?.to_be_bytes());
    (node_name(node, role, cluster) == name).then_some((Peer { node, role }, cluster))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn only_canonical_node_names_are_parsed() {
        let cluster = ClusterId([7; 16]);
        let name = node_name(NodeId(12), NodeRole::Head, cluster);
        let (peer, parsed_cluster) = parse_name(&name).unwrap();
        assert_eq!(
            (peer.node, peer.role, parsed_cluster),
            (NodeId(12), NodeRole::Head, cluster)
        );
        for invalid in [
            name.to_uppercase(),
            name.replace("node-12", "node-+12"),
            name.replace("node-12", "node-012"),
            name.replace("head", "leader"),
            name.replace(".godocker", ".x.godocker"),
            format!("x.{name}"),
            name.replace("0707", "707"),
            name.replace(".internal", ".example"),
            String::new(),
        ] {
            assert!(parse_name(&invalid).is_none(), "{invalid}");
        }
    }
}
