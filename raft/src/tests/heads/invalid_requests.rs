//! Invalid requests: wrong handshakes, undecodable commands, overload and foreign directories.

use std::sync::{Mutex, mpsc};

use model::store::{ReplicatedStore, StoreError};
use model::{Command, NodeId, Rejection, Reply};
use tokio::task::JoinSet;
use transport::{Connection, Endpoint, Protocol, TransportError};

use super::{Heads, with_timeout};
use crate::error::RaftError;
use crate::failpoints::{Failpoint, Failpoints};
use crate::limits;
use crate::network::message::{PeerHello, PeerHelloAck, ProposeResponse, Request};
use crate::tests::stores::{self, user, users};

/// Connects to head 1 with the identity of head 2.
async fn connect(heads: &Heads) -> (Endpoint, Connection) {
    let endpoint = Endpoint::dialer(heads.identity(2)).unwrap();
    let addr = heads.addr(1);
    let connection = with_timeout(endpoint.connect(&addr, Some(NodeId(1)), Protocol::Raft)).await;
    (endpoint, connection.unwrap())
}

/// Sends a request and returns the response.
async fn send_request<T: serde::de::DeserializeOwned>(
    connection: &Connection,
    request: &Request,
) -> Result<Option<T>, TransportError> {
    let mut stream = with_timeout(connection.open()).await?;
    stream.sender.send(request).await?;
    stream.sender.finish()?;
    with_timeout(stream.receiver.receive()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connection_without_valid_hello_is_rejected() {
    let mut heads = Heads::new().start_all(1).await;
    heads.start(2).await.unwrap();
    let hello = |node| PeerHello {
        node,
        incarnation: [1; 16],
        known: None,
    };
    let (_endpoint, without_hello) = connect(&heads).await;
    let response = send_request::<ProposeResponse>(&without_hello, &Request::ReadIndex).await;
    assert!(response.is_err(), "{response:?}");
    let (_endpoint, wrong_node) = connect(&heads).await;
    let response = send_request::<PeerHelloAck>(&wrong_node, &Request::Hello(hello(1))).await;
    assert!(response.is_err(), "{response:?}");
    let (_endpoint, valid) = connect(&heads).await;
    let response = send_request::<PeerHelloAck>(&valid, &Request::Hello(hello(2)))
        .await
        .unwrap();
    assert!(
        matches!(response, Some(PeerHelloAck::Accepted { .. })),
        "{response:?}"
    );
    // The store incarnation of the first connection is the only valid one.
    let (_endpoint, other) = connect(&heads).await;
    let wiped = PeerHello {
        incarnation: [2; 16],
        ..hello(2)
    };
    let response = send_request::<PeerHelloAck>(&other, &Request::Hello(wiped))
        .await
        .unwrap();
    assert_eq!(response, Some(PeerHelloAck::IdentityConflict));
    assert!(
        send_request::<ProposeResponse>(&other, &Request::ReadIndex)
            .await
            .is_err()
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn undecodable_command_does_not_enter_the_log() {
    let heads = Heads::new().start_all(1).await;
    let leader = heads.handle(1);
    let last = leader.status().last_log;
    for bytes in [&b""[..], b"\x01", b"\xff\xff\xff", &[1; 100]] {
        match with_timeout(leader.propose_locally(bytes.to_vec().into())).await {
            ProposeResponse::Applied { reply, .. } => assert!(
                matches!(reply, Reply::Rejected(Rejection::Invalid { .. })),
                "{reply:?}"
            ),
            other => panic!("{other:?}"),
        }
    }
    let large = stores::submit("large", limits::COMMAND_BYTES_MAX);
    let rejected = heads.propose(1, large).await.unwrap();
    let limit = limits::COMMAND_BYTES_MAX as u64;
    let name = "command bytes".to_owned();
    assert_eq!(
        rejected.reply,
        Reply::Rejected(Rejection::LimitExceeded { name, limit })
    );
    assert_eq!(leader.status().last_log, last);
}

/// While the disk is blocked, commands queue up to the limit; further ones are rejected and the
/// queued ones are answered later.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_in_flight_are_limited() {
    let (release, wait) = mpsc::channel::<()>();
    let wait = Mutex::new(Some(wait));
    let block = std::sync::Arc::new(std::sync::atomic::AtomicBool::new(false));
    let is_blocked = block.clone();
    let failpoints = Failpoints::new(move |point| {
        if point == Failpoint::LogWrite
            && is_blocked.load(std::sync::atomic::Ordering::Acquire)
            && let Some(wait) = wait.lock().unwrap().take()
        {
            // Blocks until the test drops the sender.
            let _ = wait.recv();
        }
        Ok(())
    });
    let heads = Heads::new()
        .with_failpoints(1, failpoints)
        .start_all(1)
        .await;
    block.store(true, std::sync::atomic::Ordering::Release);
    let mut pending = JoinSet::new();
    for _ in 0..limits::PROPOSALS_MAX + 100 {
        let head = heads.handle(1).clone();
        pending.spawn(async move { head.propose(Command::Expire).await });
    }
    for _ in 0..100 {
        let rejected = with_timeout(pending.join_next()).await.unwrap().unwrap();
        assert_eq!(rejected, Err(StoreError::Overloaded));
    }
    drop(release);
    while let Some(result) = with_timeout(pending.join_next()).await {
        assert!(result.unwrap().is_ok());
    }
    heads.propose(1, user("user-1")).await.unwrap();
    assert_eq!(users(&heads.handle(1).read()), [1]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn head_rejects_the_directory_of_another() {
    let mut heads = Heads::new().start_all(1).await;
    heads.propose(1, user("user-1")).await.unwrap();
    heads.crash(1).await;
    std::fs::rename(heads.dir(1), heads.dir(2)).unwrap();
    let rejected = heads.start(2).await.err();
    match rejected {
        Some(RaftError::WrongNode {
            expected, found, ..
        }) => assert_eq!((expected, found), (NodeId(2), NodeId(1))),
        other => panic!("{other:?}"),
    }
    std::fs::rename(heads.dir(2), heads.dir(1)).unwrap();
    heads.start(1).await.unwrap();
    heads.leader().await;
    heads.wait_converged().await;
    assert_eq!(users(&heads.handle(1).read()), [1]);
}
