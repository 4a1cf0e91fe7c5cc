//! Test fixture: an engine with a small image, and a runtime with its own cluster id. Its
//! containers and cgroups are removed afterwards.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use agent_core::attempt_dir::AttemptDir;
use agent_core::container::ContainerState;
use agent_core::runtime_error::RuntimeError;
use model::jobs::assignment::Assignment;
use model::jobs::attempt::{ExitStatus, StartInfo};
use model::jobs::spec::{JobSpec, Program};
use model::{Bytes, ClusterId, FencingToken, JobId, MilliCpus, NodeId, Resources};
use runtime::Runtime;
use runtime::docker::{DockerConfig, DockerRuntime, Timeouts};
use tokio::time::timeout;

/// The image of test jobs.
pub(crate) const IMAGE: &str = "godocker/busybox:1";
/// Longer than any step takes on the slowest machine.
pub(crate) const TEST_TIMEOUT: Duration = Duration::from_secs(120);

/// The socket of the engine under test. Imports the image first.
pub(crate) fn socket() -> &'static str {
    static SOCKET: OnceLock<String> = OnceLock::new();
    SOCKET.get_or_init(|| {
        let packaging = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../packaging");
        let socket = std::env::var("GODOCKER_TEST_DOCKER").unwrap_or_else(|_| {
            let output = run(Command::new(packaging.join("docker.sh")).arg("start"));
            let docker_host = output
                .lines()
                .find_map(|line| line.strip_prefix("export DOCKER_HOST="));
            docker_host
                .expect("packaging/docker.sh start must print DOCKER_HOST")
                .to_owned()
        });
        let mut images = Command::new(packaging.join("images.sh"));
        run(images.arg(IMAGE).env("DOCKER_HOST", &socket));
        socket
    })
}

/// Runs a command that must succeed, and returns its standard output.
pub(crate) fn run(command: &mut Command) -> String {
    let output = command
        .stdin(Stdio::null())
        .output()
        .unwrap_or_else(|error| {
            panic!("cannot run {command:?}: {error}; these tests need a Docker engine")
        });
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success(),
        "{command:?} failed ({}): {stderr}",
        output.status
    );
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// The Docker CLI for this engine.
pub(crate) fn docker(socket: &str) -> Command {
    let mut command = Command::new("docker");
    command.env_remove("DOCKER_HOST").args(["--host", socket]);
    command
}

/// A number that no other test or test run has.
fn unique() -> u64 {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap()
        .as_nanos();
    let count = COUNT.fetch_add(1, Ordering::Relaxed);
    let nanos = u64::try_from(now & u128::from(u64::MAX)).unwrap();
    (nanos ^ (u64::from(std::process::id()) << 40)).wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ count
}

/// A node's runtime and the parent of its attempt directories.
pub(crate) struct Fixture {
    pub(crate) runtime: DockerRuntime,
    pub(crate) config: DockerConfig,
    pub(crate) attempts: tempfile::TempDir,
}

impl Fixture {
    pub(crate) async fn new() -> Fixture {
        Fixture::on(socket()).await
    }

    pub(crate) async fn on(socket: &str) -> Fixture {
        let mut cluster = [0; 16];
        cluster[..8].copy_from_slice(&unique().to_be_bytes());
        let attempts = tempfile::tempdir().unwrap();
        let config = DockerConfig {
            shims: attempts.path().join("shims"),
            private_images: attempts.path().join("private-repositories"),
            pulled_images: attempts.path().join("pulled-images"),
            timeouts: Timeouts {
                call: Duration::from_secs(60),
                probe: Duration::from_secs(60),
                ..Timeouts::default()
            },
            ..DockerConfig::new(socket.into(), ClusterId(cluster), NodeId(3))
        };
        let runtime = DockerRuntime::connect(config.clone()).await.unwrap();
        Fixture {
            runtime,
            config,
            attempts,
        }
    }

    /// Replaces the runtime by the one of a restarted agent, without state in memory.
    pub(crate) async fn restart(&mut self) {
        self.runtime = DockerRuntime::connect(self.config.clone()).await.unwrap();
    }

