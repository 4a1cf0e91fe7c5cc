//! HTTP client that fails over between heads.
//!
//! If a request cannot have taken effect, the next head is tried immediately. If it may have, it is
//! retried only if it is idempotent. After each round over all heads there is a delay with
//! exponential backoff; `--timeout` limits the total time.

pub mod events;
pub mod follow;
mod in_job;
mod preconditions;
pub mod records;
mod release;
pub mod request;
mod send_error;
mod single_head;
pub mod socket;
pub mod tls;
pub mod tunnel;

pub use request::{Request, percent_encode};
pub use send_error::{response_interrupted, timed_out};

use std::cell::{Cell, OnceCell};
use std::path::Path;
use std::time::Duration;

use api_types::problem::code;
use api_types::{PREFIX, header};
use reqwest::{ClientBuilder, Response, StatusCode, Url};
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use crate::error::{CliError, ErrorKind};
use crate::limits::{
    BACKOFF_MAX, BACKOFF_MIN, CONNECT_TIMEOUT, LONG_POLL_TIMEOUT, OUTAGE_TIMEOUT, READ_TIMEOUT,
    REQUEST_TIMEOUT, RETRY_NOTICE_DELAY, ROUNDS_MAX, UNREACHABLE_ROUNDS_MAX, UPLOAD_TIMEOUT,
};
use crate::parse::check_url;
use preconditions::Preconditions;
use send_error::{SendError, all_unreachable, api_error, root_cause, tls_error, wrong_scheme};

/// Client for one cluster.
pub struct Client {
    http: reqwest::Client,
    /// Has no read timeout, because the server responds only after the whole upload.
    uploads: reqwest::Client,
    /// Has no TCP user timeout, which would end a session whose job does not read its input.
    sessions: reqwest::Client,
    heads: Vec<String>,
    proxy: Option<Url>,
    first: Cell<usize>,
    responded: Cell<bool>,
    has_older_head: Cell<bool>,
    /// The user was warned of a stale response.
    has_warned_of_stale: Cell<bool>,
    token: Option<String>,
    versions: Preconditions,
    timeout: Option<Duration>,
    started: Instant,
    verbose: bool,
    /// Fingerprint of the trusted CA, if one is configured.
    ca_sha256: Option<String>,
    /// A head which has reported that this CA was replaced.
    ca_retired_at: OnceCell<String>,
    /// Replaces the hint of an error with code `UNAUTHENTICATED`.
    pub login_hint: Option<&'static str>,
    /// The environment names a proxy, which is not used.
    pub ignores_proxy_variable: bool,
    /// The job through whose socket the requests go.
    pub own_job: Option<u64>,
}

impl Client {
    /// Creates a client that tries the heads in this order.
    ///
    /// # Errors
    /// Returns an error if there are no heads, or a URL or the certificate is invalid.
    pub fn new(
        heads: Vec<String>,
        trust: tls::ServerTrust<'_>,
        proxy: Option<Url>,
        token: Option<String>,
        timeout: Option<Duration>,
        verbose: bool,
    ) -> Result<Client, CliError> {
        if heads.is_empty() {
            return Err(CliError::failed("the context has no heads").hint("goctl login URL"));
        }
        heads.iter().try_for_each(|head| check_url(head))?;
        Ok(Client {
            http: http_client(trust, proxy.as_ref(), |it| it.read_timeout(READ_TIMEOUT))?,
            uploads: http_client(trust, proxy.as_ref(), |it| it)?,
            sessions: http_client(trust, proxy.as_ref(), without_user_timeout)?,
            heads,
            proxy,
            first: Cell::new(0),
            responded: Cell::new(false),
            has_older_head: Cell::new(false),
            token,
            versions: Preconditions::default(),
            timeout,
            started: Instant::now(),
            verbose,
            ca_sha256: trust.ca().map(tls::fingerprint).transpose()?,
            ca_retired_at: OnceCell::new(),
            has_warned_of_stale: Cell::new(false),
            login_hint: None,
            ignores_proxy_variable: false,
            own_job: None,
        })
    }

