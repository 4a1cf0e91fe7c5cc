//! Consensus of three heads: one leader, one forwarding hop, no progress without a quorum.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use model::command::ReportNodeCondition;
use model::store::{ReplicatedStore, StoreError};
use model::{Command, NodeId, Rejection, Reply};
use openraft::raft::AppendEntriesRequest;
use tokio::time::Instant;
use transport::{Endpoint, Protocol};

use super::{Heads, with_timeout};
use crate::Role;
use crate::failpoints::{Failpoint, Failpoints};
use crate::network::message::{PeerHello, PeerHelloAck, ProposeResponse, Request};
use crate::network::rpc::AppendResponse;
use crate::tests::stores::{self, entries, log_id, user, users};
use crate::types::{TypeConfig, Vote};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_heads_apply_every_command() {
    let heads = Heads::new().with_stable_leader().start_all(3).await;
    let leader = heads.leader().await;
    let mut last = heads.handle(leader).applied();
    for round in 0..5 {
        for node in heads.nodes() {
            let name = format!("user-{}", round * 3 + node);
            let applied = heads.propose(node, user(&name)).await.unwrap();
            assert_eq!(applied.reply, Reply::Done);
            assert!(applied.index > last);
            last = applied.index;
        }
    }
    heads.wait_converged().await;
    for node in heads.nodes() {
        let (handle, status) = (heads.handle(node), heads.handle(node).status());
        assert_eq!(users(&handle.read()), (1..=15).collect::<Vec<_>>());
        assert_eq!(status.leader, Some(NodeId(leader)));
        let voters: Vec<_> = status
            .members
            .iter()
            .filter(|member| member.voter)
            .collect();
        assert_eq!(voters.len(), 3);
        let role = if node == leader {
            Role::Leader
        } else {
            Role::Follower
        };
        assert_eq!((status.role, handle.is_leading()), (role, node == leader));
    }
    let caught_up = |heads: &Heads| {
        let members = heads.handle(leader).status().members;
        members.iter().all(|member| member.lag == Some(0))
    };
    heads
        .wait_until("all followers to catch up", caught_up)
        .await;
}

/// Such an entry could never be replicated and would block all entries after it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn command_larger_than_a_frame_is_rejected() {
    let heads = Heads::new().with_stable_leader().start_all(2).await;
    let leader = heads.leader().await;
    let (handle, node) = (heads.handle(leader), NodeId(1));
    let condition = Some("x".repeat(transport::limits::RAFT_FRAME_MAX));
    let large = Command::ReportNodeCondition(ReportNodeCondition { node, condition });
    let rejected = with_timeout(handle.propose_as_leader(handle.term(), &large)).await;
    let reply = rejected.unwrap().reply;
    let too_large = matches!(reply, Reply::Rejected(Rejection::LimitExceeded { .. }));
    assert!(too_large, "{reply:?}");
    let next = heads.propose(leader, user("user-1")).await.unwrap();
    assert_eq!(next.reply, Reply::Done);
    heads.wait_converged().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn command_is_forwarded_at_most_once() {
    let heads = Heads::new().with_stable_leader().start_all(3).await;
    let leader = heads.leader().await;
    let follower = heads.other_than(leader);
    let follower = heads.handle(follower);
    let applied = with_timeout(follower.propose(user("user-1")))
        .await
        .unwrap();
    // The command is acknowledged, so a linearizable read on any head returns it.
    for node in heads.nodes() {
        let index = with_timeout(heads.handle(node).barrier()).await.unwrap();
        assert!(index >= applied.index);
        assert_eq!(users(&heads.handle(node).read()), [1]);
    }
    // A follower does not forward a forwarded command again.
    let command = model::format::encode(&user("user-2")).into();
    assert_eq!(
        with_timeout(follower.propose_locally(command)).await,
        ProposeResponse::NotLeader
    );
    heads.wait_converged().await;
    assert_eq!(users(&follower.read()), [1]);
}

