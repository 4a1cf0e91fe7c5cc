//! A REST API client for tests. Each request goes to a chosen head, and the result tells apart what
//! was acknowledged, what may be retried, and what was rejected.
//!
//! It never retries by itself: the caller holds the idempotency key.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use api_types::PREFIX;
use api_types::cluster::raft::{RaftStatus, StateHash};
use api_types::header::{IDEMPOTENCY_KEY, STALE};
use api_types::jobs::request::{
    CancelRequest, CancelResponse, CancelResult, JobRequest, SubmitResponse,
};
use api_types::jobs::{Job, JobPage};
use api_types::notifications::event::Event;
use ctl::client::tls::{self, ServerTrust};
use reqwest::{Method, RequestBuilder};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::cluster::Cluster;

/// Timeout of a request. A stopped head never responds.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout of a TLS handshake, also for requests that are never repeated.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const STREAM_RETRIES_MAX: usize = 10;
const STREAM_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout of a write that must not be repeated, or to an overloaded cluster.
const WRITE_TIMEOUT: Duration = Duration::from_secs(20);
/// Timeout of a large read.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// Page size of lists.
const PAGE_SIZE: u32 = 1_000;

/// A client with a token and the addresses of several heads.
#[derive(Clone, Debug)]
pub struct Client {
    http: reqwest::Client,
    heads: Arc<Vec<Head>>,
    token: Arc<str>,
    ca_pem: Arc<[u8]>,
}

/// A head's name and address.
#[derive(Clone, Debug)]
pub struct Head {
    /// Node name.
    pub name: String,
    /// `https://host:port`.
    pub url: String,
}

/// The result of one request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CallResult<T> {
    /// The request succeeded.
    Done(T),
    /// Not done, or the outcome is unknown: the request may be retried.
    Retry(String),
    /// Rejected for good: a retry cannot succeed.
    Rejected(String),
}

/// The result of one submission to an overloaded cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SubmitOutcome {
    /// The job was accepted.
    Accepted(SubmitResponse),
    /// Rejected for now: HTTP status, and the seconds of `Retry-After`.
    Unavailable(u16, Option<u64>),
    /// The connection failed, so nothing was sent.
    NotSent,
    /// No response, or an unexpected one: the job may exist.
    Unknown(String),
}

/// A job as one head reported it.
#[derive(Clone, PartialEq, Debug)]
pub struct JobView {
    /// The job, `None` if the head does not know it.
    pub job: Option<Job>,
    /// The head marked the response as possibly stale.
    pub stale: bool,
}

impl Client {
    /// Creates a client that trusts only this CA.
    ///
    /// # Errors
    /// If the certificate is invalid.
    pub fn new(ca_pem: &[u8], token: &str, heads: Vec<Head>) -> anyhow::Result<Client> {
        transport::tls::install_crypto();
        Ok(Client {
            http: builder(ca_pem)?.build()?,
            heads: Arc::new(heads),
            token: token.trim().into(),
            ca_pem: ca_pem.into(),
        })
    }

    /// Returns a copy with its own connection pool.
    ///
    /// # Errors
    /// If the HTTP client cannot be created.
    pub fn with_own_connections(&self) -> anyhow::Result<Client> {
        Ok(Client {
            http: builder(&self.ca_pem)?.build()?,
            ..self.clone()
        })
    }

    /// Returns a copy with its own connection pool and the TLS configuration of `goctl`. It resumes
    /// no session, because each `goctl` is a new process.
    ///
    /// # Errors
    /// If the HTTP client cannot be created.
    pub fn with_connections_of_goctl(&self) -> anyhow::Result<Client> {
        let trust = ServerTrust::Ca(std::str::from_utf8(&self.ca_pem)?);
        let mut tls = tls::config(trust).map_err(|error| anyhow::anyhow!("{error:?}"))?;
        tls.resumption = rustls::client::Resumption::disabled();
        let builder = builder(&self.ca_pem)?.tls_backend_preconfigured(tls);
        Ok(Client {
            http: builder.build()?,
            ..self.clone()
        })
    }

    /// Returns a copy that speaks HTTP/1.1, with one connection per concurrent request.
    ///
    /// # Errors
    /// If the HTTP client cannot be created.
    pub fn with_http1(&self) -> anyhow::Result<Client> {
        Ok(Client {
            http: builder(&self.ca_pem)?.http1_only().build()?,
            ..self.clone()
        })
    }