    /// Returns the URL of the head that responded last.
    pub fn head(&self) -> &str {
        &self.heads[self.first.get()]
    }

    /// Returns the proxy through which the heads are reached.
    pub fn proxy(&self) -> Option<&Url> {
        self.proxy.as_ref()
    }

    /// True if any head has responded.
    pub fn has_responded(&self) -> bool {
        self.responded.get()
    }

    /// Returns a head which has reported that the trusted CA was replaced, and the CA's SHA-256.
    pub fn retired_ca(&self) -> Option<(String, &str)> {
        (self.ca_retired_at.get().cloned()).zip(self.ca_sha256.as_deref())
    }

    /// Returns the remaining time of `--timeout`; `None` without one.
    pub fn time_left(&self) -> Option<Duration> {
        self.timeout
            .map(|timeout| timeout.saturating_sub(self.started.elapsed()))
    }

    /// Runs a future within `--timeout`. Required for whatever reads the body of a response:
    /// [`Client::send`] returns before that.
    ///
    /// # Errors
    /// Returns the error of the future, or `TimedOut`.
    pub async fn with_timeout<T>(
        &self,
        future: impl Future<Output = Result<T, CliError>>,
    ) -> Result<T, CliError> {
        match self.time_left() {
            Some(left) => tokio::time::timeout(left, future)
                .await
                .unwrap_or_else(|_elapsed| Err(timed_out())),
            None => future.await,
        }
    }

    /// Sends a request and decodes the JSON response.
    ///
    /// # Errors
    /// Returns the error of the server, or `Unreachable` if no head responds.
    pub async fn request_json<T: DeserializeOwned>(
        &self,
        request: &Request,
    ) -> Result<T, CliError> {
        let response = self.send(request).await?;
        self.with_timeout(read(response, request)).await
    }

    /// Like [`Client::request_json`]; also returns the log index that the response reflects.
    ///
    /// # Errors
    /// Returns the error of the server, or `Unreachable` if no head responds.
    pub async fn request_json_with_index<T: DeserializeOwned>(
        &self,
        request: &Request,
    ) -> Result<(T, Option<u64>), CliError> {
        let response = self.send(request).await?;
        let index = response.headers().get(header::INDEX);
        let index = index.and_then(|value| value.to_str().ok()?.parse().ok());
        let value = self.with_timeout(read(response, request)).await?;
        Ok((value, index))
    }

    /// Like [`Client::execute_retrying`]; decodes the JSON response.
    ///
    /// # Errors
    /// Returns the error of the server, or `Unreachable` after [`OUTAGE_TIMEOUT`].
    pub async fn request_json_retrying<T: DeserializeOwned>(
        &self,
        request: &Request,
    ) -> Result<T, CliError> {
        let response = self.execute_retrying(request).await?;
        self.with_timeout(read(response, request)).await
    }

    /// Sends a request and discards the response.
    ///
    /// # Errors
    /// Returns the error of the server, or `Unreachable` if no head responds.
    pub async fn execute(&self, request: &Request) -> Result<(), CliError> {
        self.send(request).await.map(drop)
    }

    /// Sends a request and returns the response before its body is read.
    ///
    /// # Errors
    /// Returns the error of the server, or `Unreachable` if no head responds.
    pub async fn send(&self, request: &Request) -> Result<Response, CliError> {
        let default_timeout = match (&request.upload, request.long_poll) {
            (Some(_), _) => UPLOAD_TIMEOUT,
            (None, _) if request.is_slow => UPLOAD_TIMEOUT,
            (None, true) => REQUEST_TIMEOUT + LONG_POLL_TIMEOUT,
            (None, false) => REQUEST_TIMEOUT,
        };
        let timeout = self.time_left().unwrap_or(default_timeout);
        let mut last = None;
        let rounds = self.retry_rounds(request, timeout, &mut last);
        match tokio::time::timeout(timeout, rounds).await {
            Ok(response) => response.inspect(|response| self.warn_if_stale(response)),
            Err(_elapsed) if self.timeout.is_some() => Err(timed_out()),
            Err(_elapsed) => Err(last.unwrap_or_else(|| {
                let message = format!("no response within {} s", timeout.as_secs());
                CliError::new(ErrorKind::Unreachable, message)
            })),
        }
    }

