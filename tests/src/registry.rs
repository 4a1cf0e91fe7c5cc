//! An image registry that requires a login: as much of the distribution API
//! (<https://distribution.github.io/distribution/spec/api/>) as an engine needs to pull one image
//! with one empty layer.

mod firewalled;

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;

use anyhow::Context;
use serde_json::json;
use sha2::{Digest, Sha256};

pub use firewalled::{Fault, FirewalledRegistry, PRIVATE};

/// Most bytes of a request's head.
const HEAD_MAX: u64 = 64 << 10;

/// A registry, which runs until it is dropped.
pub struct Registry {
    addr: SocketAddr,
    content: Arc<Content>,
    thread: Option<JoinHandle<()>>,
}

struct Content {
    /// The required `Authorization` header.
    authorization: Option<String>,
    /// Report this digest for every tag, and have no such manifest.
    claimed_digest: Option<String>,
    manifest: Vec<u8>,
    config: Vec<u8>,
    layer: Vec<u8>,
    stopped: AtomicBool,
    /// Manifests served.
    pulls: AtomicUsize,
    /// Requests without valid credentials.
    unauthorized_requests: AtomicUsize,
}

impl Registry {
    /// Starts a registry on localhost with one user, whose name and password are given as in
    /// `Authorization: Basic`.
    ///
    /// # Errors
    /// If no port is free.
    pub fn start(basic: &str, unique: &str) -> anyhow::Result<Registry> {
        Registry::serve(Content::new(Some(format!("Basic {basic}")), unique))
    }

    /// Starts a registry on localhost that requires no login.
    ///
    /// # Errors
    /// If no port is free.
    pub fn public(unique: &str) -> anyhow::Result<Registry> {
        Registry::serve(Content::new(None, unique))
    }

    /// Starts an empty registry that reports this manifest digest for every tag.
    ///
    /// # Errors
    /// If no port is free.
    pub fn with_digest(manifest: String) -> anyhow::Result<Registry> {
        Registry::serve(Content {
            claimed_digest: Some(manifest),
            ..Content::new(None, "")
        })
    }

