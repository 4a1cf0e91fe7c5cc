//! Ordinary users under attack, and a node that joins. Each operation is timed, and each response
//! is checked. Like `goctl`, an operation is retried at the next head until it succeeds, and its
//! latency includes the retries.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use api_types::jobs::request::{CancelResponse, CancelResult, JobRequest, SubmitResponse};
use api_types::jobs::{Job, JobPage, JobState};
use api_types::users::login::LoginResponse;
use reqwest::{Method, RequestBuilder};
use serde::de::DeserializeOwned;
use serde_json::json;
use tests::client::{CallResult, Client, read};
use tests::cluster::eventually;
use tests::robustness::{Times, mock_job};
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::join::JoiningNode;

/// User names.
pub(super) const USERS: [&str; 3] = ["ada", "ben", "cleo"];
/// Password of every user.
pub(super) const PASSWORD: &str = "a password in this test";
/// Pause between two rounds of a user.
const PAUSE: Duration = Duration::from_millis(150);
/// Timeout of a request, after which the next head is tried.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause after all heads were tried.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// Timeout of an operation with its retries.
const OPERATION_TIMEOUT: Duration = Duration::from_secs(60);

/// The timed operations.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Operation {
    Login,
    Submit,
    Wait,
    Logs,
    List,
    Cancel,
    Join,
}

impl Operation {
    pub(super) const ALL: [Operation; 7] = [
        Operation::Login,
        Operation::Submit,
        Operation::Wait,
        Operation::Logs,
        Operation::List,
        Operation::Cancel,
        Operation::Join,
    ];
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{self:?}").to_lowercase())
    }
}

/// Latencies by operation.
pub(super) type Latencies = BTreeMap<Operation, Times>;

/// Samples and failures.
#[derive(Default)]
struct Record {
    samples: Vec<(Operation, Instant, Duration)>,
    // Start of each user's current operation.
    in_progress: BTreeMap<&'static str, Instant>,
    failures: Vec<String>,
}

/// The running users.
pub(super) struct Users {
    record: Arc<Mutex<Record>>,
    stop: watch::Sender<bool>,
    tasks: Vec<JoinHandle<()>>,
}

impl Users {
    /// Starts all users and the joining node.
    pub(super) fn start(runtime: &Runtime, anonymous: &Client, joining_node: JoiningNode) -> Users {
        let record = Arc::<Mutex<Record>>::default();
        let (stop, stopped) = watch::channel(false);
        let user = |name| UserTask {
            name,
            heads: anonymous.heads().len(),
            record: record.clone(),
        };
        let mut tasks = Vec::new();
        for (at, name) in USERS.into_iter().enumerate() {
            let (user, client, stopped) = (user(name), anonymous.clone(), stopped.clone());
            tasks.push(runtime.spawn(async move { user.run(&client, at, stopped).await }));
        }
        let joins = user("newcomer");
        tasks.push(runtime.spawn(async move { joins.join(&joining_node, stopped).await }));
        Users {
            record,
            stop,
            tasks,
        }
    }

    fn record(&self) -> std::sync::MutexGuard<'_, Record> {
        self.record.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the latencies of the operations in progress during this period, once they have
    /// ended.
    pub(super) fn latencies(&self, from: Instant, to: Instant) -> anyhow::Result<Latencies> {
        eventually("every operation has ended", || {
            let record = self.record();
            Ok(record
                .in_progress
                .values()
                .all(|began| *began > to)
                .then_some(()))
        })?;
        let mut latencies = Latencies::new();
        for (operation, began, duration) in &self.record().samples {
            if *began < to && *began + *duration > from {
                latencies.entry(*operation).or_default().push(*duration);
            }
        }
        Ok(latencies)
    }

    /// Returns the failures since the last call.
    pub(super) fn failures(&self) -> Vec<String> {
        std::mem::take(&mut self.record().failures)
    }

    /// Stops the users after their current round.
    pub(super) fn stop(self, runtime: &Runtime) -> anyhow::Result<()> {
        self.stop.send_replace(true);
        runtime.block_on(async {
            for task in self.tasks {
                task.await?;
            }
            Ok(())
        })
    }
}

/// One user or the joining node.
struct UserTask {
    name: &'static str,
    heads: usize,
    record: Arc<Mutex<Record>>,
}

impl UserTask {
    fn with_record<T>(&self, update: impl FnOnce(&mut Record) -> T) -> T {
        update(&mut self.record.lock().unwrap_or_else(PoisonError::into_inner))
    }

