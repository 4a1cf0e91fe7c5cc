//! Test fixture: a process runtime with its own directories, and checks for what attempts leave.
//!
//! Cgroup names contain a node id that is unique to the test, so tests can run concurrently.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use agent_core::attempt_dir::AttemptDir;
use agent_core::container::{ContainerState, ContainerStatus};
use agent_core::runtime_error::RuntimeError;
use model::jobs::assignment::Assignment;
use model::jobs::attempt::ExitStatus;
use model::jobs::spec::{JobSpec, Program};
use model::resource::Resources;
use model::unit::{Bytes, MilliCpus};
use model::users::UserName;
use model::{ClusterId, FencingToken, JobId, NodeId};
use nix::unistd::Pid;
use runtime::Runtime;
use runtime::process::{ProcessConfig, ProcessRuntime};
use tempfile::TempDir;

/// Longer than any step takes on a busy machine.
pub const TEST_TIMEOUT: Duration = Duration::from_secs(60);

static NODES: AtomicU64 = AtomicU64::new(1);

pub struct Fixture {
    pub runtime: ProcessRuntime,
    pub config: ProcessConfig,
    pub dir: TempDir,
}

impl Fixture {
    pub fn new() -> Fixture {
        Fixture::below(std::env::temp_dir())
    }

    pub fn below(parent: impl AsRef<Path>) -> Fixture {
        assert!(
            nix::unistd::geteuid().is_root(),
            "these tests create namespaces: run them as root"
        );
        let dir = tempfile::tempdir_in(parent).unwrap();
        let node =
            NODES.fetch_add(1, Ordering::Relaxed) * 1_000_000 + u64::from(std::process::id());
        let config = ProcessConfig::new(dir.path(), ClusterId([0x7e; 16]), NodeId(node));
        let runtime = ProcessRuntime::new(config.clone()).unwrap();
        Fixture {
            runtime,
            config,
            dir,
        }
    }

    /// The runtime of a restarted agent.
    pub fn restarted(&self) -> ProcessRuntime {
        ProcessRuntime::new(self.config.clone()).unwrap()
    }

    pub fn attempt_dir(&self, job: u64, fencing_token: u64) -> AttemptDir {
        let attempt = JobId(job).task().attempt(1);
        let mut attempt_dir = AttemptDir {
            attempt,
            fencing_token: FencingToken(fencing_token),
            dir: PathBuf::new(),
        };
        attempt_dir.dir = self.dir.path().join("attempts").join(attempt_dir.name());
        attempt_dir
    }

    pub async fn prepare(&self, assignment: &Assignment) -> Result<AttemptDir, RuntimeError> {
        let attempt_dir =
            self.attempt_dir(assignment.attempt.task.job.0, assignment.fencing_token.0);
        std::fs::create_dir_all(attempt_dir.work()).unwrap();
        let ids = assignment.runs_as(self.config.default_ids);
        std::os::unix::fs::chown(attempt_dir.work(), Some(ids.uid), Some(ids.gid)).unwrap();
        self.runtime
            .create(assignment, &attempt_dir)
            .await
            .map(|()| attempt_dir)
    }

    pub async fn start(&self, assignment: &Assignment) -> AttemptDir {
        let attempt_dir = self.prepare(assignment).await.unwrap();
        self.runtime.start(&attempt_dir).await.unwrap();
        attempt_dir
    }

    pub async fn wait_exit(&self, attempt_dir: &AttemptDir) -> ExitStatus {
        let end = tokio::time::timeout(TEST_TIMEOUT, self.runtime.wait(attempt_dir)).await;
        end.expect("the attempt exits in time").unwrap()
    }

    /// Runs an attempt and removes it. Returns its exit status, stdout and stderr.
    pub async fn run(&self, assignment: &Assignment) -> (ExitStatus, String, String) {
        let attempt_dir = self.start(assignment).await;
        let exit = self.wait_exit(&attempt_dir).await;
        let text =
            |path: PathBuf| String::from_utf8_lossy(&std::fs::read(path).unwrap()).into_owned();
        let result = (exit, text(attempt_dir.stdout()), text(attempt_dir.stderr()));
        self.remove_and_verify(&attempt_dir).await;
        result
    }

    pub async fn state(&self, attempt_dir: &AttemptDir) -> Option<ContainerState> {
        self.runtime
            .inspect(attempt_dir)
            .await
            .unwrap()
            .map(|ContainerStatus { state, .. }| state)
    }

