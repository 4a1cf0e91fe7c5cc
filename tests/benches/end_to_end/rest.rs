//! A REST API client of one head.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use api_types::PREFIX;
use api_types::header::IDEMPOTENCY_KEY;
use api_types::jobs::request::{
    BatchSubmitRequest, BatchSubmitResponse, CancelRequest, JobRequest, SubmitResponse,
};
use api_types::jobs::{JobPage, JobState};
use api_types::users::login::LoginResponse;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tests::cluster::Cluster;

/// Most jobs per request.
pub(crate) const BATCH_MAX: usize = 10_000;

/// Time for which an event stream may be open.
const STREAM_TIMEOUT: Duration = Duration::from_secs(3_600);

/// The next idempotency key of all clients.
static NEXT_KEY: AtomicU64 = AtomicU64::new(0);

#[derive(Clone)]
pub(crate) struct HeadClient {
    http: reqwest::Client,
    pub(crate) url: String,
    pub(crate) token: String,
}

impl HeadClient {
    /// Creates a client of the current leader.
    pub(crate) fn of_leader(cluster: &Cluster) -> anyhow::Result<HeadClient> {
        HeadClient::new(cluster, &cluster.leader()?)
    }

    /// Creates a client of one head.
    pub(crate) fn new(cluster: &Cluster, head: &str) -> anyhow::Result<HeadClient> {
        let text = std::fs::read_to_string(cluster.path().join("cluster.json"))?;
        let file: Value = serde_json::from_str(&text)?;
        let path = |key: &str| file[key].as_str().context("missing path in cluster.json");
        let ca = reqwest::Certificate::from_pem(&std::fs::read(path("ca")?)?)?;
        let http = reqwest::Client::builder()
            .tls_certs_only([ca])
            .no_proxy()
            .timeout(Duration::from_secs(60))
            .build()?;
        let url = cluster
            .node(head)?
            .api
            .clone()
            .context("the node is not a head")?
            + PREFIX;
        let token = std::fs::read_to_string(path("admin_token_file")?)?;
        Ok(HeadClient {
            http,
            url,
            token: token.trim().into(),
        })
    }

    /// Creates a user with this uid, and returns a client that is logged in as the user.
    pub(crate) async fn create_user(&self, uid: usize) -> anyhow::Result<HeadClient> {
        let (user, password) = (format!("user-{uid}"), "only for benchmarks");
        for (path, body) in [
            ("", json!({"uid": uid, "gid": uid})),
            ("/password", json!({ "password": password })),
        ] {
            let request = self.http.put(format!("{}/users/{user}{path}", self.url));
            let request = request.bearer_auth(&self.token).json(&body);
            request.send().await?.error_for_status()?;
        }
        let request = self.http.post(format!("{}/login", self.url));
        let request = request.json(&json!({"user": user, "password": password}));
        let login: LoginResponse = read(request.send().await?).await?;
        Ok(HeadClient {
            token: login.token,
            ..self.clone()
        })
    }

    /// Prepares a request for a page of the web UI, or for its event stream.
    pub(crate) fn page(&self, path: &str) -> reqwest::RequestBuilder {
        let url = format!("{}{path}", self.url.trim_end_matches(PREFIX));
        let cookie = format!("__Host-session={}", self.token);
        (self.http.get(url).header("cookie", cookie)).timeout(STREAM_TIMEOUT)
    }

    /// Sends a GET request and returns the response.
    pub(crate) async fn get<T: DeserializeOwned>(&self, path: &str) -> anyhow::Result<T> {
        let request = self.http.get(format!("{}{path}", self.url));
        read(request.bearer_auth(&self.token).send().await?).await
    }

    /// Sends a DELETE request.
    pub(crate) async fn delete(&self, path: &str) -> anyhow::Result<()> {
        let request = self.http.delete(format!("{}{path}", self.url));
        let response = request.bearer_auth(&self.token).send().await?;
        Ok(response.error_for_status().map(drop)?)
    }

    /// Sends a POST request with a new idempotency key, and returns the response.
    pub(crate) async fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl serde::Serialize,
    ) -> anyhow::Result<T> {
        let key = NEXT_KEY.fetch_add(1, Ordering::Relaxed);
        // As long as a UUID.
        let key = format!("{key:036}");
        let request = self
            .http
            .post(format!("{}{path}", self.url))
            .bearer_auth(&self.token)
            .header(IDEMPOTENCY_KEY, key);
        read(request.json(body).send().await?).await
    }

    /// Submits a job and returns its id.
    pub(crate) async fn submit(&self, job: &JobRequest) -> anyhow::Result<u64> {
        Ok(self.post::<SubmitResponse>("/jobs", job).await?.id)
    }

    /// Submits `count` copies of a job in one request.
    pub(crate) async fn submit_batch(&self, job: &JobRequest, count: usize) -> anyhow::Result<()> {
        let batch = BatchSubmitRequest {
            file: None,
            scripts: Vec::new(),
            jobs: vec![job.clone(); count],
        };
        let response: BatchSubmitResponse = self.post("/jobs:batch", &batch).await?;
        ensure!(usize::try_from(response.count)? == count, "{response:?}");
        Ok(())
    }

    /// Cancels a job.
    pub(crate) async fn cancel(&self, id: u64) -> anyhow::Result<()> {
        let (path, body) = (format!("/jobs/{id}/cancel"), CancelRequest::default());
        self.post::<Value>(&path, &body).await.map(drop)
    }

    /// True if any job is active.
    pub(crate) async fn has_active_jobs(&self) -> anyhow::Result<bool> {
        let page: Value = self.get("/jobs?all_users=true&limit=1").await?;
        Ok(!page["items"]
            .as_array()
            .context("the response has no items")?
            .is_empty())
    }

    /// Fails unless the last `count` jobs, or a page of them, have succeeded: failures are faster.
    pub(crate) async fn ensure_succeeded(&self, count: usize) -> anyhow::Result<()> {
        let count = count.min(1000);
        let path = format!("/jobs?include_finished=true&limit={count}");
        let page: JobPage = self.get(&path).await?;
        ensure!(
            page.items.len() == count,
            "some of {count} jobs are missing"
        );
        for job in page.items {
            ensure!(
                job.state == JobState::Succeeded,
                "unexpected result: {job:?}"
            );
        }
        Ok(())
    }
}

async fn read<T: DeserializeOwned>(response: reqwest::Response) -> anyhow::Result<T> {
    let status = response.status();
    let body = response.bytes().await?;
    let text = || String::from_utf8_lossy(&body);
    ensure!(status.is_success(), "{status}: {}", text());
    Ok(serde_json::from_slice(&body)?)
}

/// Returns a small job that does nothing.
pub(crate) fn job() -> JobRequest {
    JobRequest {
        image: Some("none:1".into()),
        argv: vec!["true".into()],
        cpu: Some(0.1),
        memory_bytes: Some(8 << 20),
        ..JobRequest::default()
    }
}
