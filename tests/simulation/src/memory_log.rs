//! The state and the history of a cluster in memory, on which the package `results` can run.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use model::command::{
    ChangeResults, CommitPlan, CreateJoinToken, InitCluster, Placement, RedeemJoinToken,
    RegisterNode, ResultsChange, SubmitJobs,
};
use model::files::kept::KeepRequest;
use model::history::{JobHistory, PurgePoint, PurgePoints};
use model::jobs::FinishedJob;
use model::jobs::spec::{JobSpec, Program};
use model::jobs::task::FinishedTask;
use model::nodes::{NodeInfo, NodeRole, RuntimeKind};
use model::store::StoreError;
use model::users::TokenId;
use model::{
    Bytes, ClusterId, Command, JobId, LogIndex, MilliCpus, Millis, NodeId, Reply, Resources, State,
    TaskId, Timestamp,
};
use results::{ErrorKind, Log, ReadError};
use scheduler::simulation::Simulation;

/// The only user.
pub const OWNER: &str = "ann";

/// A cluster with one head.
pub struct MemoryLog(Mutex<Contents>);

#[derive(Clone)]
struct Contents {
    simulation: Simulation,
    /// Equal to the state of `simulation`, once it has been read.
    shared: Option<Arc<State>>,
    /// The oldest first.
    history: Vec<JobHistory>,
}

impl MemoryLog {
    /// Creates a cluster of this version.
    pub fn new(version: u8) -> Arc<MemoryLog> {
        let log = MemoryLog(Mutex::new(Contents {
            simulation: Simulation::new(State::default(), Timestamp(1 << 40)),
            shared: None,
            history: Vec::new(),
        }));
        log.apply(Command::InitCluster(InitCluster {
            cluster: ClusterId([7; 16]),
            name: "test".into(),
            head_name: "head".into(),
            head_key: [1; 32],
            head_info: NodeInfo::default(),
            admin: OWNER.into(),
            admin_password: "once".into(),
            timeouts: Default::default(),
        }));
        log.apply(Command::SetClusterVersion(version));
        Arc::new(log)
    }

    /// A copy that changes independently.
    pub fn fork(&self) -> Arc<MemoryLog> {
        Arc::new(MemoryLog(Mutex::new(self.lock().clone())))
    }

    /// Applies a command, which the version of the cluster must allow.
    pub fn apply(&self, command: Command) -> Reply {
        let mut contents = self.lock();
        let version = contents.simulation.state().meta().version.max(1);
        assert!(
            model::format::encode_for(version, &command).is_ok(),
            "{command:?}"
        );
        contents.shared = None;
        let (reply, _) = contents.simulation.apply(command);
        reply
    }

    /// Adds a ready worker.
    pub fn add_node(&self, name: &str) -> NodeId {
        let info = NodeInfo {
            capacity: Some(spec().resources),
            runtime: RuntimeKind::Docker,
            ..NodeInfo::default()
        };
        self.apply(Command::CreateJoinToken(CreateJoinToken {
            id: TokenId(name.into()),
            hash: [2; 32],
            role: NodeRole::Worker,
            by: OWNER.into(),
            expires_at: self.state().now().plus(Millis::seconds(60)),
        }));
        let reply = self.apply(Command::RedeemJoinToken(RedeemJoinToken {
            id: TokenId(name.into()),
            hash: [2; 32],
            key_hash: [3; 32],
            name: name.into(),
            info: info.clone(),
        }));
        let Reply::Joined(node) = reply else {
            panic!("{reply:?}");
        };
        self.apply(Command::RegisterNode(RegisterNode { node, info }));
        node
    }

    /// Submits a job, which must be accepted.
    pub fn submit(&self, spec: JobSpec) -> JobId {
        let reply = self.apply(Command::SubmitJobs(SubmitJobs {
            by: OWNER.into(),
            key: None,
            specs: vec![spec],
            finished_parents: Default::default(),
            study: None,
        }));
        let Reply::Submitted { first, .. } = reply else {
            panic!("{reply:?}");
        };
        first
    }

