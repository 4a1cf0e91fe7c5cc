//! The certificate authority (CA): its status, its rotation, and the lifetime of certificates.

use api_types::cluster::ca::{CaRequest, CaRotation, CaStatus, NodeCertificate};
use model::cluster::certificate::CaChange;
use model::users::{Role, Scope};
use model::{Command, Millis, State};

use super::caller::Caller;
use super::convert::{self, time};
use super::error::Error;

impl Caller {
    /// Returns the CA and the certificates of all nodes. For operators.
    pub(crate) fn show_ca(&self) -> Result<CaStatus, Error> {
        self.require(Scope::Admin, Role::Operator)?;
        Ok(self.ca_status(&self.service.state()))
    }

    /// Sets the lifetime of node certificates. For administrators.
    pub(crate) async fn put_ca(&self, request: CaRequest) -> Result<CaStatus, Error> {
        let lifetime = Millis(request.certificate_lifetime_seconds.saturating_mul(1_000));
        self.change_ca(CaChange::SetLifetime(lifetime)).await
    }

    /// Begins to replace the CA. For administrators.
    pub(crate) async fn rotate_ca(&self) -> Result<CaStatus, Error> {
        self.require(Scope::Admin, Role::Admin)?;
        let rotation = self.service.backend().create_ca()?;
        self.change_ca(CaChange::StartRotation(rotation)).await
    }

    /// Ends the rotation without waiting for the remaining nodes. For administrators.
    pub(crate) async fn finish_ca_rotation(&self) -> Result<CaStatus, Error> {
        let generation = self.service.state().authority().profile().signed_by;
        self.change_ca(CaChange::FinishRotation(generation)).await
    }

    async fn change_ca(&self, change: CaChange) -> Result<CaStatus, Error> {
        let state = self.apply_and_read(Command::ChangeCa(change)).await?;
        Ok(self.ca_status(&state))
    }

    fn ca_status(&self, state: &State) -> CaStatus {
        let (ca, authority) = (self.service.backend().cluster_ca(), state.authority());
        let awaited = state.nodes_awaited_by_rotation();
        let rotation = authority.rotation.as_ref().map(|rotation| CaRotation {
            generation: rotation.generation,
            sha256: hex::encode(rotation.fingerprint),
            started_at: time(rotation.started_at),
            finished_at: rotation.finished_at.map(time),
            waiting_for: awaited.map(|node| node.name.clone()).collect(),
        });
        let nodes = state.nodes().map(|node| NodeCertificate {
            name: node.name.clone(),
            status: convert::node::status(node.status),
            signed_by: node.certificate.map(|own| own.profile.signed_by),
            trusts: node.certificate.map(|own| own.profile.trusts),
            expires_at: node.certificate.map(|own| time(own.expires_at)),
        });
        CaStatus {
            generation: ca.generation,
            sha256: hex::encode(ca.sha256),
            expires_at: time(ca.expires_at),
            certificate_lifetime_seconds: authority.lifetime.0 / 1_000,
            rotation,
            nodes: nodes.collect(),
        }
    }
}