/// A follower whose state machine is blocked has acknowledged entries in its log only.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn barrier_waits_until_acknowledged_commands_are_applied() {
    let write_lock = Arc::new(Mutex::new(()));
    let failpoint_lock = write_lock.clone();
    let failpoints = Failpoints::new(move |point| {
        if point == Failpoint::StateMachineWrite {
            drop(failpoint_lock.lock().unwrap());
        }
        Ok(())
    });
    let heads = Heads::new()
        .with_stable_leader()
        .with_failpoints(2, failpoints)
        .start_all(3)
        .await;
    heads.elect(1).await;
    heads.wait_converged().await;
    let (release, wait) = mpsc::channel::<()>();
    let (locked, is_locked) = mpsc::channel();
    let holder = std::thread::spawn(move || {
        let _guard = write_lock.lock().unwrap();
        locked.send(()).unwrap();
        // Blocks until the test drops the sender.
        let _ = wait.recv();
    });
    is_locked.recv().unwrap();
    let applied = heads.propose(1, user("user-1")).await.unwrap();
    let behind = heads.handle(2);
    let early = tokio::time::timeout(Duration::from_millis(300), behind.barrier()).await;
    assert!(
        early.is_err(),
        "the barrier returned before the entry was applied: {early:?}"
    );
    drop(release);
    let index = with_timeout(behind.barrier()).await.unwrap();
    assert!(index >= applied.index);
    assert_eq!(users(&behind.read()), [1]);
    holder.join().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn command_is_not_acknowledged_without_a_quorum() {
    let mut heads = Heads::new().start_all(3).await;
    let leader = heads.leader().await;
    let others: Vec<u64> = heads
        .nodes()
        .into_iter()
        .filter(|node| *node != leader)
        .collect();
    for node in &others {
        heads.crash(*node).await;
    }
    let response = tokio::time::timeout(
        Duration::from_secs(3),
        heads.propose(leader, user("user-1")),
    );
    assert!(!matches!(response.await, Ok(Ok(_))));
    heads
        .wait_until("the isolated leader to step down", |heads| {
            !heads.handle(leader).is_leading()
        })
        .await;
    let read = heads.handle(leader).barrier();
    assert_eq!(with_timeout(read).await, Err(StoreError::NoLeader));

    heads.start(others[0]).await.unwrap();
    heads.leader().await;
    assert_eq!(
        heads.propose(leader, user("user-2")).await.unwrap().reply,
        Reply::Done
    );
    heads.wait_converged().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn isolated_leader_steps_down_and_its_entries_are_dropped() {
    let heads = Heads::new().start_all(3).await;
    let old = heads.leader().await;
    let others: Vec<u64> = heads
        .nodes()
        .into_iter()
        .filter(|node| *node != old)
        .collect();
    heads.propose(old, user("user-1")).await.unwrap();
    let term = heads.handle(old).term();
    heads.isolate(Some(old));
    // The old leader accepts the command because it has not noticed the partition yet.
    let stale = heads.handle(old).propose(user("user-2"));
    let new_leader = async {
        heads
            .wait_until("the old leader to step down", |heads| {
                !heads.handle(old).is_leading()
            })
            .await;
        let new = heads.leader_of(&others).await;
        heads.propose(new, user("user-3")).await.unwrap();
        new
    };
    let new = tokio::select! {
        biased;
        Ok(result) = stale => panic!("committed without a quorum: {result:?}"),
        new = new_leader => new,
    };
    assert!(heads.handle(new).term() > term);
    assert_ne!(new, old);

    heads.isolate(None);
    heads.propose(new, user("user-4")).await.unwrap();
    heads.wait_converged().await;
    assert_eq!(users(&heads.handle(old).read()), [1, 3, 4]);
}

/// A single voter receives no heartbeat responses but must stay leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_single_head_stays_leader() {
    let heads = Heads::new().start_all(1).await;
    // Twice the time after which a leader of several heads steps down.
    let deadline = Instant::now() + Duration::from_secs(2);
    while Instant::now() < deadline {
        assert!(
            heads.handle(1).is_leading(),
            "the single head lost leadership"
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// A follower rejects entries of an old term, whoever sends them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_of_an_old_term_are_rejected() {
    let heads = Heads::new().with_stable_leader().start_all(3).await;
    let leader = heads.leader().await;
    let sender = heads.other_than(leader);
    let receiver = heads
        .nodes()
        .into_iter()
        .find(|node| *node != leader && *node != sender)
        .unwrap();
    let (term, last) = (
        heads.handle(leader).term(),
        heads.handle(receiver).status().last_log.0,
    );

    let endpoint = Endpoint::dialer(heads.identity(sender)).unwrap();
    let addr = heads.addr(receiver);
    let connection = endpoint.connect(&addr, Some(NodeId(receiver)), Protocol::Raft);
    let connection = with_timeout(connection).await.unwrap();
    let mut stream = connection.open().await.unwrap();
    let hello = PeerHello {
        node: sender,
        incarnation: heads.handle(sender).log().owner().incarnation,
        known: None,
    };
    stream.sender.send(&Request::Hello(hello)).await.unwrap();
    let ack = with_timeout(stream.receiver.receive::<PeerHelloAck>())
        .await
        .unwrap();
    assert!(matches!(ack, Some(PeerHelloAck::Accepted { .. })));

    let mut stream = connection.open().await.unwrap();
    let old = AppendEntriesRequest::<TypeConfig> {
        vote: Vote::new_committed(term - 1, sender),
        prev_log_id: Some(log_id(term - 1, last)),
        entries: entries(term - 1, last + 1, last + 3),
        leader_commit: Some(log_id(term - 1, last + 3)),
    };
    stream
        .sender
        .send(&Request::Append((&old).into()))
        .await
        .unwrap();
    let response = with_timeout(stream.receiver.receive::<AppendResponse>()).await;
    let response = response.unwrap().unwrap();
    assert!(
        matches!(response, AppendResponse::HigherVote(_)),
        "{response:?}"
    );
    assert_eq!(heads.handle(receiver).status().last_log.0, last);
    heads.propose(leader, user("user-1")).await.unwrap();
    heads.wait_converged().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn head_outside_the_cluster_has_no_leader() {
    let mut heads = Heads::new().start_all(1).await;
    heads.start(2).await.unwrap();
    let outsider = heads.handle(2);
    assert_eq!(
        with_timeout(outsider.propose(stores::user("user-1"))).await,
        Err(StoreError::NoLeader)
    );
    assert!(!outsider.is_leading());
    let alone = BTreeMap::from([(NodeId(2), heads.addr(2))]);
    assert!(
        outsider
            .reconcile_members(alone, BTreeMap::new())
            .await
            .is_err()
    );
}
