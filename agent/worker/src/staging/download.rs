//! HTTP downloads as blocking readers. The address of each request is checked, also of a redirect.

use std::io::{self, Read};
use std::time::Duration;

use agent_core::error_chain::error_chain;
use bytes::{Buf, Bytes};
use model::staging::StagingAccess;
use reqwest::header::LOCATION;
use reqwest::redirect::Policy;
use reqwest::{Client, Response, StatusCode, Url};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;
use tokio::time::timeout;

use super::address;

/// Longest wait for the response, and for each further part of its body.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Redirects of one download.
const REDIRECTS_MAX: usize = 10;

/// The body of a successful response.
pub(super) struct Download {
    response: Response,
    chunk: Bytes,
    executor: Executor,
}

/// Runs the futures of one download on the calling thread.
struct Executor {
    /// `None` only while it is dropped.
    runtime: Option<Runtime>,
    abort: watch::Receiver<Option<String>>,
}

/// Parses the URL of an input.
pub(super) fn parse_url(text: &str) -> Result<Url, String> {
    Url::parse(text).map_err(|error| format!("invalid URL: {error}"))
}

impl Download {
    /// Requests a URL. This and all reads fail once `abort` has a reason. Blocks.
    pub(super) fn open(
        url: Url,
        access: &StagingAccess,
        abort: watch::Receiver<Option<String>>,
    ) -> Result<Download, String> {
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = Some(runtime.map_err(|error| error.to_string())?);
        let mut executor = Executor { runtime, abort };
        Ok(Download {
            response: executor.run(follow_redirects(url, access))?,
            chunk: Bytes::new(),
            executor,
        })
    }

    /// The length in bytes, if the server has announced it.
    pub(super) fn length(&self) -> Option<u64> {
        self.response.content_length()
    }
}

impl Read for Download {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            let next = async { self.response.chunk().await.map_err(describe) };
            match self.executor.run(next).map_err(io::Error::other)? {
                Some(chunk) => self.chunk = chunk,
                None => return Ok(0),
            }
        }
        let count = self.chunk.len().min(into.len());
        self.chunk.copy_to_slice(&mut into[..count]);
        Ok(count)
    }
}

impl Executor {
    fn run<T>(&mut self, work: impl Future<Output = Result<T, String>>) -> Result<T, String> {
        let runtime = self.runtime.as_ref().ok_or("aborted")?;
        runtime.block_on(async {
            tokio::select! {
                result = timeout(IDLE_TIMEOUT, work) => result.unwrap_or_else(|_| {
                    Err(format!("the server sent nothing for {} s", IDLE_TIMEOUT.as_secs()))
                }),
                reason = self.abort.wait_for(Option::is_some) => {
                    Err(reason.ok().and_then(|reason| reason.clone()).unwrap_or_default())
                }
            }
        })
    }
}

impl Drop for Executor {
    fn drop(&mut self) {
        // Does not wait for a name lookup, which cannot be aborted.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

async fn follow_redirects(mut url: Url, access: &StagingAccess) -> Result<Response, String> {
    for _ in 0..=REDIRECTS_MAX {
        let response = get(&url, access).await?;
        let status = response.status();
        if status == StatusCode::OK {
            return Ok(response);
        }
        let location = response.headers().get(LOCATION);
        let next = location
            .filter(|_| status.is_redirection())
            .and_then(|location| url.join(location.to_str().ok()?).ok())
            .ok_or_else(|| format!("HTTP {status}"))?;
        if next.scheme() != "https" && next.scheme() != url.scheme() {
            return Err(format!(
                "redirected from {} to {:.20}",
                url.scheme(),
                next.scheme()
            ));
        }
        url = next;
    }
    Err(format!("more than {REDIRECTS_MAX} redirects"))
}

async fn get(url: &Url, access: &StagingAccess) -> Result<Response, String> {
    let addresses = address::resolve(url, access).await?;
    transport::tls::install_crypto();
    // A proxy would resolve the host again, and may reach other networks.
    let mut client = Client::builder()
        .no_proxy()
        .redirect(Policy::none())
        .resolve_to_addrs(url.host_str().unwrap_or_default(), &addresses)
        .user_agent(agent_core::USER_AGENT);
    if url.scheme() == "http" {
        // Skips loading the certificates of the system, which may have none.
        client = client.tls_certs_only([]);
    }
    let request = client.build().map_err(describe)?.get(url.clone());
    request.send().await.map_err(describe)
}

/// Omits the URL, which may contain a signature.
fn describe(error: reqwest::Error) -> String {
    error_chain(&error.without_url())
}
