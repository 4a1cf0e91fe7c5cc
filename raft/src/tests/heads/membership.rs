//! Membership changes under load, and snapshots for heads that lag too far behind.

use std::collections::BTreeMap;
use std::time::Duration;

use model::store::ReplicatedStore;
use model::{LogIndex, NodeId};
use openraft::{ChangeMembers, EntryPayload, Membership};
use tokio::time::Instant;

use super::load::assert_jobs;
use super::{Heads, Load, TEST_TIMEOUT, with_timeout};
use crate::error::RaftError;

/// Changes the members to `voters` and `learners` through the current leader.
async fn members(heads: &Heads, voters: &[u64], learners: &[u64]) {
    let deadline = Instant::now() + TEST_TIMEOUT;
    loop {
        let leader = heads.handle(heads.leader().await);
        let (voters, learners) = (voters.iter().copied(), learners.iter().copied());
        let change = leader.reconcile_members(heads.all(voters), heads.all(learners));
        let Err(error) = with_timeout(change).await else {
            return;
        };
        // An earlier change, or an election, is still under way.
        let may_pass = matches!(
            error,
            RaftError::NotLeader { .. }
                | RaftError::Membership { .. }
                | RaftError::TimedOut("leadership transfer")
        );
        assert!(may_pass && Instant::now() < deadline, "{error}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

fn voters(heads: &Heads, node: u64) -> Vec<u64> {
    let members = heads.handle(node).status().members;
    members
        .iter()
        .filter(|member| member.voter)
        .map(|member| member.node.0)
        .collect()
}

/// A head shows the members once it knows that they are committed. A new leader learns that only
/// with its own first entry.
async fn wait_voters(heads: &Heads, node: u64, expected: &[u64]) {
    let are_shown = |heads: &Heads| voters(heads, node) == expected;
    heads.wait_until("the voters", are_shown).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_change_under_load() {
    let mut heads = Heads::new().start_all(3).await;
    let load = Load::start(&heads, 4, 200);
    load.wait_acknowledged(50).await;

    heads.start(4).await.unwrap();
    members(&heads, &[1, 2, 3], &[4]).await;
    heads
        .wait_until("the new head to receive entries", |heads| {
            heads.handle(4).applied().0 > 50
        })
        .await;
    wait_voters(&heads, 4, &[1, 2, 3]).await;
    members(&heads, &[1, 2, 3, 4], &[]).await;
    load.wait_acknowledged(50).await;

    // Removes the leader itself: its successor completes the removal.
    let old = heads.leader().await;
    let remaining: Vec<u64> = (1..=4).filter(|node| *node != old).collect();
    members(&heads, &remaining, &[]).await;
    heads.kill(old).await;
    load.set_heads(&heads);
    let leader = heads.leader().await;
    wait_voters(&heads, leader, &remaining).await;
    load.wait_acknowledged(50).await;
    let acknowledged = load.stop().await;
    heads.wait_converged().await;
    for node in remaining {
        assert_jobs(heads.handle(node), &acknowledged);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_cannot_change_the_members() {
    let heads = Heads::new().with_stable_leader().start_all(3).await;
    let leader = heads.leader().await;
    let follower = heads.other_than(leader);
    let change = heads
        .handle(follower)
        .reconcile_members(heads.all(1..=2), BTreeMap::new());
    let leader = Some(NodeId(leader));
    assert_eq!(
        with_timeout(change).await,
        Err(RaftError::NotLeader { leader })
    );
    let no_voters = heads
        .handle(follower)
        .reconcile_members(BTreeMap::new(), BTreeMap::new());
    assert!(matches!(
        with_timeout(no_voters).await,
        Err(RaftError::Membership { .. })
    ));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lagging_head_receives_a_snapshot() {
    let config_change =
        |config: &mut crate::Config| (config.snapshot_threshold, config.trailing_logs) = (40, 10);
    let mut heads = Heads::new().with_config(config_change).start_all(3).await;
    let leader = heads.leader().await;
    let lagging = heads.other_than(leader);
    heads.crash(lagging).await;
    let load = Load::start(&heads, 4, 200);
    load.wait_acknowledged(300).await;

    heads.start(lagging).await.unwrap();
    heads
        .wait_until("the snapshot to be installed", |heads| {
            heads.handle(lagging).applied().0 > 200
        })
        .await;
    // The installed snapshot survives crashes.
    for _ in 0..2 {
        heads.crash(lagging).await;
        heads.start(lagging).await.unwrap();
        assert!(heads.handle(lagging).applied().0 > 200);
        load.wait_acknowledged(100).await;
    }
    let acknowledged = load.stop().await;
    heads.wait_converged().await;
    assert_jobs(heads.handle(lagging), &acknowledged);
    let dirs = std::fs::read_dir(heads.dir(lagging).join("state")).unwrap();
    let databases = dirs
        .filter(|entry| entry.as_ref().unwrap().path().is_dir())
        .count();
    assert_eq!(databases, 1, "old databases are removed");
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_snapshot_is_rebuilt_on_start() {
    let config_change =
        |config: &mut crate::Config| (config.snapshot_threshold, config.trailing_logs) = (40, 10);
    let mut heads = Heads::new().with_config(config_change).start_all(1).await;
    let only = heads.leader().await;
    let load = Load::start(&heads, 4, 200);
    load.wait_acknowledged(200).await;
    heads
        .wait_until("a snapshot", |heads| {
            heads.handle(only).status().snapshot > Some(LogIndex(100))
        })
        .await;
    let acknowledged = load.stop().await;
    heads.crash(only).await;
    let snapshots = heads.dir(only).join("snapshots");
    std::fs::remove_dir_all(&snapshots).unwrap();

    heads.start(only).await.unwrap();
    heads.leader().await;
    heads.wait_converged().await;
    assert!(heads.handle(only).status().snapshot > Some(LogIndex(100)));
    assert_jobs(heads.handle(only), &acknowledged);
}

/// In the joint configuration of two and three voters, the first two would both be required.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn interrupted_promotion_is_completed() {
    let mut heads = Heads::new().start_all(2).await;
    heads.start(3).await.unwrap();
    members(&heads, &[1, 2], &[3]).await;
    with_timeout(async {
        loop {
            let leader = heads.handle(heads.leader().await);
            if leader.metrics().membership_config.get_joint_config().len() > 1 {
                break;
            }
            // The first of the two log entries that releases up to 0.3.0 write.
            let current = leader.metrics().membership_config;
            let nodes = BTreeMap::from_iter(current.nodes().map(|(id, at)| (*id, at.clone())));
            let joint = Membership::new(vec![[1, 2].into(), [1, 2, 3].into()], nodes).unwrap();
            // If it fails, the next round finds the new leader.
            let _ = leader
                .raft()
                .append_membership(joint, EntryPayload::Blank, [])
                .await;
        }
    })
    .await;
    members(&heads, &[1, 2, 3], &[]).await;
    heads.kill(1).await;
    wait_voters(&heads, heads.leader().await, &[1, 2, 3]).await;
    members(&heads, &[2, 3], &[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_voter_is_shown_once_its_promotion_is_committed() {
    let mut heads = Heads::new().with_stable_leader().start_all(1).await;
    heads.start(2).await.unwrap();
    let leader = heads.handle(1).clone();
    let added = leader.reconcile_members(heads.all([1]), heads.all([2]));
    with_timeout(added).await.unwrap();
    heads.wait_converged().await;
    heads.kill(2).await;

    let before = leader.status().last_log;
    let promotion = tokio::spawn(async move {
        let change = ChangeMembers::AddVoterIds([2].into());
        leader.raft().change_membership(change, true).await
    });
    let is_appended = |heads: &Heads| heads.handle(1).status().last_log > before;
    heads.wait_until("the entry", is_appended).await;
    assert_eq!(voters(&heads, 1), [1]);

    heads.start(2).await.unwrap();
    with_timeout(promotion).await.unwrap().unwrap();
    wait_voters(&heads, 1, &[1, 2]).await;
}
