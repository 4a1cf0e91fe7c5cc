//! The Raft group: status, membership and leadership.

use api_types::cluster::raft::{RaftStatus, StateHash, TransferRequest};
use api_types::nodes::{Node, RaftMemberRequest};

use crate::front_end::extract::{Json, OptionalJson, PathName};
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Show the status of the Raft group, as this head sees it. For operators.
#[utoipa::path(get, path = "/raft", tag = "raft", responses((status = 200, body = RaftStatus)))]
pub(crate) async fn raft_status(caller: Caller) -> Result<axum::Json<RaftStatus>, Error> {
    Ok(axum::Json(caller.raft_status()?))
}

/// Compute a hash of the replicated state on this head. For operators.
///
/// Heads with the same index must have the same hash. The request reads every active record, which
/// is expensive.
#[utoipa::path(get, path = "/raft/hash", tag = "raft", responses((status = 200, body = StateHash)))]
pub(crate) async fn state_hash(caller: Caller) -> Result<axum::Json<StateHash>, Error> {
    Ok(axum::Json(caller.state_hash().await?))
}

/// Set the Raft role that a head should have. For administrators.
///
/// The leader then changes the membership; `GET /raft` shows the progress.
#[utoipa::path(
    put, path = "/raft/members/{node}", tag = "raft",
    params(("node" = String, Path, description = "Name or ID of the head")),
    request_body = RaftMemberRequest,
    responses((status = 200, body = Node)),
)]
pub(crate) async fn put_raft_member(
    caller: Caller,
    PathName(name): PathName,
    Json(request): Json<RaftMemberRequest>,
) -> Result<axum::Json<Node>, Error> {
    Ok(axum::Json(caller.put_raft_member(name, request).await?))
}

/// Transfer leadership to another head. Send this request to the leader. For administrators.
#[utoipa::path(
    post, path = "/raft/transfer", tag = "raft", request_body = TransferRequest,
    responses((status = 200, body = RaftStatus)),
)]
pub(crate) async fn transfer_leadership(
    caller: Caller,
    OptionalJson(request): OptionalJson<TransferRequest>,
) -> Result<axum::Json<RaftStatus>, Error> {
    Ok(axum::Json(caller.transfer_leadership(request).await?))
}
