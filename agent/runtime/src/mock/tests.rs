//! Tests of the mock runtime: one record per name, fencing tokens, recovery after a restart of the
//! agent, and a trace with each start and exit once.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::path::PathBuf;
use std::sync::Arc;

use agent_core::attempt_dir::{self, AttemptDir};
use agent_core::container::{ContainerState, Signal};
use agent_core::runtime_error::RuntimeError;
use model::jobs::assignment::Assignment;
use model::jobs::attempt::ExitStatus;
use model::jobs::spec::{JobSpec, Program};
use model::{FencingToken, JobId};
use tempfile::TempDir;

use super::MockRuntime;
use crate::Runtime;

struct Fixture {
    dir: TempDir,
    runtime: MockRuntime,
}

impl Fixture {
    fn new() -> Fixture {
        let dir = tempfile::tempdir().unwrap();
        let runtime = Fixture::open(&dir);
        Fixture { dir, runtime }
    }

    fn open(dir: &TempDir) -> MockRuntime {
        MockRuntime::new(&dir.path().join("mock"), Some(dir.path().join("trace"))).unwrap()
    }

    /// Replaces the runtime by the one of a restarted agent.
    fn restart(&mut self) {
        self.runtime = Fixture::open(&self.dir);
    }

    async fn prepare(&self, fencing_token: u64, script: &str) -> Result<AttemptDir, RuntimeError> {
        self.prepare_job(7, fencing_token, script).await
    }

    async fn prepare_job(
        &self,
        job: u64,
        fencing_token: u64,
        script: &str,
    ) -> Result<AttemptDir, RuntimeError> {
        let text = script.to_owned();
        let spec = JobSpec {
            program: Program::Script {
                text,
                args: Vec::new(),
            },
            ..JobSpec::default()
        };
        let assignment = Assignment {
            attempt: JobId(job).task().attempt(1),
            fencing_token: FencingToken(fencing_token),
            owner: "alice".into(),
            ids: None,
            spec: Arc::new(spec),
            hidden_paths: Vec::new(),
            visible_paths: Vec::new(),
            mounts: Vec::new(),
            staging: None,
            node: "n1".into(),
            stop_on_lease_expiry: false,
            array: None,
            gpus: Vec::new(),
        };
        let attempt_dir = AttemptDir {
            attempt: assignment.attempt,
            fencing_token: assignment.fencing_token,
            dir: self.path(&attempt_dir::name(assignment.attempt)),
        };
        std::fs::create_dir_all(&attempt_dir.dir).unwrap();
        self.runtime
            .create(&assignment, &attempt_dir)
            .await
            .map(|()| attempt_dir)
    }

    /// The lines of the trace without their times.
    fn trace(&self) -> Vec<String> {
        let text = std::fs::read_to_string(self.path("trace")).unwrap_or_default();
        let lines = text.lines().filter_map(|line| line.rsplit_once(' '));
        lines.map(|(event, _)| event.to_owned()).collect()
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }
}

fn code(code: i32) -> ExitStatus {
    ExitStatus {
        code: Some(code),
        ..ExitStatus::default()
    }
}

#[tokio::test]
async fn script_determines_exit_and_output() {
    let cases = [
        ("", code(0), ""),
        ("exit 7\necho never", code(7), ""),
        ("echo a  b\nsleep 0.01\necho c", code(0), "a b\nc\n"),
        ("bwa mem ref.fa reads.fq", code(0), ""),
        ("exit 256", code(2), ""),
        ("sleep soon", code(0), ""),
    ];
    for (script, exit, output) in cases {
        let fixture = Fixture::new();
        let attempt_dir = fixture.prepare(1, script).await.unwrap();
        fixture.runtime.start(&attempt_dir).await.unwrap();
        assert_eq!(
            fixture.runtime.wait(&attempt_dir).await.unwrap(),
            exit,
            "{script}"
        );
        assert_eq!(
            std::fs::read_to_string(attempt_dir.stdout()).unwrap_or_default(),
            output,
            "{script}"
        );
    }
}

