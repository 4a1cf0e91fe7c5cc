//! Simulated clients: they submit and cancel jobs through any head, retry with the same idempotency
//! key, and read. The oracle checks every response.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::store::{CommitResult, StoreError};
use model::{Command, JobId, Reply};
use tokio::task::JoinSet;

use super::host::HeadRequest;
use super::rng::Rng;
use super::world::World;
use crate::tests::stores;

/// Number of clients.
const CLIENTS: u64 = 6;
/// How long a client waits for a response before it tries another head, in ms.
const TIMEOUT_MS: std::ops::Range<u64> = 200..1_500;
/// Delay between two requests of a client, in ms.
const THINK_TIME_MS: std::ops::Range<u64> = 5..60;
/// How long after the faults a head may lack history.
const HISTORY_TIMEOUT: Duration = Duration::from_secs(5);
/// Size of a job script.
const SCRIPT_BYTES: usize = 300;

/// What the clients have done, and whether they should stop.
#[derive(Default)]
pub(super) struct ClientHistory {
    stop: AtomicBool,
    /// Number of running clients.
    busy: AtomicU64,
    /// Job ids by idempotency key.
    jobs: Mutex<BTreeMap<String, JobId>>,
    cancelled: Mutex<Vec<JobId>>,
}

impl ClientHistory {
    /// Tells all clients to stop after their current request.
    pub(super) fn stop(&self) {
        self.stop.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.busy.load(Ordering::Relaxed) == 0
    }

    /// Number of acknowledged jobs.
    pub(super) fn count(&self) -> usize {
        self.jobs.lock().unwrap().len()
    }

    /// Jobs whose cancellation was acknowledged.
    pub(super) fn cancelled(&self) -> Vec<JobId> {
        self.cancelled.lock().unwrap().clone()
    }
}

/// Runs all clients until told to stop.
pub(super) async fn run(world: Arc<World>, history: Arc<ClientHistory>) {
    let mut clients = JoinSet::new();
    history.busy.store(CLIENTS, Ordering::Relaxed);
    for number in 0..CLIENTS {
        let client = Client {
            number,
            rng: Rng::new(world.seed, &format!("client {number}")),
            world: world.clone(),
            history: history.clone(),
        };
        clients.spawn(client.run());
    }
    while let Some(result) = clients.join_next().await {
        result.unwrap();
    }
}

struct Client {
    number: u64,
    rng: Rng,
    world: Arc<World>,
    history: Arc<ClientHistory>,
}

impl Client {
    async fn run(mut self) {
        let mut active: Vec<JobId> = Vec::new();
        for request in 0.. {
            if self.history.stop.load(Ordering::Relaxed) {
                break;
            }
            tokio::time::sleep(self.rng.millis(THINK_TIME_MS)).await;
            match self.rng.range(0..10) {
                0 => self.read().await,
                1 if !active.is_empty() => {
                    let at = self.rng.range(0..active.len() as u64);
                    let job = active.swap_remove(usize::try_from(at).unwrap());
                    self.command(stores::cancel(job.0)).await;
                    self.history.cancelled.lock().unwrap().push(job);
                }
                _ => {
                    let key = format!("client-{}-{request}", self.number);
                    let reply = self.command(stores::submit(&key, SCRIPT_BYTES)).await;
                    let Reply::Submitted { first, .. } = reply else {
                        self.world.violated(format!("{key}: {reply:?}"));
                        continue;
                    };
                    self.history.jobs.lock().unwrap().insert(key, first);
                    active.push(first);
                }
            }
        }
        self.history.busy.fetch_sub(1, Ordering::Relaxed);
    }

    /// Sends a command until there is a response.
    async fn command(&mut self, command: Command) -> Reply {
        for attempt in 0.. {
            let floor = self.world.oracle.lock().unwrap().last_acknowledged();
            let sent = command.clone();
            let response = self
                .request(|to| HeadRequest::Propose(Box::new(sent), to))
                .await;
            match response {
                Some((head, Ok(CommitResult { index, reply }))) => {
                    let (client, index) = (self.number, index.0);
                    self.world.log(&format!(
                        "client {client} gets entry {index} from head {head}"
                    ));
                    if attempt > 0 {
                        self.world.count_event("command retried");
                    }
                    if matches!(reply, Reply::Submitted { replayed: true, .. }) {
                        self.world
                            .count_event("retried command was already applied");
                    }
                    let mut oracle = self.world.oracle.lock().unwrap();
                    oracle.acknowledged(index, command, reply.clone(), floor);
                    return reply;
                }
                Some((_, Err(StoreError::OutcomeUnknown))) => {
                    self.world.count_event("unknown outcome");
                }
                Some((_, Err(_))) | None => {}
            }
            tokio::time::sleep(self.rng.millis(5..50)).await;
        }
        unreachable!("the range is unbounded")
    }

