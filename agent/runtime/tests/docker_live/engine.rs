//! Tests of engine failures, which must never look like the exit of an attempt.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use agent_core::container::ContainerState;
use agent_core::runtime_error::RuntimeError;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use runtime::Runtime;
use runtime::docker::DockerRuntime;
use tokio::time::timeout;

use crate::fixture::{
    Fixture, IMAGE, TEST_TIMEOUT, argv, assignment, docker, read_text, run, script, socket,
    wait_ready,
};

/// A separate engine that the test may crash.
struct TestEngine {
    dir: tempfile::TempDir,
    socket: String,
    process: Child,
}

impl TestEngine {
    fn start() -> TestEngine {
        let dir = tempfile::Builder::new()
            .prefix("gd-engine")
            .tempdir()
            .unwrap();
        let socket = format!("unix://{}", dir.path().join("docker.sock").display());
        let process = launch(dir.path(), &socket);
        let engine = TestEngine {
            dir,
            socket,
            process,
        };
        engine.wait_ready();
        let image = engine.dir.path().join("image.tar");
        let image = image.to_str().unwrap();
        run(docker(crate::fixture::socket()).args(["save", "--output", image, IMAGE]));
        run(docker(&engine.socket).args(["load", "--input", image]));
        engine
    }

    fn signal(&self, signal: Signal) {
        kill(
            Pid::from_raw(i32::try_from(self.process.id()).unwrap()),
            signal,
        )
        .unwrap();
    }

    /// Kills the engine and starts it again, with the containers that it left behind.
    fn crash_and_restart(&mut self, while_down: impl FnOnce()) {
        self.signal(Signal::SIGKILL);
        self.process.wait().unwrap();
        while_down();
        self.wait_containerd_exited();
        let _ = std::fs::remove_file(self.dir.path().join("dockerd.pid"));
        self.process = launch(self.dir.path(), &self.socket);
        self.wait_ready();
    }

    /// containerd exits after its engine. A new engine that still finds it would wait for it.
    fn wait_containerd_exited(&self) {
        let file = self.dir.path().join("run/containerd/containerd.pid");
        let pid = std::fs::read_to_string(file).unwrap();
        let process = Path::new("/proc").join(pid.trim());
        let deadline = Instant::now() + TEST_TIMEOUT;
        while process.exists() {
            assert!(
                Instant::now() < deadline,
                "containerd does not exit after its engine"
            );
            std::thread::yield_now();
        }
    }

    fn wait_ready(&self) {
        let deadline = Instant::now() + TEST_TIMEOUT;
        while !docker(&self.socket)
            .arg("version")
            .output()
            .is_ok_and(|done| done.status.success())
        {
            assert!(Instant::now() < deadline, "{}", self.log());
        }
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("log")).unwrap_or_default()
    }
}

impl Drop for TestEngine {
    fn drop(&mut self) {
        self.signal(Signal::SIGCONT);
        self.signal(Signal::SIGTERM);
        let _ = self.process.wait();
        // Each crash of the engine leaves its data directory mounted on itself once more.
        while nix::mount::umount(&self.dir.path().join("data")).is_ok() {}
    }
}

