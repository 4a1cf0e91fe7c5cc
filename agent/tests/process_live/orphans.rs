//! Test of attempts that are still running after their node lost its data directory.

use std::fs;

use runtime::Runtime;

use crate::fixture::{Fixture, TEST_TIMEOUT, script};

#[tokio::test]
async fn orphaned_shims_are_killed_with_their_jobs() {
    let fixture = Fixture::new();
    let attempt_dir = fixture.start(&script(150, "sleep 600")).await;
    let none: [String; 0] = [];
    assert_eq!(fixture.runtime.remove_stale().await.unwrap(), none);
    let cgroups = fixture.cgroups(&attempt_dir);

    fs::remove_dir_all(&fixture.config.shims).unwrap();
    let rejoined_runtime = fixture.restarted();
    assert!(!rejoined_runtime.remove_stale().await.unwrap().is_empty());
    let killed = async {
        // A cgroup can be removed only when it contains no processes.
        while !cgroups
            .iter()
            .all(|group| fs::remove_dir(group).is_ok() || !group.exists())
        {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, killed).await.unwrap();
    fixture.wait_shims_exited(&attempt_dir).await;
}
