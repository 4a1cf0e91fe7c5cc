//! Nodes: list, show, label, drain, resume and remove them.

use api_types::nodes::{DrainRequest, LabelRequest, Node, NodeList};
use axum::http::StatusCode;

use crate::front_end::extract::{Json, OptionalJson, PathName};
use crate::service::Snapshot;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// List all nodes, and the alarms of the cluster.
#[utoipa::path(
    get, path = "/nodes", tag = "nodes",
    responses((status = 200, body = NodeList, headers(
        ("GoDocker-Index" = u64), ("GoDocker-Stale" = bool),
    ))),
)]
pub(crate) async fn list_nodes(caller: Caller) -> Result<Snapshot<NodeList>, Error> {
    caller.list_nodes().await
}

/// Show a node.
#[utoipa::path(
    get, path = "/nodes/{node}", tag = "nodes",
    params(("node" = String, Path, description = "Node name or ID")),
    responses((status = 200, body = Node)),
)]
pub(crate) async fn show_node(
    caller: Caller,
    PathName(name): PathName,
) -> Result<axum::Json<Node>, Error> {
    Ok(axum::Json(caller.show_node(&name)?))
}

/// Set and remove labels of a node. Running jobs continue. For operators.
#[utoipa::path(
    post, path = "/nodes/{node}/labels", tag = "nodes",
    params(("node" = String, Path, description = "Node name or ID")),
    request_body = LabelRequest,
    responses((status = 200, body = Node)),
)]
pub(crate) async fn label_node(
    caller: Caller,
    PathName(name): PathName,
    Json(request): Json<LabelRequest>,
) -> Result<axum::Json<Node>, Error> {
    Ok(axum::Json(caller.label_node(name, request).await?))
}

/// Drain a node: schedule no new jobs on it. For operators.
///
/// Running jobs continue until the deadline, if there is one. The request replaces the reason and
/// the deadline of an earlier one.
#[utoipa::path(
    post, path = "/nodes/{node}/drain", tag = "nodes",
    params(("node" = String, Path, description = "Node name or ID")),
    request_body = DrainRequest,
    responses((status = 200, body = Node)),
)]
pub(crate) async fn drain_node(
    caller: Caller,
    PathName(name): PathName,
    OptionalJson(request): OptionalJson<DrainRequest>,
) -> Result<axum::Json<Node>, Error> {
    Ok(axum::Json(caller.drain_node(name, request).await?))
}

/// Resume a drained node: schedule jobs on it again. For operators.
#[utoipa::path(
    delete, path = "/nodes/{node}/drain", tag = "nodes",
    params(("node" = String, Path, description = "Node name or ID")),
    responses((status = 200, body = Node)),
)]
pub(crate) async fn resume_node(
    caller: Caller,
    PathName(name): PathName,
) -> Result<axum::Json<Node>, Error> {
    Ok(axum::Json(caller.resume_node(name).await?))
}

/// Remove a node that has no jobs. Its certificate is rejected from then on. For administrators.
#[utoipa::path(
    delete, path = "/nodes/{node}", tag = "nodes",
    params(("node" = String, Path, description = "Node name or ID")),
    responses((status = 204)),
)]
pub(crate) async fn remove_node(
    caller: Caller,
    PathName(name): PathName,
) -> Result<StatusCode, Error> {
    caller.remove_node(name).await?;
    Ok(StatusCode::NO_CONTENT)
}