    async fn read(&mut self) {
        let floor = self.world.oracle.lock().unwrap().last_acknowledged();
        let Some((head, Ok(read))) = self.request(HeadRequest::Read).await else {
            return;
        };
        let client = self.number;
        self.world.log(&format!(
            "client {client} reads {} from head {head}",
            read.at
        ));
        self.world.count_event("linearizable read");
        let mut oracle = self.world.oracle.lock().unwrap();
        oracle.read(read.read_index, &read.state, read.at, floor);
    }

    /// Sends a request to a random head.
    async fn request<T>(
        &mut self,
        request: impl FnOnce(tokio::sync::oneshot::Sender<T>) -> HeadRequest,
    ) -> Option<(u64, T)> {
        let accepting_heads = self.world.accepting_heads();
        if accepting_heads.is_empty() {
            return None;
        }
        let (head, timeout) = (
            self.rng.choose(&accepting_heads),
            self.rng.millis(TIMEOUT_MS),
        );
        let response = self.world.request(head, timeout, request).await?;
        Some((head, response))
    }
}

/// Reconciles the voters with the desired heads.
pub(super) async fn reconcile_voters(world: Arc<World>) {
    let pause = Duration::from_millis(50);
    loop {
        tokio::time::sleep(pause).await;
        let Some(leader) = world.leader() else {
            continue;
        };
        let desired = world.desired.lock().unwrap().clone();
        if world.has_committed_voters(leader, &desired) {
            continue;
        }
        let timeout = Duration::from_secs(3);
        let sent = desired.clone();
        let changed = world
            .request(leader, timeout, |to| HeadRequest::SetMembers(sent, to))
            .await;
        world.log(&format!(
            "changing voters to {desired:?} through head {leader}: {changed:?}"
        ));
    }
}

/// Initializes the cluster: the first head, then the first command.
pub(super) async fn initialize(world: Arc<World>) {
    let timeout = Duration::from_secs(5);
    while !world.is_accepting(1) {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let initialized = world.request(1, timeout, HeadRequest::Initialize).await;
    assert_eq!(initialized, Some(Ok(())));
    // A segment of the history has about two jobs.
    for command in [stores::init(), stores::segment_size(1 << 10)] {
        let sent = command.clone();
        let result = world
            .request(1, timeout, |to| HeadRequest::Propose(Box::new(sent), to))
            .await;
        let Some(Ok(CommitResult { index, reply })) = result else {
            panic!("the cluster was not initialized: {result:?}");
        };
        let mut oracle = world.oracle.lock().unwrap();
        oracle.acknowledged(index.0, command, reply, 0);
    }
}

/// Checks after the run that all heads have the same complete state.
pub(super) async fn check(world: Arc<World>, history: Arc<ClientHistory>) {
    let (timeout, cancelled) = (Duration::from_secs(3), history.cancelled());
    let desired = world.desired.lock().unwrap().clone();
    for node in desired {
        let floor = world.oracle.lock().unwrap().last_acknowledged();
        match world.request(node, timeout, HeadRequest::Read).await {
            Some(Ok(read)) => {
                let mut oracle = world.oracle.lock().unwrap();
                oracle.read(read.read_index, &read.state, read.at, floor);
                if read.at + 1 != oracle.next() {
                    oracle.violated(format!("head {node} has only {} entries applied", read.at));
                }
            }
            Some(Err(error)) => world.violated(format!("reading from head {node} failed: {error}")),
            None => world.violated(format!("head {node} does not respond")),
        }
        // A head that lacks segments must say so, and must have fetched them soon.
        let deadline = world.now() + HISTORY_TIMEOUT;
        let found = loop {
            let sent = cancelled.clone();
            let found = world
                .request(node, timeout, |to| HeadRequest::FinishedJobs(sent, to))
                .await;
            if found != Some(Err(StoreError::HistoryUnavailable)) || world.now() > deadline {
                break found;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        };
        if found != Some(Ok(vec![true; cancelled.len()])) {
            world.violated(format!(
                "finished jobs are missing on head {node}: {found:?}"
            ));
        }
    }
}
