//! Private data of ordinary users that no one else may read or change: running jobs, a project, a
//! secret, a token, and accounting.

use std::time::Duration;

use anyhow::{Context, ensure};
use api_types::history::usage::UsageReport;
use api_types::jobs::request::{JobRequest, SecretRef, SubmitResponse};
use api_types::jobs::{Job, JobState};
use api_types::projects::QuotaStatus;
use api_types::users::login::LoginResponse;
use api_types::users::token::TokenResponse;
use reqwest::Method;
use serde_json::{Value, json};
use tests::client::Client;

use super::users::{PASSWORD, USERS};

/// Contained in all private data. No one else may ever receive it.
pub(super) const MARKER: &str = "only-for-ada";
/// The owner.
const OWNER: &str = USERS[0];
/// More than half of a node's CPUs, so that each of these jobs runs on its own node.
const JOB_CPUS: f64 = 33.0;
/// More CPUs than any genuine node has.
const LARGE_JOB_CPUS: f64 = 100.0;
/// Highest plausible usage for a few minutes of small jobs.
const CORE_HOURS_MAX: f64 = 200.0;
const STORED_BYTES_MAX: u64 = 1 << 30;
/// Quota for job directories, so that false disk usage would block new jobs.
const DISK_QUOTA: u64 = 1 << 40;
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The private data, and clients to read it.
#[derive(Clone)]
pub(super) struct PrivateData {
    /// Jobs that run on genuine nodes, one on each.
    pub(super) jobs: Vec<u64>,
    admin: Client,
    owner: Client,
    last_state: Value,
    /// Last known usage of each user.
    core_hours: [f64; USERS.len()],
}

impl PrivateData {
    /// Creates the data. `nodes` is the number of genuine nodes.
    pub(super) async fn create(admin: Client, nodes: usize) -> anyhow::Result<PrivateData> {
        let project = json!({"description": MARKER, "members": [OWNER], "managers": [OWNER]});
        send(&admin, Method::PUT, "/projects/trial", &project).await?;
        let owner = log_in(&admin, OWNER).await?;
        send(
            &owner,
            Method::PUT,
            "/secrets/key",
            &json!({"value": MARKER}),
        )
        .await?;
        let token = json!({"label": MARKER, "ttl_seconds": 3600});
        send(&owner, Method::POST, "/tokens", &token).await?;
        let mut jobs = Vec::new();
        for _ in 0..nodes {
            jobs.push(submit(&owner, JOB_CPUS, 8 << 20).await?);
        }
        // Stays pending unless a malicious node offers enough CPUs.
        submit(&owner, LARGE_JOB_CPUS, model::limits::MEMORY_MIN.0).await?;
        let mut data = PrivateData {
            jobs,
            admin,
            owner,
            last_state: Value::Null,
            core_hours: [0.0; USERS.len()],
        };
        data.wait_running().await?;
        data.last_state = data.read_all().await?;
        Ok(data)
    }

