//! Tests of restarts, crashes, races and removal: each program runs once, and leaves nothing.

use agent_core::container::ContainerState;
use agent_core::runtime_error::RuntimeError;
use model::jobs::attempt::ExitStatus;
use runtime::Runtime;

use crate::code;
use crate::fixture::{Fixture, script, wait_for_text};

#[tokio::test]
async fn restarted_agent_recovers_all_attempts() {
    let fixture = Fixture::new();
    let text = "echo up; while [ ! -e go ]; do sleep 0.02; done; echo done; exit 42";
    let running = fixture.start(&script(80, text)).await;
    let ended = fixture.start(&script(81, "exit 6")).await;
    fixture.wait_exit(&ended).await;
    let created = fixture.prepare(&script(82, "exit 0")).await.unwrap();
    let mut before = fixture.runtime.list().await.unwrap();
    // A restart forgets an attempt that was never started. The worker creates it again.
    assert_eq!(before.pop().unwrap().state, ContainerState::Created);

    let restarted_runtime = fixture.restarted();
    let after = restarted_runtime.list().await.unwrap();
    assert_eq!(after, before);
    assert_eq!(after.len(), 2);
    assert!(
        matches!(after[0].state, ContainerState::Running(_)),
        "{after:?}"
    );
    let ContainerState::Exited {
        exit,
        killed_by_engine: false,
        ..
    } = &after[1].state
    else {
        panic!("{after:?}");
    };
    assert_eq!(*exit, code(6));

    let started = restarted_runtime.start(&running).await.unwrap();
    assert!(
        after[0].state == ContainerState::Running(started),
        "starting a running attempt again has no effect"
    );
    std::fs::write(running.work().join("go"), "").unwrap();
    assert_eq!(restarted_runtime.wait(&running).await.unwrap(), code(42));
    assert_eq!(
        std::fs::read_to_string(running.stdout()).unwrap(),
        "up\ndone\n"
    );
    for attempt_dir in [&running, &ended, &created] {
        fixture.remove_and_verify(attempt_dir).await;
    }
    assert_eq!(restarted_runtime.list().await.unwrap(), Vec::new());
}

#[tokio::test]
async fn crashed_shim_is_an_engine_failure_and_kills_the_job() {
    let fixture = Fixture::new();
    let attempt_dir = fixture
        .start(&script(90, "sleep 1000 & echo up; sleep 1000"))
        .await;
    wait_for_text(&attempt_dir.stdout(), "up").await;
    let shim = fixture.shims(&attempt_dir)[0];
    nix::sys::signal::kill(shim, nix::sys::signal::Signal::SIGKILL).unwrap();
    assert_eq!(fixture.wait_exit(&attempt_dir).await, ExitStatus::default());
    let state = fixture.state(&attempt_dir).await;
    assert!(
        matches!(
            state,
            Some(ContainerState::Exited {
                killed_by_engine: true,
                ..
            })
        ),
        "{state:?}"
    );
    // The program was executed before, so it must never be executed again.
    fixture.runtime.start(&attempt_dir).await.unwrap();
    assert_eq!(fixture.state(&attempt_dir).await, state);
    fixture.remove_and_verify(&attempt_dir).await;
}

#[tokio::test]
async fn newer_fencing_token_replaces_older_attempt() {
    let fixture = Fixture::new();
    let older = script(120, "echo up; sleep 1000");
    let first = fixture.start(&older).await;
    wait_for_text(&first.stdout(), "up").await;
    fixture.prepare(&older).await.unwrap();
    let mut newer = script(120, "exit 8");
    newer.fencing_token = model::FencingToken(older.fencing_token.0 + 1);
    let second = fixture.start(&newer).await;
    assert_eq!(
        fixture.state(&first).await,
        None,
        "the older attempt is removed"
    );
    assert_eq!(fixture.wait_exit(&second).await, code(8));
    let error = fixture.prepare(&older).await.unwrap_err();
    assert!(
        matches!(error, RuntimeError::InvalidRequest { .. }),
        "{error}"
    );
    assert!(matches!(
        fixture.runtime.wait(&first).await,
        Err(RuntimeError::NotFound)
    ));
    fixture.remove_and_verify(&second).await;
}

#[tokio::test]
async fn removal_kills_running_attempt() {
    let fixture = Fixture::new();
    let attempt_dir = fixture
        .start(&script(
            130,
            "trap '' TERM; while :; do sleep 0.01 & wait; done",
        ))
        .await;
    fixture.remove_and_verify(&attempt_dir).await;
}

#[tokio::test]
async fn concurrent_starts_run_the_program_once() {
    let fixture = Fixture::new();
    let assignment = script(140, "echo ran");
    let attempt_dir = fixture.prepare(&assignment).await.unwrap();
    let others = [
        fixture.restarted(),
        fixture.restarted(),
        fixture.restarted(),
    ];
    for runtime in &others {
        runtime.create(&assignment, &attempt_dir).await.unwrap();
    }
    let starts = others.iter().map(|runtime| runtime.start(&attempt_dir));
    for started in futures_util::future::join_all(starts).await {
        started.unwrap();
    }
    assert_eq!(fixture.wait_exit(&attempt_dir).await, code(0));
    assert_eq!(
        std::fs::read_to_string(attempt_dir.stdout()).unwrap(),
        "ran\n"
    );
    fixture.remove_and_verify(&attempt_dir).await;
}
