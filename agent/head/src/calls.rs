//! Serves the calls of nodes: the connections of jobs to the API and to their other ranks, the
//! barriers of a gang, results as inputs, drains after a failed hook (ADR 48), and what nodes
//! observe (ADR 62).

mod relay;

use std::sync::Arc;
use std::time::Duration;

use agent_core::barrier::{Barriers, Point, ranks_to_ask};
use agent_core::limit::{ConcurrencyLimit, Permit};
use agent_core::publishing::is_accepted;
use api::{JobConnection, JobPeer};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use model::command::DrainNode;
use model::files::checkpoint::Standing;
use model::files::lineage::{ResultPart, ResultSelection};
use model::files::volume_view::{MountPoints, VolumeOrder};
use model::jobs::Job;
use model::jobs::assignment::AttemptRef;
use model::jobs::attempt::AttemptResult;
use model::nodes::availability::{Observation, Withheld};
use model::nodes::gpu::Gpu;
use model::store::{ReplicatedStore, StoreError};
use model::text::truncated;
use model::users::UserName;
use model::{Command, JobId, Millis, NodeId, State, TaskId};
use tokio::io::DuplexStream;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use transport::limits::{CALL_STREAMS_MAX, CHUNK_BYTES_MAX};
use transport::message::{
    CallError, CallRequest, JobSessionKind, JobSessionRequest, JobSessionResponse, Program,
    StreamRequest,
};
use transport::{Connection, Stream};

use crate::api_backend::worker_client;
use crate::sessions::Sessions;

const API_CONNECTIONS_MAX: usize = 1_024;
const API_CONNECTIONS_PER_USER_MAX: usize = 256;
const STEPS_MAX: usize = 2_048;
/// Enough for one step on the largest gang.
const STEPS_PER_USER_MAX: usize = 1_024;
const OBSERVATIONS_MAX: usize = 64;
const OBSERVATIONS_PER_NODE_MAX: usize = 4;
/// Kept copies that are read back at once for full nodes.
const VERIFICATIONS_MAX: usize = 4;
/// Volumes that all nodes together are told in a second.
const VOLUME_ORDERS_PER_SECOND: usize = 500;
/// Job ids in one frame.
const LISTED_JOBS_MAX: usize = 256;
/// Timeout for receiving a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// How long one call waits for the other ranks.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(2);
/// The ranks of a gang whose nodes are asked at once.
const ASKED_RANKS_MAX: usize = 32;
/// A connection without calls is closed after this time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The calls at one head.
pub struct Calls {
    raft: raft::RaftNode,
    sessions: Arc<Sessions>,
    api: mpsc::Sender<JobConnection>,
    api_limit: ConcurrencyLimit,
    step_limit: ConcurrencyLimit,
    barriers: Barriers,
    /// One proposal at a time.
    draining: tokio::sync::Mutex<()>,
    /// The nodes of which an observation is being committed.
    observing: ConcurrencyLimit,
    /// The nodes for which a kept copy is being read back.
    verifying: ConcurrencyLimit,
}

/// What the stream of a successful call is connected to.
enum Target {
    Nothing,
    Api(DuplexStream, Permit),
    Step(Box<Stream>, Permit),
    Results(mpsc::Receiver<ResultPart<Bytes>>),
    Jobs(Vec<JobId>),
    Evictable(oneshot::Receiver<Option<JobId>>, Permit),
    Answer(bool),
    Standing(Standing),
    Volumes,
}

impl Calls {
    /// Also returns the connections that the API must serve.
    pub fn new(
        raft: raft::RaftNode,
        sessions: Arc<Sessions>,
    ) -> (Arc<Calls>, mpsc::Receiver<JobConnection>) {
        let (api, connections) = mpsc::channel(API_CONNECTIONS_MAX);
        let calls = Calls {
            raft,
            sessions,
            api,
            api_limit: ConcurrencyLimit::new(
                "connections of jobs",
                API_CONNECTIONS_MAX,
                API_CONNECTIONS_PER_USER_MAX,
            ),
            step_limit: ConcurrencyLimit::new("steps", STEPS_MAX, STEPS_PER_USER_MAX),
            barriers: Barriers::default(),
            draining: Default::default(),
            observing: ConcurrencyLimit::new(
                "observations",
                OBSERVATIONS_MAX,
                OBSERVATIONS_PER_NODE_MAX,
            ),
            verifying: ConcurrencyLimit::new("verifications", VERIFICATIONS_MAX, 1),
        };
        (Arc::new(calls), connections)
    }

