//! The certificate authority (CA): its status, its rotation, and the lifetime of certificates.

use api_types::cluster::ca::{CaRequest, CaRotation, CaStatus, NodeCertificate};
use model::cluster::certificate::CaChange;
use model::users::{Role, Scope};
use model::{Command, Millis, State};

use crate::convert::time;
use crate::front_end::extract::Json;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Show the CA of the cluster and the certificates of its nodes. For operators.
#[utoipa::path(get, path = "/ca", tag = "ca", responses((status = 200, body = CaStatus)))]
pub(crate) async fn show_ca(caller: Caller) -> Result<Json<CaStatus>, Error> {
    caller.require(Scope::Admin, Role::Operator)?;
    Ok(Json(ca_status(&caller, &caller.service.state())))
}

/// Set the lifetime of node certificates. For administrators.
///
/// Connected nodes renew their certificates at once.
#[utoipa::path(
    put, path = "/ca", tag = "ca", request_body = CaRequest,
    responses((status = 200, body = CaStatus)),
)]
pub(crate) async fn put_ca(
    caller: Caller,
    Json(request): Json<CaRequest>,
) -> Result<Json<CaStatus>, Error> {
    let lifetime = Millis(request.certificate_lifetime_seconds.saturating_mul(1_000));
    Ok(Json(
        change_ca(&caller, CaChange::SetLifetime(lifetime)).await?,
    ))
}

/// Begin to replace the CA. For administrators.
///
/// The old CA is distrusted once all nodes that are not down have a certificate of the new one.
/// `GET /ca` shows the progress.
#[utoipa::path(post, path = "/ca/rotate", tag = "ca", responses((status = 200, body = CaStatus)))]
pub(crate) async fn rotate_ca(caller: Caller) -> Result<Json<CaStatus>, Error> {
    caller.require(Scope::Admin, Role::Admin)?;
    let rotation = caller.service.backend().create_ca()?;
    Ok(Json(
        change_ca(&caller, CaChange::StartRotation(rotation)).await?,
    ))
}

/// Distrust the old CA now, without waiting for the remaining nodes. For administrators.
#[utoipa::path(post, path = "/ca/finish", tag = "ca", responses((status = 200, body = CaStatus)))]
pub(crate) async fn finish_ca_rotation(caller: Caller) -> Result<Json<CaStatus>, Error> {
    let generation = caller.service.state().authority().profile().signed_by;
    Ok(Json(
        change_ca(&caller, CaChange::FinishRotation(generation)).await?,
    ))
}

async fn change_ca(caller: &Caller, change: CaChange) -> Result<CaStatus, Error> {
    let state = caller.apply_and_read(Command::ChangeCa(change)).await?;
    Ok(ca_status(caller, &state))
}

fn ca_status(caller: &Caller, state: &State) -> CaStatus {
    let ca = caller.service.backend().cluster_ca();
    let authority = state.authority();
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
        status: node.status,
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
