//! Tests of the listening server over real sockets: TLS, raw HTTP/1.1, time-outs and shutdown.
//!
//! The certificates in `server/` are test data, valid for a hundred years.

mod anonymous;
mod apps;
mod client;
#[allow(dead_code, reason = "shared with the end-to-end tests")]
mod session_client;
mod sessions;
mod sign_on;

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use model::history::accounting::AuditResult;
use model::store::{AuditQuery, ReplicatedStore};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::json;
use tokio::io::AsyncReadExt;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::support::TestHead;
use crate::support::store::MemoryStore;
use client::{Client, http_request, run_blocking};

/// More pipelined requests than the socket buffers have room for responses.
const PIPELINED_REQUESTS: usize = 400;

/// A head that listens on a socket.
struct TestServer {
    head: TestHead,
    addr: SocketAddr,
    stop: Option<oneshot::Sender<()>>,
    serving: JoinHandle<Result<(), api::ServeError>>,
}

impl TestServer {
    async fn new() -> TestServer {
        let head = TestHead::new().await;
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let addr = listener.local_addr().unwrap();
        let (stop, stopped) = oneshot::channel();
        let (tls, host) = (server_config(), head.backend.clone());
        let serving = tokio::spawn(async move {
            let shutdown = async { stopped.await.unwrap_or(()) };
            api::serve(
                listener,
                None,
                tokio::sync::mpsc::channel(1).1,
                tls,
                host,
                like_web_ui,
                shutdown,
            )
            .await
        });
        TestServer {
            head,
            addr,
            stop: Some(stop),
            serving,
        }
    }

    async fn stop(mut self) {
        self.stop.take().unwrap().send(()).unwrap();
        self.serving.await.unwrap().unwrap();
    }
}

#[expect(deprecated, reason = "ring: see rustls in the root Cargo.toml")]
fn server_config() -> rustls::ServerConfig {
    let chain = CertificateDer::from_pem_slice(include_bytes!("server/head.pem")).unwrap();
    let key = PrivateKeyDer::from_pem_slice(include_bytes!("server/head.key")).unwrap();
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = rustls::ServerConfig::builder_with_provider(provider);
    let config = config.with_safe_default_protocol_versions().unwrap();
    let config = config.with_no_client_auth();
    config.with_single_cert(vec![chain], key).unwrap()
}

#[tokio::test]
async fn client_with_the_cluster_ca_is_served() {
    let server = TestServer::new().await;
    let (addr, token) = (server.addr, server.head.token("alice").await);
    run_blocking(move || {
        // By name and by address, with several requests per connection.
        for name in ["head1.lab", "127.0.0.1"] {
            let mut client = Client::connect(addr, name).unwrap();
            let cluster = client
                .send(&http_request("GET", "/cluster", "", ""))
                .read_response();
            assert_eq!(
                (cluster.status, &cluster.json()["name"]),
                (200, &json!("lab"))
            );
            let job = r#"{"argv":["true"]}"#;
            let created = client
                .send(&http_request("POST", "/jobs", &token, job))
                .read_response();
            assert_eq!(created.status, 201);
            let rejected = client
                .send(&http_request("GET", "/jobs", "wrong", ""))
                .read_response();
            assert_eq!(
                (rejected.status, &rejected.json()["code"]),
                (401, &json!("UNAUTHENTICATED"))
            );
            let not_found = client
                .send(&http_request("GET", "/nothing", "", ""))
                .read_response();
            assert_eq!(
                not_found.headers["content-type"],
                "application/problem+json"
            );
        }
    })
    .await;
    server.stop().await;
}

