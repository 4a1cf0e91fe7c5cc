//! Requests to an app over a real socket. The test plays the app and the browser.

use api::backend::sessions::{Input, Output};
use api_types::sessions::{EndReason, SessionEnd};
use model::JobId;
use tokio::sync::mpsc;

use super::TestServer;
use super::client::{Client, RawResponse, http_request, run_blocking};
use crate::support::backend::MockSession;

const OK: &str = "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n";
const TOO_LARGE: &str =
    "HTTP/1.1 413 Too Large\r\nConnection: close\r\nContent-Length: 4\r\n\r\nless";
/// More than all buffers between the browser and the app hold.
const LARGE_BYTES: usize = 24 << 20;

/// The app of alice, and a browser that has its cookie. The methods block.
struct Fixture {
    server: TestServer,
    token: String,
    /// The path of the ticket that the browser has used.
    ticket: String,
    cookie: String,
    node: mpsc::UnboundedReceiver<MockSession>,
}

impl Fixture {
    async fn run(test: fn(Fixture)) {
        Fixture::run_with(false, test).await;
    }

    async fn run_with(isolates_cookies: bool, test: fn(Fixture)) {
        let server = TestServer::new().await;
        let head = &server.head;
        let policy = serde_json::json!({
            "url": "https://hpc.lab",
            "app_domain": "apps.lab",
            "isolate_app_cookies": isolates_cookies.then_some(true),
        });
        head.request("admin", "PUT", "/policy/web", &policy.to_string())
            .await
            .expect(200);
        let job = r#"{"argv":["serve"],"image":"debian:12","web_port":8000}"#;
        head.request("alice", "POST", "/jobs", job)
            .await
            .expect(201);
        head.start(JobId(1)).await;
        let (sender, node) = mpsc::unbounded_channel();
        *head.backend.sessions.lock().unwrap() = Some(sender);
        let ticket = head
            .request("alice", "POST", "/jobs/1/app/tickets", "")
            .await
            .expect(201);
        let mut fixture = Fixture {
            token: head.cached_token("alice").await,
            ticket: ticket["url"]
                .as_str()
                .unwrap()
                .replace("https://job-1.apps.lab", ""),
            cookie: String::new(),
            node,
            server,
        };
        run_blocking(move || {
            fixture.cookie = pair(&fixture.enter().headers["set-cookie"]);
            test(fixture);
        })
        .await;
    }

    fn enter(&self) -> RawResponse {
        self.send(&format!("GET {}", self.ticket), "")
            .read_response()
    }

    /// Sends the head of a request. Each of `headers` ends its line.
    fn send(&self, target: &str, headers: &str) -> Client {
        let mut client = Client::connect(self.server.addr, "head1.lab").unwrap();
        client.send(&format!(
            "{target} HTTP/1.1\r\nHost: job-1.apps.lab\r\nCookie: {}\r\n{headers}\r\n",
            self.cookie
        ));
        client
    }

    /// Accepts a connection as the app, and reads it until `end`.
    fn receive(&mut self, end: &str) -> (String, MockSession) {
        let (mut session, mut text) = (self.node.blocking_recv().unwrap(), String::new());
        while !text.contains(end) {
            if let Input::Data(data) = session.0.input.blocking_recv().unwrap() {
                text += &String::from_utf8_lossy(&data);
            }
        }
        (text, session)
    }

    /// The header `Cookie` that the app receives if the browser has these cookies.
    fn received_cookies(&mut self, cookies: &str) -> String {
        let mut client = self.send("GET /", &format!("Cookie: {cookies}\r\n"));
        let (request, (_open, output)) = self.receive("\r\n\r\n");
        respond(&output, &format!("{OK}\r\n"));
        assert_eq!(client.read_response().status, 200);
        let mut lines = request.lines();
        lines
            .find_map(|line| line.strip_prefix("Cookie: "))
            .unwrap_or_default()
            .into()
    }

    /// The headers `Set-Cookie` that the browser receives if the app sends this one.
    fn set_cookie(&mut self, target: &str, cookie: &str) -> Vec<String> {
        let mut client = self.send(target, "");
        let (_, (_open, output)) = self.receive("\r\n\r\n");
        respond(&output, &format!("{OK}Set-Cookie: {cookie}\r\n\r\n"));
        std::iter::repeat_with(|| client.line())
            .take_while(|line| !line.is_empty())
            .filter_map(|line| line.strip_prefix("set-cookie: ").map(String::from))
            .collect()
    }
}

/// Sends a response, and closes the connection.
fn respond(output: &mpsc::Sender<Output>, text: &str) {
    output
        .blocking_send(Output::Stdout(text.to_owned().into()))
        .unwrap();
    // The head may have closed it first.
    drop(output.blocking_send(Output::End(SessionEnd::new(EndReason::Closed, "closed"))));
}

