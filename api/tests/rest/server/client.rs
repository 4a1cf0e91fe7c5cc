//! A blocking HTTP/1.1 client that sends exactly the bytes that the test writes.

use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use serde_json::Value;

/// Time-out of each read and write.
const IO_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs blocking code on another thread.
pub async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    tokio::task::spawn_blocking(work).await.unwrap()
}

/// Formats a request.
pub fn http_request(method: &str, path: &str, token: &str, body: &str) -> String {
    let token = match token {
        "" => String::new(),
        token => format!("Authorization: Bearer {token}\r\n"),
    };
    let prefix = api_types::PREFIX;
    let length = body.len();
    format!(
        "{method} {prefix}{path} HTTP/1.1\r\nHost: head1.lab\r\nContent-Length: {length}\r\n\
         {token}\r\n{body}"
    )
}

#[derive(Debug)]
pub struct RawResponse {
    pub status: u16,
    pub headers: HashMap<String, String>,
    pub body: Vec<u8>,
}

impl RawResponse {
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap()
    }
}

pub type Tls = StreamOwned<ClientConnection, TcpStream>;

pub struct Client(pub Tls);

impl Client {
    pub fn connect(addr: SocketAddr, name: &str) -> io::Result<Client> {
        Client::connect_with_alpn(addr, name, &[])
    }

    pub fn connect_with_alpn(
        addr: SocketAddr,
        name: &str,
        protocols: &[&str],
    ) -> io::Result<Client> {
        let ca = CertificateDer::from_pem_slice(include_bytes!("ca.pem")).unwrap();
        let mut config = config(&[ca]);
        config.alpn_protocols = protocols
            .iter()
            .map(|name| name.as_bytes().to_vec())
            .collect();
        Client::handshake(addr, name, config)
    }

    pub fn connect_with_roots(
        addr: SocketAddr,
        name: &str,
        roots: &[CertificateDer<'static>],
    ) -> io::Result<Client> {
        Client::handshake(addr, name, config(roots))
    }

    fn open(addr: SocketAddr, name: &str, config: ClientConfig) -> Client {
        let name = ServerName::try_from(name.to_owned()).unwrap();
        let tls = ClientConnection::new(Arc::new(config), name).unwrap();
        Client(StreamOwned::new(tls, tcp(addr)))
    }

    fn handshake(addr: SocketAddr, name: &str, config: ClientConfig) -> io::Result<Client> {
        let mut client = Client::open(addr, name, config);
        while client.0.conn.is_handshaking() {
            client.0.conn.complete_io(&mut client.0.sock)?;
        }
        Ok(client)
    }

    pub fn protocol(&self) -> Option<String> {
        let protocol = self.0.conn.alpn_protocol()?;
        Some(String::from_utf8(protocol.to_vec()).unwrap())
    }

    pub fn send(&mut self, text: &str) -> &mut Client {
        self.0.write_all(text.as_bytes()).unwrap();
        self.0.flush().unwrap();
        self
    }

    /// Sends data and ignores errors: the server may already have closed the connection.
    pub fn try_send(&mut self, text: &str) {
        let sent = self.0.write_all(text.as_bytes());
        if sent.is_ok() {
            drop(self.0.flush());
        }
    }

    pub fn read_response(&mut self) -> RawResponse {
        self.try_read_response()
            .expect("the server closed the connection")
    }

    /// Reads a response; `None` if the server closes the connection. Panics on a time-out.
    pub fn try_read_response(&mut self) -> Option<RawResponse> {
        let status_line = self.try_line()?;
        let status = status_line.split(' ').nth(1)?.parse().unwrap();
        let mut headers = HashMap::new();
        loop {
            let line = self.try_line()?;
            let Some((name, value)) = line.split_once(": ") else {
                break;
            };
            headers.insert(name.to_lowercase(), value.to_owned());
        }
        let length = headers
            .get("content-length")
            .map_or(0, |value| value.parse().unwrap());
        let mut body = vec![0; length];
        self.0.read_exact(&mut body).ok()?;
        Some(RawResponse {
            status,
            headers,
            body,
        })
    }

    pub fn line(&mut self) -> String {
        self.try_line().expect("the server closed the connection")
    }

    fn try_line(&mut self) -> Option<String> {
        let (mut line, mut byte) = (Vec::new(), [0]);
        while !line.ends_with(b"\r\n") {
            match self.0.read(&mut byte) {
                Ok(0) => return None,
                Ok(_) => line.push(byte[0]),
                Err(error) => {
                    let timed_out = [io::ErrorKind::WouldBlock, io::ErrorKind::TimedOut];
                    assert!(!timed_out.contains(&error.kind()), "read timed out");
                    return None;
                }
            }
        }
        line.truncate(line.len() - 2);
        Some(String::from_utf8(line).unwrap())
    }

    pub fn read_to_end(&mut self) {
        while self.try_line().is_some() {}
    }
}

#[expect(deprecated, reason = "ring: see rustls in the root Cargo.toml")]
fn config(ca_certificates: &[CertificateDer<'static>]) -> ClientConfig {
    let mut roots = RootCertStore::empty();
    for certificate in ca_certificates {
        roots.add(certificate.clone()).unwrap();
    }
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ClientConfig::builder_with_provider(provider);
    let config = config.with_safe_default_protocol_versions().unwrap();
    config.with_root_certificates(roots).with_no_client_auth()
}

pub fn tcp(addr: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(addr).unwrap();
    stream.set_read_timeout(Some(IO_TIMEOUT)).unwrap();
    stream.set_write_timeout(Some(IO_TIMEOUT)).unwrap();
    stream
}

/// Sends bytes without TLS and reads until the connection is closed.
pub fn raw(stream: &mut TcpStream, bytes: &[u8]) -> Vec<u8> {
    stream.write_all(bytes).unwrap();
    let mut text = Vec::new();
    drop(stream.read_to_end(&mut text));
    text
}