    /// Where requests about jobs reach the API.
    pub fn api(&self) -> mpsc::Sender<JobConnection> {
        self.api.clone()
    }

    /// Serves the connection of one node until it closes.
    pub async fn serve(self: Arc<Self>, connection: Connection) {
        let mut calls = JoinSet::new();
        loop {
            tokio::select! {
                stream = connection.accept(), if calls.len() < CALL_STREAMS_MAX as usize => {
                    let Ok(stream) = stream else { return };
                    calls.spawn(self.clone().exchange(connection.clone(), stream));
                }
                Some(_) = calls.join_next() => {}
                () = sleep(IDLE_TIMEOUT), if calls.is_empty() => return connection.close("idle"),
            }
        }
    }

    /// Returns `None` if the node has left.
    async fn exchange(self: Arc<Self>, connection: Connection, mut stream: Stream) -> Option<()> {
        let node = connection.peer()?.node;
        let request = timeout(REQUEST_TIMEOUT, stream.receiver.receive_authorized())
            .await
            .ok()?
            .ok()??;
        let target = match request {
            CallRequest::Api(attempt) => self.connect_api(
                node,
                JobPeer {
                    attempt,
                    address: connection.remote_addr(),
                },
            ),
            CallRequest::Step(attempt, rank) => {
                Box::pin(self.connect_step(node, attempt, rank)).await
            }
            CallRequest::Barrier(attempt) => {
                let opened = self.wait_for_gang(node, attempt, Point::Start).await;
                opened.map(|()| Target::Nothing)
            }
            CallRequest::ExitBarrier(attempt) => Box::pin(self.wait_for_ranks(node, attempt)).await,
            CallRequest::Results(attempt, position) => {
                self.request_results(node, attempt, position, None)
            }
            CallRequest::SelectedResults(attempt, position, selection) => {
                self.request_results(node, attempt, position, Some(selection))
            }
            CallRequest::Acceptance(attempt) => Box::pin(self.acceptance(attempt)).await,
            CallRequest::Standing(attempt, owner) => self.standing(attempt, &owner).await,
            CallRequest::Observe(observation) => self.observe(node, observation).await,
            CallRequest::Volumes => self.require_leader().map(|()| Target::Volumes),
            CallRequest::NeededResults => self.needed_results().await,
            CallRequest::Evictable(jobs) => self.find_evictable(node, jobs).await,
            CallRequest::Drain(reason) => self.drain(node, reason).await,
        };
        let response = target.as_ref().map(|_| ()).map_err(Clone::clone);
        stream.sender.send(&response).await.ok()?;
        match target {
            Ok(Target::Api(server, _permit)) => relay::to_api(stream, server).await,
            Ok(Target::Step(rank, _permit)) => relay::to_rank(stream, *rank).await,
            Ok(Target::Results(parts)) => relay::results(stream, parts).await,
            Ok(Target::Jobs(jobs)) => {
                for list in jobs.chunks(LISTED_JOBS_MAX).chain([&[][..]]) {
                    stream.sender.send(&list).await.ok()?;
                }
                stream.sender.finish().ok()?;
            }
            Ok(Target::Evictable(found, _permit)) => {
                stream.sender.send(&found.await.ok()?).await.ok()?;
                stream.sender.finish().ok()?;
            }
            Ok(Target::Answer(answer)) => {
                stream.sender.send(&answer).await.ok()?;
                stream.sender.finish().ok()?;
            }
            Ok(Target::Standing(standing)) => {
                stream.sender.send(&standing).await.ok()?;
                stream.sender.finish().ok()?;
            }
            Ok(Target::Volumes) => timeout(REQUEST_TIMEOUT, self.send_volumes(node, stream))
                .await
                .ok()??,
            Ok(Target::Nothing) | Err(_) => stream.sender.finish().ok()?,
        }
        Some(())
    }

