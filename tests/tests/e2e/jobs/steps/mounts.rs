//! Mounts of the working directory, and links that try to lead them elsewhere.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use tempfile::TempDir;
use tests::live_cluster::LiveCluster;

use super::{ended, ensure_message, read, sh, step, submit};

fn mounts(pairs: &[(&str, &str)]) -> Value {
    let mount = |(path, target): &(&str, &str)| json!({"path": path, "target": target});
    pairs.iter().map(mount).collect()
}

/// Creates a writable volume at `/data/NAME` with the file `in`.
fn volume(live: &LiveCluster, name: &str) -> anyhow::Result<TempDir> {
    let dir = tempfile::tempdir()?;
    fs::set_permissions(&dir, Permissions::from_mode(0o777))?;
    fs::write(dir.path().join("in"), "input\n")?;
    let path = dir.path().display();
    let line = format!("admin volume set {name} --path {path} --mount /data/{name} --rw");
    live.cluster.goctl(&line.split(' ').collect::<Vec<_>>())?;
    Ok(dir)
}

pub(super) fn check_targets(live: &LiveCluster) -> anyhow::Result<()> {
    let volume = volume(live, "files")?;
    let targets = [
        ("tmp", "/tmp"),
        ("a/b", "/var/lib/cwl/stg1"),
        ("in", "/input.txt"),
    ];
    let job = json!({
        "mounts": mounts(&targets), "inputs": [{"source": "files/in"}],
        "init_steps": [
            {"argv": ["cat"], "stdin": "/input.txt", "workdir": "/tmp/new", "stdout": "copy"},
            step("cp /tmp/new/copy /var/lib/cwl/stg1"),
        ],
        // The outputs are copied although the program cannot start.
        "argv": ["no-such-program"],
        "outputs": [{"path": "a/b/copy", "destination": "files/out"}],
    });
    let id = submit(live, job)?;
    let attempt = ended(live, id, "start_failed")?;
    ensure!(attempt.exit_code == Some(127), "{attempt:#?}");
    ensure!(fs::read_to_string(volume.path().join("out"))? == "input\n");
    Ok(())
}

pub(super) fn check_deleted_file_counts(live: &LiveCluster) -> anyhow::Result<()> {
    // Unlike the mount, an open descriptor is unlikely to be seen during such a short write.
    let script = "rm f; sleep 1; head -c 2000000 /dev/zero >/f; sleep 60";
    let job = json!({
        "mounts": mounts(&[("f", "/f")]), "inputs": [{"content": "x", "path": "f"}],
        "disk_limit_bytes": 1 << 20, "argv": sh(script),
    });
    ended(live, submit(live, job)?, "disk_limit_exceeded").map(drop)
}

pub(super) fn check_links(live: &LiveCluster) -> anyhow::Result<()> {
    let _volume = volume(live, "shared")?;
    let host = tempfile::tempdir()?;
    fs::set_permissions(&host, Permissions::from_mode(0o777))?;
    let outside = host.path().display();
    let attack = |script: String| {
        let job = json!({
            "mounts": mounts(&[("a/b", "/tmp/x")]), "init_steps": [step(&script)],
            "argv": sh("echo ran; touch /tmp/x/escaped"),
        });
        submit(live, job)
    };
    let last = attack(format!("mv a/b a/c && ln -s {outside} a/b"))?;
    let parent = attack(format!("mv a c && ln -s {outside} a"))?;
    let fifo = attack("mv a/b a/c && mkfifo a/b".into())?;
    for (id, reason) in [(last, "link"), (parent, "link"), (fifo, "pipe")] {
        let attempt = ended(live, id, "start_failed")?;
        ensure_message(&attempt, "mount at /tmp/x")?;
        ensure_message(&attempt, reason)?;
        ensure!(attempt.steps.len() == 1 && read(live, id, "stdout.log")?.is_empty());
    }
    ensure!(fs::read_dir(&host)?.count() == 0);

    // In the image, `/bin/sh` is a link and `/bin/busybox` a file.
    let long_name = format!("/{}", "x".repeat(256));
    for (target, reason) in [
        ("/bin/sh/x", "link"),
        ("/bin/busybox", "directory"),
        ("/bin/busybox/x", "not a directory in the image"),
        (long_name.as_str(), "255 bytes"),
    ] {
        let job = json!({"mounts": mounts(&[("a", target)]), "argv": ["true"]});
        ensure_message(&ended(live, submit(live, job)?, "start_failed")?, reason)?;
    }
    for target in ["/data", "/data/shared/x"] {
        let volumes = json!([{"name": "shared", "read_only": true}]);
        let job = json!({"mounts": mounts(&[("a", target)]), "volumes": volumes, "argv": ["true"]});
        let error = submit(live, job).err().context("accepted")?;
        ensure!(format!("{error:#}").contains("overlaps"), "{error:#}");
    }
    Ok(())
}