#[tokio::test]
async fn wrong_name_or_ca_or_plain_http_is_rejected() {
    let server = TestServer::new().await;
    let addr = server.addr;
    run_blocking(move || {
        let other_name = Client::connect(addr, "head2.lab").err().unwrap();
        assert!(
            other_name.to_string().contains("not valid for name"),
            "{other_name}"
        );
        let other_ca = Client::connect_with_roots(addr, "head1.lab", &[])
            .err()
            .unwrap();
        assert!(other_ca.to_string().contains("UnknownIssuer"), "{other_ca}");
        // Plain HTTP gets no response from the API.
        let mut plain = client::tcp(addr);
        let text = client::raw(
            &mut plain,
            http_request("GET", "/cluster", "", "").as_bytes(),
        );
        assert!(!String::from_utf8_lossy(&text).contains("lab"));
        let mut after = Client::connect(addr, "head1.lab").unwrap();
        assert_eq!(
            after
                .send(&http_request("GET", "/livez", "", ""))
                .read_response()
                .status,
            200
        );
    })
    .await;
    server.stop().await;
}

#[tokio::test]
async fn http1_and_http2_are_negotiated() {
    let server = TestServer::new().await;
    let addr = server.addr;
    run_blocking(move || {
        for protocol in ["h2", "http/1.1"] {
            let client = Client::connect_with_alpn(addr, "head1.lab", &[protocol]).unwrap();
            assert_eq!(client.protocol().as_deref(), Some(protocol));
        }
    })
    .await;
    server.stop().await;
}

#[tokio::test]
async fn oversized_or_malformed_requests_are_rejected() {
    let server = TestServer::new().await;
    let addr = server.addr;
    run_blocking(move || {
        let with = |bytes: usize| {
            let padding = format!("X-Padding: {}\r\n\r\n", "x".repeat(bytes));
            http_request("GET", "/cluster", "", "").replacen(
                "\r\n\r\n",
                &format!("\r\n{padding}"),
                1,
            )
        };
        let mut client = Client::connect(addr, "head1.lab").unwrap();
        assert_eq!(client.send(&with(8_000)).read_response().status, 200);
        let rejected = client.send(&with(20_000)).read_response();
        assert_eq!(
            (rejected.status, &rejected.json()["code"]),
            (431, &json!("TOO_LARGE"))
        );
        // Far larger headers are not read to the end.
        let mut client = Client::connect(addr, "head1.lab").unwrap();
        client.try_send(&with(1_000_000));
        assert!(
            client
                .try_read_response()
                .is_none_or(|response| response.status == 431)
        );
        for malformed in ["GET\r\n\r\n", "\0\0\0\0\r\n\r\n", "GET / HTTP/9\r\n\r\n"] {
            let mut client = Client::connect(addr, "head1.lab").unwrap();
            client.try_send(malformed);
            client.try_send(malformed);
            assert!(
                client
                    .try_read_response()
                    .is_none_or(|response| response.status == 400),
                "{malformed:?}"
            );
        }
        let mut after = Client::connect(addr, "head1.lab").unwrap();
        assert_eq!(
            after
                .send(&http_request("GET", "/livez", "", ""))
                .read_response()
                .status,
            200
        );
    })
    .await;
    server.stop().await;
}

/// Runs `half`, which sends part of a request, and returns whether the server closes the connection
/// after its time-out. The time-out passes in virtual time.
async fn is_closed(half: impl FnOnce() -> Client + Send + 'static) -> bool {
    let (sent, is_sent) = oneshot::channel();
    let (closed, is_closed) = oneshot::channel();
    std::thread::spawn(move || {
        let mut client = half();
        sent.send(()).unwrap();
        closed.send(client.try_read_response().is_none()).unwrap();
    });
    is_sent.await.unwrap();
    // While the clock is paused, tokio advances it to the next timer whenever all tasks are idle.
    tokio::time::pause();
    let started = tokio::time::Instant::now();
    let closed = is_closed.await.unwrap();
    tokio::time::resume();
    assert!(
        started.elapsed() < Duration::from_secs(80),
        "{:?}",
        started.elapsed()
    );
    closed
}

#[tokio::test]
async fn missing_tls_handshake_times_out() {
    let server = TestServer::new().await;
    let mut socket = tokio::net::TcpStream::connect(server.addr).await.unwrap();
    tokio::time::pause();
    let mut seconds = 0;
    // In steps, because the clock would jump to a single deadline before the server accepts.
    while timeout(Duration::from_secs(1), socket.read_u8())
        .await
        .is_err()
    {
        seconds += 1;
        assert!(seconds < 1_000, "the connection stays open");
    }
    assert!(seconds >= 1, "closed before the timeout");
    tokio::time::resume();
    server.stop().await;
}

