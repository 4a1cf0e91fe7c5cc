//! Leadership transfer, on request and at shutdown.

use model::NodeId;

use super::load::assert_jobs;
use super::{Heads, Load, with_timeout};
use crate::error::RaftError;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shutdown_transfers_leadership() {
    let mut heads = Heads::new().with_stable_leader().start_all(3).await;
    let load = Load::start(&heads, 4, 200);
    load.wait_acknowledged(50).await;
    let old = heads.leader().await;
    let term = heads.handle(old).term();
    heads.stop(old).await.unwrap();
    load.set_heads(&heads);
    // The term shows a single election: the successor did not wait for an election timeout.
    let new = heads.leader().await;
    assert_eq!(heads.handle(new).term(), term + 1);
    load.wait_acknowledged(50).await;
    let acknowledged = load.stop().await;
    heads.wait_converged().await;
    assert_jobs(heads.handle(new), &acknowledged);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_is_transferred_to_the_requested_head() {
    let heads = Heads::new().with_stable_leader().start_all(3).await;
    for to in [2, 3, 1] {
        let leader = heads.leader().await;
        // The successor must know this leader and have its entries.
        heads.wait_converged().await;
        let transfer = heads.handle(leader).transfer_leadership(Some(NodeId(to)));
        match with_timeout(transfer).await {
            // On a slow disk, the election may end after the call has stopped waiting.
            Err(RaftError::TimedOut(_)) => {
                let elected = |heads: &Heads| heads.handle(to).is_leading();
                heads.wait_until("the successor", elected).await;
            }
            result => result.unwrap(),
        }
        assert_eq!(heads.leader().await, to);
    }
    let leader = heads.handle(1);
    assert!(
        with_timeout(leader.transfer_leadership(Some(NodeId(9))))
            .await
            .is_err()
    );
    assert_eq!(heads.leader().await, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn head_that_has_stepped_down_starts_no_election() {
    let mut heads = Heads::new().start_all(3).await;
    // Head 2 would campaign many times before head 3 does.
    heads.stop(3).await.unwrap();
    let mut heads = heads.with_stable_leader();
    heads.start(3).await.unwrap();
    heads.handle(2).step_down().await;
    heads.elect(1).await;
    heads.wait_converged().await;
    heads.kill(1).await;
    assert_eq!(heads.leader().await, 3);
}
