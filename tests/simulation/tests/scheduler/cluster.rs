//! A simulated cluster with one long-lived scheduler, and builders of its nodes and jobs.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::cluster::policy::JobPolicy;
use model::command::{
    CancelJobs, CommitPlan, CreateJoinToken, InitCluster, LabelNode, Placement, PutUser,
    RedeemJoinToken, RegisterNode, SubmitJobs, UpdateAttempts,
};
use model::format::encode;
use model::jobs::Job;
use model::jobs::array::ArraySpec;
use model::jobs::assignment::{AttemptEvent, ExitReport, StatusUpdate};
use model::jobs::attempt::Outcome;
use model::jobs::spec::{JobSpec, Program};
use model::nodes::gpu::Gpu;
use model::nodes::{NodeInfo, NodeRole, RuntimeKind};
use model::projects::{Project, Queue};
use model::scheduling::placement::PlacementSpec;
use model::scheduling::policy::{PolicyKind, SchedulerPolicy};
use model::users::{TokenId, UserName};
use model::{
    AttemptId, Bytes, ClusterId, Command, JobId, MilliCpus, Millis, NodeId, RecordKey, Reply,
    Resources, State, TaskId, Timestamp,
};
use scheduler::Scheduler;
use scheduler::simulation::Simulation;

/// Noon of some day.
pub(crate) const START: Timestamp = Timestamp(20_000 * 86_400_000 + 43_200_000);
/// The runtime of a job that outlasts every test.
pub(crate) const ENDLESS: Millis = minutes(10_000_000);
/// The built-in policies.
pub(crate) const POLICIES: [PolicyKind; 3] = [
    PolicyKind::Multifactor,
    PolicyKind::Fifo,
    PolicyKind::FairshareOriginal,
];

pub(crate) struct Cluster {
    simulation: Simulation,
    scheduler: Scheduler,
    /// How long the tasks of each job run, unless its time limit is shorter.
    runtimes: BTreeMap<JobId, Millis>,
    /// When the nodes report the end of the attempts that they were requested to stop.
    stops: BTreeMap<AttemptId, Timestamp>,
    /// When each job was first placed.
    pub(crate) starts: BTreeMap<JobId, Timestamp>,
}

impl Clone for Cluster {
    /// The copy has a new scheduler.
    fn clone(&self) -> Cluster {
        Cluster {
            simulation: self.simulation.clone(),
            scheduler: Scheduler::default(),
            runtimes: self.runtimes.clone(),
            stops: self.stops.clone(),
            starts: self.starts.clone(),
        }
    }
}

impl Cluster {
    /// Creates a cluster with one head that runs no jobs.
    pub(crate) fn new() -> Cluster {
        let mut cluster = Cluster {
            simulation: Simulation::new(State::default(), START),
            scheduler: Scheduler::default(),
            runtimes: BTreeMap::new(),
            stops: BTreeMap::new(),
            starts: BTreeMap::new(),
        };
        cluster.apply(Command::InitCluster(InitCluster {
            cluster: ClusterId([7; 16]),
            name: "test".into(),
            head_name: "head".into(),
            head_key: [1; 32],
            head_info: NodeInfo::default(),
            admin: "root".into(),
            admin_password: "once".into(),
            timeouts: Default::default(),
        }));
        cluster
    }

    pub(crate) fn state(&self) -> &State {
        self.simulation.state()
    }

    pub(crate) fn now(&self) -> Timestamp {
        self.simulation.now()
    }

    pub(crate) fn job(&self, id: JobId) -> &Job {
        self.state().job(id).unwrap()
    }

    pub(crate) fn workers(&self) -> Vec<NodeId> {
        let workers = self.state().nodes().filter(|it| it.info.capacity.is_some());
        workers.map(|node| node.id).collect()
    }

    /// Applies a command that may be rejected.
    pub(crate) fn try_apply(&mut self, command: Command) -> Reply {
        self.simulation.apply(command).0
    }

    #[track_caller]
    pub(crate) fn apply(&mut self, command: Command) -> Reply {
        let reply = self.try_apply(command);
        assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
        reply
    }

