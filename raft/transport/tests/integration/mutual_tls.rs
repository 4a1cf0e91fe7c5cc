//! Mutual TLS: which nodes may connect on which protocol, and the error that a rejected node gets.

use std::collections::HashSet;
use std::time::{Duration, SystemTime};

use model::NodeId;
use model::nodes::NodeRole;
use transport::{Endpoint, Identity, Peer, Protocol, TransportError};

use crate::fixture::{Cluster, connect_raw, is_pending, listen, pair, timeout};

/// The error that a rejected client gets. Also checks that the head never handed the connection
/// out.
async fn rejection(head: &Identity, dialer: &Identity, protocol: Protocol) -> TransportError {
    let (endpoint, addr) = listen(head);
    let dialer = Endpoint::dialer(dialer).unwrap();
    let error = match timeout(dialer.connect(&addr, None, protocol)).await {
        Err(error) => error,
        Ok(connection) => timeout(connection.closed()).await,
    };
    assert!(
        is_pending(endpoint.accept()).await,
        "a rejected connection was handed out"
    );
    error
}

#[tokio::test]
async fn heads_connect_for_raft() {
    let cluster = Cluster::new(1);
    let pair = pair(&cluster.head(1), &cluster.head(2), Protocol::Raft).await;
    let head = |node| {
        Some(Peer {
            node: NodeId(node),
            role: NodeRole::Head,
        })
    };
    assert_eq!(pair.client.peer(), head(1));
    assert_eq!(pair.server.peer(), head(2));
    assert_eq!(pair.server.protocol(), Protocol::Raft);
}

#[tokio::test]
async fn workers_and_heads_connect_as_agents() {
    let cluster = Cluster::new(1);
    for (dialer, role) in [
        (cluster.worker(5), NodeRole::Worker),
        (cluster.head(5), NodeRole::Head),
    ] {
        let pair = pair(&cluster.head(1), &dialer, Protocol::Worker).await;
        let peer = pair.server.peer().unwrap();
        assert_eq!((peer.node, peer.role), (NodeId(5), role));
    }
}

#[tokio::test]
async fn worker_is_rejected_for_raft() {
    let cluster = Cluster::new(1);
    let error = rejection(&cluster.head(1), &cluster.worker(5), Protocol::Raft).await;
    let reason = "a worker certificate is not allowed for Raft";
    assert_eq!(error, TransportError::Forbidden(reason.into()));
}

#[tokio::test]
async fn node_certificate_is_rejected_for_join() {
    let cluster = Cluster::new(1);
    let error = rejection(&cluster.head(1), &cluster.head(2), Protocol::Join).await;
    assert!(matches!(error, TransportError::Forbidden(_)), "{error:?}");
}

#[tokio::test]
async fn head_of_another_ca_is_untrusted() {
    let error = rejection(
        &Cluster::new(1).head(1),
        &Cluster::new(2).head(2),
        Protocol::Raft,
    )
    .await;
    assert!(
        matches!(error, TransportError::Untrusted { .. }),
        "{error:?}"
    );
}

#[tokio::test]
async fn client_of_another_ca_is_untrusted() {
    // The client trusts our CA and its names are valid, but its own certificate is from another CA.
    let (own_cluster, foreign_cluster) = (Cluster::new(1), Cluster::new(1));
    for protocol in [Protocol::Raft, Protocol::Worker] {
        let mut dialer = foreign_cluster.head(2);
        dialer.ca_pem = own_cluster.ca.cert_pem();
        let error = rejection(&own_cluster.head(1), &dialer, protocol).await;
        assert!(
            matches!(error, TransportError::Untrusted { .. }),
            "{error:?}"
        );
    }
}

#[tokio::test]
async fn node_name_of_another_cluster_is_rejected() {
    let (cluster, other) = (Cluster::new(1), Cluster::new(2));
    let later = SystemTime::now() + Duration::from_secs(3_600);
    let foreign_name = cluster.forged(&[other.head_name(1)], later);
    let error = rejection(&foreign_name, &cluster.head(2), Protocol::Raft).await;
    assert!(
        matches!(error, TransportError::Untrusted { .. }),
        "{error:?}"
    );
    let error = rejection(&cluster.head(1), &foreign_name, Protocol::Raft).await;
    assert!(matches!(error, TransportError::Forbidden(_)), "{error:?}");
}

#[tokio::test]
async fn certificate_needs_exactly_one_node_name() {
    let cluster = Cluster::new(1);
    let later = SystemTime::now() + Duration::from_secs(3_600);
    let two_names = cluster.forged(&[cluster.head_name(2), cluster.head_name(3)], later);
    let error = rejection(&cluster.head(1), &two_names, Protocol::Raft).await;
    assert!(matches!(error, TransportError::Forbidden(_)), "{error:?}");
    let no_name = cluster.forged(&["head.example".into()], later);
    let error = rejection(&cluster.head(1), &no_name, Protocol::Worker).await;
    assert!(matches!(error, TransportError::Forbidden(_)), "{error:?}");
}

