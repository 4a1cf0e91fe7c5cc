//! Tests of what an attempt finds in the place of its directory.

use std::fs;

use model::FencingToken;
use model::jobs::attempt::Outcome;

use super::{Fixture, NO_RETENTION, assignment, attempt, create_dir, names, wait_exit};

#[tokio::test]
async fn files_of_a_lost_run_are_set_aside_and_expire() {
    for is_shared in [false, true] {
        let fixture = Fixture::marked();
        let storage = if is_shared {
            fixture.shared()
        } else {
            fixture.local()
        };
        let lost_run = |number: u32| {
            let lost = attempt(7).task.attempt(number * 1_000_000 + 1);
            storage.attempt_dir(lost, FencingToken(0))
        };
        // Each runner stands for a restore.
        for number in 1..=2 {
            let dir = create_dir(&storage, 7).unwrap();
            fs::write(dir.join("stdout.log"), "").unwrap();
            fs::write(dir.join("work/table"), format!("run {number}")).unwrap();
            let node = Fixture::new();
            let runner = node.runner(storage.clone());
            runner
                .assign(vec![assignment(7, "exit 0")], || true)
                .await
                .unwrap();
            assert_eq!(
                wait_exit(&runner, attempt(7)).await.outcome,
                Outcome::Succeeded
            );
            runner.detach().await;
            assert!(names(&dir.join("work")).is_empty());
        }
        for number in 1..=2 {
            let table = fs::read_to_string(lost_run(number).work().join("table"));
            assert_eq!(table.unwrap(), format!("run {number}"));
        }
        let dir = lost_run(1).dir;
        fs::File::open(&dir)
            .unwrap()
            .set_modified(std::time::UNIX_EPOCH)
            .unwrap();
        storage.gc(NO_RETENTION, |_| false).unwrap();
        assert!(!dir.exists());
    }
}

#[tokio::test]
async fn inputs_of_an_earlier_try_are_removed_with_their_lists() {
    let fixture = Fixture::new();
    let dir = create_dir(&fixture.local(), 7).unwrap();
    fs::write(dir.join("work/input"), "half").unwrap();
    fs::write(dir.with_extension("given"), "").unwrap();
    let runner = fixture.runner(fixture.local());
    runner
        .assign(vec![assignment(7, "exit 0")], || true)
        .await
        .unwrap();
    wait_exit(&runner, attempt(7)).await;
    assert!(names(&dir.join("work")).is_empty());
    assert_eq!(names(dir.parent().unwrap()), ["7-0-1", "7-0-1.meta"]);
}
