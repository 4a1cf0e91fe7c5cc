//! Tests of the process runtime on this host's kernel: exit status, limits, isolation, recovery and
//! removal.
#![allow(clippy::unwrap_used, reason = "tests")]
#![allow(missing_docs, unreachable_pub, reason = "tests")]

mod fixture;
mod inheritance;
mod nested_volumes;
mod orphans;
mod recovery;
mod slots;
mod slurm;
mod temporary_files;
mod usage;

use std::time::{Duration, Instant};

use agent_core::container::{ContainerState, Signal};
use agent_core::runtime_error::RuntimeError;
use fixture::{Fixture, argv, script, wait_for_text, with_spec};
use model::cluster::policy::Network;
use model::jobs::assignment::Mount;
use model::jobs::attempt::ExitStatus;
use model::unit::{Bytes, MilliCpus};
use model::users::UnixIds;
use runtime::Runtime;

fn code(code: i32) -> ExitStatus {
    ExitStatus {
        code: Some(code),
        signal: None,
        oom_killed: false,
    }
}

fn killed(signal: u8, oom_killed: bool) -> ExitStatus {
    ExitStatus {
        code: Some(128 + i32::from(signal)),
        signal: Some(signal),
        oom_killed,
    }
}

/// A shell command that exceeds the memory limit.
const EXCEED_MEMORY: &str = "head -c 400m /dev/zero | tail";

#[tokio::test]
async fn exit_codes_and_signals_are_exact() {
    let fixture = Fixture::new();
    let cases = [
        ("exit 0", code(0)),
        ("exit 3", code(3)),
        ("exit 255", code(255)),
        // The code that a shell reports for SIGKILL, but here an ordinary exit code.
        ("exit 137", code(137)),
        ("kill -9 $$", killed(9, false)),
        ("kill -TERM $$", killed(15, false)),
        ("kill -SEGV $$", killed(11, false)),
        // Background processes are killed when the program exits.
        ("sleep 1000 & exit 4", code(4)),
    ];
    for (job, (text, expected)) in (1..).zip(cases) {
        assert_eq!(fixture.run(&script(job, text)).await.0, expected, "{text}");
    }
}

#[tokio::test]
async fn arguments_scripts_and_environment_are_passed_unchanged() {
    let fixture = Fixture::new();
    let (exit, out, _) = fixture
        .run(&argv(10, &["printf", "%s|", "a b", "", "$HOME"]))
        .await;
    assert_eq!((exit, out.as_str()), (code(0), "a b||$HOME|"));
    let (exit, out, _) = fixture.run(&script(11, "#!/bin/cat\nit is me\n")).await;
    assert_eq!((exit, out.as_str()), (code(0), "#!/bin/cat\nit is me\n"));
    let text = "echo $GO_JOB_ID $GO_TASK_ID $GO_ATTEMPT $GO_CPUS $GO_MEMORY\n\
                test \"$GODOCKER_PWD\" = \"$(pwd)\" && test \"$GO_JOBDIR\" = \"$PWD\"\n\
                cat \"$GODOCKER_PWD/cmd.sh\" > copy && exec wc -l < copy";
    let (exit, out, err) = fixture.run(&script(12, text)).await;
    assert_eq!(
        (exit, out.as_str()),
        (code(0), "12 0 1 1 134217728\n2\n"),
        "{err}"
    );
}

#[tokio::test]
async fn failed_exec_is_reported_on_every_start() {
    let fixture = Fixture::new();
    let cases = [
        (argv(20, &["no-such-program-anywhere"]), 127),
        (argv(21, &["/etc/passwd"]), 126),
        (argv(22, &["/"]), 126),
        (script(23, "#!/no/such/interpreter\n"), 127),
    ];
    for (assignment, expected) in cases {
        let attempt_dir = fixture.prepare(&assignment).await.unwrap();
        for _ in 0..2 {
            let error = fixture.runtime.start(&attempt_dir).await.unwrap_err();
            let RuntimeError::StartFailed { code, .. } = error else {
                panic!("{error}")
            };
            assert_eq!(code, expected, "{assignment:?}");
            assert_eq!(
                fixture.state(&attempt_dir).await,
                Some(ContainerState::Created)
            );
        }
        fixture.remove_and_verify(&attempt_dir).await;
    }
}

