//! The health of the cluster, and the diagnostics of nodes.

use api_types::cluster::health::{Health, NodeDiagnostics};

use crate::front_end::extract::PathName;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Say what is wrong with the cluster, and what to do. For operators.
///
/// The head responds also without a quorum, and the status is 200 whatever it finds. Ask every
/// head: each checks its own disk, clock and history, and the leader checks the other heads.
#[utoipa::path(
    get, path = "/health", tag = "cluster", responses((status = 200, body = Health)),
)]
pub(crate) async fn show_health(caller: Caller) -> Result<axum::Json<Health>, Error> {
    Ok(axum::Json(caller.show_health().await?))
}

/// Show the effective configuration and the latest log of a node. For administrators.
///
/// The node must be connected to the responding head, which needs no quorum. The request is
/// recorded in the audit log.
#[utoipa::path(
    get, path = "/nodes/{node}/diagnostics", tag = "nodes",
    params(("node" = String, Path, description = "Node name or ID")),
    responses((status = 200, body = NodeDiagnostics)),
)]
pub(crate) async fn node_diagnostics(
    caller: Caller,
    PathName(name): PathName,
) -> Result<axum::Json<NodeDiagnostics>, Error> {
    Ok(axum::Json(caller.node_diagnostics(&name).await?))
}
