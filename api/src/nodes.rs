//! Nodes: list, show, label, drain, resume and remove them.

pub(crate) mod full;
pub(crate) mod join_tokens;
pub(crate) mod losses;

use std::collections::{BTreeMap, BTreeSet};

use api_types::cluster::raft::RemovalQuery;
use api_types::files::storage::LossQuery;
use api_types::jobs::JobRef;
use api_types::nodes::{self as api, DrainRequest, GpuDrainRequest, LabelRequest, NodeList};
use axum::http::StatusCode;
use model::command::{Command, DrainNode, LabelNode, RemoveNode};
use model::files::upload::describe;
use model::limits::{LABELS_MAX, NAME_BYTES_MAX, NAMED_RESOURCES_MAX};
use model::nodes::availability::GpuCondition;
use model::nodes::label::is_valid_label;
use model::nodes::{DesiredRaftRole, Node, NodeRole, named};
use model::users::{Role, Scope};
use model::{NodeId, State};

use crate::convert::{self, amount, time};
use crate::front_end::extract::{Json, OptionalJson, PathName, PathNames, Query};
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
    caller.require(Scope::Read, Role::User)?;
    let snapshot = Snapshot {
        stale: caller.service.is_stale().await,
        ..caller.service.local_snapshot()
    };
    let leader = caller.service.store().leader();
    let nodes = snapshot
        .data
        .nodes()
        .map(|node| node_to_api(&caller, &snapshot.data, node, leader));
    let list = NodeList {
        items: nodes.collect(),
        alarms: alarms_to_api(&snapshot.data, caller.can_view_all()),
    };
    Ok(snapshot.with(list))
}

/// Show a node.
#[utoipa::path(
    get, path = "/nodes/{node}", tag = "nodes",
    params(("node" = String, Path, description = "Node name or ID")),
    responses((status = 200, body = api::Node)),
)]
pub(crate) async fn show_node(
    caller: Caller,
    PathName(name): PathName,
) -> Result<Json<api::Node>, Error> {
    let state = caller.read()?;
    let id = find_node(&state, &name)?.id;
    Ok(Json(caller.node(&state, id)?))
}

/// Set and remove labels of a node. Running jobs continue. For operators.
#[utoipa::path(
    post, path = "/nodes/{node}/labels", tag = "nodes",
    params(("node" = String, Path, description = "Node name or ID")),
    request_body = LabelRequest,
    responses((status = 200, body = api::Node)),
)]
pub(crate) async fn label_node(
    caller: Caller,
    PathName(name): PathName,
    Json(request): Json<LabelRequest>,
) -> Result<Json<api::Node>, Error> {
    let labels = label_changes(request)?;
    let node = {
        let state = caller.service.state();
        let node = find_node(&state, &name)?;
        check_resource_labels(node, &labels)?;
        node.id
    };
    let command = Command::LabelNode(LabelNode { node, labels });
    let state = caller.apply_and_read(command).await?;
    Ok(Json(caller.node(&state, node)?))
}

/// Drain a node: schedule no new jobs on it. For operators.
///
/// Running jobs continue until the deadline, if there is one. The request replaces the reason and
/// the deadline of an earlier one.
#[utoipa::path(
    post, path = "/nodes/{node}/drain", tag = "nodes",
    params(("node" = String, Path, description = "Node name or ID")),
    request_body = DrainRequest,
    responses((status = 200, body = api::Node)),
)]
pub(crate) async fn drain_node(
    caller: Caller,
    PathName(name): PathName,
    OptionalJson(request): OptionalJson<DrainRequest>,
) -> Result<Json<api::Node>, Error> {
    Ok(Json(set_drain(&caller, &name, Some(request)).await?))
}

/// Resume a drained node: schedule jobs on it again. For operators.
#[utoipa::path(
    delete, path = "/nodes/{node}/drain", tag = "nodes",
    params(("node" = String, Path, description = "Node name or ID")),
    responses((status = 200, body = api::Node)),
)]
pub(crate) async fn resume_node(
    caller: Caller,
    PathName(name): PathName,
) -> Result<Json<api::Node>, Error> {
    Ok(Json(set_drain(&caller, &name, None).await?))
}

