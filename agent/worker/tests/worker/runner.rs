//! Tests of the runner with a runtime that hangs, a full disk, and attempts it does not know.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use agent_core::attempt_dir::AttemptDir;
use agent_core::container::{ContainerStatus, Signal};
use agent_core::runtime_error::RuntimeError;
use agent_core::session_state::SessionState;
use model::jobs::assignment::{Assignment, AttemptEvent, AttemptRef, StopCause, StopRequest};
use model::jobs::attempt::{ExitStatus, StartInfo, Usage};
use model::nodes::RuntimeKind;
use model::sessions::PortBinding;
use model::{ClusterId, FencingToken, JobId, Millis};
use runtime::Runtime;
use runtime::mock::MockRuntime;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep};
use worker::{AttemptDirs, Runner, RunnerOptions, StateDb};

use crate::fixture::script_assignment;

/// Longer than any step takes on a slow machine.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// The mock runtime with faults: signals and port queries time out while `hangs` is set.
struct FaultyRuntime {
    inner: MockRuntime,
    hangs: AtomicBool,
    signals: watch::Sender<u64>,
    /// Number of port queries.
    port_calls: watch::Sender<u64>,
    /// Usage queries hang while this is set.
    usage_hangs: watch::Sender<bool>,
}

/// The published port of every attempt.
const PORT: PortBinding = PortBinding {
    container: 80,
    host: 20_001,
};

