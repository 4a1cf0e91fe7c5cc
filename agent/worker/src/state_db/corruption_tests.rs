//! Tests with damaged copies of a state database: it is rejected, or contains everything that was
//! acknowledged.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;

use agent_core::progress::{AttemptProgress, PersistedAttempt};
use model::jobs::assignment::Assignment;
use model::jobs::spec::JobSpec;
use model::{FencingToken, JobId};

use super::{RestoredState, StateDb, StateDbError};

const ATTEMPTS: u64 = 40;

fn assignment(job: u64) -> Assignment {
    Assignment {
        attempt: JobId(job).task().attempt(1),
        fencing_token: FencingToken(job),
        owner: "alice".into(),
        ids: None,
        spec: Arc::new(JobSpec {
            name: format!("job {job}").repeat(20),
            ..JobSpec::default()
        }),
        hidden_paths: Vec::new(),
        visible_paths: Vec::new(),
        mounts: Vec::new(),
        staging: None,
        gpus: Vec::new(),
        node: "n1".into(),
        stop_on_lease_expiry: false,
        array: None,
    }
}

fn accepted() -> PersistedAttempt {
    PersistedAttempt {
        progress: AttemptProgress::Accepted,
        stop: None,
    }
}

/// Creates a state database with [`ATTEMPTS`] attempts.
async fn populated(path: &Path) -> StateDb {
    let (state_db, _) = StateDb::open(path).unwrap();
    for job in 1..=ATTEMPTS {
        state_db
            .put_assignments(vec![assignment(job)])
            .await
            .unwrap();
        state_db.put_term(job).await.unwrap();
    }
    state_db
}

/// Copies the files as a crash leaves them. Both are in the page cache, so both survive.
fn copy_files(from: &Path, to: &Path) {
    for extension in ["redb", "commits"] {
        std::fs::copy(from.with_extension(extension), to.with_extension(extension)).unwrap();
    }
}

fn is_complete(found: &RestoredState) -> bool {
    let mut attempts = found.attempts.clone();
    attempts.sort_by_key(|(assignment, _)| assignment.attempt);
    let expected = (1..=ATTEMPTS).map(|job| (assignment(job), accepted()));
    found.term == ATTEMPTS && attempts == expected.collect::<Vec<_>>()
}

#[tokio::test]
async fn flipped_bit_is_rejected_or_harmless() {
    let dir = tempfile::tempdir().unwrap();
    let (path, crashed) = (dir.path().join("a.redb"), dir.path().join("b.redb"));
    let state_db = populated(&path).await;
    copy_files(&path, &crashed);
    let intact = std::fs::read(&crashed).unwrap();
    let mut rejected = 0;
    for byte in (0..intact.len()).step_by(intact.len() / 400) {
        let mut damaged = intact.clone();
        damaged[byte] ^= 0x10;
        std::fs::write(&crashed, damaged).unwrap();
        let opened = catch_unwind(AssertUnwindSafe(|| StateDb::open(&crashed)));
        match opened {
            Ok(Ok((_, found))) => assert!(is_complete(&found), "byte {byte} of {}", intact.len()),
            Ok(Err(error)) => {
                rejected += 1;
                let message = error.to_string();
                assert!(
                    message.contains("b.redb") && message.contains("join it again"),
                    "{message}"
                );
            }
            Err(_) => panic!("byte {byte} of {} panics", intact.len()),
        }
        // The writer thread may still lock the old file, and writes to it when it closes it.
        std::fs::remove_file(&crashed).unwrap();
        copy_files(&path, &crashed);
    }
    assert!(rejected > 20, "{rejected}");
    drop(state_db);
}

/// redb silently falls back to the previous commit, although the last one was acknowledged.
#[tokio::test]
async fn rolled_back_state_db_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let (path, crashed) = (dir.path().join("a.redb"), dir.path().join("b.redb"));
    let state_db = populated(&path).await;
    copy_files(&path, &crashed);
    state_db.put_term(ATTEMPTS + 1).await.unwrap();
    let newer_counter = path.with_extension("commits");
    std::fs::copy(&newer_counter, crashed.with_extension("commits")).unwrap();
    match StateDb::open(&crashed).err() {
        Some(StateDbError::RolledBack { found, acked, .. }) => assert_eq!(found + 1, acked),
        other => panic!("{other:?}"),
    }
    // After a power failure the counter may be too low or empty.
    std::fs::write(crashed.with_extension("commits"), [0; 5]).unwrap();
    assert!(is_complete(&StateDb::open(&crashed).unwrap().1));
}