    async fn run(&self, anonymous: &Client, first: usize, stop: watch::Receiver<bool>) {
        for round in first.. {
            if *stop.borrow() {
                return;
            }
            if let Err(error) = self.round(anonymous, round).await {
                self.with_record(|record| {
                    record.failures.push(format!("{}: {error:#}", self.name))
                });
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Logs in, runs jobs and logs out, with new connections like a new `goctl` process.
    async fn round(&self, anonymous: &Client, round: usize) -> anyhow::Result<()> {
        let anonymous = anonymous.with_own_connections()?;
        let body = json!({"user": self.name, "password": PASSWORD});
        let login =
            |head| request_json(anonymous.request(head, Method::POST, "/login").json(&body));
        let login: LoginResponse = self.timed(Operation::Login, round, login).await?;
        let client = anonymous.with_token(&login.token);
        self.run_job(&client, round).await?;
        self.list_jobs(&client, round).await?;
        self.cancel_job(&client, round).await?;
        let logout = client.request(round % self.heads, Method::POST, "/logout");
        // The result does not matter: the token expires anyway.
        let _ = logout.timeout(REQUEST_TIMEOUT).send().await;
        Ok(())
    }

    async fn submit(&self, client: &Client, round: usize, job: &JobRequest) -> anyhow::Result<u64> {
        let key = job.name.clone().unwrap_or_default();
        let submit = |head| client.submit(head, &key, job);
        let submitted: SubmitResponse = self.timed(Operation::Submit, round, submit).await?;
        Ok(submitted.id)
    }

    async fn run_job(&self, client: &Client, round: usize) -> anyhow::Result<()> {
        let name = format!("{}-{round}", self.name);
        let code = i32::try_from(round % 3)?;
        let script = format!("echo {name}\nsleep 0.05\nexit {code}\n");
        // With the default of a week, it would wait behind the planned starts of wide jobs.
        let job = JobRequest {
            time_limit_seconds: Some(600),
            ..mock_job(&name, script)
        };
        let id = self.submit(client, round, &job).await?;
        let path = format!("/jobs/{id}/wait?timeout=4");
        let wait = |head| {
            let waiting = request_json::<Job>(client.request(head, Method::GET, &path));
            async {
                match waiting.await {
                    CallResult::Done(job) if !job.state.is_finished() => {
                        CallResult::Retry("the job is still running".into())
                    }
                    tried => tried,
                }
            }
        };
        let job = self.timed(Operation::Wait, round, wait).await?;
        let is_expected = job.exit_code == Some(code) && job.cancel.is_none();
        let state = [JobState::Succeeded, JobState::Failed].contains(&job.state);
        ensure!(
            is_expected && state && job.name == name,
            "{name} has an unexpected result: {job:?}"
        );
        let path = format!("/jobs/{id}/logs");
        let logs = |head| request_text(client.request(head, Method::GET, &path));
        let output = self.timed(Operation::Logs, round, logs).await?;
        ensure!(output == format!("{name}\n"), "{name} wrote {output:?}");
        Ok(())
    }

    async fn list_jobs(&self, client: &Client, round: usize) -> anyhow::Result<()> {
        let list = |head| {
            request_json(client.request(head, Method::GET, "/jobs?include_finished=true&limit=20"))
        };
        let page: JobPage = self.timed(Operation::List, round, list).await?;
        let others = page.items.iter().find(|job| job.owner != self.name);
        ensure!(
            others.is_none() && !page.items.is_empty(),
            "listed {others:?}"
        );
        Ok(())
    }

    async fn cancel_job(&self, client: &Client, round: usize) -> anyhow::Result<()> {
        let job = mock_job(
            &format!("{}-{round}-idle", self.name),
            "sleep 3600\n".into(),
        );
        let id = self.submit(client, round, &job).await?;
        let path = format!("/jobs/{id}/cancel");
        let body = json!({"grace_period_seconds": 1});
        let cancel = |head| request_json(client.request(head, Method::POST, &path).json(&body));
        let response: CancelResponse = self.timed(Operation::Cancel, round, cancel).await?;
        let result = response.items.first().map(|item| item.result);
        let found = result.is_some_and(|result| result != CancelResult::NotFound);
        ensure!(found, "cancelling job {id} led to {result:?}");
        Ok(())
    }

    async fn join(&self, joining_node: &JoiningNode, stop: watch::Receiver<bool>) {
        for round in 0.. {
            if *stop.borrow() {
                return;
            }
            let joined = self.timed(Operation::Join, round, |head| joining_node.join(head));
            if let Err(error) = joined.await {
                self.with_record(|record| {
                    record.failures.push(format!("{}: {error:#}", self.name))
                });
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Tries an operation at one head after the other until it succeeds, and records its latency.
    async fn timed<T, A: Future<Output = CallResult<T>>>(
        &self,
        operation: Operation,
        first: usize,
        attempt: impl Fn(usize) -> A,
    ) -> anyhow::Result<T> {
        let began = Instant::now();
        self.with_record(|record| record.in_progress.insert(self.name, began));
        let mut tries = 0;
        let outcome = loop {
            let tried = attempt((first + tries) % self.heads).await;
            tries += 1;
            match tried {
                CallResult::Done(response) => break Ok(response),
                CallResult::Retry(reason) if began.elapsed() > OPERATION_TIMEOUT => {
                    break Err(reason);
                }
                CallResult::Retry(_) => {}
                CallResult::Rejected(reason) => break Err(reason),
            }
            if tries % self.heads == 0 {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        };
        self.with_record(|record| {
            record.in_progress.remove(self.name);
            record.samples.push((operation, began, began.elapsed()));
        });
        match outcome {
            Ok(response) => Ok(response),
            Err(reason) => bail!("{operation} failed after {tries} tries: {reason}"),
        }
    }
}

async fn request_json<T: DeserializeOwned>(request: RequestBuilder) -> CallResult<T> {
    match request.timeout(REQUEST_TIMEOUT).send().await {
        Ok(response) => read(response).await,
        Err(error) => CallResult::Retry(format!("{:#}", anyhow::Error::from(error))),
    }
}

async fn request_text(request: RequestBuilder) -> CallResult<String> {
    let read = async {
        let response = request.timeout(REQUEST_TIMEOUT).send().await?;
        response.error_for_status()?.text().await
    };
    match read.await {
        Ok(text) => CallResult::Done(text),
        Err(error) => CallResult::Retry(format!("{:#}", anyhow::Error::from(error))),
    }
}
