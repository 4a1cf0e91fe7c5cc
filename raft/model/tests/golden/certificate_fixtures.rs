//! Samples of the settings of the CA, and of the certificates of nodes.

use model::cluster::certificate::{
    Authority, CaChange, CaRotation, CertificateProfile, NodeCertificate, ReportCertificate,
};
use model::{Command, Millis, NodeId, Timestamp};

fn rotation() -> CaRotation {
    CaRotation {
        generation: 3,
        fingerprint: [5; 32],
        ciphertext: vec![2, 7, 1],
        started_at: Timestamp(1_700_000_000_000),
        finished_at: Some(Timestamp(1_700_000_002_000)),
    }
}

pub(crate) fn authority() -> Authority {
    Authority {
        lifetime: Millis::seconds(86_400),
        rotation: Some(rotation()),
    }
}

pub(crate) fn certificate() -> NodeCertificate {
    NodeCertificate {
        profile: CertificateProfile {
            signed_by: 3,
            trusts: 2,
            lifetime: Millis::seconds(86_400),
        },
        expires_at: Timestamp(1_700_086_400_000),
    }
}

pub(crate) fn commands() -> Vec<Command> {
    vec![
        Command::ChangeCa(CaChange::StartRotation(rotation())),
        Command::ReportCertificate(ReportCertificate {
            node: NodeId(17),
            certificate: certificate(),
        }),
    ]
}
