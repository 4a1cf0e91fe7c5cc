//! Ctrl-C detaches from a job; a second one cancels it. `--timeout` ends streams.

use std::io::{BufRead, BufReader, Read};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use serde_json::json;

use crate::fake_head::{FakeHead, Response};
use crate::support::{Home, job};

/// A head whose job 7 keeps running and has written one line.
fn head() -> FakeHead {
    FakeHead::new(|_, request| match request.route().as_str() {
        "POST /jobs" => Response::json(201, &json!({"id": 7, "name": "x", "replayed": false})),
        "POST /jobs/7/cancel" => {
            Response::json(200, &json!({"items": [{"id": 7, "result": "stopping"}]}))
        }
        "GET /jobs/7/logs" if request.path.contains("offset=0") => {
            let headers = vec![
                ("GoDocker-Log-Attempt", "7_0#1".to_owned()),
                ("GoDocker-Log-Offset", "0".to_owned()),
            ];
            Response::text(headers, "ready\n")
        }
        "GET /jobs/7/logs" => Response::Hang,
        _ => Response::json(200, &job(7, "running", &json!({}))),
    })
}

fn interrupt(child: &Child) {
    let pid = child.id().to_string();
    assert!(
        Command::new("kill")
            .args(["-INT", &pid])
            .status()
            .unwrap()
            .success()
    );
}

/// Starts `goctl` and waits for the first line of output.
fn start(home: &Home, args: &[&str]) -> Child {
    let mut child = home.command(args).spawn().unwrap();
    let mut line = String::new();
    BufReader::new(child.stdout.as_mut().unwrap())
        .read_line(&mut line)
        .unwrap();
    assert_eq!(line, "ready\n");
    child
}

#[test]
fn interrupting_logs_does_not_cancel_the_job() {
    let head = head();
    let home = Home::with_heads(&[&head.url()]);
    let child = start(&home, &["logs", "-f", "7"]);
    interrupt(&child);
    let output = child.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(130));
    let message = String::from_utf8(output.stderr).unwrap();
    assert!(
        message.contains("detached; job 7 keeps running"),
        "{message}"
    );
    assert!(message.contains("goctl logs -f 7"), "{message}");
    assert!(!head.calls().contains(&"POST /jobs/7/cancel".to_owned()));
}

#[test]
fn first_interrupt_of_run_detaches() {
    let head = head();
    let home = Home::with_heads(&[&head.url()]);
    let child = start(&home, &["run", "-q", "--", "sleep", "9"]);
    interrupt(&child);
    let output = child.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(130));
    assert!(!head.calls().contains(&"POST /jobs/7/cancel".to_owned()));
}

#[test]
fn second_interrupt_of_run_cancels_the_job() {
    assert!((0..3).any(|_| interrupt_twice()), "never cancelled");
}

/// Checks that the job is cancelled; `false` if the host was too slow to send both signals within
/// the two seconds.
fn interrupt_twice() -> bool {
    let head = head();
    let home = Home::with_heads(&[&head.url()]);
    let mut child = start(&home, &["run", "-q", "--", "sleep", "9"]);
    let started = Instant::now();
    interrupt(&child);
    let mut stderr = BufReader::new(child.stderr.take().unwrap());
    let mut prompt = String::new();
    while !prompt.contains("Ctrl-C again") {
        assert_ne!(stderr.read_line(&mut prompt).unwrap(), 0, "{prompt}");
    }
    interrupt(&child);
    let late = started.elapsed() >= Duration::from_secs(2);
    assert_eq!(child.wait().unwrap().code(), Some(130));
    let mut message = String::new();
    stderr.read_to_string(&mut message).unwrap();
    if late && message.contains("detached") {
        return false;
    }
    assert!(message.contains("job 7 is stopping"), "{message}");
    assert!(head.calls().contains(&"POST /jobs/7/cancel".to_owned()));
    true
}

#[test]
fn timeout_ends_streams_that_stall() {
    let head = FakeHead::new(|_, request| match request.route().as_str() {
        "POST /jobs" => Response::json(201, &json!({"id": 7, "name": "x", "replayed": false})),
        "GET /jobs/7/logs" | "GET /jobs/7/files/content" => Response::Stalled {
            headers: Vec::new(),
            body: b"ready\n".to_vec(),
        },
        _ => Response::json(200, &job(7, "running", &json!({}))),
    });
    let home = Home::with_heads(&[&head.url()]);
    for args in [
        &["run", "--", "sleep", "9"][..],
        &["logs", "-f", "7"],
        &["logs", "7"],
        &["files", "get", "7", "work/x", "-"],
    ] {
        let started = Instant::now();
        let output = home.run(&[&["--timeout", "500ms"][..], args].concat());
        output.assert_exit(8, &["--timeout exceeded"]);
        // Without data, a stream otherwise ends after 70 s.
        assert!(started.elapsed() < Duration::from_secs(65), "{args:?}");
    }
}
