//! Tests that the output of jobs is complete and unchanged.

use std::path::Path;
use std::time::Duration;

use agent_core::attempt_dir::AttemptDir;
use agent_core::container::Signal;
use runtime::Runtime;
use tokio::time::timeout;

use crate::fixture::{Fixture, TEST_TIMEOUT, read_text, script};

/// Deterministic pseudo-random bytes (xorshift).
fn pseudo_random_bytes(length: usize) -> Vec<u8> {
    let mut state = 0x2545_f491_4f6c_dd1d_u64;
    let mut bytes = vec![0; length];
    for chunk in bytes.chunks_mut(8) {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        chunk.copy_from_slice(&state.to_le_bytes()[..chunk.len()]);
    }
    bytes
}

/// Compares a file with the expected content, without printing megabytes.
fn assert_same(path: &Path, expected: &[u8], what: &str) {
    let found = std::fs::read(path).unwrap();
    if found != expected {
        let first_difference = found.iter().zip(expected).position(|(a, b)| a != b);
        let (found, expected) = (found.len(), expected.len());
        panic!(
            "{what}: {found} bytes, expected {expected}, first difference at {first_difference:?}"
        );
    }
}

/// Writes an input file into the job directory.
fn write_input(attempt_dir: &AttemptDir, name: &str, bytes: &[u8]) {
    std::fs::write(attempt_dir.work().join(name), bytes).unwrap();
}

#[tokio::test]
async fn output_is_complete_and_unchanged() {
    let fixture = Fixture::new().await;
    let mut line = vec![b'x'; 1 << 20];
    line.extend_from_slice(b"\nnext\n");
    let mut bytes: Vec<u8> = (0..=255).collect();
    bytes.extend_from_slice(&pseudo_random_bytes(20 << 20));
    let cases = [Vec::new(), b"x".into(), b"\n\nx".into(), line, bytes];
    for (job, case) in (1..).zip(&cases) {
        let attempt_dir = fixture.attempt_dir(job, 10);
        write_input(&attempt_dir, "out", case);
        fixture
            .run(&attempt_dir, script("cat out\ncat out >&2"))
            .await;
        assert_same(
            &attempt_dir.stdout(),
            case,
            &format!("stdout of case {job}"),
        );
        assert_same(
            &attempt_dir.stderr(),
            case,
            &format!("stderr of case {job}"),
        );
        fixture.runtime.remove(&attempt_dir).await.unwrap();
    }
}

/// A script may open its output streams by name, and background processes may still write to them.
#[tokio::test]
async fn output_of_background_processes_is_appended() {
    let fixture = Fixture::new().await;
    let attempt_dir = fixture.attempt_dir(1, 10);
    let text = "echo one; echo two >/dev/stdout; echo a >/dev/stderr; echo b >&2\n\
                (trap '' TERM; while :; do sleep 0.1; done) & echo three";
    fixture.run(&attempt_dir, script(text)).await;
    assert_eq!(
        crate::fixture::read_text(&attempt_dir.stdout()),
        "one\ntwo\nthree\n"
    );
    assert_eq!(crate::fixture::read_text(&attempt_dir.stderr()), "a\nb\n");
}

#[tokio::test]
async fn partial_lines_are_visible_while_job_runs() {
    let fixture = Fixture::new().await;
    let attempt_dir = fixture.attempt_dir(1, 10);
    fixture
        .launch(&attempt_dir, script("printf '10 %%\\r20 %%'\nsleep 600"))
        .await
        .unwrap();
    let progress_visible = async {
        while !std::fs::read(attempt_dir.stdout()).is_ok_and(|text| text == b"10 %\r20 %") {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(TEST_TIMEOUT, progress_visible).await.unwrap();
}

/// Writes millions of short lines, which the engine's own log driver would take minutes to return.
#[tokio::test]
async fn exit_is_not_delayed_by_large_output() {
    let fixture = Fixture::new().await;
    let attempt_dir = fixture.attempt_dir(1, 10);
    let exit = fixture
        .run(&attempt_dir, script("yes | head -c 33554432; exit 4"))
        .await;
    assert_eq!(exit.code, Some(4));
    let written = std::fs::metadata(attempt_dir.stdout()).unwrap().len();
    assert_eq!(written, 32 << 20);
}

#[tokio::test]
async fn output_is_truncated_one_byte_above_the_limit() {
    let fixture = Fixture::new().await;
    let attempt_dir = fixture.attempt_dir(1, 10);
    let mut spec = script("yes | head -c 3000000; echo end >&2");
    spec.output_limit = Some(model::Bytes::mebi(1));
    fixture.run(&attempt_dir, spec).await;
    let length = |path| std::fs::metadata(path).unwrap().len();
    let total = length(attempt_dir.stdout()) + length(attempt_dir.stderr());
    assert_eq!(total, (1 << 20) + 1);
}

/// With a low CPU limit, the last output is not copied yet when the job is killed.
#[tokio::test]
async fn output_of_killed_job_is_complete() {
    let fixture = Fixture::new().await;
    let attempt_dir = fixture.attempt_dir(1, 10);
    std::os::unix::fs::chown(attempt_dir.work(), Some(65_534), Some(65_534)).unwrap();
    let mut spec = script("trap '' TERM; while :; do i=$((i+1)); echo $i; echo $i >>last; done");
    spec.resources.cpu = model::MilliCpus(50);
    fixture.launch(&attempt_dir, spec).await.unwrap();
    let written_lines =
        || std::fs::read_to_string(attempt_dir.work().join("last")).unwrap_or_default();
    while written_lines().lines().count() < 100 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    fixture
        .runtime
        .signal(&attempt_dir, Signal::Kill)
        .await
        .unwrap();
    let exit = timeout(TEST_TIMEOUT, fixture.runtime.wait(&attempt_dir))
        .await
        .unwrap();
    assert_eq!(exit.unwrap().code, Some(137));
    let (stdout, written) = (read_text(&attempt_dir.stdout()), written_lines());
    let last_line = written.lines().last().unwrap();
    assert!(
        stdout.lines().any(|line| line == last_line),
        "{last_line} is missing"
    );
}

#[tokio::test]
async fn new_container_truncates_old_output() {
    let fixture = Fixture::new().await;
    let attempt_dir = fixture.attempt_dir(1, 10);
    std::fs::write(attempt_dir.stdout(), "left by an older container\n").unwrap();
    fixture.run(&attempt_dir, script("echo new")).await;
    assert_eq!(read_text(&attempt_dir.stdout()), "new\n");
}