    /// Removes the attempt and checks that no cgroup, mount or shim remains.
    pub async fn remove_and_verify(&self, attempt_dir: &AttemptDir) {
        self.runtime.remove(attempt_dir).await.unwrap();
        self.runtime.remove(attempt_dir).await.unwrap();
        assert_eq!(self.state(attempt_dir).await, None);
        assert_eq!(self.cgroups(attempt_dir), Vec::<PathBuf>::new());
        let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap();
        let dir = self.dir.path().to_string_lossy().into_owned();
        assert!(!mounts.contains(&dir), "leaked mount: {mounts}");
        self.wait_shims_exited(attempt_dir).await;
    }

    /// A shim is outside of the attempt's cgroup, and records the exit before it exits.
    pub async fn wait_shims_exited(&self, attempt_dir: &AttemptDir) {
        let started = std::time::Instant::now();
        while let Some(shim) = self.shims(attempt_dir).pop() {
            assert!(started.elapsed() < TEST_TIMEOUT, "leaked shim: {shim}");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// The attempt's cgroups that exist.
    pub fn cgroups(&self, attempt_dir: &AttemptDir) -> Vec<PathBuf> {
        let own = PathBuf::from(self.config.cgroup_path(attempt_dir));
        let mut names = vec![own.clone()];
        if let Some(paths) = self.runtime.cgroup(attempt_dir) {
            // That of its slot.
            names.push(own.with_file_name(paths.memory.file_name().unwrap()));
            names.dedup();
        }
        let roots = std::fs::read_dir("/sys/fs/cgroup").unwrap().flatten();
        let roots = roots.map(|one| one.path()).chain(["/sys/fs/cgroup".into()]);
        let groups = roots.flat_map(|root| names.iter().map(move |name| root.join(name)));
        groups.filter(|group| group.exists()).collect()
    }

    /// The processes of the shim program that have an output file of the attempt open.
    pub fn shims(&self, attempt_dir: &AttemptDir) -> Vec<Pid> {
        let is_shim = |process: &Path| {
            let files = std::fs::read_dir(process.join("fd")).into_iter().flatten();
            let mut targets = files.flatten().flat_map(|it| std::fs::read_link(it.path()));
            let name = std::fs::read_to_string(process.join("comm")).unwrap_or_default();
            name.starts_with("goshim") && targets.any(|target| target == attempt_dir.stdout())
        };
        let processes = std::fs::read_dir("/proc").unwrap().flatten();
        let shims = processes.filter(|process| is_shim(&process.path()));
        let pids = shims.flat_map(|process| process.file_name().to_string_lossy().parse());
        pids.map(Pid::from_raw).collect()
    }
}

/// A job that runs a shell script, with one CPU and enough memory.
pub fn script(job: u64, text: &str) -> Assignment {
    program(
        job,
        Program::Script {
            text: text.into(),
            args: Vec::new(),
        },
    )
}

pub fn argv(job: u64, words: &[&str]) -> Assignment {
    program(
        job,
        Program::Exec(words.iter().map(ToString::to_string).collect()),
    )
}

fn program(job: u64, program: Program) -> Assignment {
    let resources = Resources {
        cpu: MilliCpus(1_000),
        memory: Bytes::mebi(128),
        gpus: 0,
        ..Resources::default()
    };
    Assignment {
        attempt: JobId(job).task().attempt(1),
        fencing_token: FencingToken(100 + job),
        owner: UserName::default(),
        ids: None,
        spec: Arc::new(JobSpec {
            program,
            resources,
            ..JobSpec::default()
        }),
        hidden_paths: Vec::new(),
        visible_paths: Vec::new(),
        mounts: Vec::new(),
        staging: None,
        gpus: Vec::new(),
        node: "n1".into(),
        stop_on_lease_expiry: false,
        array: None,
    }
}

pub fn with_spec(mut assignment: Assignment, change: impl FnOnce(&mut JobSpec)) -> Assignment {
    change(Arc::make_mut(&mut assignment.spec));
    assignment
}

/// Waits until the file contains `text`.
pub async fn wait_for_text(path: &Path, text: &str) {
    let started = std::time::Instant::now();
    while !std::fs::read_to_string(path)
        .unwrap_or_default()
        .contains(text)
    {
        assert!(
            started.elapsed() < TEST_TIMEOUT,
            "{} does not contain {text}",
            path.display()
        );
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
