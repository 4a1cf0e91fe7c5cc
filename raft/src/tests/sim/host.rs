//! One head in the simulation: the production components, connected as in `goagent`, with a request
//! queue for clients and an observer that reports to the oracle.

use std::sync::Arc;

use model::store::{CommitResult, ReplicatedStore, StoreError};
use model::{Command, JobId, NodeId, State};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use transport::Endpoint;

use super::network::{Socket, addr};
use super::world::{Members, World};
use crate::error::RaftError;
use crate::node::{RaftNode, state_digest};
use openraft::RaftLogReader;

/// The state is compared at least every this many entries.
const COMPARE_INTERVAL: u64 = 16;

/// A request to a head. The sender may not wait for the response.
pub(super) enum HeadRequest {
    Propose(
        Box<Command>,
        oneshot::Sender<Result<CommitResult, StoreError>>,
    ),
    /// A linearizable read.
    Read(oneshot::Sender<Result<Read, StoreError>>),
    Initialize(oneshot::Sender<Result<(), RaftError>>),
    SetMembers(Members, oneshot::Sender<Result<(), RaftError>>),
    TransferLeadership(oneshot::Sender<Result<(), RaftError>>),
    /// Build a snapshot now.
    Snapshot(oneshot::Sender<Result<(), RaftError>>),
    /// Whether each of these jobs is found among the finished ones.
    FinishedJobs(Vec<JobId>, oneshot::Sender<Result<Vec<bool>, StoreError>>),
    /// Shut down gracefully.
    Stop,
}

/// Result of a linearizable read: the read index, and the state with its last entry.
pub(super) struct Read {
    pub(super) read_index: u64,
    pub(super) at: u64,
    pub(super) state: Arc<State>,
}

/// Runs a head until it is shut down. A crash drops everything on its host.
pub(super) async fn run(world: Arc<World>, node: u64) -> turmoil::Result {
    let socket = Socket::open(world.clone(), node).await?;
    let seed = world.connection_seed(node);
    let endpoint = Endpoint::with_socket(socket, Some(seed), &world.identity(node))?;
    let endpoint = Arc::new(endpoint);
    let handle = match RaftNode::start(world.config(node), endpoint.clone()).await {
        Ok(handle) => handle,
        Err(error) => {
            world.head_failed(node, &error);
            return Ok(());
        }
    };
    let (requests, pending) = mpsc::unbounded_channel();
    world.opened(node, requests);
    let mut tasks = JoinSet::new();
    tasks.spawn(accept(endpoint.clone(), handle.clone()));
    tasks.spawn(observe(world.clone(), node, handle.clone()));
    let failed = handle.failed();
    tokio::select! {
        biased;
        error = failed => {
            world.head_failed(node, &error);
            // In production the process would exit here. The simulator crashes the host instead.
            std::future::pending::<()>().await;
        }
        () = handle_requests(pending, &handle) => {}
    }
    world.closed(node);
    if let Err(error) = handle.shutdown().await {
        world.head_failed(node, &error);
    }
    endpoint.close();
    tasks.shutdown().await;
    Ok(())
}

/// Serves incoming connections.
async fn accept(endpoint: Arc<Endpoint>, handle: RaftNode) {
    let mut serving = JoinSet::new();
    while let Some(connection) = endpoint.accept().await {
        while serving.try_join_next().is_some() {}
        let handle = handle.clone();
        serving.spawn(async move { handle.serve(connection).await });
    }
}

/// Handles requests until told to stop.
async fn handle_requests(mut pending: mpsc::UnboundedReceiver<HeadRequest>, handle: &RaftNode) {
    let mut tasks = JoinSet::new();
    while let Some(request) = pending.recv().await {
        while tasks.try_join_next().is_some() {}
        if matches!(request, HeadRequest::Stop) {
            return;
        }
        let handle = handle.clone();
        tasks.spawn(async move { handle_request(request, &handle).await });
    }
}

async fn handle_request(request: HeadRequest, handle: &RaftNode) {
    match request {
        HeadRequest::Propose(command, to) => drop(to.send(handle.propose(*command).await)),
        HeadRequest::Read(to) => drop(to.send(read(handle).await)),
        HeadRequest::Initialize(to) => {
            let own = addr(handle.me().0).to_string();
            drop(to.send(handle.initialize(own).await));
        }
        HeadRequest::SetMembers(members, mut to) => {
            let at = |node: &u64| (NodeId(*node), addr(*node).to_string());
            let voters = members.iter().map(at).collect();
            let learners = std::collections::BTreeMap::new();
            tokio::select! {
                biased;
                result = handle.reconcile_members(voters, learners) => drop(to.send(result)),
                // The sender timed out and will request another membership.
                () = to.closed() => {}
            }
        }
        HeadRequest::TransferLeadership(to) => {
            drop(to.send(handle.transfer_leadership(None).await))
        }
        HeadRequest::Snapshot(to) => drop(to.send(handle.snapshot_now().await)),
        HeadRequest::FinishedJobs(jobs, to) => drop(to.send(finished_jobs(handle, jobs).await)),
        HeadRequest::Stop => {}
    }
}

async fn read(handle: &RaftNode) -> Result<Read, StoreError> {
    let read_index = handle.barrier().await?.0;
    let view = handle.state_machine().view();
    Ok(Read {
        read_index,
        at: view.index.0,
        state: view.state.clone(),
    })
}

async fn finished_jobs(handle: &RaftNode, jobs: Vec<JobId>) -> Result<Vec<bool>, StoreError> {
    let mut found = Vec::new();
    for job in jobs {
        found.push(handle.finished_job(job).await?.is_some());
    }
    Ok(found)
}

/// Reports the head's status and applied entries to the oracle whenever they change.
async fn observe(world: Arc<World>, node: u64, handle: RaftNode) {
    let (mut applied, mut changed) = (
        handle.state_machine().applied_changes(),
        handle.status_changes(),
    );
    let mut seen = None;
    loop {
        let settled = crate::node::membership::is_settled(&handle.metrics());
        world.record_status(node, handle.status(), settled);
        let view = handle.state_machine().view();
        if let Some(last) = view.applied.last
            && seen < Some(last.index)
        {
            let from = seen.map_or(0, |seen| seen + 1);
            let mut log = handle.log().clone();
            let mut entries = match log.try_get_log_entries(from..=last.index).await {
                Ok(entries) => entries,
                // The disk is frozen: the head is about to crash.
                Err(_) => return,
            };
            if entries.last().map(|entry| entry.log_id) != Some(last) {
                // The entries were replaced by a snapshot and are about to be purged.
                entries.clear();
            }
            let complete = entries
                .first()
                .is_some_and(|entry| entry.log_id.index == from);
            let is_due = from / COMPARE_INTERVAL != (last.index + 1) / COMPARE_INTERVAL;
            let digest = (!complete || is_due).then(|| state_digest(&view.state));
            if !complete && view.missing_segments() > 0 {
                world.count_event("history missing after a snapshot");
            }
            world.record_applied(node, seen, last, entries, digest);
            seen = Some(last.index);
        } else if seen > view.applied.last.map(|last| last.index) {
            world.violated(format!(
                "the applied index of head {node} went back from {seen:?}"
            ));
        }
        tokio::select! {
            biased;
            applied = applied.changed() => if applied.is_err() { return },
            changed = changed.changed() => if changed.is_err() { return },
        }
    }
}
