//! Tests against fake servers that hang, send slowly or send garbage before TLS is established:
//! every request times out, and no credentials are sent.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::ca::TestCa;
use super::slapd::{READER_PASSWORD, settings};
use super::{open, unavailable};

/// A StartTLS request, and the successful response (RFC 4511, section 4.14).
const START_TLS: &[u8] = b"\x30\x1d\x02\x01\x01\x77\x18\x80\x161.3.6.1.4.1.1466.20037";
const START_TLS_RESPONSE: &[u8] = b"\x30\x0c\x02\x01\x01\x78\x07\x0a\x01\x00\x04\x00\x04\x00";
/// The error after `timeout_ms`, as opposed to `network_timeout_ms`.
const REQUEST_TIMED_OUT: &str = "no LDAP server responded in time";

/// Both are too long to occur by chance among the random bytes of a TLS handshake.
const NAME: &str = "ada-lovelace";
const PASSWORD: &str = "ada's secret";

/// How a fake server treats a connection.
#[derive(Clone)]
enum Behavior {
    /// Sends nothing and keeps the connection open.
    Hang,
    /// Sends these bytes slowly, one at a time, then zeros without end.
    Trickle(Vec<u8>),
    /// Sends these bytes in response to the first request, then closes its side and only reads.
    Respond(Vec<u8>),
    /// Closes the connection.
    Close,
}

/// Starts a fake server; returns its port and everything it receives.
async fn serve(behavior: Behavior) -> (u16, Arc<Mutex<Vec<u8>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let received = Arc::new(Mutex::new(Vec::new()));
    let shared = received.clone();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(handle(stream, behavior.clone(), shared.clone()));
        }
    });
    (port, received)
}

async fn handle(mut stream: TcpStream, behavior: Behavior, received: Arc<Mutex<Vec<u8>>>) {
    let mut buffer = [0; 4096];
    match behavior {
        Behavior::Close => return,
        Behavior::Hang => {}
        Behavior::Respond(bytes) => {
            let count = stream.read(&mut buffer).await.unwrap_or_default();
            received.lock().unwrap().extend(&buffer[..count]);
            let _ = stream.write_all(&bytes).await;
            let _ = stream.shutdown().await;
        }
        Behavior::Trickle(bytes) => {
            for byte in bytes.into_iter().chain(std::iter::repeat(0)) {
                if stream.write_all(&[byte]).await.is_err() {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(30)).await;
            }
        }
    }
    while let Ok(count @ 1..) = stream.read(&mut buffer).await {
        received.lock().unwrap().extend(&buffer[..count]);
    }
}

/// Sends requests over StartTLS and implicit TLS; returns the errors and what the server received.
async fn request(behavior: Behavior) -> (Vec<String>, Vec<u8>) {
    let timeout = match behavior {
        Behavior::Hang | Behavior::Trickle(_) => "network_timeout_ms = 400\n",
        Behavior::Respond(_) | Behavior::Close => "",
    };
    let (port, received) = serve(behavior).await;
    let test_ca = TestCa::new("site");
    let mut errors = Vec::new();
    for scheme in ["ldap", "ldaps"] {
        let server = format!("\"{scheme}://localhost:{port}\"");
        let more = "bind_dn = \"cn=reader,o=site\"\n";
        let provider = open(&(settings(&server, &test_ca.pem) + more + timeout));
        errors.push(unavailable(provider.authenticate(NAME, PASSWORD).await));
        errors.push(unavailable(provider.lookup(NAME).await));
    }
    for error in &errors {
        assert!(!error.contains(REQUEST_TIMED_OUT), "{error}");
    }
    let received = received.lock().unwrap().clone();
    let text = String::from_utf8_lossy(&received);
    for word in [NAME, PASSWORD, READER_PASSWORD] {
        assert!(!text.contains(word), "{word:?} was sent without TLS");
    }
    (errors, received)
}

#[tokio::test]
async fn hung_or_closed_connection_times_out() {
    for error in request(Behavior::Hang).await.0 {
        assert!(error.contains("within 400 ms"), "{error}");
    }
    request(Behavior::Close).await;
}

#[tokio::test]
async fn slow_response_times_out() {
    // A message of 12 kB that never ends, a short one, and zeros.
    for bytes in [
        b"\x30\x82\x30\x00".to_vec(),
        b"\x30\x0c\x02".to_vec(),
        Vec::new(),
    ] {
        request(Behavior::Trickle(bytes)).await;
    }
    // The header of a TLS handshake record.
    request(Behavior::Trickle(b"\x16\x03\x03\x40\x00".to_vec())).await;
}

#[tokio::test]
async fn invalid_start_tls_response_ends_the_connection() {
    let mut nested = Vec::new();
    for _ in 0..200_000 {
        nested.extend(b"\x30\x84\x00\x0f\x00\x00");
    }
    for bytes in [
        nested,
        b"\x30\x84\x7f\xff\xff\xff\x02\x01\x01".to_vec(), // announces two gigabytes
        b"HTTP/1.1 200 OK\r\n\r\n".to_vec(),
        b"\x30\x0c\x02\x01\x02\x78\x07\x0a\x01\x00\x04\x00\x04\x00".to_vec(), // another request id
        b"\x30\x0c\x02\x01\x01\x61\x07\x0a\x01\x00\x04\x00\x04\x00".to_vec(), // a bind response
        b"\x30\x0c\x02\x01\x01\x78\x07\x0a\x01\x34\x04\x00\x04\x00".to_vec(), // unavailable
        vec![0; 70_000],
        vec![0xff; 70_000],
    ] {
        let (_, received) = request(Behavior::Respond(bytes)).await;
        let plain_text = &received[..START_TLS.len()];
        assert_eq!(plain_text, START_TLS);
    }
}

#[tokio::test]
async fn data_injected_after_the_start_tls_response_is_not_trusted() {
    // A successful bind response, sent in plain text by an attacker on the network.
    let mut bytes = START_TLS_RESPONSE.to_vec();
    bytes.extend(b"\x30\x0c\x02\x01\x02\x61\x07\x0a\x01\x00\x04\x00\x04\x00");
    let (errors, received) = request(Behavior::Respond(bytes)).await;
    assert!(errors[0].contains("TLS handshake"), "{}", errors[0]);
    // The client sends StartTLS and then a TLS handshake record (0x16), nothing else.
    assert_eq!(received[..START_TLS.len()], *START_TLS);
    assert_eq!(received[START_TLS.len()], 0x16);
}

#[tokio::test]
async fn unreachable_server_is_unavailable() {
    let test_ca = TestCa::new("site");
    for server in ["ldaps://localhost:1", "ldaps://no.such.invalid"] {
        let settings = settings(&format!("\"{server}\""), &test_ca.pem);
        let provider = open(&(settings + "network_timeout_ms = 1000\n"));
        let error = unavailable(provider.authenticate("ada", "ada's secret").await);
        assert!(
            error.contains("cannot connect") || error.contains("within"),
            "{error}"
        );
    }
}

#[tokio::test]
async fn request_time_out_covers_all_servers() {
    let (port, _) = serve(Behavior::Hang).await;
    let test_ca = TestCa::new("site");
    let servers = vec![format!("\"ldaps://localhost:{port}\""); 8].join(", ");
    let more = "network_timeout_ms = 1000\ntimeout_ms = 1500\n";
    let provider = open(&(settings(&servers, &test_ca.pem) + more));
    let error = unavailable(provider.authenticate("ada", "ada's secret").await);
    assert!(error.contains(REQUEST_TIMED_OUT), "{error}");
}