/// Waits until the head has closed its connection to the app.
fn wait_closed(output: &mpsc::Sender<Output>) {
    tokio::runtime::Handle::current().block_on(output.closed());
}

/// The `NAME=VALUE` of a header `Set-Cookie`.
fn pair(cookie: &str) -> String {
    cookie.split(';').next().unwrap().into()
}

#[tokio::test]
async fn ticket_works_once_and_access_ends_with_the_logout() {
    Fixture::run(|mut app| {
        assert!(!app.enter().headers.contains_key("set-cookie"));
        let mut stream = app.send("GET /events", "");
        let (_, (mut open, output)) = app.receive("\r\n\r\n");
        output
            .blocking_send(Output::Stdout("HTTP/1.1 200 OK\r\n\r\n".into()))
            .unwrap();
        assert_eq!(stream.line(), "HTTP/1.1 200 OK");

        let mut api = Client::connect(app.server.addr, "head1.lab").unwrap();
        let logout = http_request("POST", "/logout", &app.token, "");
        assert_eq!(api.send(&logout).read_response().status, 204);
        assert_eq!(app.send("GET /", "").read_response().status, 401);
        stream.read_to_end();
        assert!(open.input.blocking_recv().is_none());
    })
    .await;
}

#[tokio::test]
async fn app_receives_the_cookies_of_its_scripts_by_default() {
    Fixture::run(|mut app| {
        let set = app.set_cookie("GET /", "own=1");
        let jar = format!("script=1; own=1; {}", pair(&set[1]));
        assert_eq!(app.received_cookies(&jar), "script=1; own=1");
    })
    .await;
}

#[tokio::test]
async fn app_receives_only_the_cookies_that_it_has_set() {
    Fixture::run_with(true, |mut app| {
        assert_eq!(app.received_cookies("_xsrf=other; nameless"), "");
        let set = app.set_cookie("GET /lab/tree", "_xsrf = own; Domain=apps.lab; Path=/");
        assert_eq!(set[0], "_xsrf = own; Path=/");
        let jar = format!("_xsrf=other; _xsrf=own; __Host-script=1; {}", pair(&set[1]));
        assert_eq!(app.received_cookies(&jar), "_xsrf=own; __Host-script=1");
        let forged = format!("_xsrf=own; {}", pair(&set[1]).replace("__Host-", ""));
        assert_eq!(app.received_cookies(&forged), "");

        // The companion is replaced and removed with its cookie, but not with one of another path.
        let name = |cookies: &[String]| cookies[1].split('=').next().unwrap().to_owned();
        let removed = app.set_cookie("GET /logout", "_xsrf=; Max-Age=0");
        assert_eq!(name(&removed), name(&set));
        assert!(removed[1].ends_with("; Max-Age=0"), "{removed:?}");
        assert_ne!(
            name(&app.set_cookie("GET /lab/tree", "_xsrf=deep")),
            name(&set)
        );

        let program = format!("own=1\r\nAuthorization: Bearer {}", app.token);
        assert_eq!(app.received_cookies(&program), "own=1");
    })
    .await;
}

#[tokio::test]
async fn chunked_body_of_a_get_reaches_the_app() {
    Fixture::run(|mut app| {
        let mut client = app.send("GET /search", "Transfer-Encoding: chunked\r\n");
        client.send("5\r\nquery\r\n0\r\n\r\n");
        let (mut request, (mut open, _output)) = app.receive("\r\n\r\n");
        assert!(request.contains("Transfer-Encoding: chunked"), "{request}");
        while !request.ends_with("\r\n\r\n5\r\nquery\r\n0\r\n\r\n") {
            if let Input::Data(data) = open.input.blocking_recv().unwrap() {
                request += &String::from_utf8_lossy(&data);
            }
        }
    })
    .await;
}

#[tokio::test]
async fn early_response_outlasts_the_rest_of_the_request() {
    Fixture::run(|mut app| {
        let body = "x".repeat(LARGE_BYTES);
        // The head either fails to write to the app, or has passed the response on already.
        for is_response_first in [false, true] {
            let mut client = app.send("POST /", &format!("Content-Length: {LARGE_BYTES}\r\n"));
            let (_, (open, output)) = app.receive("\r\n\r\n");
            if is_response_first {
                respond(&output, TOO_LARGE);
                wait_closed(&output);
                client.send(&body);
            } else {
                drop(open);
                client.send(&body);
                respond(&output, TOO_LARGE);
            }
            let response = client.read_response();
            assert_eq!((response.status, &response.body[..]), (413, &b"less"[..]));
        }
    })
    .await;
}
