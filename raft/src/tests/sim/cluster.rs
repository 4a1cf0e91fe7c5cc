//! Simulated cluster: starts, crashes and restarts hosts, and runs the phases of a simulation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::clients::{self, ClientHistory};
use super::disk::{Crash, Disk};
use super::faults::FaultInjector;
use super::host::{self, HeadRequest};
use super::network::ip;
use super::rng::Rng;
use super::trace::EventCounts;
use super::world::{Members, World};

/// Virtual time that each host runs before the next one.
const TICK: Duration = Duration::from_millis(1);
/// Duration of the phase with faults.
const FAULTS_DURATION: Duration = Duration::from_secs(7);
/// Timeout of every liveness check after the faults have ended.
const LIVENESS_TIMEOUT: Duration = Duration::from_secs(20);
/// Responses that clients must get after the faults have ended.
const RESPONSES_MIN: usize = 40;

/// Result of one run.
pub(super) struct Report {
    pub(super) events: EventCounts,
    pub(super) digest: String,
    pub(super) summary: String,
}

/// A simulated cluster.
pub(super) struct Cluster<'a> {
    pub(super) sim: turmoil::Sim<'a>,
    pub(super) world: Arc<World>,
    pub(super) rng: Rng,
    /// Crashed heads, with the time of their restart.
    pub(super) down: BTreeMap<u64, Duration>,
    /// Heads that were removed from the cluster.
    pub(super) retired: BTreeSet<u64>,
    /// The last head that was added.
    pub(super) newest: u64,
    history: Arc<ClientHistory>,
    phase: Arc<Phase>,
    /// Responses that the oracle has checked.
    response_count: usize,
}

/// Phases of the clients' host.
#[derive(Default)]
struct Phase {
    initialized: AtomicBool,
    check: AtomicBool,
    checked: AtomicBool,
}

/// Runs one seed. An error contains the violations and the end of the trace.
pub(super) fn run(seed: u64) -> Result<Report, String> {
    run_with(seed, |cluster| cluster.run())
}

