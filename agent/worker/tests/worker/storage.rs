//! Tests of attempt directories on storage that nodes share: layout, permissions, garbage
//! collection, and what happens while the storage is not mounted.

mod chown;
mod inputs;
mod leftovers;
mod retention;

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use agent_core::attempt_dir::AttemptDir;
use agent_core::container::{ContainerStatus, Signal};
use agent_core::runtime_error::RuntimeError;
use agent_core::session_state::SessionState;
use model::jobs::assignment::{Assignment, AttemptEvent, AttemptRef, ExitReport};
use model::jobs::attempt::{ExitStatus, Outcome, StartInfo, Usage};
use model::nodes::RuntimeKind;
use model::{AttemptId, ClusterId, FencingToken, JobId};
use runtime::Runtime;
use runtime::mock::MockRuntime;
use tokio::sync::mpsc;
use worker::{
    AttemptDirs, NeededResults, Runner, RunnerOptions, SharedStorage, StateDb, init_shared,
};

use crate::fixture::script_assignment;

/// Longer than any step takes on a slow machine.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);
/// Retention time zero, so that garbage collection removes directories at once.
const NO_RETENTION: Duration = Duration::ZERO;
const CLUSTER: ClusterId = ClusterId([1; 16]);

/// The mock runtime, for attempts that need a directory.
struct MockWithDirectory(MockRuntime);