/// Drain one GPU: give it to no new jobs. For operators.
#[utoipa::path(
    post, path = "/nodes/{node}/gpus/{gpu}/drain", tag = "nodes",
    params(
        ("node" = String, Path, description = "Node name or ID"),
        ("gpu" = String, Path, description = "ID of the GPU"),
    ),
    request_body = GpuDrainRequest,
    responses((status = 200, body = api::Node)),
)]
pub(crate) async fn drain_gpu(
    caller: Caller,
    PathNames(name, gpu): PathNames,
    OptionalJson(request): OptionalJson<GpuDrainRequest>,
) -> Result<Json<api::Node>, Error> {
    set_gpu_drain(
        &caller,
        &name,
        gpu,
        Some(drain_reason(&caller, &request.reason)?),
    )
    .await
}

/// Resume a drained GPU. For operators.
#[utoipa::path(
    delete, path = "/nodes/{node}/gpus/{gpu}/drain", tag = "nodes",
    params(
        ("node" = String, Path, description = "Node name or ID"),
        ("gpu" = String, Path, description = "ID of the GPU"),
    ),
    responses((status = 200, body = api::Node)),
)]
pub(crate) async fn resume_gpu(
    caller: Caller,
    PathNames(name, gpu): PathNames,
) -> Result<Json<api::Node>, Error> {
    set_gpu_drain(&caller, &name, gpu, None).await
}

/// Remove a node that has no jobs. Its certificate is rejected from then on. For administrators.
///
/// The status is 409 if it has results that are needed or have not expired, and that exist nowhere
/// else; or if it is a head that may have the only copy of some uploads.
#[utoipa::path(
    delete, path = "/nodes/{node}", tag = "nodes",
    params(("node" = String, Path, description = "Node name or ID"), RemovalQuery, LossQuery),
    responses((status = 204)),
)]
pub(crate) async fn remove_node(
    caller: Caller,
    PathName(name): PathName,
    Query(query): Query<RemovalQuery>,
    Query(loss): Query<LossQuery>,
) -> Result<StatusCode, Error> {
    let state = caller.service.state();
    let found = find_node(&state, &name)?;
    let node = found.id;
    let is_leaving = found.raft_role == DesiredRaftRole::None;
    check_uploads_stay(&caller, node, None, &query).await?;
    if is_leaving && caller.can_view_all() && caller.service.backend().is_history_source(node).await
    {
        let detail = format!("{name} has history or uploads that most voters have yet to fetch");
        let hint = "retry when `goctl admin raft status` no longer lists it";
        return Err(Error::conflict(detail, hint));
    }
    // The command of anybody else is denied, and audited.
    if loss.lose_results != Some(true) && caller.has_role(Role::Admin) {
        Box::pin(losses::remove_without_loss(&caller, node)).await?;
    } else {
        let remove = Command::RemoveNode(RemoveNode { node });
        caller.apply(remove).await?;
    }
    Ok(StatusCode::NO_CONTENT)
}

/// Refuses to give a head a lower Raft role, or without a role to remove its node, while it may
/// have the only copy of an upload. Only heads that respond, and keep a higher role, count.
pub(crate) async fn check_uploads_stay(
    caller: &Caller,
    head: NodeId,
    new_role: Option<DesiredRaftRole>,
    query: &RemovalQuery,
) -> Result<(), Error> {
    use DesiredRaftRole::{Learner, Voter};
    // The command of anybody else is denied, and audited.
    if query.lose_uploads == Some(true) || !caller.has_role(Role::Admin) {
        return Ok(());
    }
    let state = caller.service.linearizable_snapshot().await?.data;
    let Some(node) = state.node(head).filter(|node| node.role == NodeRole::Head) else {
        return Ok(());
    };
    let holders: &[DesiredRaftRole] = match (node.raft_role, new_role) {
        (Voter, Some(Learner)) => &[Voter],
        (Voter | Learner, Some(DesiredRaftRole::None)) | (DesiredRaftRole::None, None) => {
            &[Voter, Learner]
        }
        _ => return Ok(()),
    };
    let others = state
        .raft_members()
        .filter(|other| other.id != head && holders.contains(&other.raft_role));
    let others = BTreeSet::from_iter(others.map(|other| other.id));
    // `apply` refuses the last voter.
    if others.is_empty() {
        return Ok(());
    }
    let blobs = caller
        .service
        .backend()
        .uploads()
        .only_on(head, others)
        .await;
    let uploads = state
        .uploads()
        .complete_with(|user, blob| blobs.contains(&(user.clone(), blob)));
    let Some(uploads) = describe(uploads) else {
        return Ok(());
    };
    let detail = format!("{} may have the only copy of {uploads}", node.name);
    let hint = "start all heads, and wait until `goctl admin raft status` shows that they have the \
                uploads; to give them up, add --lose-uploads (`lose_uploads=true` in the API)";
    Err(Error::conflict(detail, hint))
}

