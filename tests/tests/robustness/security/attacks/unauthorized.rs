//! Requests for data of other users. Each must be rejected, and no response may contain the data.

use std::time::Duration;

use anyhow::ensure;
use reqwest::Method;
use serde_json::{Value, json};
use tests::client::Client;

use super::{Attacker, repeat};
use crate::security::private_data::MARKER;
use crate::security::users::{PASSWORD, USERS};

const PARALLEL: usize = 2;
const PAUSE: Duration = Duration::from_millis(20);

/// A request for another user's data.
#[derive(Clone)]
struct Probe {
    method: Method,
    path: String,
    body: Value,
    /// True if any user may send it, and the response is filtered by permission.
    open: bool,
}

/// Sends every such request with the attacker's own token.
pub(super) async fn unauthorized_requests(attacker: Attacker) -> anyhow::Result<()> {
    let client = attacker.user.clone();
    probe(attacker, client, true).await
}

/// Sends every such request without a token.
pub(super) async fn unauthenticated_requests(attacker: Attacker) -> anyhow::Result<()> {
    let client = attacker.anonymous.clone();
    probe(attacker, client, false).await
}

async fn probe(attacker: Attacker, client: Client, has_account: bool) -> anyhow::Result<()> {
    let jobs = attacker.jobs_of_others.clone();
    repeat(attacker, PARALLEL, PAUSE, move |attacker, number| {
        let job = jobs[number % jobs.len()];
        let mut probes = requests(job);
        let probe = probes.swap_remove(number % probes.len());
        let (head, client) = (number % attacker.heads(), client.clone());
        async move { send_probe(&client, head, &probe, has_account).await }
    })
    .await
}

async fn send_probe(
    client: &Client,
    head: usize,
    probe: &Probe,
    has_account: bool,
) -> anyhow::Result<()> {
    let request = client.request(head, probe.method.clone(), &probe.path);
    let request = match &probe.body {
        Value::Null => request,
        body => request.json(body),
    };
    let Ok(response) = request.timeout(Duration::from_secs(10)).send().await else {
        return Ok(());
    };
    let status = response.status();
    let text = response.text().await.unwrap_or_default();
    let request_line = format!("{} {}", probe.method, probe.path);
    ensure!(
        !text.contains(MARKER),
        "{request_line} returned private data: {text}"
    );
    let allowed = has_account && probe.open;
    ensure!(
        allowed || !status.is_success(),
        "{request_line} was accepted: {status}: {text}"
    );
    Ok(())
}

/// Returns the requests of an attacker who knows names and job ids.
fn requests(job: u64) -> Vec<Probe> {
    [changes(job), reads(job)].concat()
}

fn changes(job: u64) -> Vec<Probe> {
    let victim = USERS[0];
    let forbidden = |method, path: String, body| Probe {
        method,
        path,
        body,
        open: false,
    };
    vec![
        forbidden(
            Method::PUT,
            format!("/users/{victim}"),
            json!({"disabled": true}),
        ),
        forbidden(
            Method::PUT,
            format!("/users/{victim}/password"),
            json!({"password": PASSWORD}),
        ),
        forbidden(
            Method::PUT,
            format!("/users/{victim}/quota"),
            json!({"running_jobs": 0}),
        ),
        forbidden(Method::POST, format!("/jobs/{job}/cancel"), json!({})),
        forbidden(Method::POST, format!("/jobs/{job}/mark-lost"), json!({})),
        forbidden(
            Method::PUT,
            format!("/jobs/{job}/files/content?path=work/x"),
            json!("x"),
        ),
        forbidden(
            Method::DELETE,
            format!("/jobs/{job}/files/content?path=cmd.sh"),
            Value::Null,
        ),
        forbidden(
            Method::PUT,
            "/projects/trial".into(),
            json!({"open_to_all": true}),
        ),
        forbidden(
            Method::PUT,
            "/projects/trial/members/mallory".into(),
            json!({"manager": true}),
        ),
        forbidden(
            Method::PUT,
            "/projects/trial/secrets/key".into(),
            json!({"value": "x"}),
        ),
        forbidden(Method::POST, "/join-tokens".into(), json!({"role": "head"})),
        forbidden(Method::POST, "/raft/transfer".into(), json!({})),
        // The response has a result for each job.
        Probe {
            method: Method::POST,
            path: "/jobs:cancel".into(),
            body: json!({"ids": [job]}),
            open: true,
        },
    ]
}

fn reads(job: u64) -> Vec<Probe> {
    let victim = USERS[0];
    let paths = [
        format!("/jobs/{job}"),
        format!("/jobs/{job}/wait?timeout=1"),
        format!("/jobs/{job}/logs"),
        format!("/jobs/{job}/session"),
        format!("/jobs/{job}/files"),
        format!("/jobs/{job}/files/archive"),
        format!("/jobs/{job}/usage"),
        format!("/users/{victim}"),
        format!("/users/{victim}/quota"),
        "/projects/trial".into(),
        "/projects/trial/quota".into(),
        "/users".into(),
        "/audit".into(),
        "/metrics".into(),
    ];
    let lists = [
        "/jobs?all_users=true&include_finished=true".into(),
        format!("/jobs?user={victim}"),
        "/jobs?project=trial".into(),
        format!("/usage?user={victim}"),
        "/events?after=0&follow=false".into(),
        "/projects".into(),
        "/secrets".into(),
        "/tokens".into(),
        "/nodes".into(),
    ];
    let read = |path, open| Probe {
        method: Method::GET,
        path,
        body: Value::Null,
        open,
    };
    let forbidden = paths.map(|path| read(path, false));
    let open = lists.map(|path| read(path, true));
    forbidden.into_iter().chain(open).collect()
}
