//! A simulated cluster whose policy is a shell script.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use model::cluster::policy::Timeouts;
use model::command::{
    CommitPlan, CreateJoinToken, InitCluster, RedeemJoinToken, RegisterNode, SubmitJobs,
};
use model::jobs::spec::{JobSpec, Program};
use model::nodes::{NodeInfo, NodeRole, RuntimeKind};
use model::scheduling::policy::{PolicyKind, SchedulerPolicy};
use model::users::TokenId;
use model::{
    Bytes, ClusterId, Command, MilliCpus, Millis, NodeId, Reply, Resources, State, Timestamp,
};
use plugin::{Planner, Programs};
use scheduler::simulation::Simulation;
use serde_json::Value;
use tempfile::TempDir;

/// Appends each request to the file `requests`, and answers with the fields in the file `answer`.
pub(crate) const ANSWERING: &str = r#"n=0
while read -r line; do
    n=$((n + 1))
    printf '%s\n' "$line" >>requests
    read -r answer <answer
    printf '{"id":%d,%s}\n' $n "$answer"
done"#;
/// A time-out that no working program reaches.
pub(crate) const LONG: Millis = Millis::seconds(60);

pub(crate) struct Fixture {
    pub(crate) planner: Planner,
    pub(crate) simulation: Simulation,
    pub(crate) dir: TempDir,
}

impl Fixture {
    /// A cluster without nodes. The script runs in [`Fixture::dir`].
    pub(crate) fn new(script: &str) -> Fixture {
        let dir = tempfile::tempdir().unwrap();
        fs::set_permissions(dir.path(), Permissions::from_mode(0o777)).unwrap();
        let mut fixture = Fixture {
            planner: Planner::new(Programs::In(dir.path().into())),
            simulation: Simulation::new(State::default(), Timestamp(1_000_000_000)),
            dir,
        };
        fixture.apply(Command::InitCluster(InitCluster {
            cluster: ClusterId([1; 16]),
            name: "test".into(),
            head_name: "head".into(),
            head_key: [0; 32],
            head_info: NodeInfo::default(),
            admin: "ada".into(),
            admin_password: String::new(),
            timeouts: Timeouts::default(),
        }));
        fixture.install(script);
        fixture.answer(r#""order":[]"#);
        fixture.use_program(&fixture.file("policy").to_string_lossy());
        fixture.set_policy(|policy| policy.plugin_timeout = LONG);
        fixture
    }

    /// One node with 4 CPUs, and the job 1 that needs one.
    pub(crate) fn with_job(script: &str) -> Fixture {
        let mut fixture = Fixture::new(script);
        fixture.add_node("one", 4);
        fixture.submit(spec(1));
        fixture
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Replaces the program, without changing the file that a running one reads.
    pub(crate) fn install(&self, script: &str) {
        let text = format!("#!/bin/sh\ncd {}\n{script}\n", self.dir.path().display());
        self.write("new", &text);
        fs::rename(self.file("new"), self.file("policy")).unwrap();
    }

    pub(crate) fn answer(&self, fields: &str) {
        self.write("answer", &format!("{fields}\n"));
    }

    pub(crate) fn requests(&self) -> Vec<Value> {
        let text = fs::read_to_string(self.file("requests")).unwrap_or_default();
        let lines = text.lines().map(|line| serde_json::from_str(line).unwrap());
        lines.collect()
    }

    pub(crate) fn use_program(&mut self, path: &str) {
        self.set_policy(|policy| policy.kind = PolicyKind::Exec(path.into()));
    }

    pub(crate) fn set_policy(&mut self, change: impl FnOnce(&mut SchedulerPolicy)) {
        let mut policy = self.simulation.state().policy().scheduler.clone();
        change(&mut policy);
        self.apply(Command::SetSchedulerPolicy(Box::new(policy)));
    }

    pub(crate) fn add_node(&mut self, name: &str, cpus: u64) -> NodeId {
        let (id, hash) = (TokenId(name.into()), [0; 32]);
        let info = NodeInfo {
            capacity: Some(resources(cpus)),
            runtime: RuntimeKind::Mock,
            ..NodeInfo::default()
        };
        self.apply(Command::CreateJoinToken(CreateJoinToken {
            id: id.clone(),
            hash,
            role: NodeRole::Worker,
            by: "ada".into(),
            expires_at: Timestamp::MAX,
        }));
        let Reply::Joined(node) = self.apply(Command::RedeemJoinToken(RedeemJoinToken {
            id,
            hash,
            key_hash: hash,
            name: name.into(),
            info: info.clone(),
        })) else {
            panic!("the node has not joined");
        };
        self.apply(Command::RegisterNode(RegisterNode { node, info }));
        node
    }

    pub(crate) fn submit(&mut self, spec: JobSpec) {
        self.apply(Command::SubmitJobs(SubmitJobs {
            by: "ada".into(),
            key: None,
            specs: vec![spec],
            finished_parents: [].into(),
            study: None,
        }));
    }

    pub(crate) fn apply(&mut self, command: Command) -> Reply {
        let (reply, _) = self.simulation.apply(command);
        assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
        reply
    }

    pub(crate) fn advance(&mut self, time: Millis) {
        self.simulation.advance_to(self.simulation.now().plus(time));
    }

    pub(crate) fn plan(&mut self) -> CommitPlan {
        let (state, now) = (self.simulation.state(), self.simulation.now());
        self.planner.plan(state, &self.simulation.in_backoff(), now)
    }

    /// The jobs that a pass would place, in order.
    pub(crate) fn planned_jobs(&mut self) -> Vec<u64> {
        let placements = self.plan().placements;
        placements.iter().map(|it| it.task.job.0).collect()
    }

    /// Plans, and runs the placed tasks for this time.
    pub(crate) fn run(&mut self, runtime: Millis) {
        let plan = self.plan();
        self.simulation.commit(plan, |_, _| runtime);
    }

    #[track_caller]
    pub(crate) fn assert_failure(&self, expected: &str) {
        let failure = self.planner.failure().unwrap_or("no failure");
        assert!(failure.contains(expected), "{failure}");
        assert!(failure.len() <= model::limits::TEXT_BYTES_MAX);
        assert!(!failure.contains(char::is_control), "{failure:?}");
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.file(name), text).unwrap();
        fs::set_permissions(self.file(name), Permissions::from_mode(0o755)).unwrap();
    }
}

pub(crate) fn spec(cpus: u64) -> JobSpec {
    JobSpec {
        name: "private-name".into(),
        program: Program::Exec(vec!["private-command".into()]),
        env: vec![("TOKEN".into(), "private-value".into())],
        resources: resources(cpus),
        project: "default".into(),
        queue: "default".into(),
        ..JobSpec::default()
    }
}

fn resources(cpus: u64) -> Resources {
    Resources {
        cpu: MilliCpus(cpus * 1000),
        memory: Bytes(cpus << 30),
        gpus: 0,
        ..Resources::default()
    }
}

#[track_caller]
pub(crate) fn wait_until(mut condition: impl FnMut() -> bool) {
    let started = Instant::now();
    while !condition() {
        assert!(started.elapsed() < Duration::from_secs(50), "timed out");
        std::thread::sleep(Duration::from_millis(5));
    }
}
