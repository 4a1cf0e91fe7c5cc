//! Disks of single heads that fail, fill up or stall.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use model::Reply;
use model::store::{ReplicatedStore, StoreError};
use tokio::time::Instant;

use super::load::assert_jobs;
use super::{Heads, Load, with_timeout};
use crate::error::RaftError;
use crate::failpoints::{Failpoint, Failpoints};
use crate::limits;
use crate::tests::stores::{FaultSwitch, submit, user, users};

/// The leader's disk fails at `point`: it stops and acknowledges nothing more, the others elect a
/// new leader, and it rejoins when its disk works again.
async fn leader_fails_at(point: Failpoint, kind: io::ErrorKind) {
    let (switch, failpoints) = FaultSwitch::new();
    let mut heads = Heads::new()
        .with_failpoints(1, failpoints)
        .start_all(3)
        .await;
    heads.elect(1).await;
    heads.propose(1, user("user-1")).await.unwrap();

    let failed = heads.handle(1).failed();
    switch.fail_at(point, kind);
    let rejected = heads.propose(1, user("user-2")).await;
    // The command may have reached a quorum nevertheless; then it is committed.
    let committed = rejected.is_ok();
    let error = with_timeout(failed).await;
    assert!(
        matches!(error, RaftError::Storage { .. } | RaftError::Fatal(_)),
        "{error}"
    );
    switch.clear();
    for _ in 0..3 {
        let rejected = heads.propose(1, user("user-3")).await;
        assert!(
            matches!(rejected, Err(StoreError::Storage(_))),
            "{rejected:?}"
        );
    }
    assert!(!heads.handle(1).is_leading());

    let leader = heads.leader_of(&[2, 3]).await;
    assert_eq!(
        heads.propose(leader, user("user-4")).await.unwrap().reply,
        Reply::Done
    );
    heads.kill(1).await;
    heads.start(1).await.unwrap();
    heads.wait_converged().await;
    assert_eq!(
        heads.propose(1, user("user-5")).await.unwrap().reply,
        Reply::Done
    );
    heads.wait_converged().await;
    let applied_users = users(&heads.handle(1).read());
    assert!(
        applied_users == [1, 2, 4, 5] || (!committed && applied_users == [1, 4, 5]),
        "{applied_users:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_stops_when_the_log_cannot_be_synced() {
    leader_fails_at(Failpoint::LogSynced, io::ErrorKind::Other).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_stops_when_the_state_machine_cannot_be_written() {
    leader_fails_at(Failpoint::StateMachineWrite, io::ErrorKind::Other).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_with_a_full_disk_stops_and_recovers() {
    leader_fails_at(Failpoint::LogWrite, io::ErrorKind::StorageFull).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nearly_full_disk_rejects_only_new_jobs() {
    let heads = Heads::new().start_all(1).await;
    heads.propose(1, user("user-1")).await.unwrap();
    heads.handle(1).set_disk_pressure(true);
    let rejected = heads.handle(1).propose(submit("job", 10)).await;
    assert!(matches!(rejected, Err(StoreError::NoSpace)), "{rejected:?}");
    heads.propose(1, user("user-2")).await.unwrap();
    heads.handle(1).set_disk_pressure(false);
    heads.handle(1).propose(submit("job", 10)).await.unwrap();
}

/// A single head with a full disk commits nothing, and has all acknowledged commands when there is
/// space again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_head_recovers_from_a_full_disk() {
    let (switch, failpoints) = FaultSwitch::new();
    let mut heads = Heads::new()
        .with_failpoints(1, failpoints)
        .start_all(1)
        .await;
    for number in 1..=5 {
        heads
            .propose(1, user(&format!("user-{number}")))
            .await
            .unwrap();
    }
    for number in 6..=8 {
        switch.fail_at(Failpoint::LogWrite, io::ErrorKind::StorageFull);
        let failed = heads.handle(1).failed();
        let rejected = heads.propose(1, user(&format!("user-{number}"))).await;
        assert!(rejected.is_err(), "{rejected:?}");
        assert!(matches!(
            with_timeout(failed).await,
            RaftError::Storage { .. }
        ));
        let rejected = heads.propose(1, user("user-9")).await;
        assert!(
            matches!(rejected, Err(StoreError::Storage(_))),
            "{rejected:?}"
        );
        // The head can only restart when there is space.
        heads.kill(1).await;
        switch.clear();
        heads.start(1).await.unwrap();
        heads.leader().await;
    }
    assert_eq!(
        heads.propose(1, user("user-10")).await.unwrap().reply,
        Reply::Done
    );
    assert_eq!(users(&heads.handle(1).read()), [1, 2, 3, 4, 5, 10]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn head_stops_when_a_snapshot_cannot_be_built() {
    let (switch, failpoints) = FaultSwitch::new();
    let heads = Heads::new()
        .with_failpoints(1, failpoints)
        .start_all(1)
        .await;
    let failed = heads.handle(1).failed();
    switch.fail_at(Failpoint::SnapshotBuilt, io::ErrorKind::StorageFull);
    heads.handle(1).snapshot_now().await.unwrap();
    with_timeout(failed).await;
    let rejected = heads.propose(1, user("user-1")).await;
    assert!(
        matches!(rejected, Err(StoreError::Storage(_))),
        "{rejected:?}"
    );
}

/// A panic in the log writer or the state machine worker stops the head.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn head_stops_when_a_thread_panics() {
    for panics_at in [Failpoint::LogWrite, Failpoint::StateMachineWrite] {
        let armed = Arc::new(AtomicBool::new(false));
        let is_armed = armed.clone();
        let failpoints = Failpoints::new(move |point| {
            let panics = is_armed.load(Ordering::Acquire) && point == panics_at;
            assert!(!panics, "intended panic of this test");
            Ok(())
        });
        let heads = Heads::new()
            .with_failpoints(1, failpoints)
            .start_all(1)
            .await;
        let failed = heads.handle(1).failed();
        armed.store(true, Ordering::Release);
        assert!(heads.propose(1, user("user-1")).await.is_err());
        with_timeout(failed).await;
        let rejected = heads.propose(1, user("user-2")).await;
        assert!(
            matches!(rejected, Err(StoreError::Storage(_))),
            "{rejected:?}"
        );
    }
}

/// Commands that arrive while a write waits for the disk are written in few batches, and each batch
/// starts after [`limits::BATCH_LINGER`] even if the write before it has not finished.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_are_batched_while_the_disk_is_busy() {
    const COMMANDS: u64 = 1_000;
    let busy = Arc::new(AtomicBool::new(false));
    let writes = Arc::new(AtomicU64::new(0));
    let (waits, counter) = (busy.clone(), writes.clone());
    let failpoints = Failpoints::new(move |point| {
        if point == Failpoint::AppendWrite {
            counter.fetch_add(1, Ordering::AcqRel);
        }
        while point == Failpoint::LogSynced && waits.load(Ordering::Acquire) {
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    });
    let heads = Heads::new()
        .with_failpoints(1, failpoints)
        .start_all(1)
        .await;
    let head = heads.handle(1);
    let last_index = || head.metrics().last_log_index.unwrap();
    let (first, before) = (last_index(), writes.load(Ordering::Acquire));
    busy.store(true, Ordering::Release);
    let started = Instant::now();
    let all =
        join_all((1..=COMMANDS).map(|number| heads.propose(1, user(&format!("user-{number}")))));
    let until_appended = async {
        while last_index() < first + COMMANDS {
            tokio::task::yield_now().await;
        }
        busy.store(false, Ordering::Release);
        started.elapsed()
    };
    let (done, elapsed) = with_timeout(async { tokio::join!(all, until_appended) }).await;
    for applied in done {
        assert_eq!(applied.unwrap().reply, Reply::Done);
    }
    let writes = writes.load(Ordering::Acquire) - before;
    let batches = elapsed.as_millis() / limits::BATCH_LINGER.as_millis();
    assert!(u128::from(writes) <= 3 + batches, "{writes} in {elapsed:?}");
}

/// Every sync takes longer than an election timeout while large entries are replicated; heartbeats
/// still arrive in time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_disks_and_large_entries_do_not_delay_heartbeats() {
    let stall = Arc::new(AtomicU64::new(0));
    let mut heads = Heads::new();
    for node in 1..=3 {
        let stall = stall.clone();
        heads = heads.with_failpoints(node, slow(stall));
    }
    let heads = heads.start_all(3).await;
    let leader = heads.leader().await;
    let term = heads.handle(leader).term();
    stall.store(2_200, Ordering::Release);
    let load = Load::start(&heads, 8, 250_000);
    load.wait_acknowledged(10).await;
    stall.store(0, Ordering::Release);
    load.wait_acknowledged(16).await;
    let acknowledged = load.stop().await;
    heads.wait_converged().await;
    for node in heads.nodes() {
        assert_eq!(heads.handle(node).term(), term, "there was an election");
        assert_jobs(heads.handle(node), &acknowledged);
    }
}

fn slow(stall: Arc<AtomicU64>) -> Failpoints {
    Failpoints::new(move |point| {
        if point == Failpoint::LogWrite {
            std::thread::sleep(Duration::from_millis(stall.load(Ordering::Acquire)));
        }
        Ok(())
    })
}
