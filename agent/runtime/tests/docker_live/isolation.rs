//! Tests of a job's isolation and limits, as the job itself sees them.

use std::collections::HashMap;
use std::io::ErrorKind;
use std::net::TcpStream;
use std::os::unix::fs::MetadataExt;
use std::time::{Duration, Instant};

use agent_core::runtime_error::RuntimeError;
use model::jobs::assignment::Mount;
use model::users::UnixIds;
use runtime::Runtime;

use crate::fixture::{Fixture, TEST_TIMEOUT, assignment, docker, read_text, run, script, socket};

/// Prints the job's properties, one `name=value` per line, with cgroup v1 or v2.
const INSPECT_SCRIPT: &str = r#"
echo uid=$(id -u) ; echo gid=$(id -g)
wanted='^(CapEff|CapBnd|CapPrm|CapInh|CapAmb|NoNewPrivs|Seccomp):'
grep -E "$wanted" /proc/self/status | tr -d '\t ' | tr : =
g=/sys/fs/cgroup
if [ -d $g/memory ]; then
  memory=$(cat $g/memory/memory.limit_in_bytes)
  echo memory=$memory ; echo swap=$(($(cat $g/memory/memory.memsw.limit_in_bytes) - memory))
  echo pids=$(cat $g/pids/pids.max)
  echo cpu=$(($(cat $g/cpu/cpu.cfs_quota_us) * 1000 / $(cat $g/cpu/cpu.cfs_period_us)))
else
  echo memory=$(cat $g/memory.max) ; echo swap=$(cat $g/memory.swap.max)
  echo pids=$(cat $g/pids.max)
  set -- $(cat $g/cpu.max) ; echo cpu=$(($1 * 1000 / $2))
fi
echo net=$(ls /sys/class/net | tr '\n' ' ')
echo pwd=$PWD ; echo init=$(cat /proc/1/comm)
touch made && echo writable=yes
"#;

#[tokio::test]
async fn job_has_limits_and_no_privileges() {
    let fixture = Fixture::new().await;
    let attempt_dir = fixture.attempt_dir(1, 10);
    chown_to(&attempt_dir.work(), 1234, 5678);
    let mut spec = script(INSPECT_SCRIPT);
    spec.resources.cpu = model::MilliCpus(500);
    let mut assignment = assignment(&attempt_dir, spec);
    assignment.ids = Some(ids(1234, 5678));
    let report = run_and_parse(&fixture, &attempt_dir, &assignment).await;
    for (name, value) in [
        ("uid", "1234"),
        ("gid", "5678"),
        ("CapEff", "0000000000000000"),
        ("CapBnd", "0000000000000000"),
        ("CapPrm", "0000000000000000"),
        ("CapInh", "0000000000000000"),
        ("CapAmb", "0000000000000000"),
        ("NoNewPrivs", "1"),
        ("Seccomp", "2"),
        ("memory", "67108864"),
        ("swap", "0"),
        ("pids", "4096"),
        ("cpu", "500"),
        ("net", "lo"),
        ("pwd", "/mnt/go-docker"),
        ("init", "goshim"),
        ("writable", "yes"),
    ] {
        assert_eq!(
            report.get(name).map(String::as_str),
            Some(value),
            "{name} of {report:?}"
        );
    }
    let created_file = std::fs::metadata(attempt_dir.work().join("made")).unwrap();
    assert_eq!(
        (created_file.uid(), created_file.gid()),
        (1234, 5678),
        "files of the job belong to its user on the host"
    );
}

#[tokio::test]
async fn job_without_account_runs_as_nobody() {
    let fixture = Fixture::new().await;
    let attempt_dir = fixture.attempt_dir(1, 10);
    let report = run_and_parse(
        &fixture,
        &attempt_dir,
        &assignment(&attempt_dir, script("echo uid=$(id -u):$(id -g)")),
    )
    .await;
    assert_eq!(report["uid"], "65534:65534");
}

#[tokio::test]
async fn volumes_are_mounted_with_their_access_mode() {
    let fixture = Fixture::new().await;
    let volume = tempfile::tempdir().unwrap();
    std::fs::write(volume.path().join("in"), "data\n").unwrap();
    chown_to(volume.path(), 65534, 65534);
    let attempt_dir = fixture.attempt_dir(1, 10);
    let mut assignment = assignment(
        &attempt_dir,
        script(
            "cat /ro/in
        touch /rw/out
        touch /ro/no 2>/dev/null || echo refused
        echo $GODOCKER_HOME",
        ),
    );
    let mount = |mount_path: &str, writable| Mount {
        host_path: volume.path().to_string_lossy().into_owned(),
        sub_path: String::new(),
        mount_path: mount_path.into(),
        writable,
    };
    assignment.mounts = vec![
        mount("/ro", false),
        mount("/rw", true),
        mount("/mnt/home", false),
    ];
    run_to_exit(&fixture, &attempt_dir, &assignment).await;
    assert_eq!(
        read_text(&attempt_dir.stdout()),
        "data\nrefused\n/mnt/home\n"
    );
    assert!(volume.path().join("out").exists());
}