impl Caller {
    /// Returns the node with this ID.
    pub(crate) fn node(&self, state: &State, id: NodeId) -> Result<api::Node, Error> {
        let node = state
            .node(id)
            .ok_or_else(|| Error::not_found(format!("node {id}")))?;
        Ok(node_to_api(
            self,
            state,
            node,
            self.service.store().leader(),
        ))
    }
}

/// The command that drains a node, or without a request ends its drain.
pub(crate) fn drain_command(
    caller: &Caller,
    name: &str,
    request: Option<DrainRequest>,
) -> Result<DrainNode, Error> {
    let reason = request
        .as_ref()
        .map(|request| drain_reason(caller, &request.reason))
        .transpose()?;
    let deadline = request
        .and_then(|request| request.deadline)
        .map(|text| convert::parse_time("deadline", &text))
        .transpose()?;
    Ok(DrainNode {
        node: find_node(&caller.service.state(), name)?.id,
        reason,
        deadline,
    })
}

fn drain_reason(caller: &Caller, given: &str) -> Result<String, Error> {
    match given.trim() {
        "" => Ok(format!("drained by {}", caller.name())),
        reason => convert::checked_reason(reason.into()),
    }
}

async fn set_gpu_drain(
    caller: &Caller,
    name: &str,
    gpu: String,
    reason: Option<String>,
) -> Result<Json<api::Node>, Error> {
    let node = find_node(&caller.service.state(), name)?.id;
    let state = caller
        .apply_and_read(Command::DrainGpu(node, gpu, reason))
        .await?;
    Ok(Json(caller.node(&state, node)?))
}

async fn set_drain(
    caller: &Caller,
    name: &str,
    request: Option<DrainRequest>,
) -> Result<api::Node, Error> {
    let drain = drain_command(caller, name, request)?;
    let node = drain.node;
    let state = caller.apply_and_read(Command::DrainNode(drain)).await?;
    caller.node(&state, node)
}

/// The new values by key; `None` removes a label.
fn label_changes(request: LabelRequest) -> Result<BTreeMap<String, Option<String>>, Error> {
    let set = request.set.into_iter();
    let set = set.map(|(key, value)| ("set", key, Some(value)));
    let remove = request.remove.into_iter().map(|key| ("remove", key, None));
    if let Some((field, _)) = [("set", set.len()), ("remove", remove.len())]
        .into_iter()
        .find(|(_, count)| *count > LABELS_MAX)
    {
        let message = format!("at most {LABELS_MAX} labels");
        return Err(Error::invalid(field, message, "use fewer labels"));
    }
    let mut changes = BTreeMap::new();
    for (field, key, value) in set.chain(remove) {
        let shown: String = key.chars().take(NAME_BYTES_MAX).collect();
        if !is_valid_label(&key, value.as_deref().unwrap_or_default()) {
            let hint = format!(
                "for a key or value, use at most {NAME_BYTES_MAX} letters, digits, `.`, `_` and `-`"
            );
            return Err(Error::invalid(
                field,
                format!("the label `{shown}` is not valid"),
                hint,
            ));
        }
        if changes.insert(key, value).flatten().is_some() {
            let message = format!("the label `{shown}` is also set");
            return Err(Error::invalid(field, message, "either set or remove it"));
        }
    }
    Ok(changes)
}

/// Refuses a label for a named resource that the node would not count.
fn check_resource_labels(
    node: &Node,
    changes: &BTreeMap<String, Option<String>>,
) -> Result<(), Error> {
    let mut labels = node.labels.clone();
    labels.retain(|key, _| !changes.contains_key(key));
    for (key, value) in changes {
        let Some(value) = value
            .as_ref()
            .filter(|_| key.starts_with(named::LABEL_PREFIX))
        else {
            continue;
        };
        let counted = named::offered(&labels).count();
        labels.insert(key.clone(), value.clone());
        if named::offered(&labels).count() == counted {
            let message = format!("`{key}={value}` would not count as a resource");
            let hint = format!(
                "give a node at most {NAMED_RESOURCES_MAX} resources, each with a number up to {}",
                u16::MAX
            );
            return Err(Error::invalid("set", message, hint));
        }
    }
    Ok(())
}

