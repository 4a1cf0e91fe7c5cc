//! Acknowledged writes are durable and in order, and a failure is permanent.

use std::io;
use std::sync::Mutex;
use std::sync::mpsc;

use futures_util::FutureExt;
use openraft::RaftLogReader;
use openraft::storage::RaftLogStorage;
use tokio::sync::oneshot::error::TryRecvError;

use crate::error::RaftError;
use crate::failpoints::{Failpoint, Failpoints};
use crate::log_store::LogStore;
use crate::tests::heads::TEST_TIMEOUT;
use crate::tests::stores::{
    FaultSwitch, append, close, crash_image, entries, failures, indexes, open_log, open_log_with,
    options, queue_append, vote,
};

/// Blocks each write of the log until released.
struct Gate {
    reached: mpsc::Receiver<()>,
    release: mpsc::Sender<()>,
}

impl Gate {
    fn new() -> (Gate, Failpoints) {
        let (reached_tx, reached) = mpsc::channel();
        let (release, released) = mpsc::channel::<()>();
        let (reached_tx, released) = (Mutex::new(reached_tx), Mutex::new(released));
        let failpoints = Failpoints::new(move |point| {
            if point == Failpoint::LogWrite {
                // Errors mean that the test has finished.
                let _ = reached_tx.lock().unwrap().send(());
                let _ = released.lock().unwrap().recv_timeout(TEST_TIMEOUT);
            }
            Ok(())
        });
        (Gate { reached, release }, failpoints)
    }

    fn open(&self) {
        self.release.send(()).unwrap();
    }
}

#[tokio::test]
async fn vote_is_durable_before_it_is_granted() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = open_log(dir.path()).unwrap();
    for term in 1..=3 {
        log.save_vote(&vote(term)).await.unwrap();
        let crashed = crash_image(dir.path());
        let mut after = open_log(crashed.path()).unwrap();
        assert_eq!(after.read_vote().await.unwrap(), Some(vote(term)));
    }
}

/// A vote whose write failed is not granted later either.
#[tokio::test]
async fn failed_vote_write_grants_no_vote() {
    let dir = tempfile::tempdir().unwrap();
    let (switch, failpoints) = FaultSwitch::new();
    let mut log = open_log_with(dir.path(), &failpoints);
    log.save_vote(&vote(1)).await.unwrap();
    switch.fail_at(Failpoint::LogWrite, io::ErrorKind::StorageFull);
    assert!(log.save_vote(&vote(2)).await.is_err());
    assert_eq!(log.read_vote().await.unwrap(), Some(vote(1)));
    let mut after = open_log(crash_image(dir.path()).path()).unwrap();
    assert_eq!(after.read_vote().await.unwrap(), Some(vote(1)));
}

#[tokio::test]
async fn append_is_durable_before_it_is_acknowledged() {
    let dir = tempfile::tempdir().unwrap();
    let (gate, failpoints) = Gate::new();
    let log = open_log_with(dir.path(), &failpoints);
    let mut durable = queue_append(&log, entries(1, 0, 9)).await.unwrap();
    gate.reached.recv().unwrap();
    // The entries can be read already but are neither durable nor acknowledged.
    assert_eq!(indexes(&log).await, (0..=9).collect::<Vec<_>>());
    let early = durable.try_recv();
    let crashed = crash_image(dir.path());
    let on_disk = indexes(&open_log(crashed.path()).unwrap()).await;
    // Release the writer before the assertions, or a failing test would hang.
    gate.open();
    assert!(matches!(early, Err(TryRecvError::Empty)), "{early:?}");
    assert!(on_disk.is_empty(), "{on_disk:?}");

    durable.await.unwrap().unwrap();
    let crashed = crash_image(dir.path());
    let after = open_log(crashed.path()).unwrap();
    assert_eq!(indexes(&after).await, (0..=9).collect::<Vec<_>>());
}

/// Operations queued during a write go into the next batch; the disk always contains a prefix
/// of them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn votes_and_entries_are_written_in_order() {
    let dir = tempfile::tempdir().unwrap();
    let (gate, failpoints) = Gate::new();
    let log = open_log_with(dir.path(), &failpoints);
    let (mut first, mut second) = (log.clone(), log.clone());
    let (first_vote, second_vote) = (vote(1), vote(2));
    let mut first_vote_saved = Box::pin(first.save_vote(&first_vote));
    assert!(first_vote_saved.as_mut().now_or_never().is_none());
    gate.reached.recv().unwrap();
    // The first vote is about to be written; the following operations are queued.
    let first_append = queue_append(&log, entries(1, 0, 4)).await.unwrap();
    let mut second_vote_saved = Box::pin(second.save_vote(&second_vote));
    assert!(second_vote_saved.as_mut().now_or_never().is_none());
    let second_append = queue_append(&log, entries(2, 5, 6)).await.unwrap();
    let before_first = crash_image(dir.path());
    gate.open();
    gate.reached.recv().unwrap();
    let after_first = crash_image(dir.path());
    gate.open();
    first_vote_saved.await.unwrap();
    second_vote_saved.await.unwrap();
    first_append.await.unwrap().unwrap();
    second_append.await.unwrap().unwrap();
    assert_eq!(content(before_first.path()).await, (None, Vec::new()));
    assert_eq!(content(after_first.path()).await, (Some(1), Vec::new()));
    let all = content(crash_image(dir.path()).path()).await;
    assert_eq!(all, (Some(2), (0..=6).collect()));
}

/// The term of the vote and the indexes of the entries.
async fn content(dir: &std::path::Path) -> (Option<u64>, Vec<u64>) {
    let mut log = open_log(dir).unwrap();
    let vote = log.read_vote().await.unwrap();
    (vote.map(|vote| vote.leader_id.term), indexes(&log).await)
}

/// After a failed fsync neither queued nor later operations are acknowledged, even if the disk
/// works again, and the failure is reported.
#[tokio::test]
async fn failed_sync_stops_all_acknowledgements() {
    let dir = tempfile::tempdir().unwrap();
    let (switch, failpoints) = FaultSwitch::new();
    let failed = failures();
    let mut log = LogStore::open(dir.path(), options(&failpoints, &failed)).unwrap();
    append(&log, entries(1, 0, 4)).await.unwrap();
    assert_eq!(*failed.borrow(), None);

    switch.fail_at(Failpoint::LogSynced, io::ErrorKind::Other);
    assert!(append(&log, entries(1, 5, 6)).await.is_err());
    assert!(matches!(*failed.borrow(), Some(RaftError::Storage { .. })));
    switch.clear();
    assert!(append(&log, entries(1, 7, 8)).await.is_err());
    assert!(log.save_vote(&vote(2)).await.is_err());
    assert_eq!(log.read_vote().await.unwrap(), None);

    let store = log.clone();
    close(move || store.close()).await;
    let after = open_log(dir.path()).unwrap();
    let recovered = indexes(&after).await;
    assert!(recovered.starts_with(&[0, 1, 2, 3, 4]), "{recovered:?}");
    append(&after, entries(2, recovered.len() as u64, 20))
        .await
        .unwrap();
}