/// Runs other phases than [`run`].
pub(super) fn run_with(
    seed: u64,
    phases: impl FnOnce(&mut Cluster<'_>) -> Result<(), String>,
) -> Result<Report, String> {
    let dir = tempfile::tempdir_in(super::tmpfs_dir()).unwrap();
    let mut cluster = Cluster::new(seed, Arc::new(World::new(seed, dir.path())));
    let world = cluster.world.clone();
    let result = phases(&mut cluster);
    // Drop all heads while their directories still exist.
    let summary = cluster.summary();
    drop(cluster);
    let trace = world.trace.lock().unwrap();
    match result {
        Ok(()) => Ok(Report {
            events: trace.event_counts().clone(),
            digest: trace.digest(),
            summary,
        }),
        Err(reason) => Err(format!("{}\n{reason}\n{summary}", trace.end())),
    }
}

impl Cluster<'_> {
    fn new(seed: u64, world: Arc<World>) -> Self {
        let sim = turmoil::Builder::new()
            .rng_seed(seed)
            .tick_duration(TICK)
            .simulation_duration(Duration::from_secs(3_600))
            .min_message_latency(Duration::from_millis(1))
            .max_message_latency(Duration::from_millis(6))
            .udp_capacity(4_096)
            .build();
        let mut cluster = Cluster {
            sim,
            world,
            rng: Rng::new(seed, "faults"),
            down: BTreeMap::new(),
            retired: BTreeSet::new(),
            newest: 0,
            history: Arc::default(),
            phase: Arc::default(),
            response_count: 0,
        };
        let heads = if seed.is_multiple_of(2) { 3 } else { 5 };
        let first: Members = (1..=heads).collect();
        *cluster.world.desired.lock().unwrap() = first;
        for _ in 0..heads {
            cluster.add_head();
        }
        cluster.add_clients();
        cluster
    }

    /// Starts a new head and returns its id.
    pub(super) fn add_head(&mut self) -> u64 {
        self.newest += 1;
        let node = self.newest;
        self.world.add_head(node);
        let world = self.world.clone();
        self.sim
            .host(ip(node), move || host::run(world.clone(), node));
        node
    }

    fn add_clients(&mut self) {
        let (world, history, phase) =
            (self.world.clone(), self.history.clone(), self.phase.clone());
        self.sim.host("clients", move || {
            let (world, history, phase) = (world.clone(), history.clone(), phase.clone());
            async move {
                clients::initialize(world.clone()).await;
                tokio::spawn(clients::reconcile_voters(world.clone()));
                phase.initialized.store(true, Ordering::Relaxed);
                clients::run(world.clone(), history.clone()).await;
                while !phase.check.load(Ordering::Relaxed) {
                    tokio::time::sleep(TICK).await;
                }
                clients::check(world, history).await;
                phase.checked.store(true, Ordering::Relaxed);
                std::future::pending().await
            }
        });
    }

    /// Waits until the cluster is initialized and all heads are voters.
    pub(super) fn initialize(&mut self) -> Result<(), String> {
        let phase = self.phase.clone();
        self.run_until("the cluster is initialized", |_| {
            phase.initialized.load(Ordering::Relaxed)
        })?;
        self.run_until("all heads are voters", Self::has_settled)
    }

    fn run(&mut self) -> Result<(), String> {
        self.initialize()?;
        self.world.log("fault injection starts");
        let (mut injector, end) = (FaultInjector::new(), self.world.now() + FAULTS_DURATION);
        while self.world.now() < end {
            injector.step(self);
            self.step()?;
        }
        self.world.log("fault injection ends");
        injector.end(self);
        let all_running = |cluster: &Self| cluster.has_settled() && cluster.is_complete();
        self.run_until("all heads are running and voters", all_running)?;
        self.wait_client_responses()?;
        self.stop_clients()?;
        self.run_until("all heads have applied all entries", Self::has_converged)?;
        self.phase.check.store(true, Ordering::Relaxed);
        let phase = self.phase.clone();
        self.run_until("the final checks are done", |_| {
            phase.checked.load(Ordering::Relaxed)
        })?;
        self.response_count = self.world.oracle.lock().unwrap().response_count();
        self.world.oracle.lock().unwrap().end();
        self.check_violations()
    }

    pub(super) fn wait_client_responses(&mut self) -> Result<(), String> {
        let before = self.world.oracle.lock().unwrap().response_count();
        self.run_until("clients get responses", |cluster| {
            cluster.world.oracle.lock().unwrap().response_count() >= before + RESPONSES_MIN
        })
    }

    pub(super) fn stop_clients(&mut self) -> Result<(), String> {
        self.history.stop();
        self.run_until("all clients have stopped", |cluster| {
            cluster.history.is_stopped()
        })
    }

    /// Runs the simulation until a condition holds.
    pub(super) fn run_until(
        &mut self,
        what: &str,
        condition: impl Fn(&Self) -> bool,
    ) -> Result<(), String> {
        let end = self.world.now() + LIVENESS_TIMEOUT;
        while !condition(self) {
            if self.world.now() > end {
                return Err(format!("timed out waiting until {what}"));
            }
            self.step()?;
        }
        self.world.log(&format!("reached: {what}"));
        Ok(())
    }

    /// Runs all hosts for one tick, then crashes heads with frozen disks, restarts crashed heads
    /// that are due, and retires removed ones.
    pub(super) fn step(&mut self) -> Result<(), String> {
        self.sim.step().map_err(|error| error.to_string())?;
        self.world.set_now(self.sim.elapsed());
        for node in 1..=self.newest {
            let is_up = self.sim.is_host_running(ip(node)) || !self.down.contains_key(&node);
            let is_up = is_up && !self.retired.contains(&node);
            if is_up && self.world.disk(node).is_frozen() {
                self.world.count_event("crash at a failpoint");
                let duration = self.rng.millis(100..1_500);
                self.kill(node, Crash::Kill, duration);
            }
        }
        let now = self.world.now();
        let mut due: Vec<u64> = self.down.keys().copied().collect();
        // A head that is shutting down may still be running.
        due.retain(|node| self.down[node] <= now && !self.sim.is_host_running(ip(*node)));
        for node in due {
            self.down.remove(&node);
            self.world.log(&format!("head {node} restarts"));
            self.world.disk(node).unfreeze();
            self.sim.bounce(ip(node));
        }
        self.retire();
        self.check_violations()
    }

    fn check_violations(&self) -> Result<(), String> {
        let violations = self.world.oracle.lock().unwrap().violations();
        if violations.is_empty() {
            Ok(())
        } else {
            Err(violations.join("\n"))
        }
    }

    /// Crashes a head and schedules its restart.
    pub(super) fn kill(&mut self, node: u64, crash: Crash, duration: Duration) {
        self.world.log(&format!("head {node} crashes: {crash:?}"));
        let dir = self.world.dir(node);
        let image = self.world.disk(node).after_crash(&dir, crash);
        self.world.closed(node);
        self.sim.crash(ip(node));
        Disk::restore(&dir, image);
        self.down.insert(node, self.world.now() + duration);
    }

    /// Shuts a head down gracefully and schedules its restart.
    pub(super) fn stop(&mut self, node: u64, duration: Duration) {
        self.world.log(&format!("head {node} shuts down"));
        self.world.send(node, HeadRequest::Stop);
        self.down.insert(node, self.world.now() + duration);
    }

    /// Heads that are running and accept requests.
    pub(super) fn running(&self) -> Vec<u64> {
        let mut accepting_heads = self.world.accepting_heads();
        accepting_heads.retain(|node| !self.down.contains_key(node));
        accepting_heads
    }

    /// Stops heads that were removed from the cluster.
    fn retire(&mut self) {
        if !self.has_settled() {
            return;
        }
        let desired = self.world.desired.lock().unwrap().clone();
        for node in 1..=self.newest {
            if desired.contains(&node) || self.retired.contains(&node) {
                continue;
            }
            self.world.log(&format!("head {node} is retired"));
            self.world.count_event("head removed");
            self.retired.insert(node);
            self.down.remove(&node);
            self.world.closed(node);
            self.sim.crash(ip(node));
        }
    }

    /// True if the desired heads are the voters, and the leader has committed that.
    pub(super) fn has_settled(&self) -> bool {
        let Some(leader) = self.world.leader() else {
            return false;
        };
        let desired = self.world.desired.lock().unwrap().clone();
        self.world.has_committed_voters(leader, &desired)
    }

    fn is_complete(&self) -> bool {
        let desired = self.world.desired.lock().unwrap().clone();
        let running = self.running();
        desired.iter().all(|node| running.contains(node))
    }

    fn has_converged(&self) -> bool {
        let next = self.world.oracle.lock().unwrap().next();
        let desired = self.world.desired.lock().unwrap().clone();
        desired
            .iter()
            .all(|node| self.world.status(*node).applied.0 + 1 == next)
    }

    fn summary(&self) -> String {
        let oracle = self.world.oracle.lock().unwrap();
        format!(
            "{} entries, {} responses, {} jobs, {} terms with a leader, {:.1} s of virtual time",
            oracle.next(),
            self.response_count,
            self.history.count(),
            oracle.leaders(),
            self.sim.elapsed().as_secs_f64()
        )
    }
}