    fn warn_if_stale(&self, response: &Response) {
        if response.headers().contains_key(header::STALE) && !self.has_warned_of_stale.replace(true)
        {
            crate::output::print_stderr(
                "warning: this may be out of date, because the head reaches no quorum",
            );
        }
    }

    /// Sends a read-only request and retries it during outages of the whole cluster.
    ///
    /// # Errors
    /// Returns the error of the server, or `Unreachable` after [`OUTAGE_TIMEOUT`].
    pub async fn execute_retrying(&self, request: &Request) -> Result<Response, CliError> {
        let started = Instant::now();
        let mut reported = false;
        loop {
            let error = match self.send(request).await {
                Err(error) if error.kind == ErrorKind::Unreachable => error,
                finished => return finished,
            };
            if started.elapsed() >= OUTAGE_TIMEOUT {
                return Err(error);
            }
            if !std::mem::replace(&mut reported, true) {
                crate::output::print_stderr(&format!("{}; retrying", error.message));
            }
            tokio::time::sleep(BACKOFF_MAX).await;
        }
    }

    /// Tries all heads in rounds, with exponential backoff. The caller enforces the timeout.
    async fn retry_rounds(
        &self,
        request: &Request,
        timeout: Duration,
        last: &mut Option<CliError>,
    ) -> Result<Response, CliError> {
        let (mut pause, mut unreachable_rounds) = (BACKOFF_MIN, 0);
        let (started, mut reported) = (Instant::now(), false);
        for _ in 0..ROUNDS_MAX {
            let mut unreachable = Vec::new();
            let (mut retry_after, mut untrusted) = (None, None);
            let first = self.first.get();
            for step in 0..self.heads.len() {
                let at = (first + step) % self.heads.len();
                match self.try_head(&self.heads[at], request).await {
                    Ok(response) => {
                        self.first.set(at);
                        self.responded.set(true);
                        return Ok(response);
                    }
                    Err(SendError::Permanent(error)) => {
                        self.first.set(at);
                        return Err(error);
                    }
                    Err(SendError::ConnectFailed(reason)) => {
                        unreachable.push(format!("{}: {reason}", self.heads[at]))
                    }
                    Err(SendError::Untrusted(error)) => {
                        unreachable.push(error.message.clone());
                        untrusted = Some(error);
                    }
                    Err(SendError::Unavailable(error, wait)) => {
                        (*last, retry_after) = (Some(error), wait)
                    }
                    Err(SendError::Ambiguous(error)) if request.is_idempotent => {
                        self.versions.forget(request);
                        *last = Some(error);
                    }
                    Err(SendError::Ambiguous(error)) => {
                        return Err(error.hint("the request may have taken effect: check first"));
                    }
                }
            }
            if unreachable.len() == self.heads.len() {
                unreachable_rounds += 1;
                // All heads may be restarting, and a submission may have reached one before.
                let waits = request.has_idempotency_key() && untrusted.is_none();
                let error = untrusted.unwrap_or_else(|| self.all_unreachable(&unreachable));
                if unreachable_rounds >= UNREACHABLE_ROUNDS_MAX && !waits {
                    return Err(error);
                }
                *last = Some(error);
            }
            let wait = retry_after.unwrap_or(pause);
            if started.elapsed() + wait >= timeout {
                break;
            }
            let is_notice_due = started.elapsed() >= RETRY_NOTICE_DELAY && !reported;
            if let Some(error) = last.as_ref().filter(|_| is_notice_due) {
                let most = timeout.as_secs();
                crate::output::print_stderr(&format!("{}; retrying for {most} s", error.message));
                reported = true;
            }
            tokio::time::sleep(wait).await;
            pause = (pause * 2).min(BACKOFF_MAX);
        }
        let error = last.take().filter(|_| self.timeout.is_none());
        Err(error.unwrap_or_else(timed_out))
    }

