//! Bugs that only show between heads.

use std::collections::BTreeMap;
use std::sync::{Mutex, mpsc};

use model::store::ReplicatedStore;
use model::{JobId, LogIndex, NodeId};

use crate::error::RaftError;
use crate::failpoints::{Failpoint, Failpoints};
use crate::tests::heads::{Heads, TEST_TIMEOUT, with_timeout};
use crate::tests::stores::{submit, user, users};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wiped_head_is_rejected() {
    let mut heads = Heads::new().start_all(3).await;
    let leader = heads.leader().await;
    let wiped = heads.other_than(leader);
    heads.propose(leader, user("user-1")).await.unwrap();
    heads.wait_converged().await;
    heads.kill(wiped).await;
    std::fs::remove_dir_all(heads.dir(wiped)).unwrap();
    heads.start(wiped).await.unwrap();

    // The wiped head is rejected and stops; it has received no entries.
    let node = NodeId(wiped);
    assert_eq!(
        with_timeout(heads.handle(wiped).failed()).await,
        RaftError::IdentityConflict { node }
    );
    assert_eq!(heads.handle(wiped).applied(), LogIndex(0));
    heads.propose(leader, user("user-2")).await.unwrap();
    assert_eq!(heads.handle(wiped).status().last_log, LogIndex(0));

    // Its vote does not count either: with another head stopped there is no quorum.
    let other = heads
        .nodes()
        .into_iter()
        .find(|node| ![leader, wiped].contains(node))
        .unwrap();
    heads.kill(other).await;
    heads
        .wait_until("the last head to step down", |heads| {
            !heads.handle(leader).is_leading()
        })
        .await;
    let barrier = heads.handle(leader).barrier();
    assert!(with_timeout(barrier).await.is_err());
    heads.start(other).await.unwrap();
    heads.leader_of(&[leader, other]).await;
    heads.wait_converged_of(&[leader, other]).await;
    assert_eq!(users(&heads.handle(other).read()), [1, 2]);
}

/// The snapshot exceeds the frame size, and the leader purges the entries after it before it
/// is installed. The new head receives the next snapshot and continues from there.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_snapshot_is_installed_while_the_leader_purges() {
    const LARGE: u64 = 40;
    let config_change =
        |config: &mut crate::Config| (config.snapshot_threshold, config.trailing_logs) = (50, 20);
    let (received, release, failpoints) = block_installation();
    let heads = Heads::new()
        .with_config(config_change)
        .with_failpoints(2, failpoints);
    let mut heads = heads.start_all(1).await;
    for job in 1..=LARGE {
        let command = submit(&format!("large-{job}"), 900_000);
        heads.propose(1, command).await.unwrap();
    }
    let last = heads.handle(1).applied().0;
    heads.handle(1).snapshot_now().await.unwrap();
    heads
        .wait_until("a snapshot with all jobs", |heads| {
            snapshot_index(heads) >= last
        })
        .await;
    let (_, snapshot) = heads
        .handle(1)
        .state_machine()
        .snapshots()
        .newest()
        .unwrap();
    let files = std::fs::read_dir(snapshot.path()).unwrap();
    let bytes: u64 = files
        .map(|file| file.unwrap().metadata().unwrap().len())
        .sum();
    assert!(bytes > transport::limits::RAFT_FRAME_MAX as u64, "{bytes}");
    for job in 0..60 {
        heads
            .propose(1, submit(&format!("small-{job}"), 100))
            .await
            .unwrap();
    }
    heads.wait_until("a purge", |heads| purged(heads) > 0).await;

    heads.start(2).await.unwrap();
    let learner = heads
        .handle(1)
        .reconcile_members(heads.all([1]), heads.all([2]));
    with_timeout(learner).await.unwrap();
    tokio::task::block_in_place(|| received.recv().unwrap());
    let sent = snapshot_index(&heads);
    for job in 60..200 {
        if job == 130 {
            // Snapshots that are merely due wait for the transfer.
            heads.handle(1).snapshot_now().await.unwrap();
        }
        heads
            .propose(1, submit(&format!("small-{job}"), 100))
            .await
            .unwrap();
    }
    heads
        .wait_until("a purge beyond the snapshot", |heads| purged(heads) > sent)
        .await;
    drop(release);
    let voter = heads
        .handle(1)
        .reconcile_members(heads.all([1, 2]), BTreeMap::new());
    with_timeout(voter).await.unwrap();
    heads.wait_converged().await;
    let state = heads.handle(2).read();
    assert_eq!(state.active_jobs() as u64, 200 + LARGE);
    for job in 1..=LARGE {
        assert_eq!(
            state.job(JobId(job)).unwrap().spec.name,
            format!("large-{job}")
        );
    }
}

/// The last entry in the leader's newest snapshot.
fn snapshot_index(heads: &Heads) -> u64 {
    heads.handle(1).status().snapshot.unwrap_or_default().0
}

fn purged(heads: &Heads) -> u64 {
    heads.handle(1).log().purged().map_or(0, |last| last.index)
}

/// Failpoints that report each received snapshot and block its installation until released.
fn block_installation() -> (mpsc::Receiver<()>, mpsc::Sender<()>, Failpoints) {
    let (received_tx, received) = mpsc::channel();
    let (release, release_rx) = mpsc::channel::<()>();
    let (received_tx, release_rx) = (Mutex::new(received_tx), Mutex::new(release_rx));
    let failpoints = Failpoints::new(move |point| {
        if point == Failpoint::SnapshotReceived {
            // Errors mean that the test has dropped its end.
            let _ = received_tx.lock().unwrap().send(());
            let _ = release_rx.lock().unwrap().recv_timeout(TEST_TIMEOUT);
        }
        Ok(())
    });
    (received, release, failpoints)
}

/// A change of leader does not change the state.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn change_of_leader_keeps_the_state() {
    let heads = Heads::new().start_all(3).await;
    for number in 1..=5 {
        heads
            .propose(1, submit(&format!("job-{number}"), 100))
            .await
            .unwrap();
    }
    heads.wait_converged().await;
    let (_, before) = heads.handle(1).state_hash();
    for to in [2, 3, 1] {
        heads.elect(to).await;
        heads.wait_converged().await;
        for node in heads.nodes() {
            assert_eq!(heads.handle(node).state_hash().1, before);
        }
    }
}
