//! Which certificates the CA signs.

use std::sync::Arc;

use model::NodeId;
use model::cluster::certificate::LIFETIME_DEFAULT;
use model::nodes::NodeRole;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use transport::tls::{Ca, HttpsCertificate, NodeKey, request_key_hash};
use transport::{Identity, Peer, Protocol, TransportError};

use crate::fixture::{Cluster, pair};

fn sign(cluster: &Cluster, role: NodeRole, names: &[&str]) -> Result<String, TransportError> {
    let request = NodeKey::generate()?.csr_pem()?;
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    cluster
        .ca
        .sign(&request, NodeId(2), role, &names, LIFETIME_DEFAULT)
}

#[tokio::test]
async fn requested_subject_name_is_ignored() {
    let cluster = Cluster::new(1);
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
    let params = rcgen::CertificateParams::new(vec![cluster.head_name(1)]).unwrap();
    let request = params.serialize_request(&key).unwrap().pem().unwrap();
    let signed = cluster
        .ca
        .sign(&request, NodeId(7), NodeRole::Worker, &[], LIFETIME_DEFAULT)
        .unwrap();
    let dialer = cluster.identity(7, NodeRole::Worker, signed, key.serialize_pem());
    let pair = pair(&cluster.head(1), &dialer, Protocol::Worker).await;
    let (node, role) = (NodeId(7), NodeRole::Worker);
    assert_eq!(pair.server.peer(), Some(Peer { node, role }));
}

#[test]
fn node_names_are_rejected_as_host_names() {
    let cluster = Cluster::new(1);
    let head = cluster.head_name(1);
    for name in [
        head.clone(),
        head.to_uppercase(),
        format!("{head}."),
        "two words".into(),
    ] {
        let signed = sign(&cluster, NodeRole::Head, &[&name]);
        assert!(
            matches!(signed, Err(TransportError::Certificate(_))),
            "{name}: {signed:?}"
        );
    }
    assert!(
        sign(
            &cluster,
            NodeRole::Head,
            &["head.example", "10.0.0.1", "::1"]
        )
        .is_ok()
    );
    assert!(
        sign(
            &cluster,
            NodeRole::Head,
            &["a.example"; transport::limits::NAMES_MAX + 1]
        )
        .is_err()
    );
}

#[test]
fn ca_is_restored_from_pem() {
    let cluster = Cluster::new(1);
    let restored = Ca::from_pem(&cluster.ca.cert_pem(), &cluster.ca.key_pem()).unwrap();
    assert_eq!(restored.fingerprint(), cluster.ca.fingerprint());
    let head = cluster.head(1);
    assert!(
        Ca::from_pem(&head.cert_pem, &head.key_pem).is_err(),
        "a node certificate is not a CA"
    );
    assert!(Ca::from_pem("", "").is_err());
}

#[test]
fn request_key_hash_matches_the_key() {
    let key = NodeKey::generate().unwrap();
    let request = key.csr_pem().unwrap();
    assert_eq!(request_key_hash(&request).unwrap(), key.public_hash());
    assert_eq!(
        NodeKey::from_pem(&key.pem()).unwrap().public_hash(),
        key.public_hash()
    );
    assert!(request_key_hash("not a request").is_err());
    let other = NodeKey::generate().unwrap();
    assert_ne!(other.public_hash(), key.public_hash());
}

/// True if a client that trusts the CA accepts the node's REST API under this host name.
#[expect(deprecated, reason = "ring: see rustls in the root Cargo.toml")]
fn https_accepts(cluster: &Cluster, node: &Identity, name: &str) -> bool {
    let mut roots = rustls::RootCertStore::empty();
    let ca = CertificateDer::from_pem_slice(cluster.ca.cert_pem().as_bytes()).unwrap();
    roots.add(ca).unwrap();
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let name = ServerName::try_from(name.to_owned()).unwrap();
    let mut user = rustls::ClientConnection::new(Arc::new(config), name).unwrap();
    let config = HttpsCertificate::new(node)
        .unwrap()
        .server_config()
        .unwrap();
    let mut head = rustls::ServerConnection::new(Arc::new(config)).unwrap();
    while user.is_handshaking() || head.is_handshaking() {
        let mut wire = Vec::new();
        while user.wants_write() {
            user.write_tls(&mut wire).unwrap();
        }
        head.read_tls(&mut wire.as_slice()).unwrap();
        head.process_new_packets().unwrap();
        let mut wire = Vec::new();
        while head.wants_write() {
            head.write_tls(&mut wire).unwrap();
        }
        user.read_tls(&mut wire.as_slice()).unwrap();
        if user.process_new_packets().is_err() {
            return false;
        }
    }
    true
}

#[test]
fn only_heads_serve_https_under_their_names() {
    let cluster = Cluster::new(1);
    let head = cluster.head(1);
    assert!(https_accepts(&cluster, &head, "head.example"));
    assert!(https_accepts(&cluster, &head, "127.0.0.1"));
    assert!(!https_accepts(&cluster, &head, "other.example"));
    let worker = cluster.worker(2);
    let node_name = cluster.head_name(2).replace("head", "worker");
    for name in ["head.example", node_name.as_str()] {
        assert!(!https_accepts(&cluster, &worker, name), "{name}");
    }
    assert!(!https_accepts(
        &cluster,
        &Cluster::new(1).head(1),
        "head.example"
    ));
}