#[async_trait::async_trait]
impl Runtime for MockWithDirectory {
    fn kind(&self) -> RuntimeKind {
        self.0.kind()
    }
    async fn create(
        &self,
        assignment: &Assignment,
        attempt_dir: &AttemptDir,
    ) -> Result<(), RuntimeError> {
        assert!(attempt_dir.work().is_dir(), "{attempt_dir:?}");
        self.0.create(assignment, attempt_dir).await
    }
    async fn start(&self, attempt_dir: &AttemptDir) -> Result<StartInfo, RuntimeError> {
        self.0.start(attempt_dir).await
    }
    async fn wait(&self, attempt_dir: &AttemptDir) -> Result<ExitStatus, RuntimeError> {
        self.0.wait(attempt_dir).await
    }
    async fn missing_output(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<Option<String>, RuntimeError> {
        self.0.missing_output(attempt_dir).await
    }
    async fn signal(&self, attempt_dir: &AttemptDir, signal: Signal) -> Result<(), RuntimeError> {
        self.0.signal(attempt_dir, signal).await
    }
    async fn inspect(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<Option<ContainerStatus>, RuntimeError> {
        self.0.inspect(attempt_dir).await
    }
    async fn list(&self) -> Result<Vec<ContainerStatus>, RuntimeError> {
        self.0.list().await
    }
    async fn usage(&self, attempt_dir: &AttemptDir) -> Result<Usage, RuntimeError> {
        self.0.usage(attempt_dir).await
    }
    async fn remove(&self, attempt_dir: &AttemptDir) -> Result<(), RuntimeError> {
        self.0.remove(attempt_dir).await
    }
    async fn probe(&self) -> Result<(), RuntimeError> {
        self.0.probe().await
    }
}

/// One node's own disk, and storage that it shares with others.
struct Fixture {
    node: tempfile::TempDir,
    storage: tempfile::TempDir,
}

impl Fixture {
    fn new() -> Fixture {
        Fixture {
            node: tempfile::tempdir().unwrap(),
            storage: tempfile::tempdir().unwrap(),
        }
    }

    fn marked() -> Fixture {
        let fixture = Fixture::new();
        assert!(init_shared(fixture.root(), CLUSTER).unwrap());
        fixture
    }

    fn root(&self) -> &Path {
        self.storage.path()
    }

    fn local(&self) -> AttemptDirs {
        AttemptDirs::new(self.node.path().join("attempts"), CLUSTER)
    }

    fn shared(&self) -> AttemptDirs {
        self.local().with_shared(Some(self.root().into()))
    }

    fn runner(&self, storage: AttemptDirs) -> Arc<Runner> {
        let inner = MockRuntime::new(&self.node.path().join("mock"), None).unwrap();
        let (state_db, recovered) = StateDb::open(&self.node.path().join("state_db")).unwrap();
        let options = RunnerOptions {
            watcher: None,
            uploads: None,
            storage,
            default_ids: (65_534, 65_534),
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
        let runtime = Arc::new(MockWithDirectory(inner));
        Arc::new(Runner::start(runtime, state_db, options, recovered, failed))
    }

    /// Entries of the shared storage, without the hidden files in its root.
    fn on_storage(&self) -> Vec<String> {
        names(self.root())
            .into_iter()
            .filter(|name| !name.starts_with('.'))
            .collect()
    }
}

fn names(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).into_iter().flatten();
    let mut names: Vec<String> = entries
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    names.sort();
    names
}

fn attempt(job: u64) -> AttemptId {
    JobId(job).task().attempt(1)
}

fn assignment(job: u64, script: &str) -> Assignment {
    script_assignment(attempt(job), FencingToken(job), script)
}

/// Creates the directory of a job's first attempt.
fn create_dir(storage: &AttemptDirs, job: u64) -> Result<PathBuf, RuntimeError> {
    let attempt_dir = storage.attempt_dir(attempt(job), FencingToken(job));
    storage.create(&attempt_dir, &assignment(job, ""), (65_534, 65_534))?;
    Ok(attempt_dir.dir)
}

/// Waits until an attempt has exited.
async fn wait_exit(runner: &Runner, attempt: AttemptId) -> ExitReport {
    let exited = async {
        loop {
            let reports = runner.pending_updates(&mut SessionState::default());
            let exit = reports.into_iter().find_map(|report| match report.event {
                AttemptEvent::Exited(exit) if report.attempt == attempt => Some(exit),
                AttemptEvent::Exited(_)
                | AttemptEvent::Running(_)
                | AttemptEvent::Control(_)
                | AttemptEvent::PortsBound(..) => None,
            });
            match exit {
                Some(exit) => return exit,
                None => tokio::time::sleep(Duration::from_millis(5)).await,
            }
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, exited).await.unwrap()
}

#[test]
fn shared_paths_split_job_ids_and_never_nest() {
    let shared = SharedStorage {
        root: "/srv/godocker".into(),
        cluster: CLUSTER,
    };
    let cases = [
        (5, "5/job/0/1/files"),
        (72, "72/job/0/1/files"),
        (123, "12/3/job/0/1/files"),
        (1_234, "12/34/job/0/1/files"),
        (12_345, "12/34/5/job/0/1/files"),
        (u64::MAX, "18/44/67/44/07/37/09/55/16/15/job/0/1/files"),
    ];
    for (job, expected) in cases {
        let expected = Path::new("/srv/godocker").join(expected);
        assert_eq!(shared.dir(attempt(job)), expected);
    }
    let mut task = JobId(12).task();
    task.index = 34;
    let last = shared.dir(task.attempt(5));
    assert_eq!(last, Path::new("/srv/godocker/12/job/34/5/files"));

    let mut dirs = BTreeSet::new();
    for job in (0..3_000).chain([u64::MAX - 1, u64::MAX]) {
        for index in [0, 1, 12] {
            let mut task = JobId(job).task();
            task.index = index;
            for number in [1, 2, 12] {
                assert!(dirs.insert(shared.dir(task.attempt(number))));
            }
        }
    }
    for dir in &dirs {
        let mut parent = dir.ancestors().skip(1);
        assert!(!parent.any(|parent| dirs.contains(parent)), "{dir:?}");
    }
}

#[test]
fn shared_storage_is_initialized_once_and_only_if_empty() {
    let fixture = Fixture::new();
    let root = fixture.root();
    fs::create_dir(root.join("lost+found")).unwrap();
    assert!(init_shared(root, CLUSTER).unwrap());
    assert!(!init_shared(root, CLUSTER).unwrap(), "already initialized");
    let error_of = |at: &Path, cluster| init_shared(at, cluster).unwrap_err().to_string();
    let error = error_of(root, ClusterId([2; 16]));
    assert!(error.contains(&CLUSTER.to_string()), "{error}");

    let used = tempfile::tempdir().unwrap();
    fs::create_dir(used.path().join("12")).unwrap();
    let message = error_of(used.path(), CLUSTER);
    assert!(
        message.contains("`12`") && message.contains("storage.shared_dir"),
        "{message}"
    );

    let writable_by_all = tempfile::tempdir().unwrap();
    fs::set_permissions(writable_by_all.path(), fs::Permissions::from_mode(0o777)).unwrap();
    let message = error_of(writable_by_all.path(), CLUSTER);
    assert!(message.contains("chmod go-w"), "{message}");
    let message = error_of(&used.path().join("none"), CLUSTER);
    assert!(message.contains("storage.shared_dir"), "{message}");
}

#[test]
fn unmounted_or_foreign_storage_is_not_written() {
    type Break = fn(&Fixture);
    let cases: [(Break, &str); 5] = [
        (
            |fixture| fs::remove_file(fixture.root().join(".godocker-storage")).unwrap(),
            "mount it",
        ),
        (
            |fixture| fs::remove_dir_all(fixture.root()).unwrap(),
            "mount the storage",
        ),
        (
            |fixture| {
                fs::remove_file(fixture.root().join(".godocker-storage")).unwrap();
                init_shared(fixture.root(), ClusterId([2; 16])).unwrap();
            },
            "use a separate directory",
        ),
        (
            |fixture| {
                let writable_by_all = fs::Permissions::from_mode(0o777);
                fs::set_permissions(fixture.root(), writable_by_all).unwrap();
            },
            "chmod go-w",
        ),
        (
            |fixture| {
                let writable_by_all = fs::Permissions::from_mode(0o666);
                let mark = fixture.root().join(".godocker-storage");
                fs::set_permissions(mark, writable_by_all).unwrap();
            },
            "chmod go-w",
        ),
    ];
    for (break_storage, expected) in cases {
        let fixture = Fixture::marked();
        break_storage(&fixture);
        let error = create_dir(&fixture.shared(), 12).unwrap_err().to_string();
        assert!(error.starts_with("storage.shared_dir: "), "{error}");
        assert!(error.contains(expected), "{error}");
        assert!(fixture.on_storage().is_empty());
        assert!(names(&fixture.node.path().join("attempts")).is_empty());
    }
}

#[test]
fn parent_directories_are_searchable_but_not_listable() {
    let fixture = Fixture::marked();
    let dir = create_dir(&fixture.shared(), 1_234).unwrap();
    assert_eq!(dir, fixture.root().join("12/34/job/0/1/files"));
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o7777;
    for parent in dir.ancestors().skip(1).take(5) {
        assert_eq!(mode(parent), 0o711, "{parent:?}");
    }
    assert_eq!((mode(&dir), mode(&dir.join("work"))), (0o2750, 0o750));
    let owner = fixture.shared().read_meta(attempt(1_234)).unwrap().unwrap();
    assert!(owner.is_owned_by(&"alice".into()));
    assert_eq!(
        names(&fixture.node.path().join("attempts")),
        ["1234-0-1.meta"]
    );
}

#[tokio::test]
async fn full_disk_fails_the_probe() {
    let fixture = Fixture::new();
    fixture.local().probe().await.unwrap();
    let error = fixture.local().with_min_free(u64::MAX).probe().await;
    let error = error.unwrap_err().to_string();
    assert!(error.contains("storage.min_free_mib"), "{error}");
}

/// An attempt keeps its directory, even if the configuration of the storage changes.
#[test]
fn directory_keeps_its_location_when_configuration_changes() {
    let fixture = Fixture::marked();
    let (local_dir, shared_dir) = (
        create_dir(&fixture.local(), 1).unwrap(),
        create_dir(&fixture.shared(), 2).unwrap(),
    );
    for storage in [fixture.local(), fixture.shared()] {
        assert_eq!(
            storage.attempt_dir(attempt(1), FencingToken(1)).dir,
            local_dir
        );
        assert_eq!(
            storage.attempt_dir(attempt(2), FencingToken(1)).dir,
            shared_dir
        );
        assert_eq!(create_dir(&storage, 1).unwrap(), local_dir);
        assert_eq!(create_dir(&storage, 2).unwrap(), shared_dir);
    }
    // Without the owner file, as written by older agents.
    fs::remove_file(local_dir.with_extension("meta")).unwrap();
    assert_eq!(
        fixture
            .shared()
            .attempt_dir(attempt(1), FencingToken(1))
            .dir,
        local_dir
    );
    assert_eq!(
        fixture
            .local()
            .attempt_dir(attempt(3), FencingToken(1))
            .dir
            .parent(),
        local_dir.parent()
    );
    assert!(
        fixture
            .shared()
            .attempt_dir(attempt(3), FencingToken(1))
            .dir
            .starts_with(fixture.root())
    );
}

#[tokio::test]
async fn attempt_runs_in_its_shared_directory() {
    let fixture = Fixture::marked();
    let runner = fixture.runner(fixture.shared());
    let job = assignment(77, "exit 3");
    runner.assign(vec![job.clone()], || true).await.unwrap();
    let exit = wait_exit(&runner, job.attempt).await;
    assert_eq!((exit.outcome, exit.status.code), (Outcome::Failed, Some(3)));
    let attempt_ref = AttemptRef {
        attempt: job.attempt,
        fencing_token: job.fencing_token,
    };
    let dir = runner.attempt_dir(attempt_ref).dir;
    assert_eq!(dir, fixture.root().join("77/job/0/1/files"));
    assert!(dir.join("summary.json").exists());
    assert!(runner.is_owned_by(job.attempt, &"alice".into()).await);
    let none_needed = NeededResults::new(SystemTime::now(), BTreeSet::new());
    runner.gc(NO_RETENTION, &none_needed);
    assert!(dir.exists(), "still in use");
}

#[tokio::test]
async fn unmounted_storage_makes_node_unhealthy_and_attempts_fail() {
    let fixture = Fixture::new();
    let runner = fixture.runner(fixture.shared());
    let health_checks = tokio::spawn(runner.clone().run_health_checks());
    let mut reason = runner.unhealthy_reason();
    let reported = reason.wait_for(|reason| {
        reason
            .as_ref()
            .is_some_and(|message| message.starts_with("storage.shared_dir: "))
    });
    tokio::time::timeout(TEST_TIMEOUT, reported)
        .await
        .unwrap()
        .unwrap();

    let job = assignment(5, "exit 0");
    runner.assign(vec![job.clone()], || true).await.unwrap();
    let exit = wait_exit(&runner, job.attempt).await;
    assert_eq!(exit.outcome, Outcome::NotStarted);
    assert!(
        exit.message.contains("storage.shared_dir: "),
        "{}",
        exit.message
    );
    assert!(fixture.on_storage().is_empty());
    assert!(names(&fixture.node.path().join("attempts")).is_empty());

    init_shared(fixture.root(), CLUSTER).unwrap();
    let healthy = reason.wait_for(Option::is_none);
    tokio::time::timeout(TEST_TIMEOUT, healthy)
        .await
        .unwrap()
        .unwrap();
    let job = assignment(6, "exit 0");
    runner.assign(vec![job.clone()], || true).await.unwrap();
    assert_eq!(
        wait_exit(&runner, job.attempt).await.outcome,
        Outcome::Succeeded
    );
    assert!(fixture.root().join("6/job/0/1/files/work").is_dir());
    health_checks.abort();
}