    async fn wait_running(&self) -> anyhow::Result<()> {
        for job in &self.jobs {
            let path = format!("/jobs/{job}");
            while self.owner.get::<Job>(0, &path).await?.state != JobState::Running {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// Reads everything as the owner and the administrator.
    async fn read_all(&self) -> anyhow::Result<Value> {
        let mut jobs = Vec::new();
        for job in &self.jobs {
            let job: Job = self.owner.get(0, &format!("/jobs/{job}")).await?;
            jobs.push(json!([
                job.id,
                job.owner,
                job.state,
                job.attempt,
                job.cancel
            ]));
        }
        let tokens: Value = self.owner.get(0, "/tokens").await?;
        let tokens = tokens["items"]
            .as_array()
            .context("the response has no items")?;
        let private_tokens = tokens.iter().filter(|token| token["label"] == MARKER);
        let private_tokens: Vec<_> = private_tokens.map(|token| &token["id"]).collect();
        Ok(json!({
            "jobs": jobs,
            "project": self.admin.get::<Value>(0, "/projects/trial").await?,
            "account": self.admin.get::<Value>(0, &format!("/users/{OWNER}")).await?,
            "secrets": self.owner.get::<Value>(0, "/secrets").await?,
            "tokens": private_tokens,
        }))
    }

    /// Compares everything with the last check, and looks for implausible usage. Returns the
    /// differences.
    pub(super) async fn check(mut self) -> anyhow::Result<(PrivateData, Vec<String>)> {
        let (mut violations, now) = (Vec::new(), self.read_all().await?);
        if now != self.last_state {
            violations.push(format!("changed from {} to {now}", self.last_state));
        }
        self.last_state = now;
        for (user, core_hours) in USERS.iter().zip(&mut self.core_hours) {
            let path = format!("/users/{user}/quota");
            let usage = self.admin.get::<QuotaStatus>(0, &path).await?.used;
            let increase = usage.core_hours - *core_hours;
            if increase > CORE_HOURS_MAX || usage.disk_bytes > STORED_BYTES_MAX {
                violations.push(format!("{user} has the usage {usage:?}"));
            }
            *core_hours = usage.core_hours;
        }
        let total = self.owner.get::<UsageReport>(0, "/usage").await?.total;
        if total.core_hours_used > CORE_HOURS_MAX {
            violations.push(format!("{OWNER} has the usage report {total:?}"));
        }
        Ok((self, violations))
    }
}

/// Creates the accounts of all ordinary users and of `names`.
pub(super) async fn create_accounts(admin: &Client, names: &[&str]) -> anyhow::Result<()> {
    for name in USERS.iter().chain(names) {
        send(
            admin,
            Method::PUT,
            &format!("/users/{name}"),
            &json!({"shared_uid": true}),
        )
        .await?;
        let quota = json!({"disk_bytes": DISK_QUOTA});
        send(admin, Method::PUT, &format!("/users/{name}/quota"), &quota).await?;
        let password = json!({"password": PASSWORD});
        send(
            admin,
            Method::PUT,
            &format!("/users/{name}/password"),
            &password,
        )
        .await?;
    }
    Ok(())
}

/// Logs in and creates a separate API token, because a later login revokes that of an earlier one.
pub(super) async fn log_in(client: &Client, name: &str) -> anyhow::Result<Client> {
    let body = json!({"user": name, "password": PASSWORD});
    let anonymous = client.with_token("");
    let login = send(&anonymous, Method::POST, "/login", &body).await?;
    let login: LoginResponse = serde_json::from_value(login)?;
    let (client, body) = (
        client.with_token(&login.token),
        json!({"ttl_seconds": 7200}),
    );
    let created = send(&client, Method::POST, "/tokens", &body).await?;
    let created: TokenResponse = serde_json::from_value(created)?;
    client.with_token(&created.token).with_own_connections()
}

async fn submit(client: &Client, cpu: f64, memory_bytes: u64) -> anyhow::Result<u64> {
    let job = JobRequest {
        name: Some(MARKER.into()),
        image: Some("none:1".into()),
        script: Some(format!("echo {MARKER}\nsleep 36000\n")),
        cpu: Some(cpu),
        memory_bytes: Some(memory_bytes),
        secrets: vec![SecretRef {
            name: "key".into(),
            ..SecretRef::default()
        }],
        ..JobRequest::default()
    };
    let response = send(client, Method::POST, "/jobs", &serde_json::to_value(job)?).await?;
    Ok(serde_json::from_value::<SubmitResponse>(response)?.id)
}

/// Sends a request, with a body unless it is null, and returns the response body, or null if it is
/// empty.
pub(super) async fn send(
    client: &Client,
    method: Method,
    path: &str,
    body: &Value,
) -> anyhow::Result<Value> {
    let request = client.request(0, method, path);
    let request = match body {
        Value::Null => request,
        body => request.json(body),
    };
    let response = request.send().await?;
    let (status, text) = (response.status(), response.text().await?);
    ensure!(status.is_success(), "{path}: {status}: {text}");
    match &*text {
        "" => Ok(Value::Null),
        text => Ok(serde_json::from_str(text)?),
    }
}
