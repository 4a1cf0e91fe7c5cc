//! Clusters with heads of different releases.

use std::collections::BTreeMap;

use model::projects::Queue;
use model::store::ReplicatedStore;
use model::{Command, Rejection, Reply};

use super::{Heads, with_timeout};
use crate::error::RaftError;
use crate::limits;
use crate::network::message::ProposeResponse;
use crate::tests::stores::{user, users};

/// The cluster version in a head's state.
fn version(heads: &Heads, node: u64) -> u8 {
    heads.handle(node).read().meta().version
}

/// Restarts a head with another release and makes it leader of a new term.
async fn install(heads: &mut Heads, node: u64, release: u8) {
    let term = heads.handle(node).term();
    heads.stop(node).await.unwrap();
    heads.config.cluster_version = release;
    heads.start(node).await.unwrap();
    heads.wait_converged().await;
    heads.elect(node).await;
    assert!(heads.handle(node).term() > term, "there was no election");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_rolls_to_version_2_and_back_to_mixed_releases() {
    let mut heads = Heads::new()
        .with_config(|config| config.cluster_version = 1)
        .start_all(3)
        .await;
    // Head 1 is downgraded in between, so one head always has the old release.
    for (step, (node, release)) in (1..).zip([(1, 2), (2, 2), (1, 1), (3, 2)]) {
        install(&mut heads, node, release).await;
        // Gives the leader an occasion to raise the version too early.
        tokio::time::sleep(limits::VERSION_INTERVAL * 5 / 4).await;
        heads
            .propose(node, user(&format!("user-{step}")))
            .await
            .unwrap();
        heads.wait_converged().await;
        assert!(
            (1..=3).all(|node| version(&heads, node) == 1),
            "step {step}"
        );
    }
    new_command_takes_no_path_into_the_log(&heads).await;
    install(&mut heads, 1, 2).await;
    let all_upgraded = |heads: &Heads| (1..=3).all(|node| version(heads, node) == 2);
    heads.wait_until("cluster version 2", all_upgraded).await;
    assert_eq!(
        heads.propose(2, new_command()).await.unwrap().reply,
        Reply::Done
    );

    downgraded_head_starts_no_raft(&mut heads).await;
    old_head_joins_and_votes_but_does_not_apply(&mut heads).await;
}

/// A command of version 2.
fn new_command() -> Command {
    Command::PutQueue(Queue {
        default_memory_per_cpu: Some(model::Bytes(1 << 30)),
        ..Queue::default_queue()
    })
}

async fn new_command_takes_no_path_into_the_log(heads: &Heads) {
    let leader = heads.handle(heads.leader().await);
    let command = new_command();
    let forwarded = leader.propose_locally(model::format::encode(&command).into());
    let ProposeResponse::Applied { reply, .. } = forwarded.await else {
        panic!("the leader has changed");
    };
    assert!(
        matches!(&reply, Reply::Rejected(Rejection::FailedPrecondition { what })
            if what.contains("finish the upgrade")),
        "{reply:?}"
    );
    let decided = leader.propose_as_leader(leader.term(), &command).await;
    assert_eq!(decided.unwrap().reply, reply);
    for node in 1..=3 {
        assert_eq!(
            heads.propose(node, new_command()).await.unwrap().reply,
            reply
        );
    }
    assert_eq!(
        leader.read().queue("default"),
        Some(&Queue::default_queue())
    );
}

async fn downgraded_head_starts_no_raft(heads: &mut Heads) {
    heads.stop(3).await.unwrap();
    heads.config.cluster_version = 1;
    let rejected = heads.start(3).await.unwrap_err();
    assert!(
        matches!(
            rejected,
            RaftError::Unsupported {
                found: 2,
                supported: 1,
                ..
            }
        ),
        "{rejected}"
    );
    heads.config.cluster_version = 2;
    heads.start(3).await.unwrap();
    heads.wait_converged().await;
    heads.elect(3).await;
}

async fn old_head_joins_and_votes_but_does_not_apply(heads: &mut Heads) {
    heads.config.cluster_version = 1;
    heads.start(4).await.unwrap();
    let leader = heads.leader_of(&[1, 2, 3]).await;
    let members = heads
        .handle(leader)
        .reconcile_members(heads.all(1..=4), BTreeMap::new());
    with_timeout(members).await.unwrap();
    heads.propose(leader, user("user-5")).await.unwrap();
    heads
        .wait_until("the old head to receive newer entries", |heads| {
            heads.handle(4).state_machine().unsupported() == Some(2)
        })
        .await;

    // Two of four heads are no quorum: the old head's vote and log are needed.
    let stopped = (1..=3).find(|node| *node != leader).unwrap();
    heads.kill(stopped).await;
    heads.kill(leader).await;
    heads.config.cluster_version = 2;
    heads.start(leader).await.unwrap();
    let new: Vec<u64> = (1..=3).filter(|node| *node != stopped).collect();
    heads
        .wait_until("a leader of the new release", |heads| {
            new.iter().any(|node| heads.handle(*node).is_leading())
        })
        .await;
    heads.propose(new[0], user("user-6")).await.unwrap();
    assert_eq!(users(&heads.handle(4).read()), [1, 2, 3, 4]);

    install(heads, 4, 2).await;
    assert_eq!(users(&heads.handle(4).read()), [1, 2, 3, 4, 5, 6]);
}
