//! The overview of tasks, nodes and queues for `goctl top`.
//!
//! Its cost is bounded: it never reads pending jobs, reads at most [`TOP_SCAN_MAX`] tasks, and
//! sends one request each to at most [`TOP_NODES_MAX`] nodes.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use api_types::jobs::top::{ClusterTotals, Top, TopNode, TopQuery, TopQueue, TopSort, TopTask};
use futures_util::future::join_all;
use model::jobs::Job;
use model::jobs::assignment::AttemptRef;
use model::jobs::task::Task;
use model::jobs::usage_series::UsagePoint;
use model::limits::LATEST_USAGE_MAX;
use model::nodes::Node;
use model::projects::quota_usage::QuotaUsage;
use model::users::{Role, Scope};
use model::{MilliCpus, NodeId, Resources, State};
use tokio::time::timeout;

use super::usage;
use super::view::active_state;
use crate::convert::{amount, cpu};
use crate::front_end::extract::{Json, Query};
use crate::limits::{
    TOP_NODE_TIMEOUT, TOP_NODES_MAX, TOP_ROWS_DEFAULT, TOP_ROWS_MAX, TOP_SCAN_MAX,
};
use crate::projects::queues;
use crate::service::blocking;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// The selected attempts, by node.
#[derive(Default)]
struct Selection {
    attempts: Vec<(NodeId, Vec<AttemptRef>)>,
    is_partial: bool,
}

/// A selected task with its latest sample.
struct Row<'a> {
    job: &'a Job,
    task: &'a Task,
    node: &'a Node,
    usage: Option<UsagePoint>,
}

/// Show the tasks on nodes with their current usage, and the load of nodes and queues.
///
/// One request reads the usage of at most 5000 tasks on at most 128 nodes; `partial` says if there
/// are more. The state of the responding head may be slightly stale.
#[utoipa::path(
    get, path = "/top", tag = "cluster", params(TopQuery),
    responses((status = 200, body = Top)),
)]
pub(crate) async fn show_top(
    caller: Caller,
    Query(query): Query<TopQuery>,
) -> Result<Json<Top>, Error> {
    caller.require(Scope::Read, Role::User)?;
    let limit = query.limit.unwrap_or(TOP_ROWS_DEFAULT);
    if !(1..=TOP_ROWS_MAX).contains(&limit) {
        let message = format!("must be 1 to {TOP_ROWS_MAX}");
        return Err(Error::invalid("limit", message, "omit it for the default"));
    }
    let permit = caller.permit(&caller.service.admission.overviews)?;
    let _active = permit.active().await;
    let state = caller.service.state();
    let is_visible = |queue| queues::is_visible(&state, &caller, queue);
    if let Some(name) = &query.queue
        && !state.queue(name).is_some_and(is_visible)
    {
        return Err(Error::unknown("queue", name).with_field("queue"));
    }
    let selection = {
        let caller = caller.clone();
        let state = state.clone();
        let query = query.clone();
        blocking::run_if(true, move || select(&caller, &state, &query)).await?
    };
    let requests = (selection.attempts.iter()).map(|(node, it)| latest(&caller, *node, it));
    let samples = join_all(requests).await;
    let limit = limit as usize;
    let overview = move || tables(&caller, &state, &query, &selection, &samples, limit);
    Ok(Json(blocking::run_if(true, overview).await?))
}

impl Caller {
    pub(crate) fn queues(
        &self,
        state: &State,
        usages: &BTreeMap<&str, QuotaUsage>,
        sort: TopSort,
        limit: usize,
    ) -> Vec<TopQueue> {
        let visible = (state.queues()).filter(|queue| queues::is_visible(state, self, queue));
        let usage_of = |name: &str| usages.get(name).copied().unwrap_or_default();
        let mut queues: Vec<_> = visible.map(|it| (&it.name, usage_of(&it.name))).collect();
        queues.sort_by_key(|(name, usage)| (rank(sort, &usage.allocated), *name));
        let queues = queues.into_iter().map(|(name, usage)| TopQueue {
            name: name.clone(),
            running: usage.running.into(),
            pending: usage.pending,
            allocated: amount(&usage.allocated),
        });
        queues.take(limit).collect()
    }
}

