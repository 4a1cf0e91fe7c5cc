//! The cluster under attack with its ordinary users, and the steps around each attack: start it,
//! measure, stop it, compare, and clean up.

use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_core::join_token::JoinToken;
use anyhow::ensure;
use api_types::jobs::JobPage;
use api_types::jobs::request::SubmitResponse;
use api_types::nodes::join_token::JoinTokenResponse;
use model::NodeId;
use reqwest::Method;
use serde_json::{Value, json};
use tempfile::TempDir;
use tests::client::Client;
use tests::cluster::eventually;
use tests::netns::address;
use tests::robustness::memory::MemorySampler;
use tests::robustness::{block_on, is_idle_host};
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;

use super::attacks::{Attack, Attacker, AttackerKind};
use super::join::{JoiningNode, become_node};
use super::latency::{add, header, row, too_slow};
use super::private_data::{PrivateData, create_accounts, log_in, send};
use super::users::{Latencies, Users};
use super::{HOSTILE_USER, SMALL_PROJECT};
use crate::env::print_line;
use crate::netns_cluster::{EXTRA_HOSTS, HEADS, NetnsCluster, WORKERS};

/// Time between the start or the end of an attack and the measurement.
const WARM_UP: Duration = Duration::from_secs(2);
/// Nice value of the attackers, which would run on other hosts in production.
const NICE: u8 = 10;
/// Most bytes by which a head may grow.
const GROWTH_MAX: u64 = 512 << 20;

/// The cluster, its users and the attackers.
pub(super) struct Testbed {
    users: Users,
    private_data: PrivateData,
    /// Latencies before the first attack.
    baseline: Latencies,
    /// Latencies in the pauses after the attacks so far.
    in_pauses: Latencies,
    /// Latencies during all attacks so far.
    under_attack: Latencies,
    admin: Client,
    hostile: Client,
    /// The heads' peer addresses.
    peers: Vec<String>,

    /// Number of malicious nodes that have joined.
    joined_nodes: usize,
    /// Malicious nodes that have not been removed yet.
    remaining_nodes: Vec<NodeId>,
    /// Runtimes of the attackers by [`AttackerKind`], each in its own network namespace.
    attacker_runtimes: [Runtime; 3],
    runtime: Arc<Runtime>,
    cluster: NetnsCluster,
    _dir: TempDir,
}

/// An attack in progress.
struct Running {
    name: &'static str,
    attacker: Attacker,
    task: JoinHandle<anyhow::Result<()>>,
}

impl Testbed {
    /// Starts a cluster and its users, and measures the baseline.
    pub(super) fn open(length: Duration) -> anyhow::Result<Testbed> {
        let dir = tempfile::Builder::new()
            .prefix("godocker-hostile-")
            .tempdir()?;
        let mut cluster = NetnsCluster::create(dir.path(), None, None, 0)?;
        let runtime = Arc::new(cluster.net.bridge_runtime()?);
        let admin = cluster.bootstrap(&runtime)?;
        let peers: Vec<String> = HEADS.map(|head| format!("{}:8443", address(head))).into();
        let [user, anonymous, node] = EXTRA_HOSTS.map(|host| cluster.net.runtime_on(host, NICE));
        let (private_data, hostile, token) = block_on(&runtime, prepare(admin.clone()))?;
        let joining_node = JoiningNode::new(token, peers.clone())?;
        let users = Users::start(&runtime, &admin.with_token(""), joining_node);
        let mut testbed = Testbed {
            users,
            private_data,
            baseline: Latencies::new(),
            in_pauses: Latencies::new(),
            under_attack: Latencies::new(),
            admin,
            hostile,
            peers,
            joined_nodes: 0,
            remaining_nodes: Vec::new(),
            attacker_runtimes: [user?, anonymous?, node?],
            runtime,
            cluster,
            _dir: dir,
        };
        std::thread::sleep(WARM_UP);
        testbed.baseline = testbed.measure(length)?;
        let failures = testbed.users.failures();
        ensure!(
            failures.is_empty(),
            "without an attack: {}",
            failures.join("; ")
        );
        print_line(&header());
        print_line(&row("no attack", &testbed.baseline));
        Ok(testbed)
    }

