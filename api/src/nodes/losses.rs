//! Finds the results that would be lost with a node, and removes a node that has none.

use std::collections::BTreeSet;

use api_types::files::storage::{LossList, NodeLossQuery};
use model::command::{Command, DrainNode, Rejection, RemoveNode};
use model::files::need::Need;
use model::nodes::Node;
use model::store::FinishedJobQuery;
use model::users::UserName;
use model::{JobId, NodeId, RecordKey, State, Timestamp};

use super::find_node;
use crate::convert;
use crate::files::kept::losses::{LOSSES_MAX, NAMED_LOSSES_MAX, Search, name_of, summary};
use crate::front_end::extract::{Json, PathName, Query};
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};

/// The finished jobs that are read at once.
const READ_JOBS_MAX: usize = 512;
/// The searches for one removal. One of them is followed by the drain of the node.
const REMOVAL_TRIES_MAX: usize = 4;

/// The search on one node.
struct NodeSearch<'a> {
    caller: &'a Caller,
    state: &'a State,
    node: &'a Node,
    losses_max: usize,
    examined: BTreeSet<JobId>,
    search: Search,
}

/// List the needed results that exist only on a node.
///
/// These are yet to be kept, have a damaged copy, or are taken by an unfinished job. Operators see
/// those of all jobs, and users those of their kept jobs.
#[utoipa::path(
    get, path = "/nodes/{node}/losses", tag = "nodes",
    params(("node" = String, Path, description = "Node name or ID"), NodeLossQuery),
    responses((status = 200, body = LossList)),
)]
pub(crate) async fn node_losses(
    caller: Caller,
    PathName(name): PathName,
    Query(query): Query<NodeLossQuery>,
) -> Result<Json<LossList>, Error> {
    caller.require_reading()?;
    let _permit = caller.permit(&caller.service.admission.overviews)?;
    let state = caller.service.linearizable_snapshot().await?.data;
    let search = NodeSearch::new(&caller, &state, find_node(&state, &name)?, LOSSES_MAX);
    let has_unexpired = query.include_unexpired == Some(true) && caller.can_view_all();
    Ok(Json(Box::pin(search.run(has_unexpired)).await))
}

/// Removes a node, unless it has the only copy of results that are needed or have not expired.
///
/// A job could run there during the search. So the search counts only if the node has been closed
/// to jobs, and unchanged, from its start until the removal.
pub(super) async fn remove_without_loss(caller: &Caller, id: NodeId) -> Result<(), Error> {
    for _ in 0..REMOVAL_TRIES_MAX {
        let state = caller.service.linearizable_snapshot().await?.data;
        let node = state
            .node(id)
            .ok_or_else(|| Error::not_found(format!("node {id}")))?;
        if let Some(what) = state.obstacle_to_removal(node) {
            return Err(Rejection::Conflict { what }.into());
        }
        check_results_stay(caller, &state, node).await?;
        if node.is_schedulable() {
            let drain = DrainNode {
                node: id,
                reason: Some("drained for its removal".into()),
                deadline: None,
            };
            caller.apply(Command::DrainNode(drain)).await?;
            continue;
        }
        let mut caller = caller.clone();
        caller.require_as_in(&state, RecordKey::Node(id));
        let remove = Command::RemoveNode(RemoveNode { node: id });
        match caller.apply(remove).await {
            Err(error) if error.code == Code::PreconditionFailed => {}
            result => return result,
        }
    }
    Err(Error::changed("the node has changed during each check"))
}

async fn check_results_stay(caller: &Caller, state: &State, node: &Node) -> Result<(), Error> {
    let search = NodeSearch::new(caller, state, node, NAMED_LOSSES_MAX + 1);
    let Some(losses) = summary(&search.run(true).await) else {
        return Ok(());
    };
    let detail = format!("{} is not removed: {losses}", node.name);
    let first_step = match node.is_schedulable() {
        true => "drain it, and wait",
        false => "it takes no new jobs (`goctl admin node undrain` ends a drain); wait",
    };
    let hint = format!(
        "{first_step} until these results are kept (`goctl keep JOB .`) or have expired; to give \
         them up, add --lose-results (`lose_results=true` in the API)"
    );
    Err(Error::new(Code::Conflict, detail, hint))
}

