//! A blocking HTTP client for one transfer. The address of each request is checked, also of a
//! redirect. Requests that fail for a reason that may pass are repeated.

mod download;

use std::fs::File;
use std::net::SocketAddr;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::Duration;

use agent_core::backoff::Backoff;
use futures_util::stream;
use model::files::staging::StagingAccess;
use reqwest::header::{CONTENT_LENGTH, HeaderMap, LOCATION, RANGE};
use reqwest::redirect::Policy;
use reqwest::{Body, Client, Method, Response, StatusCode, Url};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use self::download::Download;
use super::address;
use super::failure::Failure;

/// Longest time in which a request makes no progress.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Tries of a request in a row, and the delays between them: half a minute in total.
const TRIES: u32 = 8;
const BACKOFF: Backoff = Backoff {
    min: Duration::from_millis(250),
    max: Duration::from_secs(16),
};
/// Redirects of one download.
const REDIRECTS_MAX: usize = 10;
/// Bytes of a response that is read into memory. A page of an S3 listing has up to 4 MiB.
const TEXT_BYTES_MAX: usize = 8 << 20;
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

/// Returns the URL for each try, because a signature expires.
pub(super) type Target<'a> = &'a (dyn Fn() -> Url + Sync);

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
    pub(super) fn get<'b>(&'b mut self, target: Target<'b>) -> Result<Download<'a, 'b>, String> {
        let response = self.with_retries(|http| http.get_once(target, None))?;
        Ok(Download::new(self, target, response))
    }

    /// Like [`Http::get`], for a short text.
    pub(super) fn get_text(&mut self, target: Target<'_>) -> Result<String, String> {
        self.with_retries(|http| {
            let response = http.get_once(target, None)?;
            http.text(response)
        })
    }

    pub(super) fn get_once(
        &mut self,
        target: Target<'_>,
        offset: Option<u64>,
    ) -> Result<Response, Failure> {
        let mut url = target();
        for _ in 0..=REDIRECTS_MAX {
            let mut request = self.client(&url)?.get(url.clone());
            if let Some(offset) = offset {
                request = request.header(RANGE, format!("bytes={offset}-"));
            }
            let response = self.run(async { Ok(request.send().await?) })?;
            let status = response.status();
            if status == StatusCode::OK || status == StatusCode::PARTIAL_CONTENT && offset.is_some()
            {
                return Ok(response);
            }
            let location = response.headers().get(LOCATION);
            let next = location
                .filter(|_| status.is_redirection())
                .and_then(|location| url.join(location.to_str().ok()?).ok());
            let Some(next) = next else {
                return self.run(async { Err(Failure::of_response(response).await) });
            };
            let (from, to) = (url.scheme(), next.scheme());
            if to != "https" && to != from {
                return Err(format!("redirected from {from} to {to:.20}").into());
            }
            url = next;
        }
        Err(format!("more than {REDIRECTS_MAX} redirects").into())
    }

    /// Sends a text and returns that of the response. A redirect is an error.
    pub(super) fn send(
        &mut self,
        method: &Method,
        target: Target<'_>,
        text: &str,
    ) -> Result<String, String> {
        self.with_retries(|http| {
            let url = target();
            let request = http.client(&url)?.request(method.clone(), url);
            let request = request
                .header(CONTENT_LENGTH, text.len())
                .body(text.to_owned());
            let response = http.run(async { successful(request.send().await?).await })?;
            let text = http.text(response)?;
            // S3 servers send the status before they know the result.
            if text.contains("<Error>") {
                return Err(Failure::of_body(StatusCode::OK, &text));
            }
            Ok(text)
        })
    }

    /// Uploads bytes of a file and returns the headers of the response. A redirect is an error.
    pub(super) fn put(
        &mut self,
        target: Target<'_>,
        file: &Arc<File>,
        range: Range<u64>,
    ) -> Result<HeaderMap, String> {
        self.with_retries(|http| http.put_once(target(), file, range.clone()))
    }

    fn put_once(
        &mut self,
        url: Url,
        file: &Arc<File>,
        range: Range<u64>,
    ) -> Result<HeaderMap, Failure> {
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
        let mut sent = Box::pin(async { successful(request.send().await?).await });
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

    fn text(&mut self, mut response: Response) -> Result<String, Failure> {
        let mut bytes = Vec::new();
        while bytes.len() < TEXT_BYTES_MAX
            && let Some(chunk) = self.run(async { Ok(response.chunk().await?) })?
        {
            bytes.extend_from_slice(&chunk);
        }
        String::from_utf8(bytes).map_err(|error| error.to_string().into())
    }

    fn with_retries<T>(
        &mut self,
        once: impl Fn(&mut Self) -> Result<T, Failure>,
    ) -> Result<T, String> {
        let mut tries = 0;
        loop {
            tries += 1;
            match once(self) {
                Ok(value) => return Ok(value),
                Err(failure) => self.back_off(failure, tries)?,
            }
        }
    }

    /// Waits for the next try, or returns the error if there is none.
    fn back_off(&mut self, failure: Failure, tries: u32) -> Result<(), String> {
        let message = failure.message;
        if !failure.is_transient {
            return Err(message);
        }
        if tries >= TRIES {
            return Err(format!("{message} ({tries} tries)"));
        }
        let waited = self.run(async {
            sleep(BACKOFF.delay(tries)).await;
            Ok(())
        });
        waited.map_err(|aborted| format!("{message}; {}", aborted.message))
    }

    /// A client that connects only to the allowed addresses of this URL.
    fn client(&mut self, url: &Url) -> Result<Client, Failure> {
        let access = self.access;
        let addresses = self.run(async { Ok(address::resolve(url, access).await?) })?;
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
        let client = client.build()?;
        self.client = Some((server, client.clone()));
        Ok(client)
    }

    fn run<T>(&mut self, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        let runtime = match self.runtime.take() {
            Some(runtime) => Ok(runtime),
            None => Builder::new_current_thread().enable_all().build(),
        };
        let runtime = runtime.map_err(|error| error.to_string())?;
        let abort = &mut self.abort;
        self.runtime.insert(runtime).block_on(async {
            tokio::select! {
                result = timeout(IDLE_TIMEOUT, work) => result.unwrap_or_else(|_| {
                    let seconds = IDLE_TIMEOUT.as_secs();
                    Err(Failure::transient(format!("the server sent nothing for {seconds} s")))
                }),
                reason = abort.wait_for(Option::is_some) => {
                    Err(reason.ok().and_then(|reason| reason.clone()).unwrap_or_default().into())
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

async fn successful(response: Response) -> Result<Response, Failure> {
    if response.status().is_success() {
        return Ok(response);
    }
    Err(Failure::of_response(response).await)
}