    fn measure(&self, length: Duration) -> anyhow::Result<Latencies> {
        let from = Instant::now();
        // This is the length of the measurement.
        std::thread::sleep(length);
        self.users.latencies(from, Instant::now())
    }

    /// Runs these attacks at the same time, and returns their effects.
    pub(super) fn run_attacks(
        &mut self,
        attacks: &[&Attack],
        length: Duration,
    ) -> anyhow::Result<Vec<String>> {
        self.clean_up()?;
        let name = match attacks.len() {
            ..=3 => Vec::from_iter(attacks.iter().map(|attack| attack.name)).join(", "),
            count => format!("{count} attacks"),
        };
        let pids = HEADS.map(|head| self.cluster.pid(head));
        let pids: Vec<u32> = pids.into_iter().collect::<anyhow::Result<_>>()?;
        let memory = MemorySampler::watch(&pids)?;
        let ready = attacks.iter().map(|attack| self.attacker_for(attack));
        let ready: Vec<_> = ready.collect::<anyhow::Result<_>>()?;
        let running: Vec<Running> = ready.into_iter().map(|one| self.start(one)).collect();
        std::thread::sleep(WARM_UP);
        for one in &running {
            eventually(&format!("{} has started", one.name), || {
                Ok((one.attacker.actions() > 0).then_some(()))
            })?;
        }
        let latencies = self.measure(length)?;
        let mut effects = self.users.failures();
        add(&mut self.under_attack, &latencies);
        let (now, changed) = eventually("all private data can be read", || {
            block_on(&self.runtime, self.private_data.clone().check()).map(Some)
        })?;
        self.private_data = now;
        effects.extend(changed);
        for one in running {
            if let Err(error) = self.stop(one) {
                effects.push(format!("{error:#}"));
            }
        }
        if memory.growth() > GROWTH_MAX {
            effects.push(format!("a head grew by {} MiB", memory.growth() >> 20));
        }
        if is_idle_host() {
            self.clean_up()?;
            std::thread::sleep(WARM_UP);
            let pause = self.measure(length / 2)?;
            add(&mut self.in_pauses, &pause);
            effects.extend(self.users.failures());
        }
        print_line(&row(&name, &latencies));
        effects
            .iter()
            .for_each(|what| print_line(&format!("    {what}")));
        Ok(effects
            .iter()
            .map(|what| format!("{name}: {what}"))
            .collect())
    }

    /// Returns the operations that were too slow during the attacks so far, if the host is idle.
    pub(super) fn check_latencies(&self) -> Vec<String> {
        print_line(&row("total under attack", &self.under_attack));
        if !is_idle_host() {
            return Vec::new();
        }
        print_line(&row("total in the pauses", &self.in_pauses));
        too_slow(&self.baseline, &self.in_pauses, &self.under_attack)
    }

