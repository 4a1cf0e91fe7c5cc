//! Tests of how attempts exit: exit codes, signals and OOM kills.

use std::time::Duration;

use agent_core::container::{ContainerState, Signal};
use model::jobs::attempt::ExitStatus;
use runtime::Runtime;
use tokio::time::timeout;

use crate::fixture::{
    Fixture, TEST_TIMEOUT, argv, docker, read_text, run, script, socket, wait_ready,
};

fn code(code: i32) -> ExitStatus {
    ExitStatus {
        code: Some(code),
        signal: None,
        oom_killed: false,
    }
}

fn signal(number: u8) -> ExitStatus {
    ExitStatus {
        signal: Some(number),
        ..code(128 + i32::from(number))
    }
}

fn out_of_memory(code: i32) -> ExitStatus {
    ExitStatus {
        code: Some(code),
        signal: None,
        oom_killed: true,
    }
}

#[tokio::test]
async fn every_exit_code_is_reported() {
    let fixture = Fixture::new().await;
    for (job, expected) in (1..).zip([0, 1, 3, 126, 127, 255]) {
        let attempt_dir = fixture.attempt_dir(job, 10);
        assert_eq!(
            fixture
                .run(&attempt_dir, script(&format!("exit {expected}")))
                .await,
            code(expected)
        );
        assert_eq!(
            fixture.runtime.wait(&attempt_dir).await.unwrap(),
            code(expected),
            "waiting again returns the same"
        );
        let Some(ContainerState::Exited {
            exit,
            killed_by_engine,
            ..
        }) = fixture.state(&attempt_dir).await
        else {
            panic!("the attempt has not exited");
        };
        assert_eq!((exit, killed_by_engine), (code(expected), false));
    }
}

#[tokio::test]
async fn signal_is_reported_with_exit_code_128_plus_its_number() {
    let fixture = Fixture::new().await;
    for (job, (name, number)) in (1..).zip([("KILL", 9), ("TERM", 15), ("SEGV", 11)]) {
        let attempt_dir = fixture.attempt_dir(job, 10);
        let exit = fixture
            .run(&attempt_dir, script(&format!("kill -{name} $$")))
            .await;
        assert_eq!(exit, signal(number), "{name}");
    }
}

#[tokio::test]
async fn oom_kill_is_reported_for_every_exit_code() {
    let fixture = Fixture::new().await;
    let main_process = fixture
        .run(&fixture.attempt_dir(1, 10), argv(&["tail", "/dev/zero"]))
        .await;
    assert_eq!(
        (main_process.code, main_process.oom_killed),
        (Some(137), true)
    );
    let exit_0 = fixture
        .run(
            &fixture.attempt_dir(2, 10),
            script("tail /dev/zero\nexit 0"),
        )
        .await;
    assert_eq!(exit_0, out_of_memory(0));
    let exit_7 = fixture
        .run(
            &fixture.attempt_dir(3, 10),
            script("tail /dev/zero\nexit 7"),
        )
        .await;
    assert_eq!(exit_7, out_of_memory(7));
}

#[tokio::test]
async fn job_sees_no_private_file_of_its_shim() {
    let fixture = Fixture::new().await;
    let attempt_dir = fixture.attempt_dir(1, 10);
    let mut spec = script("cd /.godocker; touch x || chmod 0 goshim || ls");
    spec.run_as_root = true;
    fixture.run(&attempt_dir, spec).await;
    let files = "bin\ngorsh\ngoshim\nhosts\nlib\nlibgopreload.so\nsacct\nsacctmgr\nsalloc\n\
        sbatch\nscancel\nscontrol\nsinfo\nslurm.bash\nslurm.sh\nsqueue\nsrun\nsshare\n";
    assert_eq!(read_text(&attempt_dir.stdout()), files);
}