#[tokio::test]
async fn missing_volume_is_rejected_and_not_created() {
    let fixture = Fixture::new().await;
    let attempt_dir = fixture.attempt_dir(1, 10);
    let absent = fixture.attempts.path().join("absent");
    let mut assignment = assignment(&attempt_dir, script("true"));
    let host_path = absent.to_string_lossy().into_owned();
    assignment.mounts = vec![Mount {
        host_path,
        sub_path: String::new(),
        mount_path: "/data".into(),
        writable: true,
    }];
    match fixture.runtime.create(&assignment, &attempt_dir).await {
        Err(RuntimeError::InvalidRequest { reason }) => {
            assert!(reason.contains("does not exist"), "{reason}")
        }
        other => panic!("expected a rejection, got {other:?}"),
    }
    assert!(!absent.exists());
}

/// The last sample is taken after the exit, so that it covers the whole job.
#[tokio::test]
async fn usage_is_complete_after_exit_and_cgroup_is_removed() {
    let fixture = Fixture::new().await;
    let attempt_dir = fixture.attempt_dir(1, 10);
    let command = "dd if=/dev/zero of=/dev/null bs=40M count=40 2>/dev/null";
    fixture.run(&attempt_dir, script(command)).await;
    let usage = fixture.runtime.usage(&attempt_dir).await.unwrap();
    if has_attempt_cgroup(&fixture) {
        assert!(usage.memory_peak.0 > 40 << 20, "{usage:?}");
        assert!(usage.memory_peak.0 <= 64 << 20, "{usage:?}");
        assert!(usage.cpu_micros > 10_000, "{usage:?}");
    }
    fixture.runtime.remove(&attempt_dir).await.unwrap();
    let root = format!("godocker-{}", &fixture.config.cluster.to_string()[..8]);
    let remaining: Vec<_> = find_cgroups(&root, &attempt_dir.name());
    assert_eq!(
        remaining,
        Vec::<std::path::PathBuf>::new(),
        "leaked cgroups"
    );
}

/// Writing files must not count as memory usage.
#[tokio::test]
async fn peak_memory_excludes_page_cache() {
    let fixture = Fixture::new().await;
    let attempt_dir = fixture.attempt_dir(1, 10);
    let command = "dd if=/dev/zero of=file bs=1M count=50 2>/dev/null";
    chown_to(&attempt_dir.work(), 65534, 65534);
    fixture.run(&attempt_dir, script(command)).await;
    let file = attempt_dir.work().join("file");
    assert_eq!(file.metadata().unwrap().len(), 50 << 20);
    let usage = fixture.runtime.usage(&attempt_dir).await.unwrap();
    if has_attempt_cgroup(&fixture) {
        assert!(usage.memory_peak.0 > 100_000, "{usage:?}");
        assert!(usage.memory_peak.0 < 20 << 20, "{usage:?}");
    }
}

/// Only the shim can see it: nothing else samples this attempt before its end.
#[tokio::test]
async fn peak_memory_includes_a_deleted_file_in_memory() {
    let fixture = Fixture::new().await;
    let attempt_dir = fixture.attempt_dir(1, 10);
    let command = "head -c 30m /dev/zero >/dev/shm/file; sleep 0.3; rm /dev/shm/file; sleep 0.3
        dd if=/dev/zero of=file bs=1M count=60 2>/dev/null";
    chown_to(&attempt_dir.work(), 65534, 65534);
    fixture.run(&attempt_dir, script(command)).await;
    let usage = fixture.runtime.usage(&attempt_dir).await.unwrap();
    assert!((29..50).contains(&(usage.memory_peak.0 >> 20)), "{usage:?}");
}

/// Needs no response from the engine.
#[tokio::test]
async fn processes_are_frozen_and_killed_by_their_cgroup() {
    let fixture = Fixture::new().await;
    let attempt_dir = fixture.attempt_dir(1, 10);
    let job = script("exec sleep 600");
    fixture.launch(&attempt_dir, job).await.unwrap();
    let files = fixture.runtime.extra_files(&attempt_dir).await.unwrap();
    assert!(
        files.iter().any(|path| path.is_dir()),
        "no writable layer: {files:?}"
    );
    let cgroup = fixture.runtime.cgroup(&attempt_dir).unwrap();
    // An agent that crashes does not thaw it.
    std::mem::forget(cgroup.freeze().unwrap());
    let killed = cgroup.kill().unwrap();
    assert!(killed >= 2, "the shim and the job: {killed}");
    let exit = tokio::time::timeout(TEST_TIMEOUT, fixture.runtime.wait(&attempt_dir)).await;
    assert_eq!(exit.unwrap().unwrap().code, Some(137));
}

/// False with the cgroup driver `systemd` and cgroup v1.
fn has_attempt_cgroup(fixture: &Fixture) -> bool {
    let info = fixture.runtime.engine_info();
    info.cgroup_driver == "cgroupfs" || info.cgroup_version == "2"
}