    fn all_unreachable(&self, reasons: &[String]) -> CliError {
        let mut error = all_unreachable(reasons);
        if let Some(proxy) = &self.proxy {
            error.message += &format!(" (through the proxy {proxy})");
            return error.hint(
                "the proxy must be running, and allow CONNECT to these ports without a password; \
                 goctl login URL --proxy none does without it",
            );
        }
        if self.ignores_proxy_variable {
            return error.hint(
                "check the network and the cluster; goctl ignores HTTPS_PROXY, so if the heads \
                 are behind it, use goctl login URL --proxy http://HOST:PORT",
            );
        }
        error
    }

    async fn try_head(&self, head: &str, request: &Request) -> Result<Response, SendError> {
        let url = format!("{head}{PREFIX}{}", request.path);
        let http = match request.upload {
            Some(_) => &self.uploads,
            None if request.is_slow => &self.uploads,
            None if request.is_upgrade => &self.sessions,
            None => &self.http,
        };
        let mut sent = http.request(request.method.clone(), &url).header(
            api_types::header::REVISION,
            api_types::header::NEWEST_REVISION,
        );
        if let Some(token) = &self.token {
            sent = sent.bearer_auth(token);
        }
        for (name, value) in &request.headers {
            sent = sent.header(*name, value);
        }
        if let Some((name, value)) = self.versions.condition(request) {
            sent = sent.header(name, value);
        }
        if let Some(body) = &request.body {
            sent = sent
                .header("Content-Type", "application/json")
                .body(body.clone());
        }
        sent = match &request.upload {
            Some(request::Content::File(file)) => {
                attach(sent, file).await.map_err(SendError::Permanent)?
            }
            Some(request::Content::Generated(body)) => sent
                .header("Content-Type", "application/octet-stream")
                .body(body()),
            None => sent,
        };
        let result = sent.send().await;
        self.trace(request, &url, &result);
        let response = result.map_err(|error| {
            let reason = root_cause(&error);
            if let Some(cli_error) = wrong_scheme(head, &reason) {
                SendError::Permanent(cli_error)
            } else if let Some(rustls::Error::InvalidCertificate(cause)) = tls_error(&error) {
                SendError::Untrusted(CliError {
                    is_unknown_issuer: *cause == rustls::CertificateError::UnknownIssuer,
                    ..self.certificate_error(head, &reason)
                })
            } else if error.is_connect() {
                SendError::ConnectFailed(reason)
            } else {
                SendError::Ambiguous(CliError::new(
                    ErrorKind::Unreachable,
                    format!("{head}: {reason}"),
                ))
            }
        })?;
        self.versions.record_etag(request, &response);
        self.note_retired_ca(head, &response);
        self.note_release(&response);
        let status = response.status();
        if status.is_success() || (request.is_upgrade && status == StatusCode::SWITCHING_PROTOCOLS)
        {
            return Ok(response);
        }
        Err(match (api_error(response).await, self.login_hint) {
            (SendError::Permanent(cli_error), Some(hint))
                if cli_error.has_code(code::UNAUTHENTICATED) =>
            {
                SendError::Permanent(cli_error.hint(hint))
            }
            (SendError::Permanent(cli_error), _) => {
                SendError::Permanent(self.name_older_head(cli_error))
            }
            (error, _) => error,
        })
    }

    fn note_retired_ca(&self, head: &str, response: &Response) {
        let retired = response.headers().get(header::RETIRED_CAS);
        let retired = retired.and_then(|list| list.to_str().ok());
        if let (Some(retired), Some(own)) = (retired, &self.ca_sha256)
            && retired.contains(own.as_str())
        {
            self.ca_retired_at.get_or_init(|| head.into());
        }
    }