#[tokio::test]
async fn oom_kill_is_flagged_for_every_exit_code() {
    let fixture = Fixture::new();
    let with_small_memory =
        |assignment| with_spec(assignment, |spec| spec.resources.memory = Bytes::mebi(24));
    let oom_killed_with = |number: i32| ExitStatus {
        oom_killed: true,
        ..code(number)
    };
    let cases = [
        (format!("{EXCEED_MEMORY}; exit 0"), oom_killed_with(0)),
        (format!("{EXCEED_MEMORY}; exit 7"), oom_killed_with(7)),
        ("exec tail /dev/zero".into(), killed(9, true)),
        ("exit 9".into(), code(9)),
    ];
    for (job, (text, expected)) in (30..).zip(cases) {
        assert_eq!(
            fixture.run(&with_small_memory(script(job, &text))).await.0,
            expected,
            "{text}"
        );
    }
}

#[tokio::test]
async fn term_can_be_handled_or_ignored_but_kill_cannot() {
    let fixture = Fixture::new();
    let caught = script(
        40,
        "trap 'echo bye; exit 5' TERM; echo up; while :; do sleep 0.05; done",
    );
    let attempt_dir = fixture.start(&caught).await;
    wait_for_text(&attempt_dir.stdout(), "up").await;
    fixture
        .runtime
        .signal(&attempt_dir, Signal::Term)
        .await
        .unwrap();
    assert_eq!(fixture.wait_exit(&attempt_dir).await, code(5));
    wait_for_text(&attempt_dir.stdout(), "bye").await;
    fixture.remove_and_verify(&attempt_dir).await;

    // The program is not process 1 of its namespace, so the default action of SIGTERM applies.
    let attempt_dir = fixture.start(&argv(41, &["sleep", "1000"])).await;
    assert!(!fixture.shims(&attempt_dir).is_empty());
    fixture
        .runtime
        .signal(&attempt_dir, Signal::Term)
        .await
        .unwrap();
    assert_eq!(fixture.wait_exit(&attempt_dir).await, killed(15, false));
    fixture.remove_and_verify(&attempt_dir).await;

    let ignores_term = script(
        42,
        "trap '' TERM; sleep 1000 & echo up; wait; while :; do sleep 1; done",
    );
    let attempt_dir = fixture.start(&ignores_term).await;
    wait_for_text(&attempt_dir.stdout(), "up").await;
    fixture
        .runtime
        .signal(&attempt_dir, Signal::Term)
        .await
        .unwrap();
    assert!(matches!(
        fixture.state(&attempt_dir).await,
        Some(ContainerState::Running(_))
    ));
    fixture
        .runtime
        .signal(&attempt_dir, Signal::Kill)
        .await
        .unwrap();
    assert_eq!(fixture.wait_exit(&attempt_dir).await, killed(9, false));
    fixture
        .runtime
        .signal(&attempt_dir, Signal::Kill)
        .await
        .unwrap();
    fixture.remove_and_verify(&attempt_dir).await;
}

#[tokio::test]
async fn cpu_time_of_the_shim_is_charged() {
    let fixture = Fixture::new();
    let attempt_dir = fixture.start(&script(45, "head -c 9m /dev/zero")).await;
    fixture.wait_exit(&attempt_dir).await;
    let charged = fixture.runtime.usage(&attempt_dir).await.unwrap();
    let cgroup = fixture.runtime.cgroup(&attempt_dir).unwrap();
    assert!(charged.cpu_micros > cgroup.read().unwrap().usage.cpu_micros);
    fixture.remove_and_verify(&attempt_dir).await;
}