fn select(caller: &Caller, state: &State, query: &TopQuery) -> Selection {
    let all_users = query.all_users == Some(true);
    let is_selected = |job: &Job| {
        let project = &job.spec.project;
        (query.queue.as_ref()).is_none_or(|queue| *queue == job.spec.queue)
            && (job.owner == *caller.name()
                || all_users && caller.can_view_job(state, &job.owner, project, job.submitted_at))
    };
    let mut selection = Selection::default();
    let mut scanned = 0;
    let mut selected = 0;
    let own = state.user_usage(caller.name()).running as usize;
    let nodes = state.nodes_with_tasks().filter_map(|id| state.node(id));
    let nodes = nodes.filter(|node| has_prefix(node, query));
    for (node, (job, task)) in
        nodes.flat_map(|node| state.tasks_on(node.id).map(|it| (node.id, it)))
    {
        if !all_users && selected == own {
            break;
        }
        scanned += 1;
        let attempt = task.attempt().filter(|_| is_selected(job));
        let is_new_node = selection.attempts.last().is_none_or(|it| it.0 != node);
        let is_full = selected == LATEST_USAGE_MAX
            || is_new_node && selection.attempts.len() == TOP_NODES_MAX;
        if scanned > TOP_SCAN_MAX || attempt.is_some() && is_full {
            selection.is_partial = true;
            break;
        }
        let Some(attempt) = attempt else {
            continue;
        };
        let attempt = AttemptRef {
            attempt: task.id.attempt(attempt.number),
            fencing_token: attempt.fencing_token,
        };
        match selection.attempts.last_mut().filter(|_| !is_new_node) {
            Some((_, attempts)) => attempts.push(attempt),
            None => selection.attempts.push((node, vec![attempt])),
        }
        selected += 1;
    }
    selection
}

/// The latest samples of attempts; empty if their node is busy or does not respond in time.
async fn latest(caller: &Caller, node: NodeId, attempts: &[AttemptRef]) -> Vec<Option<UsagePoint>> {
    let Ok(_permit) = caller.node_permit(node) else {
        return Vec::new();
    };
    let request = (caller.service.backend().samples()).latest(node, attempts.to_vec());
    let response = timeout(TOP_NODE_TIMEOUT, request).await;
    response.ok().and_then(Result::ok).unwrap_or_default()
}

fn tables(
    caller: &Caller,
    state: &State,
    query: &TopQuery,
    selection: &Selection,
    samples: &[Vec<Option<UsagePoint>>],
    limit: usize,
) -> Top {
    let mut rows = Vec::new();
    for ((node, attempts), samples) in selection.attempts.iter().zip(samples) {
        rows.extend(attempts.iter().enumerate().filter_map(|(index, it)| {
            let (job, task) = state.task(it.attempt.task)?;
            Some(Row {
                job,
                task,
                node: state.node(*node)?,
                usage: samples.get(index).copied().flatten(),
            })
        }));
    }
    let sort = query.sort.unwrap_or_default();
    let queues = queue_usages(state);
    Top {
        cluster: totals(state, queues.values()),
        nodes: nodes(state, query, &rows, limit),
        tasks: tasks(caller, state, rows, sort, limit),
        queues: caller.queues(state, &queues, sort, limit),
        partial: selection.is_partial,
    }
}