#[tokio::test]
async fn unexpected_head_is_reported_as_wrong_node() {
    let cluster = Cluster::new(1);
    let (_head, addr) = listen(&cluster.head(3));
    let dialer = Endpoint::dialer(&cluster.head(2)).unwrap();
    let error = timeout(dialer.connect(&addr, Some(NodeId(1)), Protocol::Raft))
        .await
        .unwrap_err();
    let (expected, found) = (NodeId(1), NodeId(3));
    assert_eq!(
        error,
        TransportError::WrongNode {
            addr: addr.clone(),
            expected,
            found
        }
    );
    let expected_head = timeout(dialer.connect(&addr, Some(NodeId(3)), Protocol::Raft)).await;
    assert_eq!(expected_head.unwrap().peer().unwrap().node, NodeId(3));
}

#[tokio::test]
async fn worker_is_not_accepted_as_head() {
    let cluster = Cluster::new(1);
    let error = rejection(&cluster.worker(1), &cluster.worker(2), Protocol::Worker).await;
    assert!(
        matches!(error, TransportError::Untrusted { .. }),
        "{error:?}"
    );
}

#[tokio::test]
async fn error_names_the_expired_certificate() {
    let cluster = Cluster::new(1);
    let error = rejection(&cluster.expired_head(1), &cluster.head(2), Protocol::Raft).await;
    assert!(
        matches!(error, TransportError::PeerExpired { .. }),
        "{error:?}"
    );
    let error = rejection(&cluster.head(1), &cluster.expired_head(2), Protocol::Raft).await;
    assert!(
        matches!(error, TransportError::OwnExpired { .. }),
        "{error:?}"
    );
}

#[tokio::test]
async fn client_without_certificate_can_only_join() {
    let cluster = Cluster::new(1);
    let (head, addr) = listen(&cluster.head(1));
    for protocol in ["godocker-raft/1", "godocker-worker/1"] {
        let client = connect_raw(&cluster, &addr, protocol.as_bytes(), None)
            .await
            .unwrap();
        let quinn::ConnectionError::ApplicationClosed(close) = timeout(client.closed()).await
        else {
            panic!("not closed by the head");
        };
        assert_eq!(close.error_code, 1_u32.into());
        assert_eq!(&close.reason[..], b"a node certificate is required");
    }
    let client = connect_raw(&cluster, &addr, b"godocker-join/1", None)
        .await
        .unwrap();
    let accepted = timeout(head.accept()).await.unwrap();
    assert_eq!(
        (accepted.protocol(), accepted.peer()),
        (Protocol::Join, None)
    );
    assert!(client.close_reason().is_none());
}

#[tokio::test]
async fn unknown_protocol_fails_the_handshake() {
    let cluster = Cluster::new(1);
    let (head, addr) = listen(&cluster.head(1));
    let identity = cluster.head(2);
    assert!(
        connect_raw(&cluster, &addr, b"godocker-raft/9", Some(&identity))
            .await
            .is_err()
    );
    assert!(is_pending(head.accept()).await);
}

#[tokio::test]
async fn removed_node_is_disconnected_and_rejected() {
    let cluster = Cluster::new(1);
    let (head, addr) = listen(&cluster.head(1));
    let removed = Endpoint::dialer(&cluster.worker(5)).unwrap();
    let stays = Endpoint::dialer(&cluster.worker(6)).unwrap();
    let removed_client = timeout(removed.connect(&addr, None, Protocol::Worker))
        .await
        .unwrap();
    let server = timeout(head.accept()).await.unwrap();
    let stays_client = timeout(stays.connect(&addr, None, Protocol::Worker))
        .await
        .unwrap();
    let stays_server = timeout(head.accept()).await.unwrap();

    head.revoke(HashSet::from([NodeId(5)]));
    let reason = TransportError::Forbidden("this node was removed from the cluster".into());
    assert_eq!(timeout(removed_client.closed()).await, reason);
    assert!(!server.is_open());
    let retry = timeout(removed.connect(&addr, None, Protocol::Worker))
        .await
        .unwrap();
    assert_eq!(timeout(retry.closed()).await, reason);
    assert!(stays_client.is_open() && stays_server.is_open());

    head.revoke(HashSet::new());
    let readmitted = timeout(removed.connect(&addr, None, Protocol::Worker))
        .await
        .unwrap();
    let readmitted_server = timeout(head.accept()).await.unwrap();
    assert_eq!(readmitted_server.peer().unwrap().node, NodeId(5));
    assert!(readmitted.is_open());
}

#[tokio::test]
async fn removed_head_is_not_dialed() {
    let cluster = Cluster::new(1);
    let (_head, addr) = listen(&cluster.head(1));
    let dialer = Endpoint::dialer(&cluster.head(2)).unwrap();
    let connection = timeout(dialer.connect(&addr, None, Protocol::Raft))
        .await
        .unwrap();
    dialer.revoke(HashSet::from([NodeId(1)]));
    assert!(!connection.is_open());
    let error = timeout(dialer.connect(&addr, None, Protocol::Raft))
        .await
        .unwrap_err();
    assert!(matches!(error, TransportError::Forbidden(_)), "{error:?}");
}