    fn connect_api(&self, node: NodeId, peer: JobPeer) -> Result<Target, CallError> {
        let state = self.raft.read();
        let job = job_on(&state, node, peer.attempt)?;
        if state.calling_job(peer.attempt).is_none() {
            return Err(CallError::Refused(
                "this job may not call the cluster".into(),
            ));
        }
        self.require_leader()?;
        let permit = self
            .api_limit
            .acquire_share(&job.owner)
            .map_err(CallError::Unavailable)?;
        let (client, server) = tokio::io::duplex(CHUNK_BYTES_MAX);
        self.api
            .try_send(JobConnection::Api(server, peer))
            .map_err(CallError::unavailable)?;
        Ok(Target::Api(client, permit))
    }

    fn request_results(
        &self,
        node: NodeId,
        attempt: AttemptRef,
        position: u32,
        selection: Option<ResultSelection>,
    ) -> Result<Target, CallError> {
        // A prefetched task has its turn before the heads know of that.
        if self.raft.read().job_of_attempt(node, attempt).is_none() {
            return Err(unknown_attempt());
        }
        let (parts, response) = mpsc::channel(1);
        let request = api::ResultRequest {
            node,
            attempt,
            position: position as usize,
            selection,
            parts,
        };
        self.api
            .try_send(JobConnection::Results(request))
            .map_err(CallError::unavailable)?;
        Ok(Target::Results(response))
    }

    async fn needed_results(&self) -> Result<Target, CallError> {
        self.require_leader()?;
        // A head that is behind would omit the jobs that were kept since.
        self.raft.barrier().await.map_err(CallError::unavailable)?;
        Ok(Target::Jobs(
            self.raft.read().needed_results().into_iter().collect(),
        ))
    }

    async fn find_evictable(&self, node: NodeId, jobs: Vec<JobId>) -> Result<Target, CallError> {
        self.raft.barrier().await.map_err(CallError::unavailable)?;
        let permit = self
            .verifying
            .acquire(&UserName(node.to_string()))
            .map_err(CallError::Unavailable)?;
        let (response, found) = oneshot::channel();
        self.api
            .try_send(JobConnection::Evictable(jobs, response))
            .map_err(CallError::unavailable)?;
        Ok(Target::Evictable(found, permit))
    }

    async fn acceptance(&self, attempt: AttemptRef) -> Result<Target, CallError> {
        self.raft.barrier().await.map_err(CallError::unavailable)?;
        let id = attempt.attempt.task;
        let state = self.raft.read();
        if state.placed_attempt(attempt).is_some() {
            return Err(CallError::unavailable("the attempt has not ended"));
        }
        let attempts = match state.task(id) {
            Some((_, task)) => task.finished_attempts.clone(),
            None => self
                .past_attempts(id)
                .await
                .map_err(CallError::unavailable)?,
        };
        let unknown = || CallError::Refused("the cluster has no record of the attempt".into());
        is_accepted(attempt, &attempts)
            .map(Target::Answer)
            .ok_or_else(unknown)
    }

    async fn past_attempts(&self, id: TaskId) -> Result<Vec<AttemptResult>, StoreError> {
        if let Some(Some(task)) = self.raft.finished_tasks(vec![id]).await?.pop() {
            return Ok(task.attempts);
        }
        let job = self.raft.finished_job(id.job).await?;
        Ok(job.map(|job| job.attempts).unwrap_or_default())
    }

    async fn standing(&self, attempt: AttemptRef, owner: &UserName) -> Result<Target, CallError> {
        self.raft.barrier().await.map_err(CallError::unavailable)?;
        let standing = self.raft.read().checkpoint_standing(owner, attempt);
        Ok(Target::Standing(standing))
    }

    async fn connect_step(
        &self,
        node: NodeId,
        caller: AttemptRef,
        rank: u32,
    ) -> Result<Target, CallError> {
        let (target, request) = step_request(&self.raft.read(), node, caller, rank)?;
        let permit = self
            .step_limit
            .acquire_share(&request.owner)
            .map_err(CallError::Unavailable)?;
        match worker_client::call(&self.sessions, target, StreamRequest::JobSession(request)).await
        {
            Ok((JobSessionResponse::Opened { .. }, stream)) => {
                Ok(Target::Step(Box::new(stream), permit))
            }
            Ok((JobSessionResponse::Busy(reason) | JobSessionResponse::Failed(reason), _)) => {
                Err(CallError::Unavailable(truncated(reason)))
            }
            Ok((JobSessionResponse::NotRunning, _)) => {
                Err(CallError::unavailable("the job is not running there"))
            }
            Err(error) => Err(CallError::unavailable(error)),
        }
    }