    fn serve(content: Content) -> anyhow::Result<Registry> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let addr = listener.local_addr()?;
        let content = Arc::new(content);
        let shared = content.clone();
        let thread = std::thread::Builder::new()
            .name("registry".into())
            .spawn(move || serve(&listener, &shared))
            .context("cannot start a thread")?;
        Ok(Registry {
            addr,
            content,
            thread: Some(thread),
        })
    }

    /// Returns the registry host, as in image names.
    pub fn host(&self) -> String {
        self.addr.to_string()
    }

    /// Returns the image name.
    pub fn image(&self) -> String {
        format!("{}/lab/private:1", self.addr)
    }

    /// Returns the image id that engines report.
    pub fn image_id(&self) -> String {
        digest(&self.content.config)
    }

    /// Returns the digest of the image's manifest.
    pub fn manifest(&self) -> String {
        digest(&self.content.manifest)
    }

    /// Returns how often the manifest was served.
    pub fn pulls(&self) -> usize {
        self.content.pulls.load(Ordering::Acquire)
    }

    /// Returns how many requests had no valid credentials.
    pub fn unauthorized_requests(&self) -> usize {
        self.content.unauthorized_requests.load(Ordering::Acquire)
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        self.content.stopped.store(true, Ordering::Release);
        // Wakes the listener.
        let _ = TcpStream::connect(self.addr);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

impl Content {
    fn new(authorization: Option<String>, unique: &str) -> Content {
        // An empty tar archive.
        let layer = vec![0; 1024];
        let config = json!({
            "architecture": "amd64",
            "os": "linux",
            "config": {"Labels": {"test": unique}},
            "rootfs": {"type": "layers", "diff_ids": [digest(&layer)]},
        });
        let config = config.to_string().into_bytes();
        let manifest = json!({
            "schemaVersion": 2,
            "mediaType": MANIFEST,
            "config": {
                "mediaType": "application/vnd.docker.container.image.v1+json",
                "size": config.len(),
                "digest": digest(&config),
            },
            "layers": [{
                "mediaType": "application/vnd.docker.image.rootfs.diff.tar",
                "size": layer.len(),
                "digest": digest(&layer),
            }],
        });
        Content {
            authorization,
            claimed_digest: None,
            manifest: manifest.to_string().into_bytes(),
            config,
            layer,
            stopped: AtomicBool::new(false),
            pulls: AtomicUsize::new(0),
            unauthorized_requests: AtomicUsize::new(0),
        }
    }
}

const MANIFEST: &str = "application/vnd.docker.distribution.manifest.v2+json";

fn digest(bytes: &[u8]) -> String {
    let hash = Sha256::digest(bytes);
    let digits = hash.iter().map(|byte| format!("{byte:02x}"));
    format!("sha256:{}", digits.collect::<String>())
}

fn serve(listener: &TcpListener, content: &Arc<Content>) {
    for stream in listener.incoming() {
        if content.stopped.load(Ordering::Acquire) {
            return;
        }
        if let Ok(stream) = stream {
            // Errors show up as a failed pull.
            let _ = handle(stream, content);
        }
    }
}

/// The head of an HTTP request.
struct Request {
    method: String,
    path: String,
    headers: Vec<String>,
}

impl Request {
    fn read(stream: &TcpStream) -> std::io::Result<Request> {
        let mut lines = BufReader::new(stream.take(HEAD_MAX)).lines();
        let first = lines.next().transpose()?.unwrap_or_default();
        let mut words = first.split(' ').map(String::from);
        let headers = lines.take_while(|line| !line.as_ref().is_ok_and(String::is_empty));
        Ok(Request {
            method: words.next().unwrap_or_default(),
            path: words.next().unwrap_or_default(),
            headers: headers.collect::<Result<_, _>>()?,
        })
    }

    fn header(&self, wanted: &str) -> Option<&str> {
        let mut headers = self.headers.iter().filter_map(|line| line.split_once(':'));
        let found = headers.find(|(name, _)| name.eq_ignore_ascii_case(wanted));
        found.map(|(_, value)| value.trim())
    }
}

/// Handles one request and closes the connection.
fn handle(mut stream: TcpStream, content: &Content) -> std::io::Result<()> {
    let request = Request::read(&stream)?;
    let (method, path) = (request.method.as_str(), request.path.as_str());
    let authorization = request.header("authorization").map(String::from);
    if let Some(claimed_digest) = &content.claimed_digest {
        let headers = format!("Docker-Content-Digest: {claimed_digest}\r\n");
        return match path {
            "/v2/" => send(&mut stream, "200 OK", "application/json", "", b"{}"),
            _ if method == "HEAD" => head(&mut stream, "200 OK", MANIFEST, &headers, 1),
            _ => send(&mut stream, "404 Not Found", "application/json", "", b"{}"),
        };
    }
    if content.authorization.is_some() && authorization != content.authorization {
        content.unauthorized_requests.fetch_add(1, Ordering::AcqRel);
        let body = br#"{"errors":[{"code":"UNAUTHORIZED","message":"log in first"}]}"#;
        let headers = "WWW-Authenticate: Basic realm=\"lab\"\r\n";
        return send(
            &mut stream,
            "401 Unauthorized",
            "application/json",
            headers,
            body,
        );
    }
    let (media_type, body): (&str, &[u8]) = match path.rsplit('/').next() {
        _ if path == "/v2/" => ("application/json", b"{}"),
        Some(_) if path.contains("/manifests/") => {
            content.pulls.fetch_add(1, Ordering::AcqRel);
            (MANIFEST, &content.manifest)
        }
        Some(name) if name == digest(&content.config) => {
            ("application/octet-stream", &content.config)
        }
        Some(name) if name == digest(&content.layer) => {
            ("application/octet-stream", &content.layer)
        }
        Some(_) | None => return send(&mut stream, "404 Not Found", "application/json", "", b"{}"),
    };
    let headers = format!("Docker-Content-Digest: {}\r\n", digest(body));
    if method == "HEAD" {
        return head(&mut stream, "200 OK", media_type, &headers, body.len());
    }
    send(&mut stream, "200 OK", media_type, &headers, body)
}

fn send(
    stream: &mut TcpStream,
    status: &str,
    media_type: &str,
    headers: &str,
    body: &[u8],
) -> std::io::Result<()> {
    head(stream, status, media_type, headers, body.len())?;
    stream.write_all(body)
}

fn head(
    stream: &mut TcpStream,
    status: &str,
    media_type: &str,
    headers: &str,
    length: usize,
) -> std::io::Result<()> {
    write!(
        stream,
        "HTTP/1.1 {status}\r\nContent-Type: {media_type}\r\nContent-Length: {length}\r\n\
         Docker-Distribution-Api-Version: registry/2.0\r\n{headers}Connection: close\r\n\r\n"
    )
}