#[tokio::test]
async fn cpu_limit_is_enforced() {
    let fixture = Fixture::new();
    let busy_loop = with_spec(argv(50, &["sh", "-c", "while :; do :; done"]), |spec| {
        spec.resources.cpu = MilliCpus(200);
    });
    let attempt_dir = fixture.start(&busy_loop).await;
    let started_at = Instant::now();
    let first = fixture.runtime.usage(&attempt_dir).await.unwrap();
    tokio::time::sleep(Duration::from_secs(2)).await;
    let mut second = fixture.runtime.usage(&attempt_dir).await.unwrap();
    // A busy machine may not have run the job at all.
    while second.cpu_micros == first.cpu_micros && started_at.elapsed() < fixture::TEST_TIMEOUT {
        tokio::time::sleep(Duration::from_millis(5)).await;
        second = fixture.runtime.usage(&attempt_dir).await.unwrap();
    }
    let elapsed = u64::try_from(started_at.elapsed().as_micros()).unwrap();
    let cpu_used = second.cpu_micros - first.cpu_micros;
    assert!(
        cpu_used * 100 < elapsed * 30,
        "{cpu_used} of {elapsed} us with a limit of 200 millicpus"
    );
    assert!(cpu_used > 0 && second.processes >= 1, "{second:?}");
    fixture
        .runtime
        .signal(&attempt_dir, Signal::Kill)
        .await
        .unwrap();
    fixture.wait_exit(&attempt_dir).await;
    let last = fixture.runtime.usage(&attempt_dir).await.unwrap();
    assert!(
        last.cpu_micros >= second.cpu_micros,
        "usage is available after the exit: {last:?}"
    );
    fixture.remove_and_verify(&attempt_dir).await;
}

