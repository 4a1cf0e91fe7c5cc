//! Certificate authority (CA) of the cluster, node keys and certificate signing requests.
//!
//! The file of a CA's keys contains, as PEM:
//!
//! 1. the key of the CA,
//! 2. the cluster key, from which the key of secrets and the SSH host key are derived. It stays
//!    the same when the CA is replaced,
//! 3. the certificate of the CA and, for each CA before it, the certificate with which that one
//!    signed its successor (the cross-signed certificate) and its own.

use std::net::IpAddr;
use std::time::{Duration, SystemTime};

use model::cluster::certificate::FIRST_GENERATION;
use model::nodes::NodeRole;
use model::{ClusterId, Millis, NodeId};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName,
    DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256, PublicKeyData, SanType, SerialNumber,
};
use ring::hkdf::{HKDF_SHA256, Salt};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{DnsName, PrivateKeyDer};
use sha2::{Digest, Sha256};

use super::certificate::{CLOCK_SKEW, CaCertificate, GENERATION_PREFIX, NAME_PREFIX, sections};
use super::{DOMAIN, SecretCipher, cert_error, node_name};
use crate::error::TransportError;
use crate::limits;

/// Validity of the CA certificate, and upper limit for the certificates it signs.
const CA_LIFETIME: Millis = Millis::seconds(20 * 365 * 24 * 3_600);
/// HKDF salt. It separates the SSH host key from other uses of the cluster key.
const SSH_HOST_KEY_SALT: &[u8] = b"GO-Docker: SSH host key";

/// The cluster's certificate authority with its private key. Only heads have it.
pub struct Ca {
    issuer: Issuer<'static, KeyPair>,
    key_pem: String,
    cluster_key_pem: String,
    /// The certificate of the CA that signs.
    own: CaCertificate,
    /// The CAs before it, newest first, each with its certificate for its successor, PEM.
    predecessors: Vec<(CaCertificate, String)>,
    /// The CA that this head trusts: during a rotation, the one before `own`.
    trusted: CaCertificate,
}

impl Ca {
    /// Creates the first CA of a cluster, with new keys.
    ///
    /// # Errors
    /// [`TransportError::Certificate`] if key generation fails.
    pub fn create(cluster: ClusterId) -> Result<Ca, TransportError> {
        Ca::with_key(cluster, &NodeKey::generate()?)
    }

    /// Like [`Ca::create`], but signs with this key.
    ///
    /// # Errors
    /// [`TransportError::Certificate`] if key generation fails.
    pub fn with_key(cluster: ClusterId, key: &NodeKey) -> Result<Ca, TransportError> {
        let cluster_key = NodeKey::generate()?;
        let params = ca_params(cluster, FIRST_GENERATION);
        let cert = params.self_signed(&key.0).map_err(cert_error)?.pem();
        Ca::from_pem(
            &cert,
            &[key.pem(), cluster_key.pem(), cert.clone()].concat(),
        )
    }

    /// Creates the CA that replaces this one. A peer trusting this one, or one of the last before
    /// it, accepts its certificates.
    ///
    /// # Errors
    /// [`TransportError::Certificate`] if key generation fails.
    pub fn create_successor(&self) -> Result<Ca, TransportError> {
        let key = NodeKey::generate()?;
        let mut params = ca_params(self.own.cluster, self.own.generation.saturating_add(1));
        let cert = params.self_signed(&key.0).map_err(cert_error)?.pem();
        params.use_authority_key_identifier_extension = true;
        let cross_signed = params.signed_by(&key.0, &self.issuer).map_err(cert_error)?;
        let cross_signed = cross_signed.pem();
        let mut pem = [key.pem(), self.cluster_key_pem.clone(), cert].concat();
        let older = self.predecessors.iter().map(|(ca, signed)| (ca, signed));
        let predecessors = std::iter::once((&self.own, &cross_signed)).chain(older);
        for (ca, cross_signed) in predecessors.take(limits::CA_PREDECESSORS_MAX) {
            pem.extend([cross_signed.as_str(), ca.pem.as_str()]);
        }
        Ca::from_pem(&self.own.pem, &pem)
    }

