//! Sessions in jobs over a real WebSocket. The test plays the node.

use std::time::Duration;

use api::backend::sessions::{Input, Output};
use api::limits::WRITE_TIMEOUT;
use api_types::sessions::{ClientMessage, EndReason, PING_INTERVAL, SILENCE_TIMEOUT};
use bytes::Bytes;
use model::JobId;
use model::store::{AuditQuery, ReplicatedStore};
use serde_json::json;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::Message;

use super::TestServer;
use super::client::{Client, Tls, run_blocking};
use super::session_client::SessionClient;
use crate::support::TestHead;
use crate::support::backend::MockSession;

/// A running job of alice. Its methods block.
struct Fixture {
    server: TestServer,
    job: JobId,
    token: String,
    node: mpsc::UnboundedReceiver<MockSession>,
}

impl Fixture {
    async fn run(test: fn(Fixture)) {
        let server = TestServer::new().await;
        let job = server.head.submit("alice").await;
        server.head.start(job).await;
        let (sender, node) = mpsc::unbounded_channel();
        *server.head.backend.sessions.lock().unwrap() = Some(sender);
        let token = server.head.token("alice").await;
        let fixture = Fixture {
            server,
            job,
            token,
            node,
        };
        run_blocking(move || test(fixture)).await;
    }

    fn connect(&self) -> SessionClient<Tls> {
        let client = Client::connect(self.server.addr, "head1.lab").unwrap();
        SessionClient::connect(client.0, self.job.0, &self.token)
    }

    fn open(&mut self) -> (SessionClient<Tls>, MockSession) {
        let mut client = self.connect();
        client.open(&json!({"exec": {"program": {"argv": ["mysql", "--password=hidden"]}}}));
        (client, self.node.blocking_recv().unwrap())
    }
}

fn wait<T>(future: impl Future<Output = T>) -> T {
    Handle::current().block_on(future)
}

/// Advances the clock of the server.
fn advance(by: Duration) {
    let task = tokio::spawn(async move {
        tokio::time::pause();
        tokio::time::advance(by).await;
        tokio::time::resume();
    });
    wait(task).unwrap();
}

/// Sends output until all buffers are full. Returns its length.
fn stall(output: &mpsc::Sender<Output>) -> usize {
    let (chunk, mut length) = (Bytes::from(vec![7; 60_000]), 0);
    let send = || output.send(Output::Stdout(chunk.clone()));
    while wait(timeout(Duration::from_millis(200), send())).is_ok() {
        length += chunk.len();
    }
    length
}

#[tokio::test]
async fn only_the_owner_of_a_running_job_may_open_a_session() {
    let head = TestHead::new().await;
    let job = head.submit("alice").await;
    let path = format!("/jobs/{job}/session");
    let refused = async |user, status, code| {
        let response = head.request(user, "GET", &path, "").await;
        response.problem(status, code).detail
    };
    let conflict = async || refused("alice", 409, "CONFLICT").await;
    assert!(conflict().await.ends_with("is not running"));
    head.start(job).await;
    refused("bob", 404, "NOT_FOUND").await;
    refused("op", 403, "FORBIDDEN").await;
    refused("admin", 403, "FORBIDDEN").await;
    // Allowed, but not a WebSocket.
    refused("alice", 400, "BAD_REQUEST").await;
    let jobs = json!({"ids": [job.0]}).to_string();
    let suspended = head.request("op", "POST", "/jobs:suspend", &jobs).await;
    suspended.expect(200);
    assert!(conflict().await.ends_with("is suspended"));
    head.report_exit(job, 0).await;
    assert!(conflict().await.ends_with("has ended"));
}

