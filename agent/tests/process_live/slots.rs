//! Tasks of an array that follow each other in one slot.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use agent_core::attempt_dir::AttemptDir;
use agent_core::container::{ContainerState, Signal};
use model::FencingToken;
use model::jobs::attempt::{ExitStatus, Usage};
use model::unit::Bytes;
use runtime::Runtime;
use runtime::shim::{Connection, Request, Response, StopTime};
use runtime::usage::CgroupPaths;

use crate::fixture::{Fixture, TEST_TIMEOUT, argv, with_spec};

/// Tries to begin a task before the slot of the last one expires.
const TRIES: u64 = 20;

struct Ran {
    exit: ExitStatus,
    usage: Usage,
    output: String,
    cgroups: Vec<PathBuf>,
    inodes: Vec<u64>,
}

async fn run(fixture: &Fixture, token: u64, mib: u64, line: &str) -> Ran {
    let mut task = with_spec(argv(1, &["sh", "-c", line]), |spec| {
        spec.resources.memory = Bytes::mebi(mib)
    });
    task.array = Some(Default::default());
    task.fencing_token = FencingToken(token);
    let dir = fixture.start(&task).await;
    let exit = fixture.wait_exit(&dir).await;
    let cgroups = fixture.cgroups(&dir);
    let ran = Ran {
        exit,
        usage: fixture.runtime.usage(&dir).await.unwrap(),
        output: std::fs::read_to_string(dir.stdout()).unwrap(),
        inodes: cgroups
            .iter()
            .map(|dir| dir.metadata().unwrap().ino())
            .collect(),
        cgroups,
    };
    fixture.remove_and_verify(&dir).await;
    ran
}

async fn start_task(fixture: &Fixture, index: u32, line: &str) -> AttemptDir {
    let mut task = argv(1, &["sh", "-c", line]);
    task.array = Some(Default::default());
    task.attempt.task.index = index;
    let mut dir = fixture.attempt_dir(1, task.fencing_token.0);
    dir.attempt = task.attempt;
    std::fs::create_dir_all(dir.work()).unwrap();
    fixture.runtime.create(&task, &dir).await.unwrap();
    fixture.runtime.start(&dir).await.unwrap();
    dir
}

fn slot_of(fixture: &Fixture, dir: &AttemptDir) -> Option<String> {
    let shim = fixture.runtime.shims().unwrap().shim(dir);
    shim.status().unwrap().unwrap().slot
}

/// A released task with the cgroup that it had, and a running task in the same slot.
async fn two_in_one_slot(fixture: &Fixture) -> (AttemptDir, CgroupPaths, AttemptDir) {
    for round in 0..u32::try_from(TRIES).unwrap() {
        let first = start_task(fixture, 2 * round, "true").await;
        fixture.wait_exit(&first).await;
        let cgroup = fixture.runtime.cgroup(&first).unwrap();
        fixture.runtime.release(&first).await;
        let next = start_task(fixture, 2 * round + 1, "touch /tmp/own; exec sleep 600").await;
        if slot_of(fixture, &first).unwrap() == slot_of(fixture, &next).unwrap() {
            return (first, cgroup, next);
        }
        fixture.runtime.remove(&next).await.unwrap();
    }
    panic!("no slot was used again");
}

/// Ends a task, which must have run until then.
async fn assert_runs(runtime: &dyn Runtime, dir: &AttemptDir) {
    let state = runtime.inspect(dir).await.unwrap().unwrap().state;
    assert!(matches!(state, ContainerState::Running(_)), "it was hit");
    runtime.signal(dir, Signal::Term).await.unwrap();
    let exit = tokio::time::timeout(TEST_TIMEOUT, runtime.wait(dir)).await;
    assert_eq!(exit.unwrap().unwrap().signal, Some(15), "it was hit");
    runtime.remove(dir).await.unwrap();
}

fn allocate(mib: u64) -> String {
    format!("exec dd if=/dev/zero of=/dev/null bs={mib}M count=50")
}

