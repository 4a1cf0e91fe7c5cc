//! Ctrl-C detaches from a job; a second one cancels it. `--timeout` ends streams.

use std::io::{BufRead, BufReader, Read};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::cluster::{Cluster, task};
use crate::home::assert_contains;
use crate::proxy::Fault;

/// Submits job 1, or attaches to it if it exists.
const RUN: &str = "run -q --idempotency-key k -- sleep 9";

/// A cluster whose job 1 keeps running and has written one line.
fn running() -> Cluster {
    let cluster = Cluster::new();
    cluster.ok(&RUN.replace("run", "submit"));
    cluster.start(task(1, 0));
    cluster.set_logs("ready\n", "");
    cluster
}

#[test]
fn first_interrupt_detaches() {
    for line in ["logs -f 1", RUN] {
        let cluster = running();
        let output = cluster.intercept(line, |route, earlier| {
            Fault::Interrupt.only_if(route == "GET /jobs/1/wait" && earlier == 0)
        });
        output.assert_exit(130, &["detached; job 1 keeps running", "goctl logs -f 1"]);
        assert_eq!(cluster.state_of(1), "running");
    }
}

#[test]
fn second_interrupt_of_run_cancels_the_job() {
    assert!((0..3).any(|_| interrupt_twice()), "never cancelled");
}

/// Checks that the job is cancelled; `false` if the host was too slow to send both signals within
/// the two seconds.
fn interrupt_twice() -> bool {
    let cluster = running();
    cluster.use_heads(&[&cluster.direct_url]);
    let mut child = cluster.command(RUN).spawn().unwrap();
    let stdout = child.stdout.as_mut().unwrap();
    stdout.read_exact(&mut [0; "ready\n".len()]).unwrap();
    let started = Instant::now();
    kill_process(Pid::from_child(&child), Signal::INT).unwrap();
    let mut stderr = BufReader::new(child.stderr.take().unwrap());
    let mut prompt = String::new();
    while !prompt.contains("Ctrl-C again") {
        assert_ne!(stderr.read_line(&mut prompt).unwrap(), 0, "{prompt}");
    }
    kill_process(Pid::from_child(&child), Signal::INT).unwrap();
    let late = started.elapsed() >= Duration::from_secs(2);
    assert_eq!(child.wait().unwrap().code(), Some(130));
    let message = std::io::read_to_string(stderr).unwrap();
    if late && message.contains("detached") {
        return false;
    }
    assert_contains(&message, "job 1 is stopping");
    assert_eq!(cluster.state_of(1), "stopping");
    true
}

/// Without data, a stream otherwise ends after 70 s, which is longer than a command may run.
#[test]
fn timeout_ends_streams_that_stall() {
    let cluster = running();
    cluster.write("x", "ready\n");
    cluster.ok("files put 1 x");
    for line in [RUN, "logs -f 1", "logs 1", "files get 1 work/x -"] {
        let output = cluster.intercept(&format!("--timeout 500ms {line}"), |route, _| {
            Fault::Stall.only_if(route.ends_with("/logs") || route.ends_with("/content"))
        });
        output.assert_exit(8, &["--timeout exceeded"]);
    }
}
