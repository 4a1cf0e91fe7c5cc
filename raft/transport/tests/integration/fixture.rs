//! Test fixtures: clusters and nodes with real certificates, real sockets on loopback, and clients
//! that violate the protocol.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use model::cluster::certificate::LIFETIME_DEFAULT;
use model::nodes::NodeRole;
use model::{ClusterId, NodeId};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use transport::tls::{Ca, NodeKey};
use transport::{Connection, Endpoint, Identity, Protocol};

/// Upper limit for any wait; reached only when a test fails.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A cluster with its CA.
pub(crate) struct Cluster {
    pub(crate) id: ClusterId,
    pub(crate) ca: Ca,
}

impl Cluster {
    pub(crate) fn new(id: u8) -> Cluster {
        let id = ClusterId([id; 16]);
        let ca = Ca::create(id).unwrap();
        Cluster { id, ca }
    }

    pub(crate) fn head(&self, node: u64) -> Identity {
        self.node(node, NodeRole::Head)
    }

    pub(crate) fn worker(&self, node: u64) -> Identity {
        self.node(node, NodeRole::Worker)
    }

    fn node(&self, node: u64, role: NodeRole) -> Identity {
        let key = NodeKey::generate().unwrap();
        let request = key.csr_pem().unwrap();
        let names = ["head.example".to_owned(), "127.0.0.1".to_owned()];
        let signed = self
            .ca
            .sign(&request, NodeId(node), role, &names, LIFETIME_DEFAULT);
        self.identity(node, role, signed.unwrap(), key.pem())
    }

    pub(crate) fn identity(
        &self,
        node: u64,
        role: NodeRole,
        cert_pem: String,
        key_pem: String,
    ) -> Identity {
        Identity {
            cluster: self.id,
            node: NodeId(node),
            role,
            cert_pem,
            key_pem,
            ca_pem: self.ca.cert_pem(),
        }
    }

    /// A certificate that [`Ca::sign`] would not issue: any names, expiring at any time.
    pub(crate) fn forged(&self, names: &[String], until: SystemTime) -> Identity {
        let ca_key = rcgen::KeyPair::from_pem(&self.ca.key_pem()).unwrap();
        let ca_der = CertificateDer::from_pem_slice(self.ca.cert_pem().as_bytes()).unwrap();
        let issuer = rcgen::Issuer::from_ca_cert_der(&ca_der, ca_key).unwrap();
        let mut params = rcgen::CertificateParams::new(names.to_vec()).unwrap();
        params.extended_key_usages = vec![
            rcgen::ExtendedKeyUsagePurpose::ServerAuth,
            rcgen::ExtendedKeyUsagePurpose::ClientAuth,
        ];
        params.not_before = (until - Duration::from_secs(7_200)).into();
        params.not_after = until.into();
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
        let cert = params.signed_by(&key, &issuer).unwrap();
        self.identity(1, NodeRole::Head, cert.pem(), key.serialize_pem())
    }

    pub(crate) fn head_name(&self, node: u64) -> String {
        format!("node-{node}.head.{}.godocker.internal", self.id)
    }

    /// A head whose certificate expired an hour ago.
    pub(crate) fn expired_head(&self, node: u64) -> Identity {
        let hour = Duration::from_secs(3_600);
        self.forged(&[self.head_name(node)], SystemTime::now() - hour)
    }
}

pub(crate) fn loopback() -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, 0))
}

/// An endpoint that accepts connections, and its address.
pub(crate) fn listen(identity: &Identity) -> (Arc<Endpoint>, String) {
    let endpoint = Endpoint::bind(loopback(), identity).unwrap();
    let addr = endpoint.local_addr().unwrap().to_string();
    (Arc::new(endpoint), addr)
}

/// Both ends of a connection from `dialer` to `head`, and the endpoints that keep it open.
pub(crate) struct Pair {
    _endpoints: (Arc<Endpoint>, Endpoint),
    pub(crate) client: Connection,
    pub(crate) server: Connection,
}

pub(crate) async fn pair(head: &Identity, dialer: &Identity, protocol: Protocol) -> Pair {
    let (head, addr) = listen(head);
    let dialer = Endpoint::dialer(dialer).unwrap();
    let client = timeout(dialer.connect(&addr, None, protocol))
        .await
        .unwrap();
    let server = timeout(head.accept()).await.unwrap();
    Pair {
        _endpoints: (head, dialer),
        client,
        server,
    }
}

/// Awaits the future with a timeout.
pub(crate) async fn timeout<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, future).await.unwrap()
}

/// True if the future is pending.
pub(crate) async fn is_pending<T>(future: impl Future<Output = T>) -> bool {
    tokio::time::timeout(Duration::ZERO, future).await.is_err()
}

/// Connects with plain quinn: any ALPN protocol name, with or without a certificate.
#[expect(deprecated, reason = "ring: see rustls in the root Cargo.toml")]
pub(crate) async fn connect_raw(
    cluster: &Cluster,
    addr: &str,
    protocol: &[u8],
    identity: Option<&Identity>,
) -> Result<quinn::Connection, quinn::ConnectionError> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut roots = rustls::RootCertStore::empty();
    let ca = CertificateDer::from_pem_slice(cluster.ca.cert_pem().as_bytes()).unwrap();
    roots.add(ca).unwrap();
    let builder = rustls::ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap()
        .with_root_certificates(roots);
    let mut config = match identity {
        None => builder.with_no_client_auth(),
        Some(identity) => {
            let cert = CertificateDer::from_pem_slice(identity.cert_pem.as_bytes()).unwrap();
            let key = PrivateKeyDer::from_pem_slice(identity.key_pem.as_bytes()).unwrap();
            builder.with_client_auth_cert(vec![cert], key).unwrap()
        }
    };
    config.alpn_protocols = vec![protocol.to_vec()];
    let crypto = quinn::crypto::rustls::QuicClientConfig::try_from(config).unwrap();
    let config = quinn::ClientConfig::new(Arc::new(crypto));
    let quic = quinn::Endpoint::client(loopback()).unwrap();
    let connecting = quic.connect_with(config, addr.parse().unwrap(), &cluster.head_name(1));
    timeout(connecting.unwrap()).await
}