#[async_trait::async_trait]
impl Runtime for FaultyRuntime {
    fn kind(&self) -> RuntimeKind {
        self.inner.kind()
    }
    async fn create(
        &self,
        assignment: &Assignment,
        attempt_dir: &AttemptDir,
    ) -> Result<(), RuntimeError> {
        self.inner.create(assignment, attempt_dir).await
    }
    async fn start(&self, attempt_dir: &AttemptDir) -> Result<StartInfo, RuntimeError> {
        self.inner.start(attempt_dir).await
    }
    async fn ports(&self, attempt_dir: &AttemptDir) -> Result<Vec<PortBinding>, RuntimeError> {
        self.port_calls.send_modify(|count| *count += 1);
        if self.hangs.load(Ordering::Acquire) {
            let call = "inspect";
            return Err(RuntimeError::TimedOut { call, seconds: 10 });
        }
        let _ = attempt_dir;
        Ok(vec![PORT])
    }
    async fn wait(&self, attempt_dir: &AttemptDir) -> Result<ExitStatus, RuntimeError> {
        self.inner.wait(attempt_dir).await
    }
    async fn missing_output(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<Option<String>, RuntimeError> {
        self.inner.missing_output(attempt_dir).await
    }
    async fn signal(&self, attempt_dir: &AttemptDir, signal: Signal) -> Result<(), RuntimeError> {
        self.signals.send_modify(|count| *count += 1);
        if self.hangs.load(Ordering::Acquire) {
            let call = "kill";
            return Err(RuntimeError::TimedOut { call, seconds: 10 });
        }
        self.inner.signal(attempt_dir, signal).await
    }
    async fn inspect(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<Option<ContainerStatus>, RuntimeError> {
        self.inner.inspect(attempt_dir).await
    }
    async fn list(&self) -> Result<Vec<ContainerStatus>, RuntimeError> {
        self.inner.list().await
    }
    async fn usage(&self, attempt_dir: &AttemptDir) -> Result<Usage, RuntimeError> {
        let mut usage_hangs = self.usage_hangs.subscribe();
        usage_hangs
            .wait_for(|usage_hangs| !usage_hangs)
            .await
            .unwrap();
        self.inner.usage(attempt_dir).await
    }
    async fn remove(&self, attempt_dir: &AttemptDir) -> Result<(), RuntimeError> {
        self.inner.remove(attempt_dir).await
    }
    async fn probe(&self) -> Result<(), RuntimeError> {
        self.inner.probe().await
    }
}

fn start(dir: &Path, hangs: bool) -> (Runner, Arc<FaultyRuntime>) {
    let (runner, runtime, _) = start_with(dir, &dir.join("state.db"), hangs);
    (runner, runtime)
}

fn start_with(dir: &Path, db_path: &Path, hangs: bool) -> (Runner, Arc<FaultyRuntime>, StateDb) {
    let inner = MockRuntime::new(&dir.join("mock"), Some(dir.join("trace"))).unwrap();
    let runtime = Arc::new(FaultyRuntime {
        inner,
        hangs: AtomicBool::new(hangs),
        signals: watch::Sender::new(0),
        port_calls: watch::Sender::new(0),
        usage_hangs: watch::Sender::new(false),
    });
    let (state_db, recovered) = StateDb::open(db_path).unwrap();
    let options = RunnerOptions {
        watcher: None,
        uploads: None,
        storage: AttemptDirs::new(dir.join("attempts"), ClusterId([1; 16])),
        default_ids: (
            nix::unistd::getuid().as_raw(),
            nix::unistd::getgid().as_raw(),
        ),
        usage_interval: Duration::from_secs(60),
        secrets: worker::SecretsClient::new(),
        volumes: worker::Volumes::none(),
        cores: None,
        scratch: Default::default(),
        calls: None,
        hooks: None,
        proxy: Default::default(),
    };
    let (failed, _) = mpsc::channel(1);
    let runner = Runner::start(
        runtime.clone(),
        state_db.clone(),
        options,
        recovered,
        failed,
    );
    (runner, runtime, state_db)
}

fn assignment(number: u32, script: &str) -> Assignment {
    let fencing_token = FencingToken(10 * u64::from(number));
    Assignment {
        stop_on_lease_expiry: true,
        ..script_assignment(JobId(7).task().attempt(number), fencing_token, script)
    }
}

/// Waits until the trace has these events, without their times.
async fn wait_trace(dir: &Path, expected: &str) {
    let deadline = Instant::now() + TEST_TIMEOUT;
    loop {
        let text = std::fs::read_to_string(dir.join("trace")).unwrap_or_default();
        let lines = text.lines().filter_map(|line| line.rsplit_once(' '));
        let trace: String = lines.map(|(event, _)| format!("{event}\n")).collect();
        if trace == expected {
            return;
        }
        assert!(expected.starts_with(&trace), "{trace}");
        assert!(Instant::now() < deadline, "{trace}");
        sleep(Duration::from_millis(5)).await;
    }
}

/// A node that was declared lost returns, and gets the next attempt of a task it cannot kill.
#[tokio::test]
async fn next_attempt_starts_after_previous_container_is_gone() {
    let dir = tempfile::tempdir().unwrap();
    let (runner, runtime) = start(dir.path(), true);
    let mut signals = runtime.signals.subscribe();
    let first = assignment(1, "sleep 600");
    runner.assign(vec![first.clone()], || true).await.unwrap();
    wait_trace(dir.path(), "begin 7_0#1 10\n").await;

    // The second assignment alone must stop the first attempt, without a stop request.
    let second = assignment(2, "exit 3");
    runner.assign(vec![second.clone()], || true).await.unwrap();
    tokio::time::timeout(TEST_TIMEOUT, signals.wait_for(|kills| *kills >= 2))
        .await
        .unwrap()
        .unwrap();
    let attempt_dir = runner.attempt_dir(AttemptRef {
        attempt: second.attempt,
        fencing_token: second.fencing_token,
    });
    assert_eq!(runtime.inspect(&attempt_dir).await.unwrap(), None);
    wait_trace(dir.path(), "begin 7_0#1 10\n").await;

    runtime.hangs.store(false, Ordering::Release);
    let expected_trace = "begin 7_0#1 10\nend 7_0#1 10\nbegin 7_0#2 20\nend 7_0#2 20\n";
    wait_trace(dir.path(), expected_trace).await;
}

/// The start of an attempt with ports is reported only once its host ports are known.
#[tokio::test]
async fn start_is_reported_with_published_ports() {
    let dir = tempfile::tempdir().unwrap();
    let (runner, runtime) = start(dir.path(), true);
    let (mut port_calls, mut outbox) = (runtime.port_calls.subscribe(), runner.outbox_changes());
    let mut assignment = assignment(1, "sleep 600");
    let spec = Arc::make_mut(&mut assignment.spec);
    (spec.ports, spec.image) = (vec![80], "debian".into());
    runner.assign(vec![assignment], || true).await.unwrap();
    let second_call = port_calls.wait_for(|count| *count >= 2);
    tokio::time::timeout(TEST_TIMEOUT, second_call)
        .await
        .unwrap()
        .unwrap();
    let mut session = SessionState::default();
    assert!(runner.pending_updates(&mut session).is_empty());

    runtime.hangs.store(false, Ordering::Release);
    tokio::time::timeout(TEST_TIMEOUT, outbox.changed())
        .await
        .unwrap()
        .unwrap();
    let events: Vec<AttemptEvent> = runner
        .pending_updates(&mut session)
        .into_iter()
        .map(|report| report.event)
        .collect();
    assert!(
        matches!(&events[..], [AttemptEvent::PortsBound(_, ports)] if *ports == [PORT]),
        "{events:?}"
    );
}

/// An assignment older than the current attempt never starts, and a waiting one can be cancelled.
#[tokio::test]
async fn superseded_and_cancelled_attempts_never_start() {
    let dir = tempfile::tempdir().unwrap();
    let (runner, runtime) = start(dir.path(), true);
    runner
        .assign(vec![assignment(2, "sleep 600")], || true)
        .await
        .unwrap();
    wait_trace(dir.path(), "begin 7_0#2 20\n").await;
    let superseded = assignment(1, "exit 3");
    let third = assignment(3, "exit 3");
    runner
        .assign(vec![superseded, third.clone()], || true)
        .await
        .unwrap();
    runner.stop(&[StopRequest {
        attempt: third.attempt,
        fencing_token: third.fencing_token,
        cause: StopCause::Cancel,
        grace: Millis(0),
        signal: Default::default(),
    }]);
    let stopped = async {
        while runner.is_running(third.attempt) || runner.is_running(JobId(7).task().attempt(1)) {
            sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, stopped).await.unwrap();
    runtime.hangs.store(false, Ordering::Release);
    wait_trace(dir.path(), "begin 7_0#2 20\nend 7_0#2 20\n").await;
}

/// A small tmpfs, unmounted on drop.
struct Disk(std::path::PathBuf);

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = nix::mount::umount2(&self.0, nix::mount::MntFlags::MNT_DETACH);
    }
}

#[tokio::test]
async fn lease_expiry_stops_job_when_disk_is_full() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Disk(dir.path().join("disk"));
    std::fs::create_dir(&disk.0).unwrap();
    let (name, none) = (Some("tmpfs"), nix::mount::MsFlags::empty());
    nix::mount::mount(name, &disk.0, name, none, Some("size=8m")).unwrap();
    let (runner, _, state_db) = start_with(dir.path(), &disk.0.join("state.db"), false);
    let job = assignment(1, "sleep 1000");
    runner.assign(vec![job], || true).await.unwrap();
    wait_trace(dir.path(), "begin 7_0#1 10\n").await;

