//! Joining: a head is verified by the fingerprint of its CA only.

use model::NodeId;
use transport::{Identity, Protocol, TransportError, join, limits};

use crate::fixture::{Cluster, is_pending, listen, timeout};

/// The error of a client with the genuine fingerprint when it connects to this impostor.
async fn join_error(genuine: &Cluster, impostor: &Identity) -> TransportError {
    let (endpoint, addr) = listen(impostor);
    let error = timeout(join::dial(&addr, genuine.ca.fingerprint()))
        .await
        .unwrap_err();
    assert!(is_pending(endpoint.accept()).await);
    error
}

#[tokio::test]
async fn matching_fingerprint_connects_to_a_head() {
    let cluster = Cluster::new(1);
    let (head, addr) = listen(&cluster.head(4));
    let client = timeout(join::dial(&addr, cluster.ca.fingerprint()))
        .await
        .unwrap();
    assert_eq!(client.peer().unwrap().node, NodeId(4));
    let server = timeout(head.accept()).await.unwrap();
    assert_eq!((server.peer(), server.protocol()), (None, Protocol::Join));
    let mut stream = timeout(client.open()).await.unwrap();
    timeout(stream.sender.send(&"let me in")).await.unwrap();
    stream.sender.finish().unwrap();
    let mut incoming = timeout(server.accept()).await.unwrap();
    let message = timeout(incoming.receiver.receive::<String>())
        .await
        .unwrap();
    assert_eq!(message.as_deref(), Some("let me in"));
}

#[tokio::test]
async fn wrong_fingerprint_is_rejected() {
    let cluster = Cluster::new(1);
    let (head, addr) = listen(&cluster.head(1));
    let mut fingerprint = cluster.ca.fingerprint();
    fingerprint[31] ^= 1;
    let error = timeout(join::dial(&addr, fingerprint)).await.unwrap_err();
    assert!(
        matches!(error, TransportError::Untrusted { .. }),
        "{error:?}"
    );
    assert!(is_pending(head.accept()).await);
}

#[tokio::test]
async fn head_of_another_ca_is_rejected() {
    let (genuine, attacker) = (Cluster::new(1), Cluster::new(1));
    let error = join_error(&genuine, &attacker.head(1)).await;
    assert!(
        matches!(error, TransportError::Untrusted { .. }),
        "{error:?}"
    );
}

#[tokio::test]
async fn genuine_ca_in_the_chain_does_not_help_an_impostor() {
    let (genuine, attacker) = (Cluster::new(1), Cluster::new(1));
    let mut impostor = attacker.head(1);
    impostor.ca_pem = genuine.ca.cert_pem();
    let error = join_error(&genuine, &impostor).await;
    assert!(
        matches!(error, TransportError::Untrusted { .. }),
        "{error:?}"
    );
}

#[tokio::test]
async fn worker_cannot_accept_joins() {
    let cluster = Cluster::new(1);
    let error = join_error(&cluster, &cluster.worker(3)).await;
    assert!(
        matches!(error, TransportError::Untrusted { .. }),
        "{error:?}"
    );
}

#[tokio::test]
async fn expired_head_cannot_accept_joins() {
    let cluster = Cluster::new(1);
    let error = join_error(&cluster, &cluster.expired_head(3)).await;
    assert!(
        matches!(error, TransportError::PeerExpired { .. }),
        "{error:?}"
    );
}

#[tokio::test]
async fn joining_node_has_low_limits() {
    let cluster = Cluster::new(1);
    let (head, addr) = listen(&cluster.head(1));
    let client = timeout(join::dial(&addr, cluster.ca.fingerprint()))
        .await
        .unwrap();
    let server = timeout(head.accept()).await.unwrap();
    let mut open = Vec::new();
    for _ in 0..limits::JOIN_STREAMS_MAX {
        let mut stream = timeout(client.open()).await.unwrap();
        timeout(stream.sender.send(&1_u8)).await.unwrap();
        open.push((stream, timeout(server.accept()).await.unwrap()));
    }
    assert!(is_pending(client.open()).await, "stream limit not enforced");
    let (stream, _) = &mut open[0];
    let error = timeout(
        stream
            .sender
            .send_bytes(&vec![0; limits::JOIN_FRAME_MAX + 1]),
    )
    .await;
    assert!(
        matches!(error, Err(TransportError::TooLarge { .. })),
        "{error:?}"
    );
    drop(open);
    timeout(client.open()).await.unwrap();
}

#[tokio::test]
async fn oldest_idle_join_is_closed_for_a_new_one() {
    let cluster = Cluster::new(1);
    let (head, addr) = listen(&cluster.head(1));
    let fingerprint = cluster.ca.fingerprint();
    let mut open = Vec::new();
    for _ in 0..limits::JOINS_PER_NETWORK_MAX {
        let client = timeout(join::dial(&addr, fingerprint)).await.unwrap();
        open.push((client, timeout(head.accept()).await.unwrap()));
    }
    let newest = timeout(join::dial(&addr, fingerprint)).await.unwrap();
    let server = timeout(head.accept()).await.unwrap();
    let reason = TransportError::Closed("too many concurrent joins".into());
    assert_eq!(timeout(open[0].0.closed()).await, reason);
    // The other connections stay open, and the new one is usable.
    assert!(open[1..].iter().all(|(client, _)| client.is_open()));
    let mut stream = timeout(newest.open()).await.unwrap();
    timeout(stream.sender.send(&"let me in")).await.unwrap();
    assert!(timeout(server.accept()).await.is_ok());
}
