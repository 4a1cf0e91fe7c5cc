//! A blocking HTTP client for one transfer. The address of each request is checked, also of a
//! redirect.

use std::fs::File;
use std::io::{self, Read};
use std::net::SocketAddr;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::Duration;

use agent_core::error_chain::error_chain;
use bytes::{Buf, Bytes};
use futures_util::stream;
use model::staging::StagingAccess;
use reqwest::header::{CONTENT_LENGTH, HeaderMap, LOCATION};
use reqwest::redirect::Policy;
use reqwest::{Body, Client, Method, Response, StatusCode, Url};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use super::address;

/// Longest time in which a request makes no progress.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Redirects of one download.
const REDIRECTS_MAX: usize = 10;
/// Bytes of a response that is read into memory. A page of an S3 listing has up to 4 MiB.
const TEXT_BYTES_MAX: u64 = 8 << 20;
/// Bytes of a file that an upload reads at once.
const CHUNK_BYTES: usize = 128 << 10;

/// Sends requests on the calling thread. All of them fail once the transfer is aborted.
pub(super) struct Http<'a> {
    access: &'a StagingAccess,
    abort: watch::Receiver<Option<String>>,
    /// Started by the first request.
    runtime: Option<Runtime>,
    /// The client of the last request: loading the certificates of the system takes long.
    client: Option<(Server, Client)>,
}

/// An origin, and its addresses that the policy allows.
type Server = (String, Vec<SocketAddr>);

/// The body of a successful response.
pub(super) struct Download<'a, 'b> {
    http: &'b mut Http<'a>,
    response: Response,
    chunk: Bytes,
}

/// Parses the URL of an input or an output.
pub(super) fn parse_url(text: &str) -> Result<Url, String> {
    Url::parse(text).map_err(|error| format!("invalid URL: {error}"))
}

impl<'a> Http<'a> {
    pub(super) fn new(access: &'a StagingAccess, abort: watch::Receiver<Option<String>>) -> Self {
        Http {
            access,
            abort,
            runtime: None,
            client: None,
        }
    }

    /// Requests a URL, and follows redirects.
    pub(super) fn get(&mut self, mut url: Url) -> Result<Download<'a, '_>, String> {
        for _ in 0..=REDIRECTS_MAX {
            let request = self.client(&url)?.get(url.clone());
            let response = self.run(async { request.send().await.map_err(describe) })?;
            let status = response.status();
            if status == StatusCode::OK {
                return Ok(self.download(response));
            }
            let location = response.headers().get(LOCATION);
            let next = location
                .filter(|_| status.is_redirection())
                .and_then(|location| url.join(location.to_str().ok()?).ok())
                .ok_or_else(|| format!("HTTP {status}"))?;
            let (from, to) = (url.scheme(), next.scheme());
            if to != "https" && to != from {
                return Err(format!("redirected from {from} to {to:.20}"));
            }
            url = next;
        }
        Err(format!("more than {REDIRECTS_MAX} redirects"))
    }

    /// Sends a text and returns that of the response. A redirect is an error.
    pub(super) fn send(
        &mut self,
        method: Method,
        url: Url,
        text: String,
    ) -> Result<String, String> {
        let request = self.client(&url)?.request(method, url);
        let request = request.header(CONTENT_LENGTH, text.len()).body(text);
        let response = self.run(async { successful(request.send().await) })?;
        self.download(response).text()
    }