#[tokio::test]
async fn incomplete_request_headers_time_out() {
    let server = TestServer::new().await;
    let addr = server.addr;
    for half in [
        "",
        "G",
        "GET /api/v1/cluster HTTP/1.1\r\nHost: x\r\nX-Slow: ",
    ] {
        let first = move || {
            let mut client = Client::connect(addr, "head1.lab").unwrap();
            client.try_send(half);
            client
        };
        assert!(is_closed(first).await, "{half:?}");
        let second = move || {
            let mut client = Client::connect(addr, "head1.lab").unwrap();
            assert_eq!(
                client
                    .send(&http_request("GET", "/livez", "", ""))
                    .read_response()
                    .status,
                200
            );
            client.try_send(half);
            client
        };
        assert!(is_closed(second).await, "after a request: {half:?}");
    }
    server.stop().await;
}

#[tokio::test]
async fn client_that_does_not_read_is_disconnected() {
    let server = TestServer::new().await;
    let addr = server.addr;
    let (sent, is_sent) = oneshot::channel();
    let (resume, resumed) = std::sync::mpsc::channel::<()>();
    let client = std::thread::spawn(move || {
        let mut client = Client::connect(addr, "head1.lab").unwrap();
        // More responses than the socket buffers hold.
        client.try_send(&http_request("GET", "/openapi.json", "", "").repeat(PIPELINED_REQUESTS));
        sent.send(()).unwrap();
        resumed.recv().unwrap();
        std::iter::from_fn(|| client.try_read_response()).count()
    });
    is_sent.await.unwrap();
    // The write time-out passes in virtual time.
    tokio::time::pause();
    tokio::time::sleep(api::limits::WRITE_TIMEOUT * 2).await;
    tokio::time::resume();
    resume.send(()).unwrap();
    let responses = run_blocking(move || client.join().unwrap()).await;
    assert!(
        responses < PIPELINED_REQUESTS,
        "all {responses} responses were buffered"
    );
    server.stop().await;
}