/// Neither has recorded an exit. The engine knows how the first has ended.
#[tokio::test]
async fn killed_container_fails_the_job_and_removed_one_does_not() {
    let fixture = Fixture::new().await;
    for (job, command, code) in [(1, &["kill"][..], Some(137)), (2, &["rm", "-f"], None)] {
        let attempt_dir = fixture.attempt_dir(job, 10);
        let started = fixture.launch(&attempt_dir, argv(&["sleep", "600"])).await;
        run(docker(socket())
            .args(command)
            .arg(started.unwrap().container));
        let state = fixture.state(&attempt_dir).await;
        let Some(ContainerState::Exited {
            exit,
            killed_by_engine,
            ..
        }) = state
        else {
            panic!("not exited: {state:?}");
        };
        assert_eq!((exit.code, killed_by_engine), (code, code.is_none()));
        let missing = fixture.runtime.missing_output(&attempt_dir).await.unwrap();
        assert!(missing.is_some());
        fixture.runtime.remove(&attempt_dir).await.unwrap();
    }
    let files = std::fs::read_dir(fixture.config.shims.join("attempts")).unwrap();
    assert_eq!(files.count(), 0);
}

/// The kernel permits reading `environ` and tracing by the same check.
#[tokio::test]
async fn job_cannot_trace_its_shim() {
    let fixture = Fixture::new().await;
    let read = script("cat /proc/$$/environ || exit 1; cat /proc/1/environ || exit 2");
    assert_eq!(
        fixture.run(&fixture.attempt_dir(1, 10), read).await,
        code(2)
    );
}

#[tokio::test]
async fn term_handler_determines_exit_code() {
    let fixture = Fixture::new().await;
    let attempt_dir = fixture.attempt_dir(1, 10);
    let spec = script("trap 'echo bye; exit 9' TERM\necho up\nwhile true; do sleep 0.1; done");
    fixture.launch(&attempt_dir, spec).await.unwrap();
    wait_ready(&attempt_dir).await;
    fixture
        .runtime
        .signal(&attempt_dir, Signal::Term)
        .await
        .unwrap();
    let exit = timeout(TEST_TIMEOUT, fixture.runtime.wait(&attempt_dir))
        .await
        .unwrap()
        .unwrap();
    assert_eq!(exit, code(9));
    assert_eq!(read_text(&attempt_dir.stdout()), "up\nbye\n");
}

#[tokio::test]
async fn term_without_handler_stops_the_job() {
    let fixture = Fixture::new().await;
    let attempt_dir = fixture.attempt_dir(1, 10);
    fixture
        .launch(&attempt_dir, argv(&["sleep", "600"]))
        .await
        .unwrap();
    fixture
        .runtime
        .signal(&attempt_dir, Signal::Term)
        .await
        .unwrap();
    let exit = timeout(TEST_TIMEOUT, fixture.runtime.wait(&attempt_dir))
        .await
        .unwrap()
        .unwrap();
    assert_eq!(exit, signal(15));
}

#[tokio::test]
async fn kill_stops_job_that_ignores_term_and_is_idempotent() {
    let fixture = Fixture::new().await;
    let attempt_dir = fixture.attempt_dir(1, 10);
    let spec = script("trap '' TERM\necho up\nwhile true; do sleep 0.1; done");
    fixture.launch(&attempt_dir, spec).await.unwrap();
    wait_ready(&attempt_dir).await;
    fixture
        .runtime
        .signal(&attempt_dir, Signal::Term)
        .await
        .unwrap();
    let exit = timeout(Duration::from_secs(2), fixture.runtime.wait(&attempt_dir)).await;
    assert!(exit.is_err(), "the job ignores SIGTERM");
    fixture
        .runtime
        .signal(&attempt_dir, Signal::Kill)
        .await
        .unwrap();
    let exit = timeout(TEST_TIMEOUT, fixture.runtime.wait(&attempt_dir))
        .await
        .unwrap()
        .unwrap();
    assert_eq!(exit, signal(9));
    for signal in [Signal::Term, Signal::Kill] {
        fixture.runtime.signal(&attempt_dir, signal).await.unwrap();
        fixture
            .runtime
            .signal(&fixture.attempt_dir(99, 10), signal)
            .await
            .unwrap();
    }
}
