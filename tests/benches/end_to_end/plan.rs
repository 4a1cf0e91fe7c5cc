//! The scheduler alone, with the default policy: a million pending jobs in 1,000 classes of 200
//! users, on 10,000 nodes of 20 kinds. The state machine runs in this process, in virtual time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use model::command::{
    CommitPlan, CreateJoinToken, InitCluster, LabelNode, PutUser, RedeemJoinToken, RegisterNode,
    SubmitJobs,
};
use model::jobs::spec::{JobSpec, Program};
use model::nodes::{NodeInfo, NodeRole};
use model::projects::Project;
use model::scheduling::placement::PlacementSpec;
use model::users::{TokenId, UserName};
use model::{Bytes, ClusterId, Command, MilliCpus, Millis, Reply, Resources, State, Timestamp};
use scheduler::Scheduler;
use scheduler::simulation::Simulation;
use simulation::rng::Rng;
use tests::robustness::memory::resident;

use crate::report::{Better, Report, millis, percentile, print_line, print_times, rate};

const NODES: u64 = 10_000;
const CLASSES: u64 = 1_000;
const JOBS_PER_CLASS: usize = 1_000;
const USERS: u64 = 200;
const PROJECTS: u64 = 20;
/// Ends of attempts, each followed by a plan.
const INCREMENTAL_PLANS: usize = 3_000;
/// Every this many incremental plans, a new scheduler makes the same plan.
const COLD_INTERVAL: usize = 300;

struct Site {
    simulation: Simulation,
    scheduler: Scheduler,
    rng: Rng,
}

pub(crate) fn measure(report: &mut Report) -> Result<()> {
    let mut site = Site::new()?;
    let classes: Vec<_> = (0..CLASSES).map(|number| site.class(number)).collect();
    let before = resident(std::process::id())?;
    site.submit(&classes, &vec![JOBS_PER_CLASS; classes.len()])?;
    let bytes = resident(std::process::id())?.saturating_sub(before);
    let bytes = bytes as f64 / (CLASSES as f64 * JOBS_PER_CLASS as f64);
    report.add("bytes_per_pending_job", bytes, "B", Better::Lower);

    let (placements, times) = site.fill();
    let per_second = rate(placements, times.iter().sum());
    report.add("placements_per_s", per_second, "1/s", Better::Higher);
    site.refill(&classes)?;
    let state = site.simulation.state();
    let (pending, classes) = (state.pending_count(), state.pending_classes().count());
    let (nodes, running) = (state.nodes().count(), state.tasks().count());
    print_line(&format!(
        "{pending} tasks pending in {classes} classes, {running} running on {nodes} nodes"
    ));

    let (mut incremental, mut cold) = site.run()?;
    print_line(&format!(
        "first plan on idle nodes: {:.2} ms",
        millis(times[0])
    ));
    print_times("plan of a new leader", &mut cold);
    print_times("plan after the end of an attempt", &mut incremental);
    let p50 = millis(percentile(&incremental, 50));
    report.add("plan_incremental_ms_p50", p50, "ms", Better::Lower);
    let slowest_cold = percentile(&cold, 100).max(times[0]);
    let limits = [
        ("plan_cold_1m_10k_ms", slowest_cold, 100.0),
        ("plan_incremental_ms_p99", percentile(&incremental, 99), 5.0),
    ];
    for (metric, time, limit) in limits {
        report.add(metric, millis(time), "ms", Better::Lower);
        report.check_at_most(metric, millis(time), limit);
    }
    Ok(())
}

impl Site {
    fn new() -> Result<Site> {
        let mut site = Site {
            simulation: Simulation::new(State::default(), Timestamp(1_800_000_000_000)),
            scheduler: Scheduler::default(),
            rng: Rng::new(1),
        };
        site.apply(Command::InitCluster(InitCluster {
            cluster: ClusterId([1; 16]),
            name: "bench".into(),
            head_name: "head".into(),
            head_key: [0; 32],
            head_info: NodeInfo::default(),
            admin: "root".into(),
            admin_password: String::new(),
            timeouts: Default::default(),
        }))?;
        for number in 0..USERS {
            site.apply(Command::PutUser(PutUser {
                name: user(number),
                ..PutUser::default()
            }))?;
        }
        for number in 0..PROJECTS {
            site.apply(Command::PutProject(Project {
                name: format!("project{number}"),
                ..Project::default_project()
            }))?;
        }
        (0..NODES).try_for_each(|number| site.add_node(number))?;
        Ok(site)
    }

    fn add_node(&mut self, number: u64) -> Result<()> {
        let (id, mut key_hash) = (TokenId(format!("token{number}")), [1; 32]);
        key_hash[..8].copy_from_slice(&number.to_le_bytes());
        let expires_at = self.simulation.now().plus(Millis(1));
        self.apply(Command::CreateJoinToken(CreateJoinToken {
            id: id.clone(),
            hash: [0; 32],
            role: NodeRole::Worker,
            by: "root".into(),
            expires_at,
        }))?;
        let (cpus, gib) =
            [(32, 128), (64, 256), (64, 512), (128, 512)][usize::try_from(number % 4)?];
        let info = NodeInfo {
            capacity: Some(resources(cpus, gib)),
            ..NodeInfo::default()
        };
        let Reply::Joined(node) = self.apply(Command::RedeemJoinToken(RedeemJoinToken {
            id,
            hash: [0; 32],
            key_hash,
            name: format!("node{number}"),
            info: info.clone(),
        }))?
        else {
            bail!("node {number} has not joined");
        };
        self.apply(Command::RegisterNode(RegisterNode { node, info }))?;
        let labels = BTreeMap::from([("room".into(), Some(format!("r{}", number % 5)))]);
        self.apply(Command::LabelNode(LabelNode { node, labels }))?;
        self.simulation.advance_to(expires_at);
        self.apply(Command::Expire).map(drop)
    }