    /// Adds a ready node with GPUs of these models.
    pub(crate) fn add_node(&mut self, cpus: u64, gibibytes: u64, gpus: &[&str]) -> NodeId {
        let name = format!("n{}", self.state().nodes().count());
        let gpus = gpus.iter().enumerate().map(|(index, model)| Gpu {
            id: index.to_string(),
            model: (*model).into(),
            memory: self.since_version_2(Bytes::mebi(1 << index)),
            overhead: Default::default(),
        });
        let gpus: Vec<Gpu> = gpus.collect();
        let info = NodeInfo {
            capacity: Some(Resources {
                gpus: gpus.len().try_into().unwrap(),
                scratch: self.since_version_2(Bytes::mebi(100)),
                ..resources(cpus, gibibytes)
            }),
            gpus,
            runtime: RuntimeKind::Docker,
            ..NodeInfo::default()
        };
        self.apply(Command::CreateJoinToken(CreateJoinToken {
            id: TokenId(name.clone()),
            hash: [2; 32],
            role: NodeRole::Worker,
            by: "root".into(),
            expires_at: self.now().plus(minutes(1)),
        }));
        let reply = self.apply(Command::RedeemJoinToken(RedeemJoinToken {
            id: TokenId(name.clone()),
            hash: [2; 32],
            key_hash: [3; 32],
            name,
            info: info.clone(),
        }));
        let Reply::Joined(node) = reply else {
            panic!("{reply:?}");
        };
        self.apply(Command::RegisterNode(RegisterNode { node, info }));
        node
    }

    fn since_version_2(&self, size: Bytes) -> Bytes {
        if self.state().meta().version < 2 {
            Bytes(0)
        } else {
            size
        }
    }

    pub(crate) fn label(&mut self, node: NodeId, key: &str, value: Option<&str>) {
        let labels = [(key.into(), value.map(Into::into))].into();
        self.apply(Command::LabelNode(LabelNode { node, labels }));
    }

    /// Creates the user if necessary.
    pub(crate) fn user(&mut self, name: &str) -> UserName {
        if self.state().user(name).is_none() {
            self.apply(Command::PutUser(PutUser {
                name: name.into(),
                ..PutUser::default()
            }));
        }
        name.into()
    }

    /// Changes a project, which is created like `default` if necessary.
    pub(crate) fn put_project(&mut self, name: &str, change: impl FnOnce(&mut Project)) {
        let project = self.state().project(name).cloned();
        let mut project = project.unwrap_or_else(Project::default_project);
        project.name = name.into();
        change(&mut project);
        self.apply(Command::PutProject(project));
    }

    /// Changes a queue, which is created like `default` if necessary.
    pub(crate) fn put_queue(&mut self, name: &str, change: impl FnOnce(&mut Queue)) {
        let queue = self.state().queue(name).cloned();
        let mut queue = queue.unwrap_or_else(Queue::default_queue);
        queue.name = name.into();
        change(&mut queue);
        self.apply(Command::PutQueue(queue));
    }

    pub(crate) fn set_scheduler(&mut self, change: impl FnOnce(&mut SchedulerPolicy)) {
        let mut policy = self.state().policy().scheduler.clone();
        change(&mut policy);
        self.apply(Command::SetSchedulerPolicy(Box::new(policy)));
    }

    pub(crate) fn set_job_policy(&mut self, change: impl FnOnce(&mut JobPolicy)) {
        let mut policy = self.state().policy().jobs.clone();
        change(&mut policy);
        self.apply(Command::SetJobPolicy(policy));
    }

    /// Submits jobs with the same runtime, and returns the first id or the rejection.
    pub(crate) fn try_submit(
        &mut self,
        user: &str,
        specs: Vec<JobSpec>,
        runtime: Millis,
    ) -> Result<JobId, Box<Reply>> {
        let (by, count) = (self.user(user), specs.len());
        let reply = self.try_apply(Command::SubmitJobs(SubmitJobs {
            by,
            key: None,
            specs,
            finished_parents: BTreeMap::new(),
            study: None,
        }));
        let Reply::Submitted { first, .. } = reply else {
            return Err(Box::new(reply));
        };
        let ids = (first.0..).take(count).map(JobId);
        self.runtimes.extend(ids.map(|id| (id, runtime)));
        Ok(first)
    }