    /// The directory of a job's first attempt with this fencing token.
    pub(crate) fn attempt_dir(&self, job: u64, fencing_token: u64) -> AttemptDir {
        let attempt = JobId(job).task().attempt(1);
        let mut attempt_dir = AttemptDir {
            attempt,
            fencing_token: FencingToken(fencing_token),
            dir: PathBuf::new(),
        };
        attempt_dir.dir = self.attempts.path().join(attempt_dir.name());
        std::fs::create_dir_all(attempt_dir.work()).unwrap();
        attempt_dir
    }

    /// Creates and starts an attempt.
    pub(crate) async fn launch(
        &self,
        attempt_dir: &AttemptDir,
        spec: JobSpec,
    ) -> Result<StartInfo, RuntimeError> {
        self.runtime
            .create(&assignment(attempt_dir, spec), attempt_dir)
            .await?;
        self.runtime.start(attempt_dir).await
    }

    /// Runs an attempt until it exits and its output is complete.
    pub(crate) async fn run(&self, attempt_dir: &AttemptDir, spec: JobSpec) -> ExitStatus {
        self.launch(attempt_dir, spec).await.unwrap();
        let exit = timeout(TEST_TIMEOUT, self.runtime.wait(attempt_dir))
            .await
            .unwrap()
            .unwrap();
        let missing = self.runtime.missing_output(attempt_dir).await.unwrap();
        assert_eq!(missing, None, "output is missing");
        exit
    }

    /// The state of the attempt's container.
    pub(crate) async fn state(&self, attempt_dir: &AttemptDir) -> Option<ContainerState> {
        self.runtime
            .inspect(attempt_dir)
            .await
            .unwrap()
            .map(|status| status.state)
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        let label = format!("label=godocker.cluster={}", self.config.cluster);
        let mut list = docker(&self.config.socket);
        let Ok(containers) = list.args(["ps", "-aq", "--filter", &label]).output() else {
            return;
        };
        for id in String::from_utf8_lossy(&containers.stdout).split_whitespace() {
            let _ = docker(&self.config.socket).args(["rm", "-f", id]).output();
        }
        let root = format!("godocker-{}", &self.config.cluster.to_string()[..8]);
        let hierarchies = std::fs::read_dir("/sys/fs/cgroup")
            .into_iter()
            .flatten()
            .flatten();
        for group in hierarchies.map(|entry| entry.path().join(&root)) {
            for child in std::fs::read_dir(&group).into_iter().flatten().flatten() {
                let _ = std::fs::remove_dir(child.path());
            }
            let _ = std::fs::remove_dir(&group);
        }
    }
}

/// A job that runs this script.
pub(crate) fn script(text: &str) -> JobSpec {
    program(Program::Script {
        text: text.into(),
        args: Vec::new(),
    })
}

/// A job with this argument vector.
pub(crate) fn argv(words: &[&str]) -> JobSpec {
    program(Program::Exec(
        words.iter().map(|word| (*word).to_owned()).collect(),
    ))
}

pub(crate) fn program(program: Program) -> JobSpec {
    JobSpec {
        name: "test".into(),
        image: IMAGE.into(),
        program,
        resources: Resources {
            cpu: MilliCpus(1000),
            memory: Bytes::mebi(64),
            gpus: 0,
            ..Resources::default()
        },
        ..JobSpec::default()
    }
}

pub(crate) fn assignment(attempt_dir: &AttemptDir, spec: JobSpec) -> Assignment {
    Assignment {
        attempt: attempt_dir.attempt,
        fencing_token: attempt_dir.fencing_token,
        owner: serde_json::from_str("\"ada\"").unwrap(),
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
    }
}

/// The content of a text file.
pub(crate) fn read_text(path: &Path) -> String {
    String::from_utf8(std::fs::read(path).unwrap()).unwrap()
}

/// Waits until the job has written its first line, after which its signal handlers are installed.
pub(crate) async fn wait_ready(attempt_dir: &AttemptDir) {
    let ready = async {
        while !std::fs::read(attempt_dir.stdout()).is_ok_and(|text| text.starts_with(b"up\n")) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(TEST_TIMEOUT, ready).await.unwrap();
}
