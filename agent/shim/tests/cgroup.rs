//! Runs a sandbox in a cgroup of v2. That needs no controller, so it works beside v1 too.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::fs::{self, File};
use std::os::fd::OwnedFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::process::Command;

use shim::deadline::Deadlines;
use shim::launch::{Launch, LaunchFiles};
use shim::sandbox::{Namespaces, Sandbox};
use shim::status::{self, Record};

#[test]
fn program_starts_in_its_cgroup_without_a_move_or_a_way_out() {
    let roots = ["/sys/fs/cgroup", "/sys/fs/cgroup/unified"].map(Path::new);
    let root = roots
        .into_iter()
        .find(|root| root.join("cgroup.controllers").exists());
    let cgroup = root
        .expect("cgroup v2 is mounted")
        .join(format!("goshim-{}", std::process::id()));
    fs::create_dir(&cgroup).unwrap();
    let output = run(&cgroup, &["cat", "/proc/self/io", "/proc/self/cgroup"]);
    let through = |file| format!("/proc/self/fd/{file}/../../../../../bin/echo");
    let escapes = String::from_iter((3..32).map(|file| run(&cgroup, &[&through(file), "out"])));
    fs::remove_dir(&cgroup).unwrap();
    assert_eq!(escapes, "");
    assert!(
        output.contains(&format!("0::/goshim-{}\n", std::process::id())),
        "{output}"
    );
    // A move is a write to `cgroup.procs`.
    assert!(output.contains("syscw: 0\n"), "{output}");
}

/// Returns the output of a program.
fn run(cgroup: &Path, argv: &[&str]) -> String {
    let dir = tempfile::tempdir().unwrap();
    let open = |name| {
        File::options()
            .create(true)
            .read(true)
            .append(true)
            .open(dir.path().join(name))
            .unwrap()
    };
    let (requests, stdin) = UnixStream::pair().unwrap();
    let mut server = Command::new(env!("CARGO_BIN_EXE_goshim"))
        .args([shim::MODE_SERVER, "/missing"])
        .stdin(OwnedFd::from(stdin))
        .spawn()
        .unwrap();
    let (connection, theirs) = UnixStream::pair().unwrap();
    shim::message::send(&requests, &(), &[theirs.into()]).unwrap();
    let status = open("status");
    status.lock().unwrap();
    status::create(&status, Deadlines::NONE, &Record::Starting).unwrap();
    let launch = Launch {
        argv: argv.iter().map(ToString::to_string).collect(),
        workdir: "/".into(),
        output_bytes: u64::MAX,
        sandbox: Some(Sandbox {
            namespaces: Namespaces::Host {
                hostname: "test".into(),
                host_network: false,
            },
            mounts: Vec::new(),
            cgroup_files: vec![cgroup.join("cgroup.procs")],
            uid: 65_534,
            gid: 65_534,
            groups: Vec::new(),
            rlimits: Vec::new(),
            seccomp_filters: Vec::new(),
            apparmor_profile: None,
            hostname: None,
        }),
        ..Launch::default()
    };
    let files = LaunchFiles {
        status: status.into(),
        listener: Some(
            UnixListener::bind(dir.path().join("socket"))
                .unwrap()
                .into(),
        ),
        lease: open("lease").into(),
        stdout: open("output").into(),
        stderr: open("output").into(),
        namespaces: None,
    };
    shim::message::send(&connection, &(shim::VERSION, launch), &files.into_vec()).unwrap();
    // The shim holds the lock until it exits.
    open("status").lock().unwrap();
    drop(requests);
    server.wait().unwrap();
    fs::read_to_string(dir.path().join("output")).unwrap()
}