    fn certificate_error(&self, head: &str, reason: &str) -> CliError {
        if self.ca_sha256.is_none() {
            let message = format!(
                "{head}: cannot verify the server: no CA certificate configured ({reason})"
            );
            let hint = format!("run goctl login {head}, or set GOCTL_CA_FILE");
            return CliError::failed(message).hint(hint);
        }
        CliError::failed(format!(
            "{head}: not a valid certificate of this cluster: {reason}"
        ))
        .hint(format!(
            "if the cluster was reinstalled or has a new CA or certificate: goctl login {head}"
        ))
    }

    fn trace(&self, request: &Request, url: &str, result: &reqwest::Result<Response>) {
        if !self.verbose {
            return;
        }
        let outcome = match result {
            Ok(response) => {
                let id = response.headers().get(header::REQUEST_ID);
                let id = id.and_then(|id| id.to_str().ok()).unwrap_or("-");
                format!("{} request {id}", response.status())
            }
            Err(error) => root_cause(error),
        };
        crate::output::print_stderr(&format!("> {} {url}\n< {outcome}", request.method));
    }
}

fn without_user_timeout(builder: ClientBuilder) -> ClientBuilder {
    #[cfg(target_os = "linux")]
    let builder = builder.tcp_user_timeout(None);
    builder
}

fn http_client(
    trust: tls::ServerTrust<'_>,
    proxy: Option<&Url>,
    configure: impl FnOnce(ClientBuilder) -> ClientBuilder,
) -> Result<reqwest::Client, CliError> {
    let failed = |error: reqwest::Error| CliError::failed(root_cause(&error));
    let mut builder = reqwest::Client::builder()
        .tls_backend_preconfigured(tls::config(trust)?)
        .connect_timeout(CONNECT_TIMEOUT)
        .no_proxy()
        .redirect(reqwest::redirect::Policy::none())
        .user_agent(concat!("goctl/", env!("CARGO_PKG_VERSION")));
    if let Some(proxy) = proxy {
        // A request without TLS is for this computer, and would show its token to the proxy.
        builder = builder.proxy(reqwest::Proxy::https(proxy.clone()).map_err(failed)?);
    }
    configure(builder).build().map_err(failed)
}

/// Adds a file as the body of a request.
async fn attach(
    sent: reqwest::RequestBuilder,
    path: &Path,
) -> Result<reqwest::RequestBuilder, CliError> {
    let failed = |error: std::io::Error| CliError::failed(format!("{}: {error}", path.display()));
    let file = tokio::fs::File::open(path).await.map_err(failed)?;
    let length = file.metadata().await.map_err(failed)?.len();
    Ok(sent
        .header("Content-Type", "application/octet-stream")
        .header("Content-Length", length)
        .body(file))
}

async fn read<T: DeserializeOwned>(response: Response, request: &Request) -> Result<T, CliError> {
    let body = response
        .bytes()
        .await
        .map_err(|error| response_interrupted(&error))?;
    serde_json::from_slice(&body).map_err(|error| {
        CliError::failed(format!("invalid response to {}: {error}", request.path))
            .hint("goctl and the cluster may have different versions: see `goctl version`")
    })
}

/// Generates a random idempotency key of 128 bits.
///
/// # Errors
/// Returns an error if the system has no source of randomness.
pub fn new_idempotency_key() -> Result<String, CliError> {
    let mut bytes = [0_u8; 16];
    getrandom::fill(&mut bytes).map_err(|error| CliError::failed(error.to_string()))?;
    Ok(hex::encode(bytes))
}

/// Returns 256 random bits as hexadecimal digits.
///
/// # Errors
/// Returns an error if the system has no random numbers.
pub fn new_secret() -> Result<String, CliError> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(std::io::Error::from)?;
    Ok(hex::encode(bytes))
}