    /// Uploads bytes of a file and returns the headers of the response. A redirect is an error.
    pub(super) fn put(
        &mut self,
        url: Url,
        file: &Arc<File>,
        range: Range<u64>,
    ) -> Result<HeaderMap, String> {
        let (file, end, progress) = (file.clone(), range.end, Arc::new(Notify::new()));
        let request = self.client(&url)?.put(url);
        let request = request.header(CONTENT_LENGTH, end - range.start);
        let reporter = progress.clone();
        let chunks = range.step_by(CHUNK_BYTES).map(move |offset| {
            reporter.notify_one();
            let length = usize::try_from(end - offset).unwrap_or(usize::MAX);
            let mut chunk = vec![0; length.min(CHUNK_BYTES)];
            file.read_exact_at(&mut chunk, offset).map(|()| chunk)
        });
        let request = request.body(Body::wrap_stream(stream::iter(chunks)));
        let mut sent = Box::pin(async { successful(request.send().await) });
        loop {
            let step = async {
                tokio::select! {
                    response = &mut sent => response.map(Some),
                    () = progress.notified() => Ok(None),
                }
            };
            if let Some(response) = self.run(step)? {
                return Ok(response.headers().clone());
            }
        }
    }

    fn download(&mut self, response: Response) -> Download<'a, '_> {
        Download {
            http: self,
            response,
            chunk: Bytes::new(),
        }
    }

    /// A client that connects only to the allowed addresses of this URL.
    fn client(&mut self, url: &Url) -> Result<Client, String> {
        let addresses = self.run(address::resolve(url, self.access))?;
        let server = (url.origin().ascii_serialization(), addresses);
        if let Some((_, client)) = self.client.as_ref().filter(|(last, _)| *last == server) {
            return Ok(client.clone());
        }
        transport::tls::install_crypto();
        // A proxy would resolve the host again, and may reach other networks. Nothing would notice
        // between two requests that the server has closed an idle connection.
        let mut client = Client::builder()
            .no_proxy()
            .pool_max_idle_per_host(0)
            .redirect(Policy::none())
            .resolve_to_addrs(url.host_str().unwrap_or_default(), &server.1)
            .user_agent(agent_core::USER_AGENT);
        if url.scheme() == "http" {
            // Skips loading the certificates of the system, which may have none.
            client = client.tls_certs_only([]);
        }
        let client = client.build().map_err(describe)?;
        self.client = Some((server, client.clone()));
        Ok(client)
    }

    fn run<T>(&mut self, work: impl Future<Output = Result<T, String>>) -> Result<T, String> {
        let runtime = match self.runtime.take() {
            Some(runtime) => Ok(runtime),
            None => Builder::new_current_thread().enable_all().build(),
        };
        let runtime = runtime.map_err(|error| error.to_string())?;
        let abort = &mut self.abort;
        self.runtime.insert(runtime).block_on(async {
            tokio::select! {
                result = timeout(IDLE_TIMEOUT, work) => result.unwrap_or_else(|_| {
                    Err(format!("the server sent nothing for {} s", IDLE_TIMEOUT.as_secs()))
                }),
                reason = abort.wait_for(Option::is_some) => {
                    Err(reason.ok().and_then(|reason| reason.clone()).unwrap_or_default())
                }
            }
        })
    }
}

impl Drop for Http<'_> {
    fn drop(&mut self) {
        // Does not wait for a name lookup, which cannot be aborted.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl Download<'_, '_> {
    /// The length in bytes, if the server has announced it.
    pub(super) fn length(&self) -> Option<u64> {
        self.response.content_length()
    }

    /// Reads at most [`TEXT_BYTES_MAX`] bytes.
    pub(super) fn text(self) -> Result<String, String> {
        io::read_to_string(self.take(TEXT_BYTES_MAX)).map_err(|error| error.to_string())
    }
}

impl Read for Download<'_, '_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            let next = async { self.response.chunk().await.map_err(describe) };
            match self.http.run(next).map_err(io::Error::other)? {
                Some(chunk) => self.chunk = chunk,
                None => return Ok(0),
            }
        }
        let count = self.chunk.len().min(into.len());
        self.chunk.copy_to_slice(&mut into[..count]);
        Ok(count)
    }
}

fn successful(sent: reqwest::Result<Response>) -> Result<Response, String> {
    let response = sent.map_err(describe)?;
    match response.status() {
        status if status.is_success() => Ok(response),
        status => Err(format!("HTTP {status}")),
    }
}

/// Omits the URL, which may contain a signature.
fn describe(error: reqwest::Error) -> String {
    error_chain(&error.without_url())
}
