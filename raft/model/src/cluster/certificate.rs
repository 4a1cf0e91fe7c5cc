//! The lifetime of node certificates, and the replacement of the cluster's certificate authority
//! (CA).
//!
//! CAs are numbered by their *generation*. During a rotation the new CA signs, while nodes still
//! trust the old one, which has signed the new one.

use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

use crate::id::NodeId;
use crate::unit::{Millis, Timestamp};

/// The generation of the CA that `goagent init` creates.
pub const FIRST_GENERATION: u32 = 1;
/// The lifetime of node certificates in a new cluster.
pub const LIFETIME_DEFAULT: Millis = Millis::seconds(90 * 24 * 3_600);
/// The shortest lifetime of node certificates.
pub const LIFETIME_MIN: Millis = Millis::seconds(10);
/// The longest lifetime of node certificates.
pub const LIFETIME_MAX: Millis = Millis::seconds(3_650 * 24 * 3_600);
/// The associated data of [`CaRotation::ciphertext`].
pub const CA_KEY_AAD: &str = "cluster CA";

/// The replicated settings of the CA. A single record.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Authority {
    /// The lifetime of new node certificates, in whole seconds.
    pub lifetime: Millis,
    /// The last rotation; `None` while the cluster has its first CA.
    pub rotation: Option<CaRotation>,
}

/// The replacement of the CA by a new one.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct CaRotation {
    /// The generation of the new CA.
    pub generation: u32,
    /// SHA-256 of its certificate (DER).
    pub fingerprint: [u8; 32],
    /// Its keys and certificates, encrypted as secrets are.
    pub ciphertext: Vec<u8>,
    /// When the rotation began; set by `apply`.
    pub started_at: Timestamp,
    /// From when the old CA is no longer trusted; set by `apply`.
    pub finished_at: Option<Timestamp>,
}

/// See [`crate::Command::ChangeCa`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum CaChange {
    /// Sets [`Authority::lifetime`].
    SetLifetime(Millis),
    /// Begins a rotation.
    StartRotation(CaRotation),
    /// Ends the rotation to this generation: the old CA is no longer trusted.
    FinishRotation(u32),
}

/// The properties of a node's certificate that the cluster decides.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct CertificateProfile {
    /// The generation of the CA that has signed it.
    pub signed_by: u32,
    /// The generation of the CA that the node trusts.
    pub trusts: u32,
    /// The time from its issue to its expiry.
    pub lifetime: Millis,
}

/// The certificate that a node uses.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct NodeCertificate {
    /// Its CA and its lifetime.
    pub profile: CertificateProfile,
    /// When it expires.
    pub expires_at: Timestamp,
}

/// See [`crate::Command::ReportCertificate`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ReportCertificate {
    /// The node.
    pub node: NodeId,
    /// Its certificate.
    pub certificate: NodeCertificate,
}

impl Default for Authority {
    fn default() -> Self {
        Authority {
            lifetime: LIFETIME_DEFAULT,
            rotation: None,
        }
    }
}

impl Authority {
    /// The profile that every node's certificate should have.
    pub fn profile(&self) -> CertificateProfile {
        let signed_by = (self.rotation.as_ref()).map_or(FIRST_GENERATION, |last| last.generation);
        CertificateProfile {
            signed_by,
            trusts: signed_by.saturating_sub(self.rotation_in_progress().is_some().into()),
            lifetime: self.lifetime,
        }
    }

    /// The rotation that has begun and not finished.
    pub fn rotation_in_progress(&self) -> Option<&CaRotation> {
        (self.rotation.as_ref()).filter(|rotation| rotation.finished_at.is_none())
    }
}

impl CertificateProfile {
    /// True if a certificate with this profile should replace one with the profile `own`. A node
    /// never returns to an older CA, which a head that lags behind may still have.
    pub fn supersedes(&self, own: &CertificateProfile) -> bool {
        self != own && self.signed_by >= own.signed_by && self.trusts >= own.trusts
    }
}

impl NodeCertificate {
    /// When it was issued.
    pub fn issued_at(&self) -> Timestamp {
        Timestamp(self.expires_at.0.saturating_sub(self.profile.lifetime.0))
    }

    /// When the node renews it: after 50 to 60 % of its lifetime, so that not all do at once.
    pub fn renew_at(&self, node: NodeId) -> Timestamp {
        let per_mille = 500 + node.0 % 100;
        (self.issued_at()).plus(Millis(self.profile.lifetime.0 / 1_000 * per_mille))
    }

    /// True if less than a quarter of its lifetime is left: its renewal has failed for long.
    pub fn is_overdue(&self, now: Timestamp) -> bool {
        self.expires_at.since(now).0 < self.profile.lifetime.0 / 4
    }
}
