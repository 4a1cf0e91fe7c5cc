//! Attacks on the listening server by clients without a token.

use std::io::Read;

use model::store::{AuditQuery, ReplicatedStore};

use super::TestServer;
use super::client::{Client, http_request, run_blocking, tcp};

/// Otherwise anybody could fill the disks of all heads.
#[tokio::test]
async fn unauthenticated_requests_are_not_proposed() {
    let server = TestServer::new().await;
    let (addr, log) = (server.addr, server.head.store.clone());
    let alice = server.head.token("alice").await;
    let before = log.proposals();
    run_blocking(move || {
        let mut client = Client::connect(addr, "head1.lab").unwrap();
        for number in 0..50 {
            let path = format!("/jobs/{number}");
            let token = if number % 2 == 0 { "" } else { "god_a_b" };
            assert_eq!(
                client
                    .send(&http_request("GET", &path, token, ""))
                    .read_response()
                    .status,
                401
            );
        }
        // A denied request of an authenticated user is audited.
        let denied = client
            .send(&http_request("PUT", "/policy", &alice, "{}"))
            .read_response();
        assert_eq!(denied.status, 403);
    })
    .await;
    loop {
        let index = log.applied();
        if log.proposals() > before {
            break;
        }
        log.wait_applied(index).await;
    }
    let search = AuditQuery {
        limit: 1_000,
        ..AuditQuery::default()
    };
    let events = log.audit(search).await.unwrap().events.into_iter();
    let events: Vec<_> = events
        .map(|(_, event)| (event.actor.user, event.request))
        .collect();
    assert_eq!(events, [("alice".into(), "PUT /policy".into())]);
    assert_eq!(log.proposals(), before + 1);
    server.stop().await;
}

/// Also from the address of the other clients: a login node has many users.
#[tokio::test]
async fn idle_anonymous_connections_do_not_block_others() {
    let server = TestServer::new().await;
    let (addr, alice) = (server.addr, server.head.token("alice").await);
    run_blocking(move || {
        let list = http_request("GET", "/jobs", &alice, "");
        let mut before = Client::connect(addr, "head1.lab").unwrap();
        assert_eq!(before.send(&list).read_response().status, 200);
        let idle = 0..api::limits::ANONYMOUS_CONNECTIONS_PER_ADDRESS_MAX + 10;
        let mut idle: Vec<_> = idle.map(|_| tcp(addr)).collect();
        // The oldest connection is closed.
        let mut end = [0];
        assert_eq!(idle[0].read(&mut end).unwrap_or(0), 0);
        assert_eq!(before.send(&list).read_response().status, 200);
        let mut after = Client::connect(addr, "head1.lab").unwrap();
        assert_eq!(after.send(&list).read_response().status, 200);
    })
    .await;
    server.stop().await;
}