    /// Loads a CA from the certificate that the head trusts and from its [keys](Ca::key_pem).
    ///
    /// # Errors
    /// [`TransportError::Certificate`] if they are not the CA of a GO-Docker cluster.
    pub fn from_pem(cert_pem: &str, key_pem: &str) -> Result<Ca, TransportError> {
        let keys = sections(key_pem, "PRIVATE KEY");
        let certificates = sections(key_pem, "CERTIFICATE");
        let ([key, cluster_key], [own, older @ ..]) = (&keys[..], &certificates[..]) else {
            return Err(cert_error("not the keys of a GO-Docker cluster"));
        };
        let key = KeyPair::from_pem(key).map_err(cert_error)?;
        let predecessors = older.as_chunks::<2>().0.iter().map(|pair| {
            CaCertificate::from_pem(&pair[1]).map(|predecessor| (predecessor, pair[0].clone()))
        });
        let ca = Ca {
            issuer: Issuer::from_ca_cert_pem(own, key).map_err(cert_error)?,
            key_pem: key_pem.to_owned(),
            cluster_key_pem: cluster_key.clone(),
            own: CaCertificate::from_pem(own)?,
            predecessors: predecessors.collect::<Result<_, _>>()?,
            trusted: CaCertificate::from_pem(cert_pem)?,
        };
        if ca.own.cluster != ca.trusted.cluster {
            return Err(cert_error("the CA's key belongs to another cluster"));
        }
        Ok(ca)
    }

    /// The certificate of the CA that is trusted, PEM.
    pub fn cert_pem(&self) -> String {
        self.trusted.pem.clone()
    }

    /// The private keys with their certificates, PEM. Anyone who has them can add nodes to the
    /// cluster.
    pub fn key_pem(&self) -> String {
        self.key_pem.clone()
    }

    /// The certificate of the CA that is trusted.
    pub fn trusted(&self) -> &CaCertificate {
        &self.trusted
    }

    /// The certificate of the CA that signs.
    pub fn signer(&self) -> &CaCertificate {
        &self.own
    }

    /// The certificates of the CA that signs and of the last ones before it, newest first.
    pub fn generations(&self) -> impl Iterator<Item = &CaCertificate> {
        std::iter::once(&self.own).chain(self.predecessors.iter().map(|(ca, _)| ca))
    }

    /// True if the head has missed a rotation, and has yet to read the new key from the log.
    pub fn is_outdated(&self) -> bool {
        self.own.generation < self.trusted.generation
    }

    /// The cipher for secrets in the replicated log. `None` if key derivation fails.
    pub fn secret_cipher(&self) -> Option<SecretCipher> {
        let key = PrivateKeyDer::from_pem_slice(self.cluster_key_pem.as_bytes()).ok()?;
        SecretCipher::from_cluster_key(key.secret_der())
    }

    /// The private Ed25519 key of the SSH gateways. It is derived from the cluster key with HKDF,
    /// so that all heads have the same. `None` if key derivation fails.
    pub fn ssh_host_key(&self) -> Option<[u8; 32]> {
        let key = PrivateKeyDer::from_pem_slice(self.cluster_key_pem.as_bytes()).ok()?;
        let derived = Salt::new(HKDF_SHA256, SSH_HOST_KEY_SALT).extract(key.secret_der());
        let mut host_key = [0; 32];
        let material = derived.expand(&[b"ssh-ed25519"], HKDF_SHA256).ok()?;
        material.fill(&mut host_key).ok()?;
        Some(host_key)
    }

    /// SHA-256 of the certificate (DER) of the CA that is trusted.
    pub fn fingerprint(&self) -> [u8; 32] {
        self.trusted.fingerprint
    }

    /// Signs a certificate signing request; only its public key is used. `names` are the host
    /// names and IP addresses under which users reach a head's REST API; they are ignored for
    /// workers, whose certificates are not valid for servers. After a rotation, the certificate is
    /// followed by the chain to the older CAs.
    ///
    /// # Errors
    /// [`TransportError::Certificate`] if the request is malformed, a name is invalid or below the
    /// domain of node names, or there are too many names.
    pub fn sign(
        &self,
        request_pem: &str,
        node: NodeId,
        role: NodeRole,
        names: &[String],
        lifetime: Millis,
    ) -> Result<String, TransportError> {
        let mut request =
            CertificateSigningRequestParams::from_pem(request_pem).map_err(cert_error)?;
        let mut params = CertificateParams::default();
        let dns_name = node_name(node, role, self.own.cluster);
        params.distinguished_name = common_name(&dns_name);
        params.subject_alt_names = vec![SanType::DnsName(dns_name.try_into().map_err(cert_error)?)];
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        match role {
            NodeRole::Worker => {}
            NodeRole::Head => {
                params
                    .extended_key_usages
                    .push(ExtendedKeyUsagePurpose::ServerAuth);
                params.subject_alt_names.extend(api_subject_names(names)?);
            }
        }
        set_validity(&mut params, lifetime);
        params.use_authority_key_identifier_extension = true;
        params.serial_number = Some(SerialNumber::from(random_serial()?));
        request.params = params;
        let mut chain = request.signed_by(&self.issuer).map_err(cert_error)?.pem();
        if !self.predecessors.is_empty() {
            // OpenSSL takes the first issuer that it finds, so the cross-signed ones come first.
            chain.extend(self.predecessors.iter().map(|(_, signed)| signed.as_str()));
            // For clients that know only the fingerprint of their CA.
            chain.extend(self.generations().map(|ca| ca.pem.as_str()));
        }
        Ok(chain)
    }
}