fn launch(dir: &Path, socket: &str) -> Child {
    let log = std::fs::File::options()
        .create(true)
        .append(true)
        .open(dir.join("log"))
        .unwrap();
    let path_in = |name: &str| dir.join(name).display().to_string();
    let path = format!(
        "{}:/usr/sbin:/sbin",
        std::env::var("PATH").unwrap_or_default()
    );
    let mut command = Command::new("dockerd");
    command
        .env("PATH", path)
        .args(["--host", socket, "--pidfile", &path_in("dockerd.pid")])
        .args([
            "--data-root",
            &path_in("data"),
            "--exec-root",
            &path_in("run"),
        ])
        .args(["--bridge=none", "--iptables=false", "--ip6tables=false"])
        .args(["--ip-masq=false", "--ip-forward=false"])
        .stdin(Stdio::null())
        .stdout(log.try_clone().unwrap())
        .stderr(log);
    command
        .spawn()
        .expect("these tests need dockerd and root: run packaging/setup.sh")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn engine_crash_and_hang_are_not_job_failures() {
    let mut engine = TestEngine::start();
    let mut fixture = Fixture::on(&engine.socket.clone()).await;
    assert!(!fixture.runtime.engine_info().live_restore);
    test_hang(&engine, &mut fixture).await;

    let (killed, exiting) = (fixture.attempt_dir(1, 10), fixture.attempt_dir(2, 10));
    fixture
        .launch(&killed, argv(&["sleep", "600"]))
        .await
        .unwrap();
    let wait_for_file = "while [ ! -e go ]; do sleep 0.05; done; echo done; exit 5";
    fixture
        .launch(&exiting, script(wait_for_file))
        .await
        .unwrap();
    let handling = fixture.attempt_dir(3, 10);
    let handle_term = script("trap 'exit 0' TERM; echo up; while :; do sleep 0.1; done");
    fixture.launch(&handling, handle_term).await.unwrap();
    wait_ready(&handling).await;
    let exits = {
        let (runtime, killed, exiting) = (&fixture.runtime, killed.clone(), exiting.clone());
        let finish_job = || {
            let cgroup = runtime.cgroup(&exiting).unwrap();
            std::fs::write(exiting.work().join("go"), "").unwrap();
            let deadline = Instant::now() + TEST_TIMEOUT;
            while !cgroup.pids().is_empty() {
                assert!(Instant::now() < deadline, "the job does not exit");
                std::thread::sleep(Duration::from_millis(5));
            }
        };
        let crash = async {
            tokio::task::block_in_place(|| engine.crash_and_restart(finish_job));
        };
        let exits = async { tokio::join!(runtime.wait(&killed), runtime.wait(&exiting)) };
        timeout(TEST_TIMEOUT, async { tokio::join!(exits, crash).0 })
            .await
            .unwrap()
    };
    assert_eq!(
        exits.0.unwrap().code,
        Some(143),
        "the restarted engine stopped the container"
    );
    assert_eq!(exits.1.unwrap().code, Some(5), "the job exited on its own");
    assert_eq!(fixture.runtime.wait(&handling).await.unwrap().code, Some(0));
    fixture.restart().await;
    let is_engine_failure = |state: Option<ContainerState>| match state {
        Some(ContainerState::Exited {
            killed_by_engine, ..
        }) => killed_by_engine,
        other => panic!("not exited: {other:?}"),
    };
    assert!(is_engine_failure(fixture.state(&killed).await));
    assert!(is_engine_failure(fixture.state(&handling).await));
    assert!(!is_engine_failure(fixture.state(&exiting).await));
    drop(fixture);
    drop(engine);
}

/// An engine that crashes during a start has not stored that the container runs.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn start_that_the_engine_lost_is_not_repeated() {
    let mut engine = TestEngine::start();
    let mut fixture = Fixture::on(&engine.socket.clone()).await;
    let (exited, running) = (fixture.attempt_dir(1, 10), fixture.attempt_dir(2, 10));
    let count_run = "trap '' TERM; echo run >>runs";
    for (attempt_dir, rest) in [(&exited, "exit 7"), (&running, "exec sleep 600")] {
        std::fs::set_permissions(attempt_dir.work(), Permissions::from_mode(0o777)).unwrap();
        let assignment = assignment(attempt_dir, script(&format!("{count_run}; {rest}")));
        let created = fixture.runtime.create(&assignment, attempt_dir).await;
        created.unwrap();
    }
    let containers = std::fs::read_dir(engine.dir.path().join("data/containers")).unwrap();
    let files = containers.map(|dir| dir.unwrap().path().join("config.v2.json"));
    let before_start: Vec<_> = files.map(|file| (read_text(&file), file)).collect();
    for attempt_dir in [&exited, &running] {
        fixture.runtime.start(attempt_dir).await.unwrap();
    }
    fixture.runtime.wait(&exited).await.unwrap();
    let cgroup = fixture.runtime.cgroup(&running).unwrap();
    let deadline = Instant::now() + TEST_TIMEOUT;
    while !std::fs::read(running.work().join("runs")).is_ok_and(|runs| !runs.is_empty()) {
        assert!(Instant::now() < deadline, "the job does not start");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    engine.crash_and_restart(|| {
        for (state, file) in before_start {
            std::fs::write(file, state).unwrap();
        }
    });
    fixture.restart().await;

    for attempt_dir in [&exited, &running] {
        assert!(!fixture.runtime.remove_unstarted(attempt_dir).await.unwrap());
        fixture.runtime.start(attempt_dir).await.unwrap();
    }
    // Even a start that the agent did not request runs nothing.
    let name = fixture.runtime.container_name(&exited);
    run(docker(&engine.socket).args(["start", &name]));
    assert_eq!(fixture.runtime.wait(&exited).await.unwrap().code, Some(7));
    let state = fixture.state(&running).await;
    assert!(
        matches!(state, Some(ContainerState::Running(_))),
        "{state:?}"
    );
    for attempt_dir in [&exited, &running] {
        fixture.runtime.remove(attempt_dir).await.unwrap();
        assert_eq!(read_text(&attempt_dir.work().join("runs")), "run\n");
    }
    assert!(cgroup.pids().is_empty());
    drop(fixture);
    drop(engine);
}

/// With a stopped engine its calls time out, and running attempts are still supervised.
async fn test_hang(engine: &TestEngine, fixture: &mut Fixture) {
    let attempt_dir = fixture.attempt_dir(7, 10);
    fixture
        .launch(&attempt_dir, argv(&["sleep", "600"]))
        .await
        .unwrap();
    let mut short_timeouts = fixture.config.clone();
    short_timeouts.timeouts.call = Duration::from_secs(1);
    short_timeouts.timeouts.create = Duration::from_secs(1);
    short_timeouts.timeouts.start = Duration::from_secs(1);
    short_timeouts.timeouts.unavailable = Duration::from_secs(2);
    // On a busy machine, a healthy engine may exceed these timeouts too.
    let connected = timeout(TEST_TIMEOUT, async {
        loop {
            match DockerRuntime::connect(short_timeouts.clone()).await {
                Err(RuntimeError::TimedOut { .. }) => {}
                result => return result.unwrap(),
            }
        }
    });
    let runtime = connected.await.unwrap();
    let writer = fixture.attempt_dir(8, 10);
    let large_output =
        "while [ ! -e go ]; do sleep 0.05; done; head -c 1000000 /dev/zero; sleep 600";
    fixture.launch(&writer, script(large_output)).await.unwrap();
    engine.signal(Signal::SIGSTOP);
    std::fs::write(writer.work().join("go"), "").unwrap();
    let output_copied = async {
        while std::fs::metadata(writer.stdout()).unwrap().len() < 1_000_000 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(TEST_TIMEOUT, output_copied)
        .await
        .expect("output is written without the engine");
    let state = runtime.inspect(&attempt_dir).await.unwrap().unwrap().state;
    assert!(matches!(state, ContainerState::Running(_)), "{state:?}");
    let kill = agent_core::container::Signal::Kill;
    runtime.signal(&attempt_dir, kill).await.unwrap();
    assert_eq!(runtime.wait(&attempt_dir).await.unwrap().code, Some(137));
    let new = fixture.attempt_dir(9, 10);
    let results = [
        runtime
            .create(&assignment(&new, script("true")), &new)
            .await,
        runtime.list().await.map(|_| ()),
        runtime.remove(&attempt_dir).await,
        DockerRuntime::connect(short_timeouts).await.map(|_| ()),
    ];
    for result in results {
        assert!(
            matches!(result, Err(RuntimeError::TimedOut { .. })),
            "{result:?}"
        );
    }
    engine.signal(Signal::SIGCONT);
    fixture.runtime.remove(&attempt_dir).await.unwrap();
}

#[tokio::test]
async fn missing_engine_fails_without_waiting() {
    let mut config = Fixture::new().await.config.clone();
    config.socket = "unix:///nonexistent/docker.sock".into();
    config.timeouts.call = Duration::from_secs(3_600);
    config.timeouts.unavailable = Duration::from_secs(3_600);
    let result = timeout(TEST_TIMEOUT, DockerRuntime::connect(config)).await;
    let result = result.unwrap().map(|_| ());
    assert!(
        matches!(result, Err(RuntimeError::Unavailable { .. })),
        "{result:?}"
    );
}

/// Only the engine knows how a shim was killed. A wait continues while its socket is missing.
#[tokio::test]
async fn wait_survives_missing_socket() {
    let dir = tempfile::tempdir().unwrap();
    let path: PathBuf = dir.path().join("docker.sock");
    let real_socket = socket().trim_start_matches("unix://").to_owned();
    std::os::unix::fs::symlink(&real_socket, &path).unwrap();
    let mut fixture = Fixture::new().await;
    fixture.config.socket = format!("unix://{}", path.display());
    fixture.restart().await;
    let attempt_dir = fixture.attempt_dir(1, 10);
    let started = fixture.launch(&attempt_dir, argv(&["sleep", "600"])).await;

    std::fs::remove_file(&path).unwrap();
    run(docker(socket()).args(["kill", &started.unwrap().container]));
    let result = fixture.runtime.inspect(&attempt_dir).await;
    assert!(
        matches!(result, Err(RuntimeError::Unavailable { .. })),
        "{result:?}"
    );
    let wait = fixture.runtime.wait(&attempt_dir);
    tokio::pin!(wait);
    assert!(
        timeout(Duration::from_secs(1), &mut wait).await.is_err(),
        "the wait must not fail"
    );
    std::os::unix::fs::symlink(&real_socket, &path).unwrap();
    assert_eq!(
        timeout(TEST_TIMEOUT, wait).await.unwrap().unwrap().code,
        Some(137)
    );
}