    #[track_caller]
    pub(crate) fn submit(&mut self, user: &str, spec: JobSpec, runtime: Millis) -> JobId {
        self.try_submit(user, vec![spec], runtime).unwrap()
    }

    /// Cancels jobs, and ends their attempts at once.
    pub(crate) fn cancel(&mut self, jobs: &[JobId]) {
        self.apply(Command::CancelJobs(CancelJobs {
            jobs: jobs.into(),
            by: "root".into(),
            reason: String::new(),
            grace: None,
            signal: Default::default(),
            tasks: None,
        }));
        let jobs = jobs.iter().filter_map(|id| self.state().job(*id));
        let attempts = jobs.flat_map(|job| job.tasks.values().filter_map(|it| it.attempt_id()));
        for attempt in attempts.collect::<Vec<_>>() {
            self.report_exit(attempt, Outcome::Cancelled);
        }
    }

    /// The plan of the long-lived scheduler.
    pub(crate) fn plan(&mut self) -> CommitPlan {
        let (in_backoff, now) = (self.simulation.in_backoff(), self.now());
        self.scheduler
            .plan(self.simulation.state(), &in_backoff, now)
    }

    /// The plan of a new scheduler for a state at this time.
    pub(crate) fn fresh_plan(&self, state: &State) -> CommitPlan {
        scheduler::plan(state, &self.simulation.in_backoff(), self.now())
    }

    pub(crate) fn is_in_backoff(&self, task: TaskId) -> bool {
        self.simulation.in_backoff().contains(&task)
    }

    /// Commits a fresh plan, of which `apply` must accept everything. Preempted attempts use their
    /// whole grace period.
    pub(crate) fn commit(&mut self, mut plan: CommitPlan) {
        let (preemptions, now) = (std::mem::take(&mut plan.preemptions), self.now());
        if !preemptions.is_empty() {
            self.apply(Command::CommitPlan(CommitPlan {
                preemptions: preemptions.clone(),
                ..CommitPlan::default()
            }));
        }
        for preemption in preemptions {
            let (job, task) = self.state().task(preemption.attempt.task).unwrap();
            assert!(job.is_stopping(task), "{preemption:?} was ignored");
        }
        if !plan.is_empty() {
            let (runtimes, placements) = (&self.runtimes, plan.placements.clone());
            let started = self.simulation.commit(plan, |job, _| {
                // Jobs that other jobs have submitted run to the end of the test.
                *runtimes.get(&job.id).unwrap_or(&minutes(1_000_000))
            });
            let planned = placements.iter().map(|placement| placement.task);
            let is_accepted = planned.eq(started.iter().map(|attempt| attempt.task));
            assert!(is_accepted, "only {started:?} of {placements:?} started");
            for attempt in started {
                self.starts.entry(attempt.task.job).or_insert(now);
            }
        }
        self.record_stops();
    }

    /// Makes a plan, commits it, and returns it.
    pub(crate) fn schedule(&mut self) -> CommitPlan {
        let plan = self.plan();
        self.commit(plan.clone());
        plan
    }

    /// True if `apply` accepts a task on some node now, or its gang on some nodes.
    pub(crate) fn can_place(&self, task: TaskId) -> bool {
        let (nodes, width) = (self.workers(), self.job(task.job).spec.width());
        let mut sets = (0..1_u32 << nodes.len()).filter(|set| set.count_ones() == width);
        sets.any(|set| {
            let chosen = (0..nodes.len()).filter(|bit| set >> bit & 1 == 1);
            let placements = (task.index..).zip(chosen).map(|(index, bit)| Placement {
                task: task.job.task_at(index),
                node: nodes[bit],
                deadline: None,
            });
            let (reply, _) = self
                .simulation
                .clone()
                .apply(Command::CommitPlan(CommitPlan {
                    placements: placements.collect(),
                    ..CommitPlan::default()
                }));
            matches!(reply, Reply::Planned { accepted: 1.., .. })
        })
    }