#[tokio::test]
async fn task_inherits_no_usage_and_no_files() {
    let fixture = Fixture::new();
    let is_v2 = Path::new("/sys/fs/cgroup/cgroup.controllers").exists();
    let heavy = format!("echo >/tmp/left | cat | cat; {}", allocate(60));
    for round in 0..TRIES {
        let first = run(&fixture, 2 * round, 128, &heavy).await;
        let second = run(&fixture, 2 * round + 1, 128, "exec ls /tmp").await;
        assert!(
            first.usage.memory_peak > Bytes::mebi(50),
            "{:?}",
            first.usage
        );
        assert!(
            second.usage.memory_peak < Bytes::mebi(10),
            "{:?}",
            second.usage
        );
        assert!(second.usage.cpu_micros < first.usage.cpu_micros);
        assert!(second.usage.processes_peak <= 1);
        assert!(!second.output.contains("left"));
        let memory = first
            .cgroups
            .iter()
            .position(|dir| dir.starts_with("/sys/fs/cgroup/memory"));
        if is_v2 || memory.is_some_and(|index| first.inodes[index] == second.inodes[index]) {
            return;
        }
    }
    panic!("no cgroup was used again");
}

#[tokio::test]
async fn empty_tmp_is_passed_on() {
    // In `/tmp`, the path of the job directory would leave directories there.
    let fixture = Fixture::below("/var/lib");
    let mut earlier = String::new();
    for token in 1..TRIES {
        let ran = run(
            &fixture,
            token,
            32,
            "touch /tmp/a && rm /tmp/a && stat -c '%a %i %w' /tmp",
        )
        .await;
        assert!(ran.output.starts_with("1777 "), "{}", ran.output);
        if ran.output == earlier {
            return;
        }
        earlier = ran.output;
    }
    panic!("no directory was used again");
}

