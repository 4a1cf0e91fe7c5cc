//! Gives a cluster a large history, and adds a head to it.

use std::net::SocketAddr;
use std::process::Command as Process;
use std::sync::Arc;

use anyhow::{Context, bail, ensure};
use api_types::cluster::raft::RaftStatus;
use model::cluster::certificate::LIFETIME_DEFAULT;
use model::command::{CommitPlan, Placement, SubmitJobs, UpdateAttempts};
use model::jobs::FinishedJob;
use model::jobs::array::ArraySpec;
use model::jobs::assignment::{AttemptEvent, ExitReport, StatusUpdate};
use model::jobs::attempt::{AttemptResult, StartInfo, Usage};
use model::jobs::spec::JobSpec;
use model::limits::PLAN_MAX;
use model::nodes::NodeRole;
use model::store::{CommitResult, ReplicatedStore};
use model::{Bytes, ClusterId, Command, FencingToken, JobId, NodeId, Reply, TaskId};
use raft::RaftNode;
use serde_json::Value;
use transport::tls::{Ca, NodeKey};
use transport::{Endpoint, Identity};

use crate::cluster::{Cluster, Layout, binary, eventually};
use crate::ports::free_address;

/// The only head of a [`layout`].
pub const FIRST_HEAD: &str = "head-1";
/// The head that [`NewHead::join`] adds.
pub const NEW_HEAD: &str = "head-new";
/// One of this many tasks is a plain job.
const PLAIN_SHARE: u32 = 10;
/// Tasks of one array.
const ARRAY_TASKS: u32 = 1_000_000;

/// One head that also runs jobs, and has room for a whole plan.
pub fn layout(runtime: &'static str) -> Layout {
    let args = ["--cpus", "2000", "--memory-mib", "1000000"];
    Layout {
        heads: 1,
        workers: 0,
        runtime,
        extra_args: args.map(str::to_owned).to_vec(),
    }
}

/// Adds `tasks` finished tasks to a cluster of [`layout`]: a tenth as plain jobs, the others in
/// arrays. They are copies of one job that really runs, whose id is returned.
///
/// The head is stopped meanwhile, and this process runs its Raft node. Every task is submitted,
/// placed and finished through the log and the state machine; only scheduler and worker are absent.
///
/// # Errors
/// If the cluster rejects a command.
pub fn fill(cluster: &mut Cluster, tasks: u32) -> anyhow::Result<u64> {
    let args = ["submit", "-q", "--cpu", "0.1", "--mem", "16M", "--", "true"];
    let id: u64 = cluster.goctl(&args)?.trim().parse()?;
    cluster.goctl(&["wait", &id.to_string()])?;
    cluster.kill(FIRST_HEAD)?;
    let head = cluster.node(FIRST_HEAD)?;
    let config = raft::Config {
        node: NodeId(head.id),
        dir: head.data_dir.clone(),
        ..raft::Config::default()
    };
    tokio::runtime::Runtime::new()?.block_on(async {
        let endpoint = unused_endpoint(config.node)?;
        let raft = RaftNode::start(config, endpoint).await?;
        let filled = run_copies(&raft, JobId(id), tasks).await;
        raft.shutdown().await?;
        filled
    })?;
    cluster.restart(FIRST_HEAD)?;
    cluster.leader()?;
    Ok(id)
}

/// A head that has joined a cluster.
pub struct NewHead {
    /// Its node id.
    pub id: u64,
    url: String,
}

impl NewHead {
    /// Joins and starts a head, as an administrator would.
    ///
    /// # Errors
    /// If it cannot join.
    pub fn join(cluster: &mut Cluster) -> anyhow::Result<NewHead> {
        let token = cluster.goctl(&["admin", "join-token", "create", "--role", "head", "-q"])?;
        let data = cluster.path().join(NEW_HEAD);
        let config = data.with_extension("toml");
        let (peer, api) = (free_address()?, free_address()?);
        let text = format!(
            "[node]\nname = {NEW_HEAD:?}\ndata_dir = {data:?}\nadvertise = \"127.0.0.1\"\n\
             peer_listen = \"{peer}\"\napi_listen = \"{api}\"\nssh_listen = \"\"\n\
             [runtime]\nkind = \"none\"\n"
        );
        std::fs::write(&config, text)?;
        let mut join = Process::new(binary("goagent")?);
        join.arg("--config").arg(&config);
        let output = join.args(["join", token.trim()]).output()?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "join: {stderr}");
        let file: Value = serde_json::from_slice(&std::fs::read(data.join("node.json"))?)?;
        let id = file["node"].as_u64().context("no node id in node.json")?;
        cluster.add(NEW_HEAD, id, &config, true)?;
        let url = format!("https://{api}");
        Ok(NewHead { id, url })
    }

    /// Runs `goctl` against this head only.
    ///
    /// # Errors
    /// If it fails, with its standard error.
    pub fn goctl(&self, cluster: &Cluster, args: &[&str]) -> anyhow::Result<String> {
        let mut command = cluster.goctl_command(args)?;
        let output = command.env("GOCTL_SERVER", &self.url).output()?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "goctl {args:?}: {stderr}");
        Ok(String::from_utf8(output.stdout)?)
    }

    /// The Raft status as this head sees it.
    ///
    /// # Errors
    /// If it does not respond.
    pub fn status(&self, cluster: &Cluster) -> anyhow::Result<RaftStatus> {
        let args = ["admin", "raft", "status", "--local", "-o", "json"];
        Ok(serde_json::from_str(&self.goctl(cluster, &args)?)?)
    }

    /// Waits until this head is a voter, and has applied the entry that made it one.
    ///
    /// # Errors
    /// On a timeout.
    pub fn wait_voting(&self, cluster: &Cluster) -> anyhow::Result<()> {
        eventually("the new head votes", || {
            Ok(cluster.voters()?.contains(&self.id).then_some(()))
        })?;
        eventually("the new head is up to date", || {
            let status = self.status(cluster)?;
            Ok((status.role == "follower" && status.applied == status.last_log).then_some(()))
        })
    }
}

