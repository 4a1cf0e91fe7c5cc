//! Development cluster: creates, starts and stops its nodes, and writes `cluster.json` for programs
//! and `goctl.toml` for `goctl`.

use std::fs::{DirBuilder, File, TryLockError};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use agent_core::clock;
use anyhow::{Context, ensure};
use model::Command;
use model::cluster::policy::Timeouts;
use model::nodes::NodeRole;
use model::unit::Millis;
use serde::{Deserialize, Serialize};
use transport::tls::CaCertificate;

use super::args::DevArgs;
use super::cleanup::cleanup;
use super::node::Node;
use crate::bootstrap::{self, InitialToken};
use crate::config::RuntimeChoice;
use crate::daemon::runtime_detection;
use crate::identity::{self, DataDir};

/// Timeout for the start of a node.
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// Validity of the join tokens and of the administrator's token.
const TOKEN_LIFETIME: Millis = Millis::seconds(366 * 24 * 3600);

/// A development cluster.
pub(super) struct Cluster {
    args: DevArgs,
    dir: PathBuf,
    temporary: bool,
    nodes: Vec<Node>,
    token: String,
    /// The directory contains a cluster of an earlier run.
    exists: bool,
    /// Lock of the directory.
    _lock: File,
}

/// Content of `cluster.json`.
#[derive(Serialize, Deserialize)]
struct ClusterFile {
    /// File with the administrator's token.
    admin_token_file: PathBuf,
    ca: PathBuf,
    ca_sha256: String,
    context: String,
    goctl_config: PathBuf,
    heads: Vec<NodeFile>,
    workers: Vec<NodeFile>,
}

#[derive(Serialize, Deserialize)]
struct NodeFile {
    name: String,
    id: u64,
    pid: Option<u32>,
    config: PathBuf,
    data_dir: PathBuf,
    log: PathBuf,
    api: Option<String>,
    peer: Option<String>,
}

impl ClusterFile {
    /// Reads the file of an earlier run, if there is one.
    fn read(dir: &Path) -> anyhow::Result<Option<ClusterFile>> {
        let path = dir.join("cluster.json");
        if !path.exists() {
            return Ok(None);
        }
        let file = serde_json::from_str(&identity::read(&path)?);
        file.with_context(|| path.display().to_string()).map(Some)
    }

    fn load_nodes(&self, dir: &Path) -> anyhow::Result<Vec<Node>> {
        let heads = self.heads.iter().map(|node| (node, true));
        let nodes = heads.chain(self.workers.iter().map(|node| (node, false)));
        let nodes = nodes.map(|(node, head)| Node::load(dir, &node.name, head));
        nodes.collect()
    }
}

impl Cluster {
    /// Creates the directory and the configuration of the nodes, or loads those of an earlier run,
    /// without starting them.
    pub(super) async fn new(args: DevArgs) -> anyhow::Result<Cluster> {
        let temporary = args.dir.is_none();
        let dir = match &args.dir {
            Some(dir) => std::path::absolute(dir)?,
            None => std::env::temp_dir().join(format!("godocker-dev-{}", std::process::id())),
        };
        // The temporary name is predictable, so a directory created by somebody else is an error.
        // An existing directory given with --dir is used.
        if temporary || !dir.exists() {
            let created = DirBuilder::new()
                .recursive(!temporary)
                .mode(0o700)
                .create(&dir);
            created.with_context(|| dir.display().to_string())?;
        }
        // Another `goagent dev` there would stop the jobs of this one when it ends.
        let lock = File::open(&dir)?;
        ensure!(
            !matches!(lock.try_lock(), Err(TryLockError::WouldBlock)),
            "{} is in use by another `goagent dev`: stop it or choose another directory with --dir",
            dir.display()
        );
        let saved = ClusterFile::read(&dir)?;
        let nodes = match &saved {
            Some(saved) => saved.load_nodes(&dir)?,
            None => new_nodes(&dir, &args)?,
        };
        Ok(Cluster {
            args,
            dir,
            temporary,
            nodes,
            token: String::new(),
            exists: saved.is_some(),
            _lock: lock,
        })
    }

    /// Nodes without their engine would never become ready.
    async fn require_engine(&self) -> anyhow::Result<()> {
        for node in &self.nodes {
            let dir = DataDir(node.config.node.data_dir.clone());
            let kind = match dir.is_initialized() {
                true => runtime_detection::choice(&node.config, &dir)?,
                false => node.config.runtime.kind.clone(),
            };
            if matches!(kind, RuntimeChoice::Auto | RuntimeChoice::Docker) {
                let tried = runtime_detection::try_engine(&node.config).await;
                return tried.context(
                    "Docker does not respond: start it, or create a cluster with --runtime \
                     process, whose jobs have no images",
                );
            }
        }
        Ok(())
    }

