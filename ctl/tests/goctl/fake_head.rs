//! A fake head with scripted responses: HTTP/1.1, one request per connection, unencrypted or with
//! the certificate in `tls/`.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::Value;

/// A received request.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReceivedRequest {
    pub(crate) method: String,
    /// Path with the query, without the prefix of the API.
    pub(crate) path: String,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) body: String,
}

impl ReceivedRequest {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        let named = |(known, _): &&(String, String)| known.eq_ignore_ascii_case(name);
        self.headers
            .iter()
            .find(named)
            .map(|(_, value)| value.as_str())
    }

    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap()
    }

    /// Method and path without the query: `GET /jobs`.
    pub(crate) fn route(&self) -> String {
        format!(
            "{} {}",
            self.method,
            self.path.split('?').next().unwrap_or_default()
        )
    }
}

/// A scripted response.
pub(crate) enum Response {
    /// A complete response.
    Complete {
        status: u16,
        headers: Vec<(&'static str, String)>,
        body: Vec<u8>,
    },
    /// An incomplete response, then the connection is closed.
    Truncated {
        headers: Vec<(&'static str, String)>,
        body: Vec<u8>,
    },
    /// An incomplete response; the connection stays open until the client closes it.
    Stalled {
        headers: Vec<(&'static str, String)>,
        body: Vec<u8>,
    },
    /// No response; the connection is closed.
    Close,
    /// No response; the connection stays open until the client closes it.
    Hang,
}

impl Response {
    pub(crate) fn json(status: u16, body: &Value) -> Response {
        let headers = vec![("Content-Type", "application/json".to_owned())];
        Response::Complete {
            status,
            headers,
            body: body.to_string().into_bytes(),
        }
    }

    pub(crate) fn problem(status: u16, code: &str, detail: &str) -> Response {
        let body = serde_json::json!({
            "type": "about:blank", "title": "no", "status": status, "code": code,
            "detail": detail, "request_id": "r-1",
        });
        Response::json(status, &body)
    }

    pub(crate) fn text(headers: Vec<(&'static str, String)>, body: &str) -> Response {
        Response::Complete {
            status: 200,
            headers,
            body: body.as_bytes().to_vec(),
        }
    }

    pub(crate) fn with(self, name: &'static str, value: &str) -> Response {
        match self {
            Response::Complete {
                status,
                mut headers,
                body,
            } => {
                headers.push((name, value.into()));
                Response::Complete {
                    status,
                    headers,
                    body,
                }
            }
            other @ (Response::Truncated { .. }
            | Response::Stalled { .. }
            | Response::Close
            | Response::Hang) => other,
        }
    }
}

/// A fake head, which runs until it is dropped.
pub(crate) struct FakeHead {
    address: SocketAddr,
    scheme: &'static str,
    requests: Arc<Mutex<Vec<ReceivedRequest>>>,
    stopping: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl FakeHead {
    /// Starts a head. `handler` receives the number of earlier requests.
    pub(crate) fn new(
        handler: impl Fn(usize, &ReceivedRequest) -> Response + Send + Sync + 'static,
    ) -> FakeHead {
        FakeHead::start(None, handler)
    }

    /// Starts a head with TLS.
    #[expect(deprecated, reason = "ring: see rustls in the root Cargo.toml")]
    pub(crate) fn tls(
        handler: impl Fn(usize, &ReceivedRequest) -> Response + Send + Sync + 'static,
    ) -> FakeHead {
        let chain = CertificateDer::from_pem_slice(include_bytes!("tls/head.crt")).unwrap();
        let key = PrivateKeyDer::from_pem_slice(include_bytes!("tls/head.key")).unwrap();
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![chain], key)
            .unwrap();
        FakeHead::start(Some(Arc::new(config)), handler)
    }

    fn start(
        tls: Option<Arc<ServerConfig>>,
        handler: impl Fn(usize, &ReceivedRequest) -> Response + Send + Sync + 'static,
    ) -> FakeHead {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let scheme = if tls.is_some() { "https" } else { "http" };
        let requests: Arc<Mutex<Vec<ReceivedRequest>>> = Arc::default();
        let stopping = Arc::new(AtomicBool::new(false));
        let (log, stop) = (requests.clone(), stopping.clone());
        let thread = std::thread::spawn(move || {
            std::thread::scope(|scope| {
                for connection in listener.incoming() {
                    if stop.load(Ordering::SeqCst) {
                        break;
                    }
                    let (log, handler, tls) = (&log, &handler, tls.clone());
                    scope.spawn(move || {
                        let mut plain = connection.unwrap();
                        match tls {
                            None => serve(&mut plain, log, handler),
                            Some(config) => {
                                let session = ServerConnection::new(config).unwrap();
                                serve(&mut StreamOwned::new(session, plain), log, handler);
                            }
                        }
                    });
                }
            });
        });
        FakeHead {
            address,
            scheme,
            requests,
            stopping,
            thread: Some(thread),
        }
    }

    /// Returns the URL of a port without a listener. It is not ephemeral, so no test can get it.
    pub(crate) fn unreachable_url() -> String {
        "http://127.0.0.1:1".to_owned()
    }

    pub(crate) fn url(&self) -> String {
        format!("{}://{}", self.scheme, self.address)
    }

    /// Returns all requests received so far.
    pub(crate) fn requests(&self) -> Vec<ReceivedRequest> {
        self.requests.lock().unwrap().clone()
    }

    /// Returns method and path of all requests received so far.
    pub(crate) fn calls(&self) -> Vec<String> {
        self.requests().iter().map(ReceivedRequest::route).collect()
    }
}

impl Drop for FakeHead {
    fn drop(&mut self) {
        self.stopping.store(true, Ordering::SeqCst);
        // Unblocks the accept loop.
        drop(TcpStream::connect(self.address));
        self.thread.take().unwrap().join().unwrap();
    }
}

fn serve(
    connection: &mut (impl Read + Write),
    log: &Mutex<Vec<ReceivedRequest>>,
    handler: &(impl Fn(usize, &ReceivedRequest) -> Response + Sync),
) {
    let Some(request) = read(connection) else {
        return;
    };
    let before = {
        let mut log = log.lock().unwrap();
        log.push(request.clone());
        log.len() - 1
    };
    // The client may have closed the connection.
    drop(write(connection, handler(before, &request)));
}

/// Reads a request; `None` if it is incomplete.
fn read(connection: &mut impl Read) -> Option<ReceivedRequest> {
    let mut reader = BufReader::new(connection);
    let mut line = String::new();
    reader.read_line(&mut line).ok()?;
    let mut words = line.split_whitespace();
    let (method, path) = (words.next()?.to_owned(), words.next()?);
    let mut request = ReceivedRequest {
        method,
        path: path.strip_prefix("/api/v1").unwrap_or(path).to_owned(),
        ..ReceivedRequest::default()
    };
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).ok()?;
        let Some((name, value)) = line.trim().split_once(':') else {
            break;
        };
        request.headers.push((name.into(), value.trim().into()));
    }
    let length = request
        .header("Content-Length")
        .map_or(0, |length| length.parse().unwrap());
    let mut body = vec![0; length];
    reader.read_exact(&mut body).ok()?;
    request.body = String::from_utf8(body).unwrap();
    Some(request)
}

fn write(connection: &mut (impl Read + Write), response: Response) -> std::io::Result<()> {
    let stalls = matches!(response, Response::Stalled { .. });
    let (status, headers, body, missing) = match response {
        Response::Complete {
            status,
            headers,
            body,
        } => (status, headers, body, 0),
        Response::Truncated { headers, body } | Response::Stalled { headers, body } => {
            (200, headers, body, 1_000)
        }
        Response::Close => return Ok(()),
        // Returns when the client closes the connection.
        Response::Hang => return connection.read(&mut [0; 1]).map(drop),
    };
    let mut text = format!("HTTP/1.1 {status} X\r\nConnection: close\r\n");
    for (name, value) in headers {
        text.push_str(&format!("{name}: {value}\r\n"));
    }
    text.push_str(&format!("Content-Length: {}\r\n\r\n", body.len() + missing));
    connection.write_all(text.as_bytes())?;
    connection.write_all(&body)?;
    connection.flush()?;
    if stalls {
        // Returns when the client closes the connection.
        connection.read(&mut [0; 1]).map(drop)?;
    }
    Ok(())
}