/// An endpoint for a head without peers.
fn unused_endpoint(node: NodeId) -> anyhow::Result<Arc<Endpoint>> {
    transport::tls::install_crypto();
    let (cluster, role) = (ClusterId([1; 16]), NodeRole::Head);
    let (ca, key) = (Ca::create(cluster)?, NodeKey::generate()?);
    let identity = Identity {
        cluster,
        node,
        role,
        cert_pem: ca.sign(
            &key.csr_pem()?,
            node,
            role,
            &["127.0.0.1".into()],
            LIFETIME_DEFAULT,
        )?,
        key_pem: key.pem(),
        ca_pem: ca.cert_pem(),
    };
    let any_port = SocketAddr::from(([127, 0, 0, 1], 0));
    Ok(Arc::new(Endpoint::bind(any_port, &identity)?))
}

async fn run_copies(raft: &RaftNode, id: JobId, tasks: u32) -> anyhow::Result<()> {
    raft.barrier().await?;
    let job = raft.finished_job(id).await?.context("the job is missing")?;
    let result = job.attempts.last().context("the job has no attempt")?;
    let plain = tasks / PLAIN_SHARE;
    for done in (0..plain as usize).step_by(PLAN_MAX) {
        let count = PLAN_MAX.min(plain as usize - done);
        let first = submit(raft, &job, vec![JobSpec::clone(&job.spec); count]).await?;
        let ids = (first.0..).take(count).map(|id| JobId(id).task());
        run(raft, result, ids.collect()).await?;
    }
    for done in (plain..tasks).step_by(ARRAY_TASKS as usize) {
        let count = ARRAY_TASKS.min(tasks - done);
        let array = ArraySpec {
            indices: format!("1-{count}").parse().map_err(anyhow::Error::msg)?,
            ..ArraySpec::default()
        };
        let spec = JobSpec {
            array: Some(Arc::new(array)),
            ..JobSpec::clone(&job.spec)
        };
        let id = submit(raft, &job, vec![spec]).await?;
        for first in (1..=count).step_by(PLAN_MAX) {
            let ids = (first..=count).take(PLAN_MAX).map(|at| id.task_at(at));
            run(raft, result, ids.collect()).await?;
        }
    }
    ensure!(raft.read().active_jobs() == 0, "jobs have not finished");
    Ok(())
}

async fn submit(raft: &RaftNode, like: &FinishedJob, specs: Vec<JobSpec>) -> anyhow::Result<JobId> {
    let submit = SubmitJobs {
        by: like.owner.clone(),
        key: None,
        specs,
        finished_parents: Default::default(),
        study: None,
    };
    match raft.propose(Command::SubmitJobs(submit)).await?.reply {
        Reply::Submitted { first, .. } => Ok(first),
        other => bail!("the submission failed: {other:?}"),
    }
}

/// Places tasks and finishes them like `result`, each with a container and a usage of its own.
async fn run(raft: &RaftNode, result: &AttemptResult, tasks: Vec<TaskId>) -> anyhow::Result<()> {
    let node = result.node;
    let plan = CommitPlan {
        placements: tasks
            .iter()
            .map(|&task| Placement {
                task,
                node,
                deadline: None,
            })
            .collect(),
        ..CommitPlan::default()
    };
    let CommitResult { index, reply } = raft.propose(Command::CommitPlan(plan)).await?;
    let is_placed = matches!(&reply, Reply::Planned { rejected, .. } if rejected.is_empty());
    ensure!(is_placed, "{:.200}", format!("{reply:?}"));
    let now = raft.now();
    let update = |task: TaskId| {
        let noise = u64::from(crc32fast::hash(task.to_string().as_bytes()));
        let report = ExitReport {
            start_info: Some(StartInfo {
                at: now,
                container: format!("godocker-0123456789ab-{task}-1"),
                image_digest: format!("sha256:{}", "0123456789abcdef".repeat(4)),
                reuse: None,
                pin: None,
            }),
            exited_at: now,
            outcome: result.outcome,
            status: result.exit,
            usage: Usage {
                cpu_micros: noise % 1_000_000,
                memory_peak: Bytes(noise >> 8),
                ..result.usage
            },
            message: String::new(),
            results: None,
            not_started: None,
        };
        let update = StatusUpdate {
            attempt: task.attempt(1),
            fencing_token: FencingToken(index.0),
            event: AttemptEvent::Exited(report),
        };
        (node, update)
    };
    let updates = tasks.into_iter().map(update).collect();
    let command = Command::UpdateAttempts(UpdateAttempts { updates });
    Ok(raft.propose(command).await.map(drop)?)
}
