//! A registry that only `goagent` reaches, not an engine. It has images with real layers, logs in
//! with tokens and redirects downloads, as Docker Hub does.

use std::collections::HashMap;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde_json::json;

use super::{MANIFEST, Request, digest, head, send};

/// The repository that requires the login.
pub const PRIVATE: &str = "private";

const JSON: &str = "application/json";

/// A registry, which runs until it is dropped.
pub struct FirewalledRegistry {
    addr: SocketAddr,
    state: Arc<Mutex<State>>,
}

/// What goes wrong in the download of a blob.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// One byte is wrong.
    Corrupt,
    /// The next download stops in the middle, until its client disconnects.
    Stall,
}

#[derive(Default)]
struct State {
    /// The `Authorization` header of the login.
    login: String,
    /// Digests by `repository/manifests/reference` and `repository/blobs/digest`.
    paths: HashMap<String, String>,
    content: HashMap<String, Arc<Vec<u8>>>,
    downloads: HashMap<String, usize>,
    faults: HashMap<String, Fault>,
    stalled: usize,
    stopped: bool,
}

impl FirewalledRegistry {
    /// Starts an empty registry on localhost with one user, whose name and password are given as in
    /// `Authorization: Basic`.
    ///
    /// # Errors
    /// If no port is free.
    pub fn start(basic: &str) -> anyhow::Result<FirewalledRegistry> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let addr = listener.local_addr()?;
        let state = Arc::new(Mutex::new(State {
            login: format!("Basic {basic}"),
            ..State::default()
        }));
        let shared = state.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                if lock(&shared).stopped {
                    return;
                }
                let state = shared.clone();
                // Errors show up as a failed pull.
                std::thread::spawn(move || handle(stream, addr, &state));
            }
        });
        Ok(FirewalledRegistry { addr, state })
    }

    /// Returns the registry host, as in image names.
    pub fn host(&self) -> String {
        self.addr.to_string()
    }

    /// Sets the tag `1` of a repository to an image of these tar archives. Returns its digest.
    pub fn push(&self, repository: &str, layers: &[&[u8]]) -> String {
        let mut state = lock(&self.state);
        let mut add = |kind: &str, media_type: &str, content: &[u8]| {
            let digest = digest(content);
            let path = format!("{repository}/{kind}/{digest}");
            state.paths.insert(path, digest.clone());
            state
                .content
                .insert(digest.clone(), content.to_vec().into());
            json!({"mediaType": media_type, "size": content.len(), "digest": digest})
        };
        let ids: Vec<_> = layers.iter().map(|layer| digest(layer)).collect();
        let config = json!({
            "architecture": "amd64",
            "os": "linux",
            "config": {},
            "rootfs": {"type": "layers", "diff_ids": ids},
        });
        let config_type = "application/vnd.docker.container.image.v1+json";
        let config = add("blobs", config_type, config.to_string().as_bytes());
        let layer_type = "application/vnd.docker.image.rootfs.diff.tar";
        let layers = layers.iter().map(|layer| add("blobs", layer_type, layer));
        let layers: Vec<_> = layers.collect();
        let manifest =
            json!({"schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": layers});
        let manifest = manifest.to_string().into_bytes();
        add("manifests", MANIFEST, &manifest);
        let tag = format!("{repository}/manifests/1");
        state.paths.insert(tag, digest(&manifest));
        digest(&manifest)
    }

    /// Sets or removes the fault of a layer.
    pub fn set_fault(&self, layer: &[u8], fault: Option<Fault>) {
        let faults = &mut lock(&self.state).faults;
        match fault {
            Some(fault) => faults.insert(digest(layer), fault),
            None => faults.remove(&digest(layer)),
        };
    }

    /// Returns how many downloads of a layer have begun.
    pub fn downloads(&self, layer: &[u8]) -> usize {
        let downloads = &lock(&self.state).downloads;
        downloads.get(&digest(layer)).copied().unwrap_or(0)
    }

    /// Returns how many downloads are stalled now.
    pub fn stalled(&self) -> usize {
        lock(&self.state).stalled
    }
}

impl Drop for FirewalledRegistry {
    fn drop(&mut self) {
        lock(&self.state).stopped = true;
        // Wakes the listener.
        let _ = TcpStream::connect(self.addr);
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

fn handle(mut stream: TcpStream, addr: SocketAddr, state: &Mutex<State>) -> std::io::Result<()> {
    let request = Request::read(&stream)?;
    if request.header("user-agent") != Some(agent_core::USER_AGENT) {
        return Ok(());
    }
    let authorization = request.header("authorization");
    if let Some(digest) = request.path.strip_prefix("/storage/") {
        return download(&mut stream, &request.method, digest, state);
    }
    let state = lock(state);
    if request.path.starts_with("/token?") {
        let is_user = authorization == Some(&state.login);
        let token = json!({"token": if is_user { "user" } else { "anonymous" }}).to_string();
        return send(&mut stream, "200 OK", JSON, "", token.as_bytes());
    }
    let path = request.path.trim_start_matches("/v2/");
    let is_public = !path.starts_with(PRIVATE) && authorization == Some("Bearer anonymous");
    if !is_public && authorization != Some("Bearer user") {
        let headers = format!("WWW-Authenticate: Bearer realm=\"http://{addr}/token\"\r\n");
        return head(&mut stream, "401 Unauthorized", JSON, &headers, 0);
    }
    let Some(digest) = state.paths.get(path) else {
        return head(&mut stream, "404 Not Found", JSON, "", 0);
    };
    if path.contains("/blobs/") {
        let headers = format!("Location: /storage/{digest}\r\n");
        return head(&mut stream, "307 Temporary Redirect", JSON, &headers, 0);
    }
    let manifest = &state.content[digest];
    let headers = format!("Docker-Content-Digest: {digest}\r\n");
    match request.method.as_str() {
        "HEAD" => head(&mut stream, "200 OK", MANIFEST, &headers, manifest.len()),
        _ => send(&mut stream, "200 OK", MANIFEST, &headers, manifest),
    }
}

fn download(
    stream: &mut TcpStream,
    method: &str,
    digest: &str,
    state: &Mutex<State>,
) -> std::io::Result<()> {
    let blob = lock(state).content[digest].clone();
    head(stream, "200 OK", "application/octet-stream", "", blob.len())?;
    if method == "HEAD" {
        return Ok(());
    }
    *lock(state).downloads.entry(digest.into()).or_default() += 1;
    let fault = lock(state).faults.get(digest).copied();
    let (first, second) = blob.split_at(blob.len() / 2);
    stream.write_all(first)?;
    match fault {
        None => stream.write_all(second),
        Some(Fault::Corrupt) => stream.write_all(&[&[!second[0]], &second[1..]].concat()),
        Some(Fault::Stall) => {
            lock(state).faults.remove(digest);
            lock(state).stalled += 1;
            let _ = stream.read(&mut [0]);
            lock(state).stalled -= 1;
            Ok(())
        }
    }
}