/// Programs rely on a user name, a home directory, `/dev/shm` and their own address.
#[tokio::test]
async fn job_has_account_home_and_shared_memory() {
    let fixture = Fixture::new().await;
    let attempt_dir = fixture.attempt_dir(1, 10);
    chown_to(&attempt_dir.work(), 1234, 5678);
    let text = r#"
echo user=$(whoami) ; echo group=$(id -gn) ; echo home=$(touch ~/x && ls ~/x)
echo shm=$(df -k /dev/shm | awk 'END { print $2 }')
echo address=$(awk -v name="$(hostname)" '$2 == name { print $1 }' /etc/hosts)
echo tmp=$(touch "$TMPDIR/x" && echo yes) 
echo files=$(ulimit -n) ; echo most=$(ulimit -Hn)
"#;
    let mut assignment = assignment(&attempt_dir, script(text));
    assignment.ids = Some(ids(1234, 5678));
    let report = run_and_parse(&fixture, &attempt_dir, &assignment).await;
    for (name, value) in [
        ("user", "ada"),
        ("group", "ada"),
        ("home", "/mnt/go-docker/x"),
        ("shm", "65536"),
        ("address", "127.0.0.1"),
        ("tmp", "yes"),
    ] {
        assert_eq!(
            report.get(name).map(String::as_str),
            Some(value),
            "{report:?}"
        );
    }
    let hard_limit: u64 = report["most"].parse().unwrap();
    assert_eq!(report["files"], hard_limit.min(65_536).to_string());
}

/// Unpublished ports are not reachable from other jobs.
#[tokio::test]
async fn jobs_cannot_reach_each_other_over_the_network() {
    let fixture = Fixture::new().await;
    let with_network = |text: &str| {
        let mut spec = script(text);
        spec.network = Some(model::cluster::policy::Network::Bridge);
        spec
    };
    let server = fixture.attempt_dir(1, 10);
    let server_script = "echo up; while :; do echo secret | nc -l -p 8080; done";
    fixture
        .launch(&server, with_network(server_script))
        .await
        .unwrap();
    let name = fixture.runtime.container_name(&server);
    let format = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}";
    let address = run(docker(socket()).args(["inspect", "--format", format, &name]));
    let address = address.trim();
    assert!(!address.is_empty());
    let client = fixture.attempt_dir(2, 10);
    // The host can reach the port, so the server works.
    let mut response = String::new();
    let mut stream = connect_when_listening(address, 8080).await;
    std::io::Read::read_to_string(&mut stream, &mut response).unwrap();
    assert_eq!(response, "secret\n");
    let text = format!("nc -w 3 {address} 8080 </dev/null; echo $?");
    fixture.run(&client, with_network(&text)).await;
    let report = crate::fixture::read_text(&client.stdout());
    assert!(!report.contains("secret") && report != "0\n", "{report}");
}

/// A job that has started may not listen yet.
async fn connect_when_listening(address: &str, port: u16) -> TcpStream {
    let started = Instant::now();
    loop {
        match TcpStream::connect((address, port)) {
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
                assert!(started.elapsed() < TEST_TIMEOUT, "{error}");
            }
            result => return result.unwrap(),
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

fn find_cgroups(root: &str, name: &str) -> Vec<std::path::PathBuf> {
    let slice = format!("godocker.slice/{root}_{}.slice", name.replace('-', "_"));
    let names = [format!("{root}/{name}"), slice];
    let roots = std::fs::read_dir("/sys/fs/cgroup").unwrap().flatten();
    let roots = roots
        .map(|entry| entry.path())
        .chain(["/sys/fs/cgroup".into()]);
    let groups = roots.flat_map(|root| names.clone().map(|name| root.join(name)));
    groups.filter(|group| group.exists()).collect()
}

fn chown_to(path: &std::path::Path, uid: u32, gid: u32) {
    std::os::unix::fs::chown(path, Some(uid), Some(gid)).unwrap();
}

async fn run_to_exit(
    fixture: &Fixture,
    attempt_dir: &agent_core::attempt_dir::AttemptDir,
    assignment: &model::jobs::assignment::Assignment,
) {
    fixture
        .runtime
        .create(assignment, attempt_dir)
        .await
        .unwrap();
    fixture.runtime.start(attempt_dir).await.unwrap();
    let exit = tokio::time::timeout(TEST_TIMEOUT, fixture.runtime.wait(attempt_dir))
        .await
        .unwrap()
        .unwrap();
    assert_eq!(exit.code, Some(0), "{}", read_text(&attempt_dir.stderr()));
}

async fn run_and_parse(
    fixture: &Fixture,
    attempt_dir: &agent_core::attempt_dir::AttemptDir,
    assignment: &model::jobs::assignment::Assignment,
) -> HashMap<String, String> {
    run_to_exit(fixture, attempt_dir, assignment).await;
    let report = read_text(&attempt_dir.stdout());
    let pairs = report.lines().filter_map(|line| line.split_once('='));
    pairs
        .map(|(name, value)| (name.to_owned(), value.trim().to_owned()))
        .collect()
}

fn ids(uid: u32, gid: u32) -> UnixIds {
    UnixIds {
        uid,
        gid,
        groups: vec![4321],
    }
}