/// Finds a node by name or ID.
pub(crate) fn find_node<'a>(state: &'a State, text: &str) -> Result<&'a Node, Error> {
    let by_id = || text.parse().ok().and_then(|id| state.node(NodeId(id)));
    let node = state.node_named(text).or_else(by_id);
    node.ok_or_else(|| Error::unknown("node", text))
}

/// Converts a node, with the resources allocated to its jobs.
fn node_to_api(caller: &Caller, state: &State, node: &Node, leader: Option<NodeId>) -> api::Node {
    api::Node {
        retention_days: node.info.capacity.and(node.info.retention_days),
        disk: caller.service.backend().disk_space(node.id, None),
        id: node.id.0,
        name: node.name.clone(),
        role: node.role,
        status: node.status,
        status_since: time(node.status_since),
        schedulable: node.is_schedulable(),
        status_reason: state.node_condition(node.id).map(Into::into),
        drain_reason: node.drain_reason.clone(),
        drain_deadline: node.drain_deadline.map(time),
        drained_at: node.drained.as_ref().map(|drain| time(drain.at)),
        drained_by: (node.drained.as_ref()).and_then(|drain| Some(drain.by.as_ref()?.0.clone())),
        copies_uploads: node.info.capacity.is_some()
            && (!node.info.shared_dir.is_empty()
                || caller.service.backend().lacks_overlays(node.id)
                || node.info.runtime == model::nodes::RuntimeKind::Plugin),
        labels: node.labels.clone(),
        raft_role: node.raft_role,
        leader: leader == Some(node.id),
        runtime: <&str>::from(node.info.runtime).into(),
        capacity: node.info.capacity.map(|_| amount(&node.capacity())),
        offered: node
            .info
            .capacity
            .filter(|_| node.has_grown())
            .as_ref()
            .map(amount),
        allocated: amount(&state.occupied(node.id)),
        used_outside: Some(node.capacity().minus(&node.usable()))
            .filter(|used| *used != model::Resources::ZERO)
            .as_ref()
            .map(amount),
        gpus: gpus(caller, state, node),
        jobs: state.tasks_on(node.id).count() as u64,
        version: node.info.version.clone(),
        peer_addr: node.info.peer_addr.clone(),
        api_addr: node.info.api_addr.clone(),
        joined_at: time(node.joined_at),
    }
}

/// Converts the active alarms. Only operators may see their messages.
pub(crate) fn alarms_to_api(state: &State, show_messages: bool) -> Vec<api::Alarm> {
    let alarms = state.alarms().map(|alarm| api::Alarm {
        name: alarm.name.clone(),
        since: time(alarm.since),
        message: show_messages.then(|| alarm.message.clone()),
    });
    alarms.collect()
}

fn gpus(caller: &Caller, state: &State, node: &Node) -> Vec<api::Gpu> {
    let users = Vec::from_iter(state.gpu_users(node.id));
    let gpus = node.gpus().map(|gpu| {
        let jobs = Vec::from_iter(users.iter().filter(|(id, ..)| *id == gpu.id).map(
            |(_, job, task)| {
                let is_visible =
                    caller.can_view_job(state, &job.owner, &job.spec.project, job.submitted_at);
                let id = JobRef {
                    job: job.id.0,
                    task: job.array.as_ref().map(|_| task.index),
                };
                api::GpuJob {
                    job: is_visible.then(|| id.to_string()),
                    owner: is_visible.then(|| job.owner.0.clone()),
                    share_bytes: job.spec.gpu_share().map(|share| share.0),
                }
            },
        ));
        let (condition, detail) = node.gpu_condition(&gpu.id).unzip();
        let is_public = condition != Some(GpuCondition::UsedOutside);
        api::Gpu {
            id: gpu.id.clone(),
            model: gpu.model.clone(),
            memory_bytes: Some(gpu.memory.0).filter(|bytes| *bytes > 0),
            allocated: !jobs.is_empty()
                || condition.is_none() && state.free_gpus(node).all(|free| free.id != gpu.id),
            condition: condition.map(|condition| condition.as_str().replace(' ', "_")),
            detail: detail
                .filter(|text| !text.is_empty() && (is_public || caller.can_view_all()))
                .map(Into::into),
            jobs,
        }
    });
    gpus.collect()
}