    /// Starts all nodes and prints how to use the cluster. Then reports nodes that exit, forever.
    pub(super) async fn serve(&mut self) -> anyhow::Result<()> {
        self.require_engine().await?;
        if self.exists {
            self.start_again().await?;
        } else {
            self.start_new().await?;
            self.write_goctl_files()?;
        }
        self.write_cluster_file()?;
        self.print_ready();
        loop {
            let exits = self.nodes.iter_mut().map(|node| Box::pin(node.wait()));
            let (message, _, _) = futures_util::future::select_all(exits).await;
            print(&message);
        }
    }

    /// Starts the nodes of an earlier run, all at once: one of several heads has no quorum.
    async fn start_again(&mut self) -> anyhow::Result<()> {
        print("starting the cluster in this directory again, with its own settings");
        let starts = self.nodes.iter_mut().map(|node| node.start(START_TIMEOUT));
        futures_util::future::try_join_all(starts).await?;
        (0..self.nodes.len()).for_each(|at| self.print_started(at));
        Ok(())
    }

    /// Creates the cluster: starts the first head, and joins the other nodes to it.
    async fn start_new(&mut self) -> anyhow::Result<()> {
        let tokens = self.init().await?;
        self.nodes[0].start(START_TIMEOUT).await?;
        self.print_started(0);
        for (at, token) in tokens.iter().enumerate() {
            let at = at + 1;
            bootstrap::join(&self.nodes[at].config, token)
                .await
                .with_context(|| format!("join {}", self.nodes[at].name))?;
            self.nodes[at].start(START_TIMEOUT).await?;
            self.print_started(at);
        }
        Ok(())
    }

    /// Stops all nodes, removes their attempts, which no node would ever adopt, and the temporary
    /// directory.
    pub(super) async fn stop(&mut self) {
        for node in self.nodes.iter_mut().rev() {
            node.stop().await;
        }
        for node in &self.nodes {
            if let Err(error) = cleanup(&node.config).await {
                print(&format!("{}: {error}", node.name));
            }
        }
        if self.temporary
            && let Err(error) = safepath::remove_all(&self.dir)
        {
            print(&format!("cannot remove {}: {error}", self.dir.display()));
        }
    }

    /// Bootstraps the cluster, with a token for the administrator and a join token for every other
    /// node. Returns the join tokens.
    async fn init(&mut self) -> anyhow::Result<Vec<String>> {
        let expires_at = clock::now().plus(TOKEN_LIFETIME);
        let (secret, token) =
            api::credentials::new_token("admin".into(), "goagent dev", expires_at);
        let mut extra_commands = vec![Command::CreateToken(token)];
        if !self.args.bare {
            extra_commands.extend(
                super::software::set_up(&self.dir)
                    .context("cannot copy uv and micromamba: use --bare to do without them")?,
            );
        }
        let mut tokens = Vec::new();
        for node in &self.nodes[1..] {
            let role = if node.head {
                NodeRole::Head
            } else {
                NodeRole::Worker
            };
            let token = InitialToken::generate(role);
            extra_commands.push(token.command(expires_at));
            tokens.push(token);
        }
        let first = &self.nodes[0];
        let created = bootstrap::init(
            &first.config,
            "dev".into(),
            timeouts(&self.args),
            self.args.policy.job_api,
            extra_commands,
        )
        .await?;
        self.token = secret;
        let encode = |token: InitialToken| token.encode(&first.config, &created);
        Ok(tokens.into_iter().map(encode).collect())
    }

    fn ca_file(&self) -> PathBuf {
        self.nodes[0].config.node.data_dir.join("tls/ca.crt")
    }

    fn ca(&self) -> anyhow::Result<CaCertificate> {
        Ok(CaCertificate::from_pem(&identity::read(&self.ca_file())?)?)
    }

    /// Writes the administrator's token, and the configuration of `goctl` with it.
    fn write_goctl_files(&self) -> anyhow::Result<()> {
        // A copy, which `goctl` replaces after a rotation of the CA.
        let ca = self.ca()?;
        let token_file = self.dir.join("admin.token");
        identity::write(&token_file, self.token.as_bytes(), 0o600)?;
        let apis: Vec<String> = self.nodes.iter().filter(|n| n.head).map(api_url).collect();
        let goctl = format!(
            "current = \"dev\"\n\n[context.dev]\nheads = {apis:?}\nca = {:?}\n\
             ca_sha256 = {:?}\nuser = \"admin\"\n",
            ca.pem,
            hex::encode(ca.fingerprint)
        );
        let goctl_config = self.dir.join("goctl.toml");
        identity::write(&goctl_config, goctl.as_bytes(), 0o600)?;
        let credentials = format!("[dev]\ntoken = {:?}\n", self.token);
        let credentials_file = self.dir.join("credentials-goctl.toml");
        identity::write(&credentials_file, credentials.as_bytes(), 0o600)?;
        Ok(())
    }

