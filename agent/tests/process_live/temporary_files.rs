//! Tests of temporary and deleted files in the process runtime, and of their disk limit.

use std::fs;
use std::path::Path;

use model::{Bytes, ClusterId};
use runtime::Runtime;
use runtime::attempt_meta::AttemptMeta;
use worker::{AttemptDirs, DiskLimitExcess, wait_disk_limit};

use crate::fixture::{Fixture, script, wait_for_text};

#[tokio::test]
async fn temporary_files_are_private_and_removed_with_the_attempt() {
    let fixture = Fixture::new();
    let name = format!("godocker-test-{}", std::process::id());
    let host_file = Path::new("/tmp").join(&name);
    fs::write(&host_file, "the machine's").unwrap();
    let text = format!(
        "cat /tmp/{name}; ls -A /dev/shm\n\
         for dir in /tmp /var/tmp /dev/shm; do echo mine > $dir/{name}; done\n\
         cd /tmp && for i in $(seq 300); do mkdir d && cd d; done\n\
         echo up; sleep 1000"
    );
    let attempt_dir = fixture.start(&script(130, &text)).await;
    wait_for_text(&attempt_dir.stdout(), "up").await;
    let out = fs::read_to_string(attempt_dir.stdout()).unwrap();
    assert_eq!(out, "up\n");
    assert_eq!(fs::read_to_string(&host_file).unwrap(), "the machine's");
    for dir in ["/var/tmp", "/dev/shm"] {
        assert!(!Path::new(dir).join(&name).exists(), "{dir}");
    }
    fs::remove_file(&host_file).unwrap();
    fixture.remove_and_verify(&attempt_dir).await;
    let remaining: Vec<_> = fs::read_dir(fixture.config.shims.join("attempts"))
        .unwrap()
        .collect();
    assert!(remaining.is_empty(), "{remaining:?}");
}

/// The data directory is below `/tmp`, so each job has its own directory mounted below its `/tmp`.
#[tokio::test]
async fn temporary_and_deleted_files_count_towards_the_disk_limit() {
    let fixture = Fixture::new();
    let storage = AttemptDirs::new(fixture.dir.path().join("attempts"), ClusterId([0x7e; 16]));
    let large = "head -c 3000000 /dev/zero";
    let texts = [
        format!("{large} > /tmp/large"),
        format!("exec 3> deleted; rm deleted; {large} >&3"),
    ];
    for (job, text) in (131..).zip(texts) {
        let assignment = script(job, &format!("{text}; echo up; sleep 1000"));
        let attempt_dir = fixture.start(&assignment).await;
        let meta = AttemptMeta::of(&assignment, fixture.config.default_ids);
        storage.write_meta(attempt_dir.attempt, &meta).unwrap();
        wait_for_text(&attempt_dir.stdout(), "up").await;
        let limit = Some(Bytes::mebi(2));
        let excess = wait_disk_limit(
            &storage,
            &fixture.runtime,
            &attempt_dir,
            Vec::new(),
            limit,
            Default::default(),
        )
        .await;
        assert_eq!(excess, DiskLimitExcess::Size, "{text}");
        fixture.remove_and_verify(&attempt_dir).await;
    }
}

#[tokio::test]
async fn attempt_that_was_left_frozen_can_be_removed() {
    let fixture = Fixture::new();
    let attempt_dir = fixture.start(&script(133, "echo up; sleep 1000")).await;
    wait_for_text(&attempt_dir.stdout(), "up").await;
    let cgroup = fixture.runtime.cgroup(&attempt_dir).unwrap();
    assert!(!cgroup.pids().is_empty());
    // An agent that crashes does not thaw it.
    std::mem::forget(cgroup.freeze().unwrap());
    fixture.remove_and_verify(&attempt_dir).await;
}