    pub(crate) fn has_stopping_attempts(&self) -> bool {
        let mut tasks = self.state().tasks();
        tasks.any(|(job, task)| job.is_stopping(task))
    }

    /// Advances to the next end of an attempt or of a timer, but not beyond `limit`.
    pub(crate) fn advance(&mut self, limit: Timestamp) {
        let events = self.stops.values().copied();
        let events = events.chain(self.simulation.next_event());
        self.simulation.advance_to(events.fold(limit, Ord::min));
        let now = self.now();
        let due = self.stops.iter().filter(|(_, at)| **at <= now);
        for attempt in due.map(|(attempt, _)| *attempt).collect::<Vec<_>>() {
            self.stops.remove(&attempt);
            self.report_exit(attempt, Outcome::Cancelled);
        }
        self.record_stops();
    }

    /// Schedules after each event, until `is_done` or the time `limit`.
    pub(crate) fn run_until(&mut self, limit: Timestamp, is_done: impl Fn(&Cluster) -> bool) {
        while {
            self.schedule();
            self.now() < limit && !is_done(self)
        } {
            self.advance(limit);
        }
    }

    /// Does nothing if the attempt has ended.
    pub(crate) fn report_exit(&mut self, id: AttemptId, outcome: Outcome) {
        let task = self.state().task(id.task);
        let Some(attempt) = task.and_then(|(_, task)| task.attempt()) else {
            return;
        };
        let update = StatusUpdate {
            attempt: id,
            fencing_token: attempt.fencing_token,
            event: AttemptEvent::Exited(ExitReport {
                start_info: None,
                exited_at: self.now(),
                outcome,
                status: Default::default(),
                usage: Default::default(),
                message: String::new(),
                results: None,
                not_started: None,
            }),
        };
        let updates = vec![(attempt.node, update)];
        self.apply(Command::UpdateAttempts(UpdateAttempts { updates }));
    }

    fn record_stops(&mut self) {
        let (state, now) = (self.simulation.state(), self.now());
        for (job, task) in state.tasks().filter(|(job, task)| job.is_stopping(task)) {
            let stop = self.stops.entry(task.attempt_id().unwrap());
            let has_program = !job.spec.only_waits(task.id.index);
            stop.or_insert(now.plus(if has_program {
                job.spec.grace_period
            } else {
                Millis(0)
            }));
        }
    }
}

/// Loads a state again, with these encoded records instead of or besides its own.
pub(crate) fn with_records(state: &State, mut records: BTreeMap<RecordKey, Vec<u8>>) -> State {
    for key in state.records() {
        let record = state.record(&key).unwrap();
        records.entry(key).or_insert(record);
    }
    let mut loaded = State::default();
    for (key, record) in records {
        loaded.load(key.table(), &key.bytes(), &record).unwrap();
    }
    loaded
}

/// The record of a job, for [`with_records`].
pub(crate) fn job_record(job: &Job) -> (RecordKey, Vec<u8>) {
    (RecordKey::Job(job.id), encode(job))
}

pub(crate) const fn minutes(count: u64) -> Millis {
    Millis::seconds(60 * count)
}

pub(crate) fn resources(cpus: u64, gibibytes: u64) -> Resources {
    Resources {
        cpu: MilliCpus(1_000 * cpus),
        memory: Bytes(gibibytes << 30),
        gpus: 0,
        ..Resources::default()
    }
}

/// A job without a time limit and without a grace period.
pub(crate) fn spec(cpus: u64, gibibytes: u64) -> JobSpec {
    JobSpec {
        name: "job".into(),
        image: "debian".into(),
        program: Program::Exec(vec!["true".into()]),
        resources: resources(cpus, gibibytes),
        grace_period: Millis(0),
        ..JobSpec::default()
    }
}

pub(crate) fn placement(spec: &mut JobSpec) -> &mut PlacementSpec {
    Arc::make_mut(spec.placement.get_or_insert_default())
}

pub(crate) fn array(tasks: u64) -> Option<Arc<ArraySpec>> {
    Some(Arc::new(ArraySpec {
        indices: format!("0-{}", tasks - 1).parse().unwrap(),
        only: None,
        max_running: None,
        max_failures: None,
        entries: Vec::new(),
    }))
}
