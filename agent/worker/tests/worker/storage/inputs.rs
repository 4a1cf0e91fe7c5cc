//! Tests of whose fault it is if an input cannot be fetched.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;

use model::files::staging::{Input, Staging, StagingAccess, VolumeAccess};
use model::jobs::attempt::Outcome;

use super::{Fixture, assignment, wait_exit};

/// The outcome and the message of an attempt with one input of the volume at `dir`.
async fn fetch(dir: &Path, file: &str, min_free: u64) -> (Outcome, String) {
    let fixture = Fixture::new();
    let runner = fixture.runner(fixture.local().with_min_free(min_free));
    let mut job = assignment(1, "exit 0");
    let (source, path) = (format!("data/{file}"), String::new());
    let staging = Staging::new(
        vec![Input {
            source,
            path,
            ..Input::default()
        }],
        Vec::new(),
        Vec::new(),
    );
    Arc::make_mut(&mut job.spec).staging = Some(staging.into());
    let volume = VolumeAccess {
        host_path: dir.to_str().unwrap().into(),
        writable: false,
    };
    let access = StagingAccess {
        volumes: [("data".into(), volume)].into(),
        ..StagingAccess::default()
    };
    job.staging = Some(access.into());
    runner.assign(vec![job.clone()], || true).await.unwrap();
    let exit = wait_exit(&runner, job.attempt).await;
    (exit.outcome, exit.message)
}

#[tokio::test]
async fn fault_of_the_node_is_not_a_failed_input() {
    let volume = tempfile::tempdir().unwrap();
    let dir = volume.path();
    fs::set_permissions(dir, Permissions::from_mode(0o755)).unwrap();
    fs::write(dir.join("a"), "text").unwrap();
    let missing = dir.join("missing");
    for (dir, file, min_free, expected, text) in [
        (dir, "a", 0, Outcome::Succeeded, ""),
        (dir, "b", 0, Outcome::InputFailed, "no such file"),
        (dir, "a", u64::MAX, Outcome::NotStarted, "disk space"),
        (&missing, "a", 0, Outcome::InputFailed, "does not exist"),
    ] {
        let (outcome, message) = fetch(dir, file, min_free).await;
        assert_eq!(outcome, expected, "{message}");
        assert!(message.contains(text), "{message}");
    }
}