    fn arrive(
        &self,
        node: NodeId,
        attempt: AttemptRef,
        point: Point,
    ) -> Result<tokio::sync::watch::Receiver<bool>, CallError> {
        let state = self.raft.read();
        let job = job_on(&state, node, attempt)?;
        Ok(self.barriers.arrive(&state, job, attempt, point))
    }

    async fn wait_for_gang(
        &self,
        node: NodeId,
        attempt: AttemptRef,
        point: Point,
    ) -> Result<(), CallError> {
        let mut is_open = self.arrive(node, attempt, point)?;
        let opened = timeout(BARRIER_TIMEOUT, is_open.wait_for(|is_open| *is_open));
        matches!(opened.await, Ok(Ok(_)))
            .then_some(())
            .ok_or_else(|| CallError::unavailable("other ranks are not ready"))
    }

    /// See [`CallRequest::ExitBarrier`].
    async fn wait_for_ranks(&self, node: NodeId, attempt: AttemptRef) -> Result<Target, CallError> {
        // The node must call again: this call may be all that is left of it.
        let has_waited = !*self.arrive(node, attempt, Point::Exit)?.borrow();
        if has_waited {
            self.wait_for_gang(node, attempt, Point::Exit).await?;
            return Err(CallError::unavailable("all ranks have succeeded"));
        }
        self.wait_for_gang(node, attempt, Point::Delivery).await?;
        let state = self.raft.read();
        let job = job_on(&state, node, attempt)?;
        // A rank may have failed since the barrier has opened, and would not be asked.
        if job.cancel.is_some() || job.pending_count() > 0 {
            return Err(CallError::unavailable("the job is being stopped"));
        }
        let ranks = ranks_to_ask(job);
        drop(state);
        let ask = |(node, rank)| {
            worker_client::call::<Option<bool>>(&self.sessions, node, StreamRequest::OomKill(rank))
        };
        let mut responses = stream::iter(ranks)
            .map(ask)
            .buffer_unordered(ASKED_RANKS_MAX);
        while let Some(response) = responses.next().await {
            match response.map_err(CallError::unavailable)? {
                (Some(false), _) => {}
                (Some(true), _) => return Ok(Target::Answer(true)),
                (None, _) => return Err(CallError::unavailable("a rank does not respond")),
            }
        }
        Ok(Target::Answer(false))
    }

    /// A head without a leader may be far behind.
    fn require_leader(&self) -> Result<(), CallError> {
        self.raft
            .leader()
            .map(drop)
            .ok_or_else(|| CallError::unavailable("the cluster has no leader"))
    }

    async fn observe(
        &self,
        node: NodeId,
        observation: Box<Observation>,
    ) -> Result<Target, CallError> {
        self.require_leader()?;
        if let Observation::Withheld(withheld) = &*observation
            && let Some(known) = self.raft.read().node(node)
        {
            if known.availability.withheld == *withheld {
                return Ok(Target::Nothing);
            }
            require_registered(&known.info.gpus, withheld)?;
        }
        if let Observation::Full(is_full) = *observation
            && !changes_fullness(&self.raft.read(), node, is_full)
        {
            return Ok(Target::Nothing);
        }
        let _permit = self
            .observing
            .acquire_share(&UserName(node.to_string()))
            .map_err(CallError::Unavailable)?;
        self.raft
            .propose(Command::Observe(node, observation))
            .await
            .map_err(CallError::unavailable)?;
        Ok(Target::Nothing)
    }

    async fn send_volumes(&self, node: NodeId, mut stream: Stream) -> Option<()> {
        let state = self.raft.read();
        let (node, volumes) = (state.node(node)?, Vec::from_iter(state.volumes()));
        let orders = state.nodes().size_hint().0 * (volumes.len() + 1);
        let pause = Millis::seconds((orders / VOLUME_ORDERS_PER_SECOND).clamp(1, 60) as u64);
        stream.sender.send(&pause).await.ok()?;
        for volume in volumes {
            stream
                .sender
                .send(&Some(state.volume_order(node, volume)))
                .await
                .ok()?;
        }
        stream.sender.send(&None::<VolumeOrder>).await.ok()?;
        let parts = node.availability.mount_points.parts();
        for part in parts.iter().chain([&MountPoints::default()]) {
            stream.sender.send(part).await.ok()?;
        }
        stream.sender.finish().ok()
    }

