//! The Raft group: status, membership and leadership.

use std::time::Duration;

use api_types::cluster::raft::{Member, RaftStatus, RemovalQuery, StateHash, TransferRequest};
use api_types::nodes::{Node, RaftMemberRequest};
use futures_util::future::join_all;
use model::command::{Command, SetRaftRole};
use model::users::{Role, Scope};
use model::{NodeId, State};
use tokio::time::timeout;

use crate::backend::files::Backlog;
use crate::backend::{self, BackendError};
use crate::convert::time;
use crate::front_end::extract::{Json, OptionalJson, PathName, Query};
use crate::history::audit_buffer::Outcome;
use crate::limits::NODE_TIMEOUT;
use crate::nodes::{alarms_to_api, check_uploads_stay, find_node};
use crate::service::caller::Caller;
use crate::service::error::Error;

/// How long the status waits for a head to say which blobs it lacks.
const BACKLOG_TIMEOUT: Duration = Duration::from_secs(1);

/// Show the status of the Raft group, as this head sees it. For operators.
#[utoipa::path(get, path = "/raft", tag = "raft", responses((status = 200, body = RaftStatus)))]
pub(crate) async fn raft_status(caller: Caller) -> Result<Json<RaftStatus>, Error> {
    caller.require(Scope::Admin, Role::Operator)?;
    Ok(Json(current_status(&caller).await))
}

/// Compute a hash of the replicated state on this head. For operators.
///
/// Heads with the same index must have the same hash. The request reads every active record, which
/// is expensive.
#[utoipa::path(get, path = "/raft/hash", tag = "raft", responses((status = 200, body = StateHash)))]
pub(crate) async fn state_hash(caller: Caller) -> Result<Json<StateHash>, Error> {
    caller.require(Scope::Admin, Role::Operator)?;
    let (index, hash) = caller.service.backend().state_hash().await?;
    Ok(Json(StateHash {
        node: caller.service.backend().raft_status().node.0,
        index: index.0,
        sha256: hex::encode(hash),
    }))
}

/// Set the Raft role that a head should have. For administrators.
///
/// The leader then changes the membership; `GET /raft` shows the progress. The status is 409 if the
/// head may have the only copy of some uploads.
#[utoipa::path(
    put, path = "/raft/members/{node}", tag = "raft",
    params(("node" = String, Path, description = "Name or ID of the head"), RemovalQuery),
    request_body = RaftMemberRequest,
    responses((status = 200, body = Node)),
)]
pub(crate) async fn put_raft_member(
    caller: Caller,
    PathName(name): PathName,
    Query(query): Query<RemovalQuery>,
    Json(request): Json<RaftMemberRequest>,
) -> Result<Json<Node>, Error> {
    let node = find_node(&caller.service.state(), &name)?.id;
    let raft_role = request.raft_role;
    check_uploads_stay(&caller, node, Some(raft_role), &query).await?;
    let state = caller
        .apply_and_read(Command::SetRaftRole(SetRaftRole { node, raft_role }))
        .await?;
    Ok(Json(caller.node(&state, node)?))
}

/// Transfer leadership to another head. Send this request to the leader. For administrators.
#[utoipa::path(
    post, path = "/raft/transfer", tag = "raft", request_body = TransferRequest,
    responses((status = 200, body = RaftStatus)),
)]
pub(crate) async fn transfer_leadership(
    caller: Caller,
    OptionalJson(request): OptionalJson<TransferRequest>,
) -> Result<Json<RaftStatus>, Error> {
    caller.require(Scope::Admin, Role::Admin)?;
    let state = caller.service.state();
    let to = request.to.as_deref().map(|name| find_node(&state, name));
    let to = to
        .transpose()
        .map_err(|error| error.with_field("to"))?
        .map(|node| node.id);
    let result = timeout(
        NODE_TIMEOUT,
        caller.service.backend().transfer_leadership(to),
    )
    .await;
    let timed_out = || BackendError::Rejected("leadership transfer timed out".into());
    result.unwrap_or_else(|_| Err(timed_out()))?;
    // No command of the caller records it.
    let successor = request.to.as_deref().unwrap_or("any head");
    caller.start_event(successor).finish(Outcome::Done);
    Ok(Json(current_status(&caller).await))
}

/// The status of the Raft group, with the blobs that each member lacks.
async fn current_status(caller: &Caller) -> RaftStatus {
    let backend = caller.service.backend();
    let mut status = raft_to_api(&caller.service.state(), &backend.raft_status());
    let has_uploads = status.uploads > 0;
    let requests = status.members.iter_mut().map(|member| async move {
        let backlog = if has_uploads {
            let request = backend.uploads().backlog_of(NodeId(member.node));
            timeout(BACKLOG_TIMEOUT, request).await.ok().flatten()
        } else {
            Some(Backlog::default())
        };
        member.missing_blobs = backlog.map(|backlog| backlog.blobs as u64);
        member.no_room_for_blobs = backlog.is_some_and(|backlog| backlog.has_no_room);
    });
    join_all(requests).await;
    status
}

/// Converts the status of the Raft group. The names of the nodes come from `state`.
fn raft_to_api(state: &State, status: &backend::RaftStatus) -> RaftStatus {
    let name = |id: NodeId| {
        state
            .node(id)
            .map_or_else(String::new, |node| node.name.clone())
    };
    let members = status.members.iter().map(|member| Member {
        node: member.node.0,
        name: name(member.node),
        addr: member.addr.clone(),
        voter: member.voter,
        desired_role: state
            .node(member.node)
            .map(|node| node.raft_role)
            .unwrap_or_default(),
        matched: member.matched,
        lag: member.lag,
        ..Member::default()
    });
    let complete = state.uploads().complete_with(|_, _| true);
    RaftStatus {
        node: status.node.0,
        name: name(status.node),
        term: status.term,
        leader: status.leader.map(|leader| leader.0),
        role: status.role.as_str().into(),
        last_log: status.last_log.0,
        last_backup_at: state.meta().last_backup.map(time),
        committed: status.committed.0,
        applied: status.applied.0,
        snapshot: status.snapshot.map(|index| index.0),
        quorum_ack_age_ms: status.millis_since_quorum_ack,
        history_bytes: status.history_bytes,
        missing_segments: status.missing_segments,
        uploads: complete.count() as u64,
        lost_uploads: state.uploads().lost_count() as u64,
        members: members.collect(),
        alarms: alarms_to_api(state, true),
    }
}