    /// One class in ten requires a label, one in 50 is exclusive, and one in 100 is a gang.
    fn class(&mut self, number: u64) -> (UserName, JobSpec) {
        let cpus = 1 << self.rng.below(6);
        let room = format!("room=r{}", self.rng.below(5)).parse().ok();
        let placement = PlacementSpec {
            required: room.filter(|_| number % 10 == 1).into_iter().collect(),
            exclusive: number % 50 == 2,
            nodes: (number % 100 == 3).then_some(16),
            ..PlacementSpec::default()
        };
        let spec = JobSpec {
            name: "job".into(),
            image: format!("registry.example.org/tool{}:1", number % 40),
            program: Program::Exec(vec!["run".into()]),
            resources: resources(cpus, cpus * (1 + self.rng.below(8))),
            time_limit: Some(Millis::seconds(600 + 60 * number)),
            project: format!("project{}", number % PROJECTS),
            placement: (placement != PlacementSpec::default()).then(|| Arc::new(placement)),
            ..JobSpec::default()
        };
        (user(number % USERS), spec)
    }

    /// Submits this many jobs of each class, in batches that share their spec.
    fn submit(&mut self, classes: &[(UserName, JobSpec)], counts: &[usize]) -> Result<()> {
        for ((owner, spec), count) in classes.iter().zip(counts).filter(|(_, it)| **it > 0) {
            self.apply(Command::SubmitJobs(SubmitJobs {
                by: owner.clone(),
                key: None,
                specs: vec![spec.clone(); *count],
                finished_parents: BTreeMap::new(),
                study: None,
            }))?;
        }
        Ok(())
    }

    /// Replaces the jobs that have started.
    fn refill(&mut self, classes: &[(UserName, JobSpec)]) -> Result<()> {
        let pending = self.simulation.state().pending_classes();
        let pending: BTreeMap<_, _> = pending
            .map(|(class, jobs)| (class.spec.time_limit, jobs.len()))
            .collect();
        let missing = classes
            .iter()
            .map(|(_, spec)| JOBS_PER_CLASS - pending.get(&spec.time_limit).unwrap_or(&0));
        self.submit(classes, &missing.collect::<Vec<_>>())
    }

    /// Plans until the nodes are full. Returns the number of placements and the time of each plan.
    fn fill(&mut self) -> (usize, Vec<Duration>) {
        let (mut placements, mut times) = (0, Vec::new());
        loop {
            let (plan, time) = timed_plan(&mut self.scheduler, &self.simulation);
            if plan.is_empty() {
                return (placements, times);
            }
            placements += plan.placements.len();
            times.push(time);
            self.commit(plan);
        }
    }

    /// Returns the times of the incremental and of the cold plans.
    fn run(&mut self) -> Result<(Vec<Duration>, Vec<Duration>)> {
        let (mut incremental, mut cold, mut placements) = (Vec::new(), Vec::new(), 0);
        for step in 0..INCREMENTAL_PLANS {
            let next = self.simulation.next_event().context("no attempt runs")?;
            self.simulation.advance_to(next);
            let (plan, time) = timed_plan(&mut self.scheduler, &self.simulation);
            incremental.push(time);
            if step % COLD_INTERVAL == 0 {
                let (same, time) = timed_plan(&mut Scheduler::default(), &self.simulation);
                anyhow::ensure!(same == plan, "a new scheduler has made another plan");
                cold.push(time);
            }
            placements += plan.placements.len();
            self.commit(plan);
        }
        print_line(&format!(
            "{INCREMENTAL_PLANS} plans placed {placements} tasks"
        ));
        Ok((incremental, cold))
    }

    fn commit(&mut self, plan: CommitPlan) {
        self.simulation.commit(plan, |job, _| {
            Millis(1 + self.rng.below(job.spec.time_limit.unwrap_or_default().0))
        });
    }

    fn apply(&mut self, command: Command) -> Result<Reply> {
        match self.simulation.apply(command).0 {
            Reply::Rejected(rejection) => bail!("{rejection:?}"),
            reply => Ok(reply),
        }
    }
}

fn timed_plan(scheduler: &mut Scheduler, simulation: &Simulation) -> (CommitPlan, Duration) {
    let started = Instant::now();
    let plan = scheduler.plan(simulation.state(), &BTreeSet::new(), simulation.now());
    (plan, started.elapsed())
}

fn user(number: u64) -> UserName {
    UserName(format!("user{number}"))
}

fn resources(cpus: u64, gib: u64) -> Resources {
    Resources {
        cpu: MilliCpus(cpus * 1000),
        memory: Bytes(gib << 30),
        gpus: 0,
        ..Resources::default()
    }
}