    /// Lets a task succeed on a node. False if it cannot start yet.
    pub fn run(&self, task: TaskId, node: NodeId) -> bool {
        let mut contents = self.lock();
        contents.shared = None;
        let plan = CommitPlan {
            placements: vec![Placement {
                task,
                node,
                deadline: None,
            }],
            ..CommitPlan::default()
        };
        let started = contents.simulation.commit(plan, |_, _| Millis(1));
        let end = contents.simulation.now().plus(Millis(1));
        for changes in contents.simulation.advance_to(end) {
            contents
                .history
                .extend(changes.finished_tasks.into_iter().map(JobHistory::Task));
            contents.history.extend(
                changes
                    .finished_jobs
                    .into_iter()
                    .map(|job| JobHistory::Job(job.into())),
            );
        }
        !started.is_empty()
    }

    /// Asks to keep paths of a job. False if that is rejected.
    pub fn keep(&self, job: JobId, paths: &BTreeSet<String>) -> bool {
        let paths = paths.iter().cloned().collect();
        self.change(
            job,
            ResultsChange::Keep(KeepRequest {
                paths,
                ..KeepRequest::default()
            }),
        )
    }

    /// False if the change is rejected.
    pub fn change(&self, job: JobId, change: ResultsChange) -> bool {
        let change = ChangeResults {
            user: OWNER.into(),
            job,
            change,
        };
        self.apply(Command::ChangeResults(change.into())) == Reply::Done
    }

    /// The records of the history, the oldest first.
    pub fn history(&self) -> Vec<JobHistory> {
        self.lock().history.clone()
    }

    /// Drops the oldest records.
    pub fn purge(&self, count: usize) {
        let jobs = PurgePoint {
            index: LogIndex(0),
            time: self.state().now(),
        };
        self.apply(Command::PurgeHistory(PurgePoints {
            jobs,
            ..PurgePoints::default()
        }));
        self.lock().history.drain(..count);
    }

    fn lock(&self) -> MutexGuard<'_, Contents> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[async_trait::async_trait]
impl Log for MemoryLog {
    fn state(&self) -> Arc<State> {
        let Contents {
            simulation, shared, ..
        } = &mut *self.lock();
        shared
            .get_or_insert_with(|| Arc::new(simulation.state().clone()))
            .clone()
    }

    async fn commit(&self, command: Command) -> Result<LogIndex, ReadError> {
        match self.apply(command) {
            Reply::Rejected(reason) => {
                Err(ErrorKind::Refused.because(model::rejection_message(&reason)))
            }
            _ => Ok(self.lock().simulation.index()),
        }
    }

    async fn job(&self, id: JobId) -> Result<Option<FinishedJob>, StoreError> {
        Ok(self.lock().history.iter().find_map(|record| match record {
            JobHistory::Job(job) if job.id == id => Some((**job).clone()),
            JobHistory::Job(_) | JobHistory::Task(_) => None,
        }))
    }

    async fn tasks(&self, ids: Vec<TaskId>) -> Result<Vec<Option<FinishedTask>>, StoreError> {
        let contents = self.lock();
        let find = |id| {
            contents.history.iter().find_map(|record| match record {
                JobHistory::Task(task) if task.id == id => Some(task.clone()),
                JobHistory::Job(_) | JobHistory::Task(_) => None,
            })
        };
        Ok(ids.into_iter().map(find).collect())
    }
}

/// A job with a script, which fills a node.
pub fn spec() -> JobSpec {
    JobSpec {
        name: "job".into(),
        image: "debian".into(),
        program: Program::Script {
            text: "true".into(),
            args: Vec::new(),
        },
        resources: Resources {
            cpu: MilliCpus(1_000),
            memory: Bytes::mebi(1_024),
            ..Resources::default()
        },
        ..JobSpec::default()
    }
}