    /// Returns a copy with another token on the same connections. An empty token sends none.
    #[must_use]
    pub fn with_token(&self, token: &str) -> Client {
        Client {
            token: token.into(),
            ..self.clone()
        }
    }

    /// Returns the trusted CA certificate.
    pub fn ca_pem(&self) -> &[u8] {
        &self.ca_pem
    }

    /// Returns the token, empty if none is sent.
    pub fn token(&self) -> &str {
        &self.token
    }

    /// Returns a request to a path of one head, to be completed and sent by the caller.
    pub fn request(&self, head: usize, method: Method, path: &str) -> RequestBuilder {
        let request = self.http.request(method, self.url(head, path));
        match &*self.token {
            "" => request,
            token => request.bearer_auth(token),
        }
    }

    /// Creates a client for the administrator of a development cluster.
    ///
    /// # Errors
    /// If the cluster's files cannot be read.
    pub fn for_admin(cluster: &Cluster) -> anyhow::Result<Client> {
        let text = std::fs::read_to_string(cluster.path().join("cluster.json"))?;
        let file: Value = serde_json::from_str(&text)?;
        let path = |key: &str| file[key].as_str().context("missing path in cluster.json");
        let mut heads = Vec::new();
        for name in cluster.heads() {
            let url = cluster
                .node(&name)?
                .api
                .clone()
                .context("the head has no API address")?;
            heads.push(Head { name, url });
        }
        let token = std::fs::read_to_string(path("admin_token_file")?)?;
        Client::new(&std::fs::read(path("ca")?)?, &token, heads)
    }

    /// Returns the known heads.
    pub fn heads(&self) -> &[Head] {
        &self.heads
    }

    /// Returns the index of the head with this name.
    ///
    /// # Errors
    /// If there is no such head.
    pub fn head(&self, name: &str) -> anyhow::Result<usize> {
        let at = self.heads.iter().position(|head| head.name == name);
        at.with_context(|| format!("no head is named {name}"))
    }

    /// Submits a job to one head, with an idempotency key.
    pub async fn submit(
        &self,
        head: usize,
        key: &str,
        job: &JobRequest,
    ) -> CallResult<SubmitResponse> {
        let request = self.http.post(self.url(head, "/jobs")).json(job);
        self.send(request.header(IDEMPOTENCY_KEY, key)).await
    }

    /// Submits a job to one head, and reports why it was not accepted.
    pub async fn try_submit(&self, head: usize, key: &str, job: &JobRequest) -> SubmitOutcome {
        let request = self.http.post(self.url(head, "/jobs")).json(job);
        let request = request.header(IDEMPOTENCY_KEY, key);
        let sent = request
            .bearer_auth(&self.token)
            .timeout(WRITE_TIMEOUT)
            .send();
        let response = match sent.await {
            Ok(response) => response,
            Err(error) if error.is_connect() => return SubmitOutcome::NotSent,
            Err(error) => {
                let error = anyhow::Error::from(error.without_url());
                // hyper cancels a request if the connection ends before any of it is written.
                let mut causes = error.chain().filter_map(|cause| cause.downcast_ref());
                if causes.any(hyper::Error::is_canceled) {
                    return SubmitOutcome::NotSent;
                }
                return SubmitOutcome::Unknown(format!("{error:#}"));
            }
        };
        let status = response.status();
        if status == 429 || status == 503 {
            let after = response.headers().get("retry-after");
            let after = after.and_then(|after| after.to_str().ok()?.parse().ok());
            return SubmitOutcome::Unavailable(status.as_u16(), after);
        }
        match read(response).await {
            CallResult::Done(submitted) => SubmitOutcome::Accepted(submitted),
            CallResult::Retry(reason) | CallResult::Rejected(reason) => {
                SubmitOutcome::Unknown(reason)
            }
        }
    }

    /// Starts reading a response body. The caller reads the rest. Like `goctl`, repeats the request
    /// if the head cannot be reached or responds with `Retry-After`.
    ///
    /// # Errors
    /// If there is no response, or an error status.
    pub async fn open_stream(&self, head: usize, path: &str) -> anyhow::Result<reqwest::Response> {
        let mut retries = 0..STREAM_RETRIES_MAX;
        loop {
            let request = self.http.get(self.url(head, path));
            let error = match request.bearer_auth(&self.token).send().await {
                Ok(response) if response.status().is_success() => return Ok(response),
                Ok(response) => {
                    let is_temporary = response.headers().contains_key("retry-after");
                    let problem = response.text().await?;
                    anyhow::ensure!(is_temporary, "GET {path}: {problem}");
                    problem
                }
                Err(error) => format!("{error:?}"),
            };
            anyhow::ensure!(retries.next().is_some(), "GET {path}: {error}");
            tokio::time::sleep(STREAM_RETRY_INTERVAL).await;
        }
    }