#[tokio::test]
async fn trace_has_each_start_and_exit_once_despite_restarts() {
    let mut fixture = Fixture::new();
    let attempt_dir = fixture.prepare(3, "sleep 0.05\nexit 4").await.unwrap();
    for _ in 0..3 {
        fixture.runtime.start(&attempt_dir).await.unwrap();
        fixture.restart();
        assert_eq!(fixture.prepare(3, "exit 9").await.unwrap(), attempt_dir);
    }
    for _ in 0..3 {
        assert_eq!(fixture.runtime.wait(&attempt_dir).await.unwrap(), code(4));
        fixture.restart();
    }
    assert_eq!(fixture.trace(), ["begin 7_0#1 3", "end 7_0#1 3"]);
    let status = fixture
        .runtime
        .inspect(&attempt_dir)
        .await
        .unwrap()
        .unwrap();
    assert!(
        matches!(
            status.state,
            ContainerState::Exited {
                killed_by_engine: false,
                ..
            }
        ),
        "{status:?}"
    );
    fixture.runtime.remove(&attempt_dir).await.unwrap();
    fixture.runtime.remove(&attempt_dir).await.unwrap();
    assert_eq!(fixture.runtime.inspect(&attempt_dir).await.unwrap(), None);
}

#[tokio::test]
async fn restart_recovers_started_attempts_only() {
    let mut fixture = Fixture::new();
    let started = fixture.prepare_job(1, 3, "sleep 600").await.unwrap();
    let removed = fixture.prepare_job(2, 4, "").await.unwrap();
    let created = fixture.prepare_job(3, 5, "").await.unwrap();
    fixture.runtime.start(&removed).await.unwrap();
    fixture.runtime.remove(&removed).await.unwrap();
    // The removal is written to the file together with this start.
    fixture.runtime.start(&started).await.unwrap();
    fixture.restart();
    assert_eq!(fixture.runtime.inspect(&created).await.unwrap(), None);
    assert_eq!(fixture.runtime.inspect(&removed).await.unwrap(), None);
    let statuses = fixture.runtime.list().await.unwrap();
    assert_eq!(statuses.len(), 1, "{statuses:?}");
    assert_eq!(statuses[0].attempt, started.attempt);
    assert!(
        matches!(statuses[0].state, ContainerState::Running(_)),
        "{statuses:?}"
    );
}

#[tokio::test]
async fn newer_fencing_token_replaces_older() {
    let fixture = Fixture::new();
    let old = fixture.prepare(3, "sleep 600").await.unwrap();
    let new = fixture.prepare(5, "exit 1").await.unwrap();
    assert!(matches!(
        fixture.prepare(4, "").await,
        Err(RuntimeError::InvalidRequest { .. })
    ));
    assert!(matches!(
        fixture.runtime.start(&old).await,
        Err(RuntimeError::NotFound)
    ));
    fixture.runtime.start(&new).await.unwrap();
    assert_eq!(fixture.runtime.wait(&new).await.unwrap(), code(1));
    assert_eq!(fixture.runtime.list().await.unwrap().len(), 1);
}

#[tokio::test]
async fn signals_stop_attempts_and_wake_waiters() {
    let fixture = Fixture::new();
    let attempt_dir = fixture.prepare(1, "sleep 600").await.unwrap();
    fixture.runtime.start(&attempt_dir).await.unwrap();
    let (result, signalled) = tokio::join!(
        fixture.runtime.wait(&attempt_dir),
        fixture.runtime.signal(&attempt_dir, Signal::Term)
    );
    signalled.unwrap();
    let exit = ExitStatus {
        code: Some(143),
        signal: Some(15),
        oom_killed: false,
    };
    assert_eq!(result.unwrap(), exit);

    let attempt_dir = fixture.prepare(2, "trap '' TERM\nsleep 600").await.unwrap();
    fixture.runtime.start(&attempt_dir).await.unwrap();
    fixture
        .runtime
        .signal(&attempt_dir, Signal::Term)
        .await
        .unwrap();
    let status = fixture
        .runtime
        .inspect(&attempt_dir)
        .await
        .unwrap()
        .unwrap();
    assert!(
        matches!(status.state, ContainerState::Running(_)),
        "{status:?}"
    );
    fixture
        .runtime
        .signal(&attempt_dir, Signal::Kill)
        .await
        .unwrap();
    let exit = ExitStatus {
        code: Some(137),
        signal: Some(9),
        oom_killed: false,
    };
    assert_eq!(fixture.runtime.wait(&attempt_dir).await.unwrap(), exit);
}