    fn write_cluster_file(&self) -> anyhow::Result<()> {
        let describe_all = |head: bool| {
            let nodes = self.nodes.iter().filter(move |node| node.head == head);
            nodes.map(describe).collect::<anyhow::Result<Vec<_>>>()
        };
        let file = ClusterFile {
            admin_token_file: self.dir.join("admin.token"),
            ca: self.ca_file(),
            ca_sha256: hex::encode(self.ca()?.fingerprint),
            context: "dev".into(),
            goctl_config: self.dir.join("goctl.toml"),
            heads: describe_all(true)?,
            workers: describe_all(false)?,
        };
        let text = serde_json::to_string_pretty(&file)?;
        identity::write(&self.dir.join("cluster.json"), text.as_bytes(), 0o644)?;
        Ok(())
    }

    fn print_started(&self, at: usize) {
        let node = &self.nodes[at];
        let pid = node.pid().unwrap_or(0);
        let purpose = if node.head {
            api_url(node)
        } else {
            "runs jobs".into()
        };
        print(&format!(
            "{:<9} pid {pid:<7} {purpose:<25} log {}",
            node.name,
            node.log_path().display()
        ));
    }

    fn print_ready(&self) {
        print("");
        print("ready; to use it from another terminal:");
        print(&format!(
            "  export GOCTL_CONFIG={}",
            self.dir.join("goctl.toml").display()
        ));
        print("  goctl nodes");
        print("Press Ctrl-C to stop.");
    }
}

fn new_nodes(dir: &Path, args: &DevArgs) -> anyhow::Result<Vec<Node>> {
    let mut nodes = Vec::new();
    for number in 1..=args.heads {
        nodes.push(Node::new(dir, &format!("head-{number}"), true)?);
    }
    for number in 1..=args.workers {
        let mut node = Node::new(dir, &format!("worker-{number}"), false)?;
        // With an address of its own, each task of a gang can listen on the same port.
        node.config.node.advertise = format!("127.0.1.{number}");
        nodes.push(node);
    }
    for node in &mut nodes {
        configure(node, args);
    }
    Ok(nodes)
}

fn configure(node: &mut Node, args: &DevArgs) {
    let runs_jobs = !node.head || args.workers == 0;
    let config = &mut node.config;
    config.log.filter = args.log.clone();
    if let Some(dir) = &args.scheduler_programs {
        config.node.scheduler_programs.clone_from(dir);
    }
    config.runtime.docker_socket = args.docker_socket.clone();
    config.runtime.mock_trace = args.mock_trace.clone();
    config.runtime.cpus = args.cpus;
    if args.workers > 1 || args.workers == 0 && args.heads > 1 {
        // Each node would select the same CPUs first.
        config.runtime.cpuset = "none".into();
    }
    config.runtime.memory_mib = args.memory_mib;
    if args.memory_mib == 0 {
        let nodes = if args.workers == 0 {
            args.heads
        } else {
            args.workers
        };
        let share = crate::machine::memory() / 10 * 8 / u64::from(nodes);
        config.runtime.memory_mib = share >> 20;
    }
    config.runtime.usage_interval_ms = 250;
    config.storage.scratch_mib = 4 << 10;
    if runs_jobs {
        config.runtime.kind = args.runtime.clone();
    }
}

fn timeouts(args: &DevArgs) -> Timeouts {
    Timeouts {
        heartbeat: Millis(args.heartbeat_ms),
        suspect_after: Millis(args.heartbeat_ms.saturating_mul(8)),
        lease: Millis(args.lease_ms),
        lease_margin: Millis(args.lease_ms / 4),
    }
}

fn api_url(node: &Node) -> String {
    format!("https://{}", node.config.node.api_listen)
}

fn describe(node: &Node) -> anyhow::Result<NodeFile> {
    let data_dir = &node.config.node.data_dir;
    let record = identity::DataDir(data_dir.clone()).load()?;
    Ok(NodeFile {
        name: node.name.clone(),
        id: record.node,
        pid: node.pid(),
        config: node.config_path(),
        data_dir: data_dir.clone(),
        log: node.log_path(),
        api: node.head.then(|| api_url(node)),
        peer: node.head.then(|| node.config.node.peer_listen.to_string()),
    })
}

#[allow(clippy::print_stdout, reason = "output of the command")]
fn print(line: &str) {
    println!("{line}");
}
