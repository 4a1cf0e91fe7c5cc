//! Tests that jobs inherit no files, signals, limits or keyrings from the agent or from each other.

use std::fs::File;
use std::process::Command;

use model::users::UnixIds;
use nix::sys::resource::{Resource, getrlimit};

use crate::fixture::{Fixture, script, wait_for_text};

/// The agent may have been started with open files, ignored signals (`nohup`) or other limits.
#[tokio::test]
async fn jobs_inherit_nothing_from_agent() {
    const WRAPPED: &str = "GODOCKER_TEST_WRAPPED";
    if std::env::var_os(WRAPPED).is_none() {
        // This process is the agent, so the test runs itself again with those properties.
        let wrapper = "trap '' HUP INT USR1 CHLD; umask 0; exec 9</etc/shadow; exec \"$@\"";
        let mut again = Command::new("sh");
        again.args(["-c", wrapper, "sh"]).env(WRAPPED, "1");
        again.arg(std::env::current_exe().unwrap());
        again.args(["--exact", "inheritance::jobs_inherit_nothing_from_agent"]);
        let output = again.output().unwrap();
        let report = String::from_utf8_lossy(&output.stdout);
        assert!(report.contains("ok. 1 passed"), "{output:?}");
        return;
    }
    let fixture = Fixture::new();
    let text = "echo /proc/self/fd/*; grep SigIgn /proc/self/status; ulimit -n; umask; \
                cat <&9; exit 6";
    let (exit, out, err) = fixture.run(&script(105, text)).await;
    assert_eq!(exit.code, Some(6), "{out} {err}");
    let lines: Vec<&str> = out.lines().collect();
    // The shell has its script open, as descriptor 10 or so, but closes it in executed programs.
    assert!(
        !lines[0].split(' ').any(|file| file.ends_with("/9")),
        "{out}"
    );
    let ignored_signals = lines[1].strip_prefix("SigIgn:\t").unwrap();
    let ignored_signals = u64::from_str_radix(ignored_signals, 16).unwrap();
    // Two real-time signals belong to the C library, which does not let programs change them.
    assert_eq!(ignored_signals & !(0b11 << 31), 0, "{out}");
    let (_, hard_limit) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    assert_eq!(
        lines[2..],
        [hard_limit.min(65_536).to_string().as_str(), "0022"]
    );
}

#[tokio::test]
async fn each_job_has_its_own_session_keyring() {
    let fixture = Fixture::new();
    let text = "grep ' _ses' /proc/keys | cut -d' ' -f1";
    let first = fixture.run(&script(106, text)).await.1;
    let second = fixture.run(&script(107, text)).await.1;
    assert_eq!((first.lines().count(), second.lines().count()), (1, 1));
    assert_ne!(first, second);
}

/// A network namespace is reused only if it is as new, and only for the same user.
#[tokio::test]
async fn jobs_inherit_no_network_state() {
    let fixture = Fixture::new();
    let mut job = 110;
    let mut run = async |uid: u32, action: &str| {
        job += 1;
        let text =
            format!("#!/bin/bash\ngrep lo: /proc/net/dev; readlink /proc/self/ns/net\n{action}");
        let mut assignment = script(job, &text);
        assignment.ids = Some(UnixIds {
            uid,
            gid: uid,
            groups: Vec::new(),
        });
        let attempt_dir = fixture.start(&assignment).await;
        wait_for_text(&attempt_dir.stdout(), "net:").await;
        // An open namespace keeps its number.
        let shim = fixture.shims(&attempt_dir)[0];
        let namespace = File::open(format!("/proc/{shim}/ns/net")).unwrap();
        std::fs::write(attempt_dir.work().join("go"), "").unwrap();
        fixture.wait_exit(&attempt_dir).await;
        let output = std::fs::read_to_string(attempt_dir.stdout()).unwrap();
        fixture.remove_and_verify(&attempt_dir).await;
        (output, namespace)
    };
    let wait = "until [ -e go ]; do sleep 0.01; done";
    let first = run(7_001, wait).await;
    let second = run(7_001, &format!("{wait}; echo >/dev/udp/127.0.0.1/9")).await;
    assert_eq!(second.0, first.0, "an unused namespace is reused");
    let third = run(7_001, wait).await;
    assert_eq!(third.0.lines().next(), first.0.lines().next());
    assert_ne!(third.0, second.0, "it has carried a packet");
    assert_ne!(run(7_002, wait).await.0, third.0, "of another user");
}