    /// Keeps the reason and the deadline of an earlier drain.
    async fn drain(&self, node: NodeId, reason: String) -> Result<Target, CallError> {
        let _turn = self.draining.lock().await;
        if self
            .raft
            .read()
            .node(node)
            .is_some_and(|node| node.drain_reason.is_none())
        {
            let drain = DrainNode {
                node,
                reason: Some(truncated(reason)),
                deadline: None,
            };
            self.raft
                .propose(Command::DrainNode(drain))
                .await
                .map_err(CallError::unavailable)?;
        }
        Ok(Target::Nothing)
    }
}

/// A full node repeats its report, because it may measure the results of further users later.
fn changes_fullness(state: &State, node: NodeId, is_full: bool) -> bool {
    state.node(node).is_some_and(|node| {
        node.availability.full.is_some() != is_full
            || is_full && !state.unnotified_disk_users(node).is_empty()
    })
}

/// A node can call only for the attempts that are placed on it.
fn job_on(state: &State, node: NodeId, attempt: AttemptRef) -> Result<&Job, CallError> {
    let found = state
        .placed_attempt(attempt)
        .filter(|(_, placed)| placed.node == node);
    found.map(|(job, _)| job).ok_or_else(unknown_attempt)
}

fn unknown_attempt() -> CallError {
    CallError::unavailable("the head does not know the attempt")
}

/// The node of another rank of the caller's gang, and the request for it.
fn step_request(
    state: &State,
    node: NodeId,
    caller: AttemptRef,
    rank: u32,
) -> Result<(NodeId, JobSessionRequest), CallError> {
    let job = job_on(state, node, caller)?;
    let refused = |reason: &str| CallError::Refused(reason.into());
    if !job.is_gang() {
        return Err(refused("the job has only one node"));
    }

    let target = job.tasks.get(&rank).and_then(|task| task.attempt());
    // Other ranks ask rank 0 whether `torchrun` trains on all nodes together.
    let has_first = caller.attempt.task.index == 0 || rank == 0;
    if !job.spec.placement().first_node_only && (!has_first || target.is_none()) {
        return Err(refused(
            "each node runs the program, and ends with it: submit the job with --first-node-only",
        ));
    }
    let target = target.ok_or_else(|| refused("the job has ended there"))?;
    let request = JobSessionRequest {
        owner: job.owner.clone(),
        attempt: job.id.task_at(rank).attempt(target.number),
        kind: JobSessionKind::Exec {
            program: Program::Step,
            env: Vec::new(),
            terminal: None,
        },
    };
    Ok((target.node, request))
}

/// A node can report before the leader has registered its GPUs. The state would ignore them, and
/// show them as free until the next report. With this error, the node tries again at once.
fn require_registered(registered: &[Gpu], withheld: &Withheld) -> Result<(), CallError> {
    let is_registered = |id: &String| registered.iter().any(|gpu| gpu.id == *id);
    if withheld.gpus.keys().all(is_registered) {
        return Ok(());
    }
    Err(CallError::unavailable(
        "the GPUs of the node are not registered yet",
    ))
}

#[cfg(test)]
mod tests {
    use model::nodes::availability::GpuCondition;

    use super::*;

    #[test]
    fn withheld_gpu_is_reported_again_until_it_is_registered() {
        let gpus = ["GPU-0", "GPU-1"].map(|id| Gpu {
            id: id.into(),
            model: "a100".into(),
            memory: Default::default(),
            overhead: Default::default(),
        });
        let mut withheld = Withheld::default();
        assert!(require_registered(&[], &withheld).is_ok());
        let faulty = (GpuCondition::Faulty, "it is lost".to_owned());
        withheld.gpus.insert("GPU-1".into(), faulty);
        for registered in [&[], &gpus[..1]] {
            let result = require_registered(registered, &withheld);
            let is_repeated = matches!(result, Err(CallError::Unavailable(_)));
            assert!(is_repeated, "the report is lost");
        }
        assert!(require_registered(&gpus, &withheld).is_ok());
    }
}
