//! A new head votes before it has the history, and fetches it in the background.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use model::history::{PurgePoint, PurgePoints};
use model::store::{ReplicatedStore, StoreError};
use model::{Command, JobId, NodeId, Reply};

use super::{Heads, with_timeout};
use crate::error::RaftError;
use crate::failpoints::{Failpoint, Failpoints};
use crate::tests::stores::{cancel, segment_size, submit};

/// Each job fills a segment, and the last one is in the open segment.
const JOBS: u64 = 12;

/// How many more segments the new head may write.
type Allowance = Arc<AtomicU64>;

/// Voters 1 to `count` with a history and a purged log, and a new head that may write no segment.
async fn with_new_head(count: u64) -> (Heads, Allowance) {
    let allowance = Allowance::default();
    let left = allowance.clone();
    let failpoints = Failpoints::new(move |point| {
        let take = || left.try_update(Ordering::SeqCst, Ordering::SeqCst, |n| n.checked_sub(1));
        match point {
            Failpoint::SegmentWrite if take().is_err() => Err(io::Error::other("not yet")),
            _ => Ok(()),
        }
    });
    // Only the growth of the history makes these heads purge their logs.
    let heads = Heads::new().with_config(|config| config.trailing_history_bytes = 1);
    let heads = heads
        .with_stable_leader()
        .with_failpoints(count + 1, failpoints);
    let mut heads = heads.start_all(count).await;
    heads.propose(1, segment_size(1 << 10)).await.unwrap();
    for job in 1..=JOBS {
        heads
            .propose(1, submit(&job.to_string(), 1 << 10))
            .await
            .unwrap();
        let index = heads.propose(1, cancel(job)).await.unwrap().index;
        // The log is purged up to the previous snapshot.
        let has_snapshot = |heads: &Heads| heads.handle(1).status().snapshot >= Some(index);
        if job >= JOBS - 1 {
            heads.wait_until("a snapshot", has_snapshot).await;
        }
    }
    let is_purged = |heads: &Heads| heads.handle(1).log().purged().is_some();
    heads.wait_until("a purged log", is_purged).await;
    heads.start(count + 1).await.unwrap();
    (heads, allowance)
}

async fn set_voters(heads: &Heads, leader: u64, voters: &[u64]) -> Result<(), RaftError> {
    let leader = heads.handle(leader);
    let voters = heads.all(voters.iter().copied());
    with_timeout(leader.reconcile_members(voters, BTreeMap::new())).await
}

async fn wait_missing(heads: &Heads, node: u64, count: u64) {
    let lacks = |heads: &Heads| heads.handle(node).status().missing_segments == count;
    heads.wait_until("fetched segments", lacks).await;
}

async fn has_job(heads: &Heads, node: u64, job: u64) -> Result<bool, StoreError> {
    Ok(heads.handle(node).finished_job(JobId(job)).await?.is_some())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fetching_resumes_after_a_crash_and_from_another_head() {
    let (mut heads, allowance) = with_new_head(2).await;
    set_voters(&heads, 1, &[1, 2, 3]).await.unwrap();
    heads.wait_converged().await;
    assert_eq!(heads.handle(3).status().missing_segments, JOBS - 1);
    assert_eq!(has_job(&heads, 3, JOBS).await, Ok(true));
    assert_eq!(
        has_job(&heads, 3, 1).await,
        Err(StoreError::HistoryUnavailable)
    );
    allowance.store(4, Ordering::SeqCst);
    wait_missing(&heads, 3, JOBS - 5).await;
    heads.crash(3).await;
    heads.start(3).await.unwrap();

    // Without a history, it leads, and knows the idempotency keys.
    heads.elect(3).await;
    heads.kill(1).await;
    let reply = heads.propose(3, submit("1", 1 << 10)).await.unwrap().reply;
    assert!(
        matches!(reply, Reply::Submitted { replayed: true, .. }),
        "{reply:?}"
    );
    // Enough only if no segment is fetched twice.
    allowance.store(JOBS - 5, Ordering::SeqCst);
    wait_missing(&heads, 3, 0).await;
    for job in 1..=JOBS {
        assert_eq!(has_job(&heads, 3, job).await, Ok(true), "{job}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removed_head_stays_until_its_successor_has_the_history() {
    let (mut heads, allowance) = with_new_head(1).await;
    set_voters(&heads, 1, &[1, 2]).await.unwrap();
    // The first job only remains as a purged one, which must be fetched too.
    let first = *heads
        .handle(1)
        .state_machine()
        .view()
        .catalog
        .first_retained();
    let point = PurgePoint {
        index: model::LogIndex(first.last_index.0 + 1),
        time: first.latest,
    };
    let (jobs, accounting) = (point, PurgePoint::default());
    heads
        .propose(1, Command::PurgeHistory(PurgePoints { jobs, accounting }))
        .await
        .unwrap();
    heads.wait_converged().await;
    heads.elect(2).await;
    let result = set_voters(&heads, 2, &[2]).await;
    assert!(
        matches!(result, Err(RaftError::Membership { .. })),
        "{result:?}"
    );
    let members = heads.handle(2).status().members;
    let members: Vec<_> = members.iter().map(|it| (it.node.0, it.voter)).collect();
    assert_eq!(members, [(1, false), (2, true)]);
    assert!(heads.handle(2).is_history_source(NodeId(1)).await);

    allowance.store(u64::MAX, Ordering::SeqCst);
    wait_missing(&heads, 2, 0).await;
    assert!(!heads.handle(2).is_history_source(NodeId(1)).await);
    set_voters(&heads, 2, &[2]).await.unwrap();
    heads.kill(1).await;
    for job in 1..=JOBS {
        assert_eq!(has_job(&heads, 2, job).await, Ok(job > 1), "{job}");
    }
    assert!(
        heads
            .handle(2)
            .purged_job(JobId(1))
            .await
            .unwrap()
            .is_some()
    );
}