    /// Creates an attacker, with a malicious node if the attack needs one.
    fn attacker_for<'a>(&mut self, attack: &'a Attack) -> anyhow::Result<(&'a Attack, Attacker)> {
        let token = block_on(&self.runtime, join_token(self.admin.clone()))?;
        let heads = (&self.peers[..], token.ca);
        let mut node = None;
        if attack.kind == AttackerKind::Node {
            self.joined_nodes += 1;
            let identity = become_node(token.clone(), format!("hostile-{}", self.joined_nodes));
            node = Some(block_on(&self.runtime, identity)?);
        }
        // Before any attack starts, because some use up all requests that their user may have.
        let job = eventually("the attacker's job is accepted", || {
            block_on(&self.runtime, submit_own_job(self.hostile.clone())).map(Some)
        })?;
        let attacker = Attacker::new((&self.hostile, job), &self.private_data.jobs, heads, node)?;
        Ok((attack, attacker))
    }

    fn start(&self, (attack, attacker): (&Attack, Attacker)) -> Running {
        let runtime = &self.attacker_runtimes[attack.kind as usize];
        Running {
            name: attack.name,
            task: runtime.spawn((attack.run)(attacker.clone())),
            attacker,
        }
    }

    /// Stops an attack. Returns an error if it got access.
    fn stop(&mut self, attack: Running) -> anyhow::Result<()> {
        attack.task.abort();
        let result = self.runtime.block_on(attack.task);
        self.remaining_nodes
            .extend(attack.attacker.node.map(|node| node.node));
        match result {
            Ok(outcome) => outcome.map_err(|error| error.context(attack.name)),
            Err(error) if error.is_cancelled() => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Removes the malicious nodes and jobs of the attacks.
    fn clean_up(&mut self) -> anyhow::Result<()> {
        for node in std::mem::take(&mut self.remaining_nodes) {
            eventually("the malicious node is removed", || {
                block_on(&self.runtime, remove_node(self.admin.clone(), node)).map(Some)
            })?;
        }
        eventually("the attacker has no jobs left", || {
            let no_jobs = block_on(&self.runtime, cancel_jobs(self.admin.clone()))?;
            Ok(no_jobs.then_some(()))
        })
    }

    /// Stops the ordinary users.
    pub(super) fn close(self) -> anyhow::Result<()> {
        self.users.stop(&self.runtime)
    }
}

/// Creates the accounts, the private data and a join token.
async fn prepare(admin: Client) -> anyhow::Result<(PrivateData, Client, JoinToken)> {
    create_accounts(&admin, &[HOSTILE_USER]).await?;
    let path = format!("/projects/{SMALL_PROJECT}");
    let small = json!({"open_to_all": true, "quota": {"cpu": 1.0}});
    send(&admin, Method::PUT, &path, &small).await?;
    let hostile = log_in(&admin, HOSTILE_USER).await?;
    let token = join_token(admin.clone()).await?;
    let private_data = PrivateData::create(admin, WORKERS.len()).await?;
    Ok((private_data, hostile, token))
}

async fn join_token(admin: Client) -> anyhow::Result<JoinToken> {
    let role = json!({"role": "worker"});
    let created = send(&admin, Method::POST, "/join-tokens", &role).await?;
    let created: JoinTokenResponse = serde_json::from_value(created)?;
    Ok(JoinToken::decode(&created.token)?)
}

/// Submits [`Attacker::own_job`].
async fn submit_own_job(hostile: Client) -> anyhow::Result<u64> {
    let job = json!({
        "script": "echo line\nsleep 36000\n", "image": "none:1", "cpu": 0.1,
        "memory_bytes": 8 << 20,
    });
    let submitted = send(&hostile, Method::POST, "/jobs", &job).await?;
    Ok(serde_json::from_value::<SubmitResponse>(submitted)?.id)
}

/// Cancels the attacker's jobs. Returns true if none is left.
async fn cancel_jobs(admin: Client) -> anyhow::Result<bool> {
    let path = format!("/jobs?user={HOSTILE_USER}&limit=1000");
    let page: JobPage = admin.get(0, &path).await?;
    if page.items.is_empty() {
        return Ok(true);
    }
    let ids: Vec<u64> = page.items.iter().map(|job| job.id).collect();
    let body = json!({"ids": ids, "grace_period_seconds": 0});
    send(&admin, Method::POST, "/jobs:cancel", &body).await?;
    Ok(false)
}

/// Removes a node, after its jobs are marked as lost.
async fn remove_node(admin: Client, node: NodeId) -> anyhow::Result<()> {
    let (path, reason) = (format!("/nodes/{node}"), json!({"reason": "hostile"}));
    send(&admin, Method::POST, &format!("{path}/drain"), &reason).await?;
    let page: JobPage = admin
        .get(0, &format!("/jobs?all_users=true&node={node}"))
        .await?;
    for job in page.items {
        let path = format!("/jobs/{}/mark-lost", job.id);
        send(&admin, Method::POST, &path, &Value::Null).await?;
    }
    let path = format!("{path}?lose_results=true");
    send(&admin, Method::DELETE, &path, &Value::Null).await?;
    Ok(())
}
