//! Idle workers: what 10,000 of them, or `WORKERS`, cost three heads.
//!
//! The workers are simulated in this process, which shares the cores with the heads. The figures
//! count only if every head has answered the heartbeats at their full rate. On a host that is too
//! small for that, the sessions with the followers are left out: the leader has the same load, and
//! the host a third.

mod session;
mod socket;
mod worker;

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use api_types::cluster::raft::RaftStatus;
use api_types::nodes::{NodeList, NodeRole, NodeStatus};
use futures_util::{StreamExt, TryStreamExt, stream};
use model::cluster::policy::Timeouts;
use model::{JobId, NodeId};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::time::clock_getcpuclockid;
use nix::unistd::{Pid, gettid};
use tests::cluster::{Cluster, Layout, TIMEOUT};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::job_throughput::{drain_nodes, wait_idle};
use crate::memory::resident_mib;
use crate::report::{Better, Report, millis, percentile, print_line, print_times, rate};
use crate::rest::{HeadClient, job};
use session::Observed;
use worker::Worker;

/// With more workers for each core of the host, they have sessions with the leader only.
const WORKERS_PER_CORE_MAX: usize = 1_250;
const WORKERS_DEFAULT: u32 = 10_000;
/// File descriptors besides the one socket of each worker.
const OTHER_FILES: u64 = 256;
/// Workers that join or connect concurrently; below the limits of a head for one address.
const CONCURRENT: usize = 12;
/// Time between the last registration and the measurement.
const SETTLE: Duration = Duration::from_secs(5);
/// Duration of the measurement.
const WINDOW: Duration = Duration::from_secs(20);
/// Interval at which the list of nodes is read while they register.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The part of the heartbeats that each head must have answered in the window.
const ANSWERED_MIN: f64 = 0.99;
/// Jobs that are submitted after the window, one at a time.
const JOBS: usize = 50;
/// Limit of the median time from a submission to the assignment on a worker.
const ASSIGNMENT_MS_MAX: f64 = 250.0;

/// The cluster and its simulated workers.
struct Fleet<'a> {
    cluster: &'a Cluster,
    leader: String,
    client: HeadClient,
    count: u32,
    /// True if the workers have no sessions with the followers.
    leader_only: bool,
    observed: Arc<Observed>,
}

/// Counters at one moment.
struct Sample {
    at: Instant,
    /// CPU time and answered heartbeats of each head.
    heads: BTreeMap<String, (Duration, usize)>,
    own_cpu: Duration,
    leases: usize,
    lost_sessions: usize,
}

pub(crate) fn measure(report: &mut Report) -> anyhow::Result<()> {
    let count = std::env::var("WORKERS").map_or(Ok(WORKERS_DEFAULT), |text| text.parse());
    let count = count.ok().filter(|count| *count > 0);
    let count = count.context("WORKERS must be a positive number")?;
    let (_, files) = getrlimit(Resource::RLIMIT_NOFILE)?;
    ensure!(
        files >= u64::from(count) + OTHER_FILES,
        "{count} workers need more than {files} file descriptors: raise `ulimit -Hn`"
    );
    setrlimit(Resource::RLIMIT_NOFILE, files, files)?;
    let timeouts = Timeouts::default();
    let (heartbeat, lease) = (timeouts.heartbeat.0, timeouts.lease.0);
    let args = format!("--log warn --heartbeat-ms {heartbeat} --lease-ms {lease}");
    let cluster = Cluster::start(&Layout {
        heads: 3,
        workers: 0,
        runtime: "mock",
        extra_args: args.split(' ').map(str::to_owned).collect(),
    })?;
    drain_nodes(&cluster)?;
    let heads = cluster.heads().into_iter();
    let heads = heads.map(|head| Ok(NodeId(cluster.node(&head)?.id)));
    let (observed, assigned) = Observed::new(heads.collect::<anyhow::Result<_>>()?);
    let leader = cluster.leader()?;
    let fleet = Fleet {
        cluster: &cluster,
        client: HeadClient::new(&cluster, &leader)?,
        leader,
        count,
        leader_only: count as usize
            > WORKERS_PER_CORE_MAX * std::thread::available_parallelism()?.get(),
        observed,
    };
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .on_thread_start(lower_priority)
        .enable_all()
        .build()?;
    runtime.block_on(fleet.run(report, assigned))
}