impl<'a> NodeSearch<'a> {
    fn new(caller: &'a Caller, state: &'a State, node: &'a Node, losses_max: usize) -> Self {
        NodeSearch {
            caller,
            state,
            node,
            losses_max,
            examined: BTreeSet::new(),
            search: Search::new(),
        }
    }

    async fn run(mut self, has_unexpired: bool) -> LossList {
        let state = self.state;
        if !state.has_own_results(self.node) {
            return self.search.list;
        }
        for job in state.needed_results() {
            let owner = state.kept_job(job).map(|kept| &kept.owner);
            if self.caller.can_view_all() || owner == Some(self.caller.name()) {
                self.examine(job, None).await;
            }
        }
        if has_unexpired {
            let arrays = state.jobs().filter(|job| job.array.is_some());
            for job in Vec::from_iter(arrays.map(|job| job.id)) {
                self.examine(job, None).await;
            }
            self.examine_history().await;
        }
        self.search.list
    }

    async fn examine_history(&mut self) {
        let now = self.caller.service.now();
        let retention = self.node.retention();
        let oldest = retention.map_or(0, |time| now.0.saturating_sub(time.0));
        let mut query = FinishedJobQuery {
            since: Some(self.node.joined_at.max(Timestamp(oldest))),
            limit: READ_JOBS_MAX,
            ..FinishedJobQuery::default()
        };
        let store = self.caller.service.store();
        while self.search.list.items.len() < self.losses_max {
            let Some(page) = self.search.read(store.finished_jobs(query.clone())).await else {
                return;
            };
            for job in &page.jobs {
                let last = job.attempts.last();
                let is_elsewhere =
                    job.array.is_none() && last.is_none_or(|last| last.node != self.node.id);
                // The heads have what a build has installed.
                if !is_elsewhere && !job.spec.attachments().is_build {
                    self.examine(job.id, Some(&job.owner)).await;
                }
            }
            if page.next.is_none() {
                return;
            }
            query.after = page.next;
        }
    }

    async fn examine(&mut self, job: JobId, owner: Option<&UserName>) {
        if self.search.list.items.len() >= self.losses_max || !self.examined.insert(job) {
            return;
        }
        let service = &self.caller.service;
        let ends = service.results.ends_on(job, self.node.id);
        let ends = self.search.read(ends).await.unwrap_or_default();
        let Some(&end) = ends.iter().max() else {
            return;
        };
        let Some(need) = self.state.need_for_node(self.node, job, end, service.now()) else {
            return;
        };
        if self.search.read(service.results.has_whole_copy(job)).await != Some(false) {
            return;
        }
        let extent = if self.state.kept_job(job).is_some() {
            "only some of their files are kept"
        } else {
            "they are not kept"
        };
        let reason = match need {
            Need::Copy => "they are yet to be kept".to_owned(),
            Need::DamagedCopy => "their kept copy is damaged".to_owned(),
            Need::Consumer(other) | Need::Heir(other) => format!("job {other} waits for them"),
            Need::Unexpired(None) => extent.to_owned(),
            Need::Unexpired(Some(at)) => {
                format!("{extent} (they expire on {:.10})", convert::time(at))
            }
        };
        let count = ends.len();
        let tasks = if count == 1 { "task" } else { "tasks" };
        let name = owner.map_or_else(
            || name_of(self.state, job),
            |owner| format!("job {job} of {owner}"),
        );
        let node = &self.node.name;
        let message = format!("{node} has the results of {count} {tasks} of {name}, and {reason}");
        self.search.add(job, false, message);
    }
}