    /// Sends a GET with these headers, and returns the response with any status.
    ///
    /// # Errors
    /// If there is no response.
    pub async fn get_response(
        &self,
        head: usize,
        path: &str,
        headers: &[(&str, &str)],
    ) -> anyhow::Result<reqwest::Response> {
        let mut request = self.http.get(self.url(head, path));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        Ok(request.bearer_auth(&self.token).send().await?)
    }

    /// Cancels a job at one head.
    pub async fn cancel(&self, head: usize, job: u64) -> CallResult<CancelResult> {
        let request = self
            .http
            .post(self.url(head, &format!("/jobs/{job}/cancel")));
        let body = CancelRequest {
            grace_period_seconds: Some(1),
            ..CancelRequest::default()
        };
        match self.send::<CancelResponse>(request.json(&body)).await {
            CallResult::Done(response) => match response.items.first() {
                Some(item) => CallResult::Done(item.result),
                None => CallResult::Rejected("the response has no items".into()),
            },
            CallResult::Retry(reason) => CallResult::Retry(reason),
            CallResult::Rejected(reason) => CallResult::Rejected(reason),
        }
    }

    /// Reads a job from one head.
    pub async fn get_job(&self, head: usize, job: u64) -> CallResult<JobView> {
        let request = self.http.get(self.url(head, &format!("/jobs/{job}")));
        let sent = request
            .bearer_auth(&self.token)
            .timeout(REQUEST_TIMEOUT)
            .send();
        let response = match sent.await {
            Ok(response) => response,
            Err(error) => return CallResult::Retry(format!("{error:#}")),
        };
        let stale = response.headers().get(STALE).is_some_and(|v| v == "true");
        if response.status() == 404 {
            return CallResult::Done(JobView { job: None, stale });
        }
        match read(response).await {
            CallResult::Done(job) => CallResult::Done(JobView {
                job: Some(job),
                stale,
            }),
            CallResult::Retry(reason) => CallResult::Retry(reason),
            CallResult::Rejected(reason) => CallResult::Rejected(reason),
        }
    }

    /// Returns a head's Raft status.
    ///
    /// # Errors
    /// If the head does not respond.
    pub async fn raft_status(&self, head: usize) -> anyhow::Result<RaftStatus> {
        self.get(head, "/raft").await
    }

    /// Returns the hash of a head's state.
    ///
    /// # Errors
    /// If the head does not respond.
    pub async fn state_hash(&self, head: usize) -> anyhow::Result<StateHash> {
        self.get(head, "/raft/hash").await
    }

    /// Returns the leader with the highest term.
    ///
    /// # Errors
    /// If no head is leader.
    pub async fn leader(&self) -> anyhow::Result<usize> {
        // A paused head never responds.
        let requests = (0..self.heads.len()).map(|head| async move {
            tokio::time::timeout(REQUEST_TIMEOUT, self.raft_status(head)).await?
        });
        let responses = futures_util::future::join_all(requests).await;
        let leads = |(at, status): (usize, anyhow::Result<RaftStatus>)| {
            let status = status.ok().filter(|status| status.role == "leader");
            status.map(|status| (status.term, at))
        };
        let found = responses.into_iter().enumerate().filter_map(leads).max();
        Ok(found.context("no head is leader")?.1)
    }

    /// Returns how many jobs are active, as one head knows it.
    ///
    /// # Errors
    /// If the head does not respond.
    pub async fn active_jobs(&self, head: usize) -> anyhow::Result<u64> {
        let page: JobPage = self.get(head, "/jobs?all_users=true&limit=1").await?;
        page.active_total
            .context("the response has no active_total")
    }

    /// Returns all jobs of one head, active and finished, sorted by id.
    ///
    /// # Errors
    /// If the head does not respond.
    pub async fn all_jobs(&self, head: usize) -> anyhow::Result<Vec<Job>> {
        let mut jobs = Vec::new();
        let mut path = format!("/jobs?all_users=true&include_finished=true&limit={PAGE_SIZE}");
        loop {
            let page: JobPage = self.get(head, &path).await?;
            jobs.extend(page.items);
            let Some(next) = page.next_cursor else { break };
            path = format!(
                "/jobs?all_users=true&include_finished=true&limit={PAGE_SIZE}&cursor={next}"
            );
        }
        jobs.sort_by_key(|job: &Job| job.id);
        Ok(jobs)
    }