#[tokio::test]
async fn memory_and_processes_are_limited_and_measured() {
    let mut config = Fixture::new().config;
    config.pids_max = 12;
    let mut fixture = Fixture::new();
    config.shims.clone_from(&fixture.config.shims);
    config.data_dir.clone_from(&fixture.config.data_dir);
    fixture.runtime = runtime::process::ProcessRuntime::new(config.clone()).unwrap();
    fixture.config = config;
    let text =
        "for i in $(seq 40); do sleep 5 & done 2>/dev/null; jobs -p | wc -l; kill $(jobs -p)";
    let (_, out, err) = fixture.run(&script(60, text)).await;
    let started: u32 = out.trim().parse().unwrap_or(0);
    assert!(started < 12, "{out} {err}");

    let text = "head -c 60m /dev/zero | tail -c 60m > /dev/null; sleep 1000";
    let attempt_dir = fixture.start(&script(61, text)).await;
    let started_at = Instant::now();
    let peak = loop {
        let usage = fixture.runtime.usage(&attempt_dir).await.unwrap();
        if usage.memory_peak > Bytes::mebi(50) {
            break usage.memory_peak;
        }
        assert!(started_at.elapsed() < fixture::TEST_TIMEOUT, "{usage:?}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    };
    assert!(peak <= Bytes::mebi(128), "{peak}");
    fixture.remove_and_verify(&attempt_dir).await;
}

#[tokio::test]
async fn output_is_copied_byte_for_byte() {
    let fixture = Fixture::new();
    let (_, out, err) = fixture
        .run(&argv(
            70,
            &["sh", "-c", "printf 'no\\000newline'; printf e >&2"],
        ))
        .await;
    assert_eq!((out.as_str(), err.as_str()), ("no\0newline", "e"));
    // Opening the streams by name appends to them and does not truncate.
    let text = "echo one; echo two > /dev/stdout; echo a >&2; echo b > /dev/stderr; echo three";
    let (_, out, err) = fixture.run(&script(71, text)).await;
    assert_eq!(
        (out.as_str(), err.as_str()),
        ("one\ntwo\nthree\n", "a\nb\n")
    );

    let attempt_dir = fixture
        .start(&argv(72, &["sh", "-c", "seq 14000000 | head -c 104857600"]))
        .await;
    assert_eq!(fixture.wait_exit(&attempt_dir).await, code(0));
    let written = std::fs::read(attempt_dir.stdout()).unwrap();
    assert_eq!(written.len(), 104_857_600);
    let mut expected = Vec::with_capacity(written.len() + 16);
    for number in 1..=14_000_000 {
        use std::io::Write;
        writeln!(expected, "{number}").unwrap();
        if expected.len() > written.len() {
            break;
        }
    }
    expected.truncate(written.len());
    assert!(
        written == expected,
        "the 100 MiB of output differ from what the job wrote"
    );
    fixture.remove_and_verify(&attempt_dir).await;
}

#[tokio::test]
async fn jobs_are_unprivileged_and_isolated() {
    let fixture = Fixture::new();
    let text = "id -u; id -g; id -G; grep -E '^(Cap|NoNewPrivs)' /proc/self/status | \
                tr -d '\\t '; ls /proc | grep -c '^[0-9]'; hostname; \
                cat /proc/net/dev | grep -c :; ulimit -c";
    let mut assignment = script(100, text);
    assignment.ids = Some(ids(12_345, 23_456));
    let (exit, out, err) = fixture.run(&assignment).await;
    let no_caps = "0000000000000000";
    let caps = format!(
        "CapInh:{no_caps}\nCapPrm:{no_caps}\nCapEff:{no_caps}\nCapBnd:{no_caps}\nCapAmb:{no_caps}"
    );
    let lines: Vec<&str> = out.lines().collect();
    assert_eq!(exit, code(0), "{out} {err}");
    assert_eq!(lines[..3], ["12345", "23456", "23456 34567"]);
    assert_eq!(lines[3..9].join("\n"), format!("{caps}\nNoNewPrivs:1"));
    assert!(
        lines[9].parse::<u32>().unwrap() <= 5,
        "the job sees processes of others: {out}"
    );
    assert_eq!(lines[10..], ["100-0-1", "1", "0"]);

    let by_default = fixture.run(&script(101, "id -u; id -g")).await.1;
    assert_eq!(by_default, "65534\n65534\n");
    let mut root = script(102, "id");
    root.ids = Some(ids(0, 0));
    let error = fixture.prepare(&root).await.unwrap_err().to_string();
    assert!(error.contains("as root"), "{error}");
}

#[tokio::test]
async fn data_directory_is_hidden_and_volumes_are_mounted() {
    let fixture = Fixture::new();
    std::fs::write(fixture.dir.path().join("secret"), "key").unwrap();
    let data = tempfile::tempdir().unwrap();
    std::os::unix::fs::chown(data.path(), Some(65_534), Some(65_534)).unwrap();
    std::fs::write(data.path().join("file"), "content\n").unwrap();
    let data_dir = fixture.dir.path().display();
    let text = format!(
        "ls {data_dir} 2>&1; cat {data_dir}/secret; ls -A {data_dir}/attempts; cat /mnt/file; \
         echo x > /mnt/new && echo written; \
         cat /srv/file; echo x > /srv/new || echo read-only; mount | grep -c {data_dir}/attempts"
    );
    let mut job = script(110, &text);
    let mount = |mount_path: &str, writable| Mount {
        host_path: data.path().to_string_lossy().into_owned(),
        sub_path: String::new(),
        mount_path: mount_path.into(),
        writable,
    };
    job.mounts = vec![mount("/mnt", true), mount("/srv", false)];
    let (exit, out, err) = fixture.run(&job).await;
    let out = out
        .lines()
        .skip(1)
        .map(|line| format!("{line}\n"))
        .collect::<String>();
    assert!(err.contains("secret: No such file"), "{err}");
    let expected = "110-0-1\ncontent\nwritten\ncontent\nread-only\n1\n";
    assert_eq!((exit, out.as_str()), (code(0), expected), "{err}");
    assert_eq!(
        std::fs::read_to_string(data.path().join("new")).unwrap(),
        "x\n"
    );
    assert!(
        !std::path::Path::new("/mnt/file").exists(),
        "the volume is mounted only in the job's namespace"
    );
    job.mounts = vec![mount("/no/such/place", true)];
    job.fencing_token = model::FencingToken(999);
    let error = fixture.prepare(&job).await.unwrap_err();
    assert!(
        matches!(error, RuntimeError::InvalidRequest { .. }),
        "{error}"
    );
}

fn ids(uid: u32, gid: u32) -> UnixIds {
    UnixIds {
        uid,
        gid,
        groups: vec![34_567],
    }
}

#[tokio::test]
async fn task_resolves_its_host_name() {
    let mut fixture = Fixture::new();
    fixture.config.host_network = true;
    fixture.runtime = fixture.restarted();
    for (job, network) in (190..).zip([Network::None, Network::Bridge]) {
        let task = script(job, "getent -s files hosts $(hostname) | cut -d' ' -f1");
        let mut task = with_spec(task, |spec| spec.network = Some(network));
        task.array = Some(Default::default());
        assert_eq!(
            fixture.run(&task).await.1,
            "127.0.0.1\n",
            "own name, {network:?}"
        );
    }
}