#[tokio::test]
async fn task_has_its_own_limit_and_the_last_leaves_nothing() {
    let fixture = Fixture::new();
    let steps = [
        (32, 1, false),
        (32, 60, true),
        (32, 1, false),
        (128, 60, false),
    ];
    let mut idle = Vec::new();
    for (token, (limit, used, is_killed)) in (1..).zip(steps) {
        let ran = run(&fixture, token, limit, &allocate(used)).await;
        assert_eq!(ran.exit.oom_killed, is_killed, "task {token}");
        idle.extend(ran.cgroups);
    }
    let began = Instant::now();
    while let Some(dir) = idle.iter().find(|dir| dir.exists()) {
        assert!(began.elapsed() < TEST_TIMEOUT, "{dir:?} stays");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let files = fixture.config.shims.join("attempts");
    while let Some(file) = files.read_dir().unwrap().next() {
        assert!(began.elapsed() < TEST_TIMEOUT, "{file:?} stays");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    // As a killed agent leaves them, and one of release 0.3.0.
    let left = [
        idle[0].with_file_name("slot-1-1"),
        files.join("slot-1-1.tmp"),
        idle[0].with_file_name("1-0-1-1.idle"),
        files.join("1-0-1-1.idle"),
    ];
    left.iter()
        .for_each(|dir| std::fs::create_dir(dir).unwrap());
    fixture.restarted().remove_stale().await.unwrap();
    assert!(!left.iter().any(|dir| dir.exists()));
}

#[tokio::test]
async fn shim_is_passed_on_without_what_a_task_has_left() {
    let fixture = Fixture::below("/var/lib");
    // Only the places at which a shim mounts count: the mounts of the host come and go.
    let dir = fixture.dir.path().display();
    let view = &format!(
        "cut -d' ' -f22 /proc/1/stat; echo $$ /proc/[0-9]*; ls -A /tmp /dev/shm; ipcs; \
        cat /proc/net/dev; ls /proc/self/fd; \
        cut -d' ' -f2 /proc/mounts | grep -Exc '/[^/]*|/var/tmp|/dev/shm|/run/godocker-.*|{dir}.*'"
    );
    let clean = run(&fixture, 1, 64, view).await.output;
    let (mut tokens, mut same_shim) = (2.., 0);
    for leave in [
        "setsid sleep 600 &",
        "touch /tmp/a",
        "touch /dev/shm/a",
        "ipcmk -Q -M 4096 -S 1",
        "bash -c 'echo >/dev/udp/127.0.0.1/9'",
    ] {
        let line = format!("cut -d' ' -f22 /proc/1/stat; sleep 0.02; {leave}");
        let first = run(&fixture, tokens.next().unwrap(), 64, &line).await;
        assert_eq!(first.exit.code, Some(0), "{leave}");
        let next = run(&fixture, tokens.next().unwrap(), 64, view).await.output;
        let (shim, seen) = next.split_once('\n').unwrap();
        assert_eq!(seen, clean.split_once('\n').unwrap().1, "{leave}");
        same_shim += usize::from(first.output.lines().next() == Some(shim));
    }
    assert!(same_shim > 0);
}

#[tokio::test]
async fn released_tasks_keep_their_results_through_a_restart() {
    let fixture = Fixture::new();
    let mut tasks = Vec::new();
    for code in 0..30 {
        let dir = start_task(&fixture, code, &format!("exit {code}")).await;
        fixture.wait_exit(&dir).await;
        let usage = fixture.runtime.usage(&dir).await.unwrap();
        fixture.runtime.release(&dir).await;
        assert_eq!(fixture.cgroups(&dir), Vec::<PathBuf>::new());
        tasks.push((dir, usage));
    }
    let files = fixture
        .runtime
        .shims()
        .unwrap()
        .path()
        .join("attempts")
        .read_dir()
        .unwrap();
    let has_journal = files
        .flatten()
        .filter_map(|file| file.metadata().ok())
        .any(|file| file.is_file() && file.nlink() > 2);
    assert!(has_journal);
    let restarted = fixture.restarted();
    for (code, (dir, usage)) in (0..).zip(tasks) {
        assert_eq!(restarted.wait(&dir).await.unwrap().code, Some(code));
        assert_eq!(restarted.usage(&dir).await.unwrap(), usage);
        restarted.remove(&dir).await.unwrap();
    }
}

#[tokio::test]
async fn nothing_for_a_task_hits_the_next_of_its_slot() {
    let fixture = Fixture::new();
    let (first, cgroup, next) = two_in_one_slot(&fixture).await;
    assert!(cgroup.pids().is_empty(), "it sees the next task");
    assert!(cgroup.read().is_err() && cgroup.freeze().is_none());
    assert_eq!(cgroup.kill().unwrap(), 0);
    fixture.runtime.signal(&first, Signal::Kill).await.unwrap();
    let shims = fixture.runtime.shims().unwrap();
    let at_once = StopTime::Kill(model::Millis(0));
    shims.shim(&first).set_deadlines(at_once.into()).unwrap();
    let refused = shims.shim(&first).request(&Request::Kill).await;
    assert!(refused.is_err(), "it was hit");

    let socket = format!("attempts/{}.sock", slot_of(&fixture, &next).unwrap());
    let stream = tokio::net::UnixStream::connect(shims.path().join(socket));
    let mut unnamed = Connection(stream.await.unwrap());
    unnamed.send(&Request::Kill, &[]).await.unwrap();
    assert!(unnamed.receive::<Response>().await.is_err(), "it was hit");
    fixture.runtime.remove(&first).await.unwrap();
    assert_runs(&fixture.runtime, &next).await;
}

#[tokio::test]
async fn restarted_agent_leaves_a_slot_to_its_last_task() {
    let fixture = Fixture::new();
    let (first, _, next) = two_in_one_slot(&fixture).await;
    let cgroups = fixture.cgroups(&next);
    let restarted = fixture.restarted();
    assert!(restarted.cgroup(&first).is_none(), "it has the next task");
    restarted.remove(&first).await.unwrap();
    assert!(restarted.remove_stale().await.unwrap().is_empty());
    let tmp = restarted.extra_files(&next).await.unwrap().remove(0);
    let began = Instant::now();
    while !tmp.join("own").exists() {
        assert!(began.elapsed() < TEST_TIMEOUT, "its files are lost");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_runs(&restarted, &next).await;
    assert!(!tmp.exists() && !cgroups.iter().any(|dir| dir.exists()));
}

#[tokio::test]
async fn task_has_no_usage_before_its_start() {
    let fixture = Fixture::new();
    run(&fixture, 1, 128, &allocate(60)).await;
    let mut task = with_spec(argv(1, &["true"]), |spec| {
        spec.resources.memory = Bytes::mebi(128)
    });
    task.array = Some(Default::default());
    task.fencing_token = FencingToken(2);
    let dir = fixture.prepare(&task).await.unwrap();
    assert_eq!(fixture.runtime.usage(&dir).await.unwrap(), Usage::default());
    fixture.remove_and_verify(&dir).await;
}