fn tasks(
    caller: &Caller,
    state: &State,
    mut rows: Vec<Row<'_>>,
    sort: TopSort,
    limit: usize,
) -> Vec<TopTask> {
    let now = caller.service.now();
    let elapsed = |row: &Row<'_>| row.task.attempt().map_or(0, |it| it.elapsed(now).0);
    rows.sort_by_cached_key(|row| {
        let value = match sort {
            TopSort::Cpu => row.usage.map(|it| it.cpu().0),
            TopSort::Memory => row.usage.map(|it| it.memory.0),
            TopSort::Gpu => row.usage.and_then(|it| Some(it.gpu?.percent_peak.into())),
            TopSort::Time => Some(elapsed(row)),
            TopSort::Id => None,
        };
        (Reverse(value), row.task.id)
    });
    let tasks = rows.iter().take(limit).map(|row| {
        let Row { job, task, .. } = *row;
        TopTask {
            id: job.id.0,
            task: job.array.as_ref().map(|_| task.id.index),
            name: job.spec.name.clone(),
            owner: job.owner.0.clone(),
            queue: job.spec.queue.clone(),
            node: row.node.name.clone(),
            state: active_state(state.task_state(job, task.id.index)),
            idle: task.attempt().is_some_and(|it| it.idle().since.is_some()),
            elapsed_seconds: elapsed(row) / 1_000,
            allocated: amount(&job.resources_of(Some(task))),
            usage: row.usage.as_ref().map(usage::point),
        }
    });
    tasks.collect()
}

/// The usage of all users in each queue.
pub(crate) fn queue_usages(state: &State) -> BTreeMap<&str, QuotaUsage> {
    let mut queues: BTreeMap<&str, QuotaUsage> = BTreeMap::new();
    for (queue, usage) in state.queue_usages() {
        let total = queues.entry(queue).or_default();
        *total = total.plus(usage);
    }
    queues
}

fn has_prefix(node: &Node, query: &TopQuery) -> bool {
    (query.node.as_ref()).is_none_or(|prefix| node.name.starts_with(prefix))
}

/// The sort key of a node or queue with these resources.
fn rank(sort: TopSort, resources: &Resources) -> Reverse<u64> {
    Reverse(match sort {
        TopSort::Cpu => resources.cpu.0,
        TopSort::Memory => resources.memory.0,
        TopSort::Gpu => resources.all_gpu_parts(),
        TopSort::Time | TopSort::Id => 0,
    })
}

fn workers(state: &State) -> impl Iterator<Item = &Node> {
    state.nodes().filter(|node| node.info.capacity.is_some())
}

pub(crate) fn totals<'a>(
    state: &State,
    queues: impl Iterator<Item = &'a QuotaUsage>,
) -> ClusterTotals {
    let usage = queues.fold(QuotaUsage::default(), |sum, usage| sum.plus(usage));
    let sum = |of: &dyn Fn(&Node) -> Resources| {
        amount(&workers(state).fold(Resources::default(), |sum, node| sum.plus(&of(node))))
    };
    ClusterTotals {
        nodes: workers(state).count() as u64,
        schedulable_nodes: workers(state).filter(|it| it.is_schedulable()).count() as u64,
        capacity: sum(&Node::capacity),
        allocated: sum(&|node| state.allocated(node.id)),
        running: usage.running.into(),
        pending: usage.pending,
    }
}

fn nodes(state: &State, query: &TopQuery, rows: &[Row<'_>], limit: usize) -> Vec<TopNode> {
    let mut used: BTreeMap<NodeId, Resources> = BTreeMap::new();
    for (node, usage) in rows.iter().filter_map(|it| Some((it.node.id, it.usage?))) {
        let sum = used.entry(node).or_default();
        sum.cpu = MilliCpus(sum.cpu.0.saturating_add(usage.cpu().0));
        sum.memory.0 = sum.memory.0.saturating_add(usage.memory.0);
    }
    let sort = query.sort.unwrap_or_default();
    let mut nodes: Vec<&Node> = workers(state).filter(|it| has_prefix(it, query)).collect();
    nodes.sort_by_cached_key(|&node| {
        let used = used.get(&node.id).copied().unwrap_or_default();
        let allocated = state.allocated(node.id);
        (rank(sort, &used), rank(sort, &allocated), &node.name)
    });
    let nodes = nodes.into_iter().take(limit).map(|node| TopNode {
        name: node.name.clone(),
        status: node.status,
        drained: node.drain_reason.is_some(),
        capacity: amount(&node.capacity()),
        allocated: amount(&state.allocated(node.id)),
        cpu: used.get(&node.id).map(|it| cpu(it.cpu)),
        memory_bytes: used.get(&node.id).map(|it| it.memory.0),
    });
    nodes.collect()
}
