//! Tests that jobs inherit no files, signals, limits or keyrings from the agent or from each other.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;

use nix::sys::resource::{Resource, getrlimit};

use crate::fixture::{Fixture, script};

/// The agent may have been started with open files, ignored signals (`nohup`) or other limits.
#[tokio::test]
async fn jobs_inherit_nothing_from_agent() {
    let mut fixture = Fixture::new();
    let secret = fixture.dir.path().join("secret");
    std::fs::write(&secret, "of the agent").unwrap();
    let wrapper = fixture.dir.path().join("wrapper");
    let text = format!(
        "#!/bin/sh\ntrap '' HUP INT USR1 CHLD\numask 0\n\
         exec 9<{}\nexec {} \"$@\"\n",
        secret.display(),
        fixture.config.program.display()
    );
    std::fs::write(&wrapper, text).unwrap();
    std::fs::set_permissions(&wrapper, Permissions::from_mode(0o755)).unwrap();
    fixture.config.program = wrapper;
    fixture.runtime = fixture.restarted();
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