fn ca_params(cluster: ClusterId, generation: u32) -> CertificateParams {
    let mut params = CertificateParams::default();
    // Without a limit of the path length, because it signs its successor.
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.distinguished_name = common_name(&format!("{NAME_PREFIX}{cluster}"));
    if generation != FIRST_GENERATION {
        let unit = format!("{GENERATION_PREFIX}{generation}");
        (params.distinguished_name).push(DnType::OrganizationalUnitName, unit);
    }
    set_validity(&mut params, CA_LIFETIME);
    params
}

fn api_subject_names(names: &[String]) -> Result<Vec<SanType>, TransportError> {
    if names.len() > limits::NAMES_MAX {
        return Err(cert_error(format!("too many names: {}", names.len())));
    }
    let subject_name = |name: &String| {
        if name
            .to_ascii_lowercase()
            .trim_end_matches('.')
            .ends_with(DOMAIN)
        {
            return Err(cert_error(format!(
                "{name} is not allowed: {DOMAIN} is reserved for nodes"
            )));
        }
        Ok(match name.parse::<IpAddr>() {
            Ok(ip) => SanType::IpAddress(ip),
            Err(_) => {
                DnsName::try_from(name.as_str()).map_err(cert_error)?;
                SanType::DnsName(name.clone().try_into().map_err(cert_error)?)
            }
        })
    };
    names.iter().map(subject_name).collect()
}

fn random_serial() -> Result<Vec<u8>, TransportError> {
    let mut bytes = vec![0; 16];
    getrandom::fill(&mut bytes).map_err(cert_error)?;
    // X.509 requires a positive number. The fixed length keeps simulations reproducible.
    bytes[0] = (bytes[0] & 0x3f) | 0x40;
    Ok(bytes)
}

fn common_name(name: &str) -> DistinguishedName {
    let mut distinguished = DistinguishedName::new();
    distinguished.push(DnType::CommonName, name);
    distinguished
}

fn set_validity(params: &mut CertificateParams, lifetime: Millis) {
    let now = SystemTime::now();
    params.not_before = (now - CLOCK_SKEW).into();
    params.not_after = (now + Duration::from_millis(lifetime.min(CA_LIFETIME).0)).into();
}

/// The private key of a node. It never leaves the node.
pub struct NodeKey(KeyPair);

impl NodeKey {
    /// Generates a key.
    ///
    /// # Errors
    /// [`TransportError::Certificate`] if key generation fails.
    pub fn generate() -> Result<NodeKey, TransportError> {
        KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
            .map(NodeKey)
            .map_err(cert_error)
    }

    /// Generates a key whose signatures all have the same length, so that simulations are
    /// reproducible. Browsers do not accept it.
    ///
    /// # Errors
    /// [`TransportError::Certificate`] if key generation fails.
    pub fn generate_ed25519() -> Result<NodeKey, TransportError> {
        let key = KeyPair::generate_for(&rcgen::PKCS_ED25519);
        key.map(NodeKey).map_err(cert_error)
    }

    /// Loads a key from PEM.
    ///
    /// # Errors
    /// [`TransportError::Certificate`] if the text is not a private key.
    pub fn from_pem(pem: &str) -> Result<NodeKey, TransportError> {
        KeyPair::from_pem(pem).map(NodeKey).map_err(cert_error)
    }

    /// The private key, PEM.
    pub fn pem(&self) -> String {
        self.0.serialize_pem()
    }

    /// Creates a certificate signing request for this key, PEM.
    ///
    /// # Errors
    /// [`TransportError::Certificate`] if signing fails.
    pub fn csr_pem(&self) -> Result<String, TransportError> {
        let params = CertificateParams::default();
        let request = params.serialize_request(&self.0).map_err(cert_error)?;
        request.pem().map_err(cert_error)
    }

    /// SHA-256 of the public key (subject public key info, DER).
    pub fn public_hash(&self) -> [u8; 32] {
        Sha256::digest(self.0.subject_public_key_info()).into()
    }
}

/// SHA-256 of the public key in a certificate signing request (subject public key info, DER).
///
/// # Errors
/// [`TransportError::Certificate`] if the request is malformed or its signature is invalid.
pub fn request_key_hash(request_pem: &str) -> Result<[u8; 32], TransportError> {
    let request = CertificateSigningRequestParams::from_pem(request_pem).map_err(cert_error)?;
    Ok(Sha256::digest(request.public_key.subject_public_key_info()).into())
}