#[tokio::test]
async fn shutdown_ends_streams_and_finishes_requests() {
    let server = TestServer::new().await;
    let (addr, token) = (server.addr, server.head.token("alice").await);
    server.head.submit("alice").await;
    let (ready, is_ready) = oneshot::channel();
    let (stopping, is_stopping) = std::sync::mpsc::channel::<()>();
    let clients = tokio::spawn(run_blocking(move || {
        let mut events = Client::connect(addr, "head1.lab").unwrap();
        events.send(&http_request("GET", "/events?after=0", &token, ""));
        let status_line = events.line();
        assert!(status_line.contains("200"), "{status_line}");
        let mut waits = Client::connect(addr, "head1.lab").unwrap();
        waits.send(&http_request("GET", "/jobs/1/wait?timeout=60", &token, ""));
        let mut posts = Client::connect(addr, "head1.lab").unwrap();
        let post = http_request("POST", "/jobs", &token, r#"{"argv":["true"]}"#);
        let post = post.replacen("\r\n\r\n", "\r\nExpect: 100-continue\r\n\r\n", 1);
        let (first, rest) = post.split_at(post.len() - 5);
        posts.send(first);
        // The server sends 100 Continue once the handler reads the body.
        assert_eq!(posts.line(), "HTTP/1.1 100 Continue");
        assert_eq!(posts.line(), "");
        ready.send(()).unwrap();
        is_stopping.recv().unwrap();
        posts.try_send(rest);
        let created = posts.read_response();
        let waited = waits.read_response();
        events.read_to_end();
        (created.status, waited.status, waited.json()["code"].clone())
    }));
    is_ready.await.unwrap();
    server.head.store.wait_for_readers().await;
    let store = server.head.store.clone();
    let before = store.proposals();
    let stop = tokio::spawn(server.stop());
    // Lets the shutdown signal reach the streams before the rest of the request is sent.
    tokio::task::yield_now().await;
    stopping.send(()).unwrap();
    let (created, waited, code) = clients.await.unwrap();
    assert_eq!((created, waited, code), (201, 503, json!("SHUTTING_DOWN")));
    assert_eq!(store.proposals(), before + 1);
    stop.await.unwrap();
    assert!(std::net::TcpStream::connect(addr).is_err());
}

/// Returns the audit events of file requests, oldest first.
async fn file_events(store: &MemoryStore) -> Vec<(String, String, AuditResult)> {
    let search = AuditQuery {
        limit: 1_000,
        ..AuditQuery::default()
    };
    let events = store.audit(search).await.unwrap().events.into_iter().rev();
    let events = events.map(|(_, event)| event);
    let events = events.filter(|event| event.request.contains("/files"));
    events
        .map(|event| (event.actor.user, event.request, event.result))
        .collect()
}

/// Waits for this number of audit events of file requests.
async fn wait_file_events(store: &MemoryStore, count: usize) {
    loop {
        let index = store.applied();
        if file_events(store).await.len() >= count {
            return;
        }
        store.wait_applied(index).await;
    }
}

#[tokio::test]
async fn file_writes_and_removals_are_audited() {
    let server = TestServer::new().await;
    let (addr, store) = (server.addr, server.head.store.clone());
    let job = server.head.submit("alice").await;
    server.head.run(job, 0).await;
    let alice = server.head.token("alice").await;
    let op = server.head.token("op").await;
    let path = |name: &str| format!("/jobs/1/files/content?path=work/{name}");
    let first = http_request("PUT", &path("a"), &alice, "text");
    run_blocking(move || {
        let mut client = Client::connect(addr, "head1.lab").unwrap();
        assert_eq!(client.send(&first).read_response().status, 200);
    })
    .await;
    wait_file_events(&store, 1).await;
    let requests: Vec<(String, u16)> = vec![
        (http_request("PUT", &path("b"), &alice, "text"), 200),
        (http_request("PUT", &path("c"), &alice, "text"), 200),
        (http_request("DELETE", &path("b"), &alice, ""), 204),
        (http_request("DELETE", &path("b"), &alice, ""), 404),
        (http_request("PUT", &path("d"), &op, "text"), 403),
    ];
    let aborted = http_request("PUT", &path("partial"), &alice, "half of it");
    run_blocking(move || {
        let mut client = Client::connect(addr, "head1.lab").unwrap();
        for (request, status) in requests {
            assert_eq!(
                client.send(&request).read_response().status,
                status,
                "{request}"
            );
        }
        let mut interrupted = Client::connect(addr, "head1.lab").unwrap();
        interrupted.try_send(&aborted[..aborted.len() - 4]);
    })
    .await;
    wait_file_events(&store, 5).await;
    server.stop().await;
    let put = |file: &str| format!("PUT /jobs/1/files/content work/{file}");
    let removed = || "DELETE /jobs/1/files/content work/b".to_owned();
    let denied = |reason: &str| AuditResult::Denied {
        reason: reason.into(),
        times: 1,
    };
    let aborted = AuditResult::Failed {
        reason: "aborted".into(),
        times: 1,
    };
    let mut expected = [
        ("alice", put("a"), AuditResult::Repeated { times: 1 }),
        (
            "alice",
            put("b and others"),
            AuditResult::Repeated { times: 2 },
        ),
        ("alice", removed(), AuditResult::Repeated { times: 1 }),
        ("alice", removed(), denied("404")),
        ("alice", put("partial"), aborted),
        ("op", put("d"), denied("403")),
    ]
    .map(|(user, request, result)| (user.to_owned(), request, result));
    let mut actual = file_events(&store).await;
    let order = |(user, request, result): &(String, String, AuditResult)| {
        (user.clone(), request.clone(), format!("{result:?}"))
    };
    actual.sort_by_key(order);
    expected.sort_by_key(order);
    assert_eq!(actual, expected);
}

/// Wraps the routes as the web UI does, which needs the limits of its memory in each request.
fn like_web_ui(api: axum::Router) -> axum::Router {
    let forward = |_: axum::Extension<api::PageMemory>, request: axum::extract::Request| {
        tower::ServiceExt::oneshot(api, request)
    };
    axum::Router::new().fallback(forward)
}