    /// Returns the events that a path of `/events` has so far.
    ///
    /// # Errors
    /// If there is no response, or an error status.
    pub async fn events(&self, head: usize, path: &str) -> anyhow::Result<Vec<Event>> {
        let request = self.http.get(self.url(head, path)).timeout(READ_TIMEOUT);
        let response = request.bearer_auth(&self.token).send().await?;
        let text = response.error_for_status()?.text().await?;
        let events = text.lines().filter_map(|line| line.strip_prefix("data:"));
        let events = events.map(|data| serde_json::from_str(data).context("invalid event"));
        events.collect()
    }

    /// Reads a JSON document.
    ///
    /// # Errors
    /// If there is no response, or an error status.
    pub async fn get<T: DeserializeOwned>(&self, head: usize, path: &str) -> anyhow::Result<T> {
        let request = self.http.get(self.url(head, path)).timeout(READ_TIMEOUT);
        let response = request.bearer_auth(&self.token).send().await?;
        let status = response.status();
        let body = response.bytes().await?;
        ensure!(
            status.is_success(),
            "{path}: {status}: {}",
            String::from_utf8_lossy(&body)
        );
        Ok(serde_json::from_slice(&body)?)
    }

    /// Sends a POST request with a JSON body.
    ///
    /// # Errors
    /// If it fails.
    pub async fn post<T: DeserializeOwned>(
        &self,
        head: usize,
        path: &str,
        body: &Value,
    ) -> anyhow::Result<T> {
        let request = self.http.post(self.url(head, path)).json(body);
        match self.send_within(request, WRITE_TIMEOUT).await {
            CallResult::Done(response) => Ok(response),
            CallResult::Retry(reason) | CallResult::Rejected(reason) => bail!("{path}: {reason}"),
        }
    }

    /// Sends a PUT request with a JSON body.
    ///
    /// # Errors
    /// If it fails.
    pub async fn put<T: DeserializeOwned>(
        &self,
        head: usize,
        path: &str,
        body: &Value,
    ) -> anyhow::Result<T> {
        let request = self.http.put(self.url(head, path)).json(body);
        match self.send_within(request, WRITE_TIMEOUT).await {
            CallResult::Done(response) => Ok(response),
            CallResult::Retry(reason) | CallResult::Rejected(reason) => bail!("{path}: {reason}"),
        }
    }

    /// Returns the URL of a path of one head.
    pub fn url(&self, head: usize, path: &str) -> String {
        format!("{}{PREFIX}{path}", self.heads[head].url)
    }

    async fn send<T: DeserializeOwned>(&self, request: reqwest::RequestBuilder) -> CallResult<T> {
        self.send_within(request, REQUEST_TIMEOUT).await
    }

    async fn send_within<T: DeserializeOwned>(
        &self,
        request: reqwest::RequestBuilder,
        timeout: Duration,
    ) -> CallResult<T> {
        let request = request.bearer_auth(&self.token).timeout(timeout);
        match request.send().await {
            Ok(response) => read(response).await,
            Err(error) => CallResult::Retry(format!("{error:#}")),
        }
    }
}

fn builder(ca_pem: &[u8]) -> anyhow::Result<reqwest::ClientBuilder> {
    let ca = reqwest::Certificate::from_pem(ca_pem)?;
    let builder = reqwest::Client::builder().tls_certs_only([ca]);
    Ok(builder.no_proxy().connect_timeout(CONNECT_TIMEOUT))
}

/// Classifies a response by whether the request may be retried.
pub async fn read<T: DeserializeOwned>(response: reqwest::Response) -> CallResult<T> {
    let status = response.status();
    let body = match response.bytes().await {
        Ok(body) => body,
        Err(error) => return CallResult::Retry(format!("{error:#}")),
    };
    let message = || format!("{status}: {}", String::from_utf8_lossy(&body));
    if status.is_success() {
        return match serde_json::from_slice(&body) {
            Ok(response) => CallResult::Done(response),
            Err(error) => CallResult::Rejected(format!("{error}: {}", message())),
        };
    }
    // 5xx and 429 are temporary, see docs/src/reference/rest-api.md.
    if status.is_server_error() || status == 429 {
        CallResult::Retry(message())
    } else {
        CallResult::Rejected(message())
    }
}