/// Lets the heads run before this thread, since real workers take no time from them.
fn lower_priority() {
    let renice = Command::new("renice")
        .args(["10", "--pid", &gettid().to_string()])
        .output();
    if !renice.is_ok_and(|renice| renice.status.success()) {
        print_line("renice has failed, so the simulated workers may delay the heads");
    }
}

impl Fleet<'_> {
    async fn run(
        &self,
        report: &mut Report,
        assigned: mpsc::Receiver<(JobId, Instant)>,
    ) -> anyhow::Result<()> {
        let mut sessions = self.start().await?;
        let (ready, term) = (self.ready_since().await?, self.term().await?);
        sleep(SETTLE).await;
        let before = self.sample()?;
        sleep(WINDOW).await;
        let after = self.sample()?;
        let mut problems = self.print_window(&before, &after)?;
        if self.ready_since().await? != ready {
            problems.push("not all workers stayed ready".into());
        }
        if self.term().await? != term {
            problems.push("there was an election".into());
        }
        if problems.is_empty() {
            print_line("all workers stayed ready, and their heartbeats were answered");
            self.report_window(report, &before, &after)?;
            self.measure_assignments(report, assigned).await?;
        } else {
            let (count, problems) = (self.count, problems.join("; "));
            let violation = format!("the figures of {count} workers are not valid: {problems}");
            report.violations.push(violation);
        }
        sessions.shutdown().await;
        Ok(())
    }

    /// Joins and connects the workers, and waits until all are ready. Returns their sessions.
    async fn start(&self) -> anyhow::Result<JoinSet<()>> {
        let addr = self.cluster.node(&self.leader)?.peer.as_deref();
        let addr = addr.context("the leader has no peer address")?;
        let (count, mut began) = (self.count, Instant::now());
        let mut joins = stream::iter(0..count)
            .map(|number| Worker::join(&self.client, addr, number))
            .buffer_unordered(CONCURRENT);
        let (mut workers, quarter) = (Vec::new(), usize::try_from(count.div_ceil(4))?);
        let leader = NodeId(self.cluster.node(&self.leader)?.id);
        while let Some(mut worker) = joins.try_next().await? {
            if self.leader_only {
                worker.heads.retain(|head| head.node == leader);
            }
            workers.push(Arc::new(worker));
            if workers.len() % quarter == 0 {
                let (joined, per_s) = (workers.len(), rate(quarter, began.elapsed()));
                print_line(&format!("{joined} workers joined, {per_s:.0}/s"));
                began = Instant::now();
            }
        }
        let (mut sessions, mut began) = (JoinSet::new(), Instant::now());
        for (at, workers) in workers.chunks(quarter).enumerate() {
            for workers in workers.chunks(CONCURRENT) {
                let opened = session::open_all(workers, &self.observed, &mut sessions);
                let opened = timeout(TIMEOUT, opened).await;
                opened.context("the heads accept no more sessions")?;
            }
            let connected = at * quarter + workers.len();
            let per_s = rate(workers.len(), began.elapsed());
            print_line(&format!("{connected} workers connected, {per_s:.0}/s"));
            began = Instant::now();
        }
        while self.ready_since().await?.len() < workers.len() {
            ensure!(began.elapsed() < TIMEOUT, "not all workers become ready");
            sleep(POLL_INTERVAL).await;
        }
        Ok(sessions)
    }

    /// The workers that are ready, and since when.
    async fn ready_since(&self) -> anyhow::Result<Vec<(u64, String)>> {
        let mut nodes = self.client.get::<NodeList>("/nodes").await?.items;
        nodes.retain(|node| node.role == NodeRole::Worker && node.status == NodeStatus::Ready);
        let since = nodes.into_iter().map(|node| (node.id, node.status_since));
        Ok(since.collect())
    }

    async fn term(&self) -> anyhow::Result<u64> {
        Ok(self.client.get::<RaftStatus>("/raft").await?.term)
    }

    fn sample(&self) -> anyhow::Result<Sample> {
        let cpu = |pid| anyhow::Ok(Duration::from(clock_getcpuclockid(pid)?.now()?));
        let mut heads = BTreeMap::new();
        for name in self.cluster.heads() {
            let head = self.cluster.node(&name)?;
            let answered = self.observed.answered[&NodeId(head.id)].load(Ordering::Relaxed);
            heads.insert(name, (cpu(Pid::from_raw(head.pid))?, answered));
        }
        Ok(Sample {
            at: Instant::now(),
            heads,
            own_cpu: cpu(Pid::this())?,
            leases: self.observed.leases.load(Ordering::Relaxed),
            lost_sessions: self.observed.lost_sessions.load(Ordering::Relaxed),
        })
    }

    /// Prints the load of each head. Returns the reasons why the figures are not valid.
    fn print_window(&self, before: &Sample, after: &Sample) -> anyhow::Result<Vec<String>> {
        let (elapsed, mut problems) = (after.at - before.at, Vec::new());
        let interval = Duration::from_millis(Timeouts::default().heartbeat.0);
        let expected = f64::from(self.count) / interval.as_secs_f64();
        for (name, (cpu, answered)) in &after.heads {
            if self.leader_only && *name != self.leader {
                print_line(&format!("{name}, follower: no sessions with the workers"));
                continue;
            }
            let (cpu_before, answered_before) = before.heads[name];
            let cores = (*cpu - cpu_before).div_duration_f64(elapsed);
            let per_s = rate(answered - answered_before, elapsed);
            let (micros, mib) = (cores / per_s * 1e6, resident_mib(self.cluster, name)?);
            let role = match *name == self.leader {
                true => "leader",
                false => "follower",
            };
            print_line(&format!(
                "{name}, {role}: {cores:.2} cores, {mib:.0} MiB, {per_s:.0} of {expected:.0} \
                 heartbeats/s, {micros:.0} µs each"
            ));
            if per_s < expected * ANSWERED_MIN {
                problems.push(format!("{name} answered {per_s:.0} heartbeats/s"));
            }
        }
        let cores = (after.own_cpu - before.own_cpu).div_duration_f64(elapsed);
        print_line(&format!("the simulated workers: {cores:.2} cores"));
        let leases = rate(after.leases - before.leases, elapsed);
        if leases < expected * ANSWERED_MIN {
            problems.push(format!("{leases:.0} leases/s were renewed"));
        }
        let lost = after.lost_sessions - before.lost_sessions;
        if lost > 0 {
            problems.push(format!("{lost} sessions were lost"));
        }
        Ok(problems)
    }

    fn report_window(
        &self,
        report: &mut Report,
        before: &Sample,
        after: &Sample,
    ) -> anyhow::Result<()> {
        let cores = |name: &String| {
            (after.heads[name].0 - before.heads[name].0).div_duration_f64(after.at - before.at)
        };
        let followers = after.heads.keys().filter(|name| **name != self.leader);
        let follower = followers.map(cores).fold(0.0, f64::max);
        let (leader, mib) = (
            cores(&self.leader),
            resident_mib(self.cluster, &self.leader)?,
        );
        report.add("idle_workers", self.count.into(), "nodes", Better::Higher);
        report.add("idle_workers_leader_cores", leader, "cores", Better::Lower);
        report.check_at_most("idle_workers_leader_cores", leader, 1.0);
        report.add("idle_workers_leader_rss_mb", mib, "MB", Better::Lower);
        if !self.leader_only {
            let metric = "idle_workers_follower_cores";
            report.add(metric, follower, "cores", Better::Lower);
        }
        Ok(())
    }

    /// Measures from before a submission until a worker has received the assignment.
    async fn measure_assignments(
        &self,
        report: &mut Report,
        mut assigned: mpsc::Receiver<(JobId, Instant)>,
    ) -> anyhow::Result<()> {
        let mut times = Vec::with_capacity(JOBS);
        for _ in 0..JOBS {
            let began = Instant::now();
            let id = JobId(self.client.submit(&job()).await?);
            let received = timeout(TIMEOUT, assigned.recv()).await.ok().flatten();
            let received = received.filter(|(job, _)| *job == id);
            let (_, at) = received.with_context(|| format!("no worker received job {id}"))?;
            times.push(at - began);
            wait_idle(&self.client).await?;
        }
        print_times("submit until a worker has the assignment", &mut times);
        let metric = "idle_workers_submit_to_assignment_ms_p50";
        let median = millis(percentile(&times, 50));
        report.add(metric, median, "ms", Better::Lower);
        report.check_at_most(metric, median, ASSIGNMENT_MS_MAX);
        Ok(())
    }
}