#[tokio::test]
async fn invalid_messages_are_named_and_reach_no_node() {
    Fixture::run(|mut fixture| {
        for (request, expected) in [
            (json!({"exec": {"program": {"argv": []}}}), "exec.program"),
            (json!({"exec": {"program": {"command_line": "\0"}}}), "NUL"),
            (
                json!({"exec": {"program": "shell", "env": {"a=b": ""}}}),
                "exec.env",
            ),
            (json!({"forward": {"port": 0}}), "forward.port"),
            (
                json!({"forward": {"port": 80, "host": "db"}}),
                "forward.host",
            ),
        ] {
            let reason = fixture.connect().refused(&request);
            assert!(
                reason.starts_with("INVALID") && reason.contains(expected),
                "{reason}"
            );
        }
        assert!(fixture.node.is_empty());
        for message in [
            Message::binary(vec![1, 2]),
            Message::binary(vec![]),
            Message::binary(vec![0; 100_000]),
            Message::text(r#"{"type": "signal", "signal": "STOP"}"#),
        ] {
            let (mut client, (mut node, output)) = fixture.open();
            client.socket.send(message).unwrap();
            assert_eq!(client.end().reason, EndReason::ProtocolError);
            wait(output.closed());
            assert_eq!(node.input.blocking_recv(), None);
        }
    })
    .await;
}

#[tokio::test]
async fn session_ends_only_if_its_client_does_not_respond() {
    Fixture::run(|mut fixture| {
        let (mut client, (mut node, output)) = fixture.open();
        let mut expect_input = |client: &mut SessionClient<Tls>| {
            client.send(&json!({"type": "eof"}));
            let expected = Input::Control(ClientMessage::Eof);
            assert_eq!(node.input.blocking_recv(), Some(expected));
        };
        expect_input(&mut client);
        // Only pings and pongs, for 15 minutes.
        for _ in 0..900 / PING_INTERVAL.as_secs() {
            advance(PING_INTERVAL);
            while !client.socket.read().unwrap().is_ping() {}
            client.socket.send(Message::Ping(Bytes::new())).unwrap();
            while !client.socket.read().unwrap().is_pong() {}
        }
        // The client does not read, for longer than other responses may stall.
        let length = stall(&output);
        for _ in 0..2 * WRITE_TIMEOUT.as_secs() / PING_INTERVAL.as_secs() {
            advance(PING_INTERVAL);
            expect_input(&mut client);
        }
        drop(output);
        assert_eq!(client.end().reason, EndReason::NodeLost);
        assert_eq!(client.stdout.len(), length);

        let (mut client, (_node, output)) = fixture.open();
        advance(SILENCE_TIMEOUT);
        wait(output.closed());
        assert_eq!(client.end().reason, EndReason::ClientLeft);
    })
    .await;
}

#[tokio::test]
async fn revocation_and_shutdown_end_sessions_and_are_audited() {
    Fixture::run(|mut fixture| {
        let (mut reading, _node) = fixture.open();
        let (stalled, (_, output)) = fixture.open();
        stall(&output);
        let head = &fixture.server.head;
        wait(head.request("admin", "DELETE", "/users/alice/tokens", "")).expect_status(204);
        assert_eq!(reading.end().reason, EndReason::CredentialRevoked);
        wait(output.closed());

        fixture.token = wait(head.token("alice"));
        let (mut client, _node) = fixture.open();
        let store = fixture.server.head.store.clone();
        let stopped = tokio::spawn(fixture.server.stop());
        assert_eq!(client.end().reason, EndReason::HeadStopping);
        drop((client, reading, stalled));
        wait(stopped).unwrap();

        let query = AuditQuery {
            user: Some("alice".into()),
            limit: 100,
            ..AuditQuery::default()
        };
        let events = format!("{:?}", wait(store.audit(query)).unwrap().events);
        for event in ["start", "end (credential_revoked)", "end (head_stopping)"] {
            let expected = format!("SESSION {}_0#1 {event} exec mysql", fixture.job);
            assert!(events.contains(&expected), "{expected}: {events}");
        }
        assert!(!events.contains("hidden"), "{events}");
    })
    .await;
}
