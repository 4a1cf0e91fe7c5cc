//! Plugins that fail in every way. `tests/tests/e2e/jobs/podman.rs` tests one that works.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use agent_core::runtime_error::RuntimeError;
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use super::program::Program;
use super::protocol::{InspectImage, Remove};

/// Longer than any step takes on the slowest machine.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);
const HELLO: &str = r#""result":{"version":1,"engine":"test"}"#;

/// A plugin that runs these shell commands for `hello`, and for any other request. They can use
/// `answer FIELDS`.
fn program(dir: &Path, hello: &str, other: &str, hello_timeout: Duration) -> Program {
    let script = format!(
        r#"#!/bin/sh
cd "${{0%/*}}"
answer() {{ echo "{{\"id\":$id,$1}}"; }}
while read -r line; do
    id=${{line#*\"id\":}}; id=${{id%%[,\}}]*}}
    case $line in *'"hello"'*) {hello};; *) {other};; esac
done"#
    );
    // By another process: a file that this one has open while a test forks cannot be executed.
    let write = r#"printf '%s\n' "$0" >plugin && chmod +x plugin"#;
    let mut shell = Command::new("/bin/sh");
    let status = shell.args(["-c", write, &script]).current_dir(dir).status();
    assert!(status.unwrap().success());
    Program::new(dir.join("plugin"), hello_timeout)
}

fn working(dir: &Path, other: &str) -> Program {
    program(dir, &format!("answer '{HELLO}'"), other, TEST_TIMEOUT)
}

async fn image(program: &Program, reference: &str) -> Result<String, RuntimeError> {
    let pull = false;
    let request = InspectImage { reference, pull };
    Ok(program.call(&request, TEST_TIMEOUT).await?.id)
}

async fn eventually(mut condition: impl AsyncFnMut() -> bool) {
    let poll = async {
        while !condition().await {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(TEST_TIMEOUT, poll).await.unwrap();
}

#[tokio::test]
async fn failure_of_the_plugin_is_retryable_and_says_why() {
    let hello = &format!("answer '{HELLO}'");
    let hello_once = &format!("[ $id = 1 ] && {hello}");
    let (short, long) = (Duration::from_secs(2), TEST_TIMEOUT);
    #[rustfmt::skip]
    let cases = [
        (hello.as_str(), "echo no >&2; exit 3", long, "code 3; its standard error ends with: no"),
        (hello, "kill -KILL $$", long, "was killed"),
        (hello, "echo Pulling", long, "invalid answer `Pulling`"),
        (hello, "cat /dev/zero", long, "longer than 1048576 bytes"),
        (hello, "id=99; answer '\"result\":{}'", long, "no request has the id 99"),
        (hello, "answer '\"result\":{}'", long, "missing field `id`"),
        (hello, r#"answer '"error":{"kind":"odd","message":""}'"#, long, "unknown variant `odd`"),
        (r#"answer '"result":{"version":2,"engine":""}'"#, ":", long, "has version 2"),
        (":", ":", short, "did not answer `hello` within 2 s"),
        (hello_once, ":", short, "did not answer `hello` within 2 s"),
    ];
    let check = async |(hello, other, limit, expected): (&str, &str, Duration, &str)| {
        let dir = tempfile::tempdir().unwrap();
        match image(&program(dir.path(), hello, other, limit), "a").await {
            Err(RuntimeError::Unavailable { reason, .. }) if reason.contains(expected) => {}
            result => panic!("{hello}; {other}: {result:?}"),
        }
    };
    join_all(cases.map(check)).await;
    let missing = Program::new("/nonexistent".into(), long);
    let error = image(&missing, "a").await.unwrap_err().to_string();
    assert!(error.contains("cannot start /nonexistent"), "{error}");
}

#[tokio::test]
async fn answers_are_matched_by_id_and_late_ones_are_ignored() {
    let dir = tempfile::tempdir().unwrap();
    // Answers each `first` only after the next request.
    let script = r#"case $line in *first*) first=$id;; *)
        answer '"result":{"id":"two"}'; id=$first; answer '"result":{"id":"one"}';; esac"#;
    let program = working(dir.path(), script);
    let (first, second) = tokio::join!(image(&program, "first"), image(&program, "second"));
    assert_eq!([first.unwrap(), second.unwrap()], ["one", "two"]);
    let late = program.call(&Remove { name: "first" }, Duration::from_millis(50));
    assert!(matches!(late.await, Err(RuntimeError::TimedOut { .. })));
    for _ in 0..2 {
        assert_eq!(image(&program, "second").await.unwrap(), "two");
    }
}

#[tokio::test]
async fn only_requests_for_a_job_fail_permanently() {
    let dir = tempfile::tempdir().unwrap();
    let script = r#"case $line in *absent*) kind=image;; *) kind=invalid;; esac
        answer '"error":{"kind":"'$kind'","message":"no"}'"#;
    let program = working(dir.path(), script);
    let absent = image(&program, "absent").await;
    assert!(matches!(absent, Err(RuntimeError::Image { .. })));
    let invalid = image(&program, "other").await;
    assert!(matches!(invalid, Err(RuntimeError::InvalidRequest { .. })));
    let removed = program.call(&Remove { name: "other" }, TEST_TIMEOUT).await;
    assert!(matches!(removed, Err(RuntimeError::Unavailable { .. })));
}

#[tokio::test]
async fn failed_plugin_is_killed_with_its_children_and_started_again_after_a_delay() {
    let dir = tempfile::tempdir().unwrap();
    let script = r#"if [ -e child ]; then answer '"result":{"id":"a"}'
        else sleep 600 & echo $! >child; echo garbage; fi"#;
    let program = working(dir.path(), script);
    image(&program, "a").await.unwrap_err();
    let error = image(&program, "a").await.unwrap_err().to_string();
    assert!(error.contains("garbage"), "{error}");
    let child = std::fs::read_to_string(dir.path().join("child")).unwrap();
    let command_line = format!("/proc/{}/cmdline", child.trim());
    eventually(async || std::fs::read(&command_line).unwrap_or_default().is_empty()).await;
    eventually(async || image(&program, "a").await.is_ok()).await;
}