    // Fill the disk to less than a page.
    let result = std::fs::write(disk.0.join("ballast"), vec![0; 8 << 20]);
    result.unwrap_err();
    let mut term = 0;
    while state_db.put_term(term).await.is_ok() {
        term += 1;
    }
    assert_eq!(runner.stop_on_lease_expiry(), 1);
    wait_trace(dir.path(), "begin 7_0#1 10\nend 7_0#1 10\n").await;
    runner.wait_requeueable_removed().await;
}

/// An engine that hangs in one call must not keep a job running beyond its time limit.
#[tokio::test]
async fn time_limit_holds_while_engine_hangs() {
    let dir = tempfile::tempdir().unwrap();
    let (runner, runtime) = start(dir.path(), false);
    let mut signals = runtime.signals.subscribe();
    runtime.usage_hangs.send_replace(true);
    let mut assignment = assignment(1, "sleep 600");
    Arc::make_mut(&mut assignment.spec).time_limit = Some(Millis(20));
    runner.assign(vec![assignment], || true).await.unwrap();
    let signalled = signals.wait_for(|signals| *signals >= 1);
    tokio::time::timeout(TEST_TIMEOUT, signalled)
        .await
        .expect("the job is signalled")
        .unwrap();
    runtime.usage_hangs.send_replace(false);
    wait_trace(dir.path(), "begin 7_0#1 10\nend 7_0#1 10\n").await;
}

/// Created by a call that was cancelled, or before the node lost its state database.
#[tokio::test]
async fn unknown_attempt_is_removed() {
    let dir = tempfile::tempdir().unwrap();
    let (runner, runtime) = start(dir.path(), false);
    runner
        .assign(vec![assignment(1, "sleep 600")], || true)
        .await
        .unwrap();
    wait_trace(dir.path(), "begin 7_0#1 10\n").await;
    let unknown = script_assignment(JobId(8).task().attempt(1), FencingToken(5), "sleep 600");
    let attempt_dir = runner.attempt_dir(AttemptRef {
        attempt: unknown.attempt,
        fencing_token: unknown.fencing_token,
    });
    runtime.create(&unknown, &attempt_dir).await.unwrap();
    runtime.start(&attempt_dir).await.unwrap();
    assert_eq!(runtime.list().await.unwrap().len(), 2);
    let removed = async {
        while runtime.list().await.unwrap().len() > 1 {
            sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::select! {
        () = runner.reconcile() => panic!("reconcile must not return"),
        removed = tokio::time::timeout(TEST_TIMEOUT, removed) => removed.unwrap(),
    }
    let remaining = runtime.list().await.unwrap();
    assert_eq!(remaining[0].attempt, JobId(7).task().attempt(1));
}
