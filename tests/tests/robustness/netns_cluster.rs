//! A cluster of three heads and four workers, each on its own host: a network namespace with its
//! own address. It is set up as by an administrator, with `init`, join tokens and `join`. This
//! module injects no faults itself, but can stop processes by signal.
//!
//! Hosts 1 to 3 are the heads, 4 to 7 the workers. Hosts 8 to 10 are for attackers.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, ensure};
use api_types::nodes::join_token::JoinTokenResponse;
use api_types::nodes::{Node, NodeList, NodeStatus};
use api_types::users::login::LoginResponse;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};
use tests::client::{Client, Head};
use tests::cluster::{binary, eventually};
use tests::lossy_proxy::{self, LossyUdpProxy};
use tests::netns::{TestNetwork, address};
use tokio::runtime::Runtime;

/// Host numbers of the heads.
pub(crate) const HEADS: [u8; 3] = [1, 2, 3];
/// Host numbers of the workers.
pub(crate) const WORKERS: [u8; 4] = [4, 5, 6, 7];
/// Host numbers without a node, from which others connect to the heads.
pub(crate) const EXTRA_HOSTS: [u8; 3] = [8, 9, 10];
/// A node without heartbeats for so many milliseconds is suspect.
pub(crate) const SUSPECT_MS: u64 = 1_500;
const PASSWORD: &str = "only in this test";

/// The hosts and the processes on them.
pub(crate) struct NetnsCluster {
    /// Declared first, so that the processes exit before their namespaces are deleted.
    children: BTreeMap<u8, Child>,
    /// The lossy proxy in front of the heads, if any.
    pub(crate) proxy: Option<LossyUdpProxy>,
    pub(crate) net: TestNetwork,
    dir: PathBuf,
    /// The goagent binary of each host, if not the one under test.
    programs: BTreeMap<u8, PathBuf>,
    /// Nice value of all nodes.
    nice: u8,
    /// Appended to the configuration of the nodes that start next.
    pub(crate) more_config: &'static str,
}

impl Drop for NetnsCluster {
    fn drop(&mut self) {
        for child in self.children.values_mut() {
            // SIGKILL also ends stopped processes.
            let _ = child.kill();
            let _ = child.wait();
        }
        tests::logs::copy_logs(&[&self.dir]);
    }
}

impl NetnsCluster {
    /// Creates the hosts, with all files in `dir`. With a seed, a lossy proxy is put in front of
    /// the heads. Every node runs `program`, or the binary under test.
    pub(crate) fn create(
        dir: &Path,
        proxy_seed: Option<u64>,
        program: Option<PathBuf>,
        nice: u8,
    ) -> anyhow::Result<NetnsCluster> {
        let net = TestNetwork::new(10)?;
        let proxy = proxy_seed.map(|seed| LossyUdpProxy::start(&net, &HEADS, seed));
        let hosts = HEADS.into_iter().chain(WORKERS);
        let programs = program.map(|program| hosts.map(|m| (m, program.clone())).collect());
        Ok(NetnsCluster {
            children: BTreeMap::new(),
            proxy: proxy.transpose()?,
            net,
            dir: dir.into(),
            programs: programs.unwrap_or_default(),
            nice,
            more_config: "",
        })
    }

    /// Returns the execution log of all workers.
    pub(crate) fn execution_log(&self) -> PathBuf {
        self.dir.join("execution.log")
    }

    /// Bootstraps the cluster, and waits until all heads vote and all workers are ready. Returns
    /// the administrator's client.
    pub(crate) fn bootstrap(&mut self, runtime: &Runtime) -> anyhow::Result<Client> {
        let suspect = SUSPECT_MS.to_string();
        let args = ["--heartbeat-ms", "250", "--suspect-after-ms", &suspect];
        let lease_args = ["--lease-ms", "10000", "--lease-margin-ms", "2500"];
        let stdout = self.goagent(1, &[&["init"], &args[..], &lease_args[..]].concat())?;
        let line = stdout
            .lines()
            .find_map(|line| line.trim().strip_prefix("one-time password"));
        let password = line.and_then(|rest| rest.split_whitespace().next());
        let password = password.with_context(|| format!("no password in {stdout}"))?;
        self.start(HEADS[0])?;
        let ca = std::fs::read(self.dir.join(name(1)).join("tls/ca.crt"))?;
        let heads = HEADS.map(|host| Head {
            name: name(host),
            url: format!("https://{}:8443", address(host)),
        });
        let login = json!({"user": "admin", "password": password, "new_password": PASSWORD});
        let anonymous = Client::new(&ca, "", heads.to_vec())?;
        let login_response: LoginResponse = post(runtime, &anonymous, "/login", &login)?;
        let client = Client::new(&ca, &login_response.token, heads.to_vec())?;
        let mut tokens = Vec::new();
        for host in [&HEADS[1..], &WORKERS[..]].concat() {
            let body = json!({ "role": role(host) });
            let created: JoinTokenResponse = post(runtime, &client, "/join-tokens", &body)?;
            tokens.push((host, created.token));
        }
        let cluster = &*self;
        std::thread::scope(|scope| {
            let join = |(host, token): &(u8, String)| {
                let (host, token) = (*host, token.clone());
                scope.spawn(move || cluster.goagent(host, &["join", &token]))
            };
            let joining: Vec<_> = tokens.iter().map(join).collect();
            let mut joined = joining.into_iter().map(|join| join.join());
            joined.try_for_each(|joined| {
                let joined = joined.map_err(|_| anyhow::anyhow!("goagent join panicked"))?;
                joined.map(drop)
            })
        })?;
        for (host, _) in &tokens {
            self.start(*host)?;
        }
        self.wait_ready(runtime, &client)?;
        Ok(client)
    }

    /// Waits until all heads vote and all workers are ready.
    pub(crate) fn wait_ready(&self, runtime: &Runtime, client: &Client) -> anyhow::Result<()> {
        eventually("all heads vote and all workers are ready", || {
            let client = client.clone();
            let response = runtime.spawn(async move {
                let status = client.raft_status(0).await?;
                anyhow::Ok((status, client.get::<NodeList>(0, "/nodes").await?))
            });
            let (status, nodes) = runtime.block_on(response)??;
            let voters = status.members.iter().filter(|member| member.voter);
            let is_ready =
                |node: &&Node| node.status == NodeStatus::Ready && node.capacity.is_some();
            let workers = nodes.items.iter().filter(is_ready);
            let is_complete = voters.count() == HEADS.len() && workers.count() == WORKERS.len();
            Ok(is_complete.then_some(()))
        })
    }

    /// Returns the host number of a node.
    pub(crate) fn host_of(&self, node: &str) -> anyhow::Result<u8> {
        let mut hosts = HEADS.into_iter().chain(WORKERS);
        let response = hosts.find(|host| name(*host) == node);
        response.with_context(|| format!("no node is named {node}"))
    }

    /// Replaces the goagent binary of a host.
    pub(crate) fn install(&mut self, host: u8, program: &Path) {
        self.programs.insert(host, program.into());
    }

    fn command(&self, host: u8) -> anyhow::Result<Command> {
        let program = match self.programs.get(&host) {
            Some(program) => program.clone(),
            None => binary("goagent")?,
        };
        let mut command = match self.nice {
            0 => self.net.command(host, &program),
            nice => {
                let mut command = self.net.command(host, Path::new("nice"));
                command.args(["-n", &nice.to_string()]).arg(&program);
                command
            }
        };
        command.arg("--config").arg(self.config(host)?);
        command.stdin(Stdio::null());
        Ok(command)
    }

    fn config(&self, host: u8) -> anyhow::Result<PathBuf> {
        let (ip, name) = (address(host), name(host));
        let has_proxy = self.proxy.is_some() && HEADS.contains(&host);
        let advertised = if has_proxy {
            lossy_proxy::proxy_address(host)
        } else {
            ip.clone()
        };
        let (data, execution_log) = (self.dir.join(&name), self.execution_log());
        let kind = if HEADS.contains(&host) {
            "none"
        } else {
            "mock"
        };
        let text = format!(
            "[node]\nname = {name:?}\ndata_dir = {data:?}\nadvertise = {advertised:?}\n\
             tls_names = [{ip:?}]\npeer_listen = \"{ip}:8443\"\napi_listen = \"{ip}:8443\"\n\
             [runtime]\nkind = {kind:?}\ncpus = 64.0\nmemory_mib = 65536\n\
             mock_trace = {execution_log:?}\n[log]\nfilter = {:?}\n",
            std::env::var("TEST_LOG").unwrap_or_else(|_| "warn".into())
        );
        let path = self.dir.join(format!("{name}.toml"));
        std::fs::write(&path, text + self.more_config)?;
        Ok(path)
    }

    fn goagent(&self, host: u8, args: &[&str]) -> anyhow::Result<String> {
        let output = self.command(host)?.args(args).output()?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "goagent {args:?}: {stderr}");
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Starts the node on a host, and waits until it is ready.
    pub(crate) fn start(&mut self, host: u8) -> anyhow::Result<()> {
        let ready = self.dir.join(format!("{}.ready", name(host)));
        if ready.exists() {
            std::fs::remove_file(&ready)?;
        }
        let path = self.dir.join(format!("{}.log", name(host)));
        let log = File::options().create(true).append(true).open(path)?;
        let mut command = self.command(host)?;
        command.args(["run", "--ready-file"]).arg(&ready);
        let mut child = command.stdout(Stdio::null()).stderr(log).spawn()?;
        let exit_status = eventually("the node is ready", || {
            let exit_status = child.try_wait()?;
            Ok((exit_status.is_some() || ready.exists()).then_some(exit_status))
        })?;
        ensure!(
            exit_status.is_none(),
            "{} exited: {exit_status:?}",
            name(host)
        );
        self.children.insert(host, child);
        Ok(())
    }

    /// Returns what changes when a head installs a snapshot.
    pub(crate) fn state_generation(&self, host: u8) -> std::io::Result<Vec<u8>> {
        std::fs::read(self.dir.join(name(host)).join("state/CURRENT"))
    }

    /// Returns the process id of a node.
    pub(crate) fn pid(&self, host: u8) -> anyhow::Result<u32> {
        let child = self
            .children
            .get(&host)
            .context("the node is not running")?;
        Ok(child.id())
    }

    /// Sends a signal to a node's process.
    pub(crate) fn signal(&self, host: u8, signal: Signal) -> anyhow::Result<()> {
        let pid = Pid::from_raw(i32::try_from(self.pid(host)?)?);
        kill(pid, signal).with_context(|| format!("{signal} to {}", name(host)))
    }

    /// Stops a node's process with a signal, and waits until it has exited.
    pub(crate) fn stop_node(&mut self, host: u8, signal: Signal) -> anyhow::Result<()> {
        self.signal(host, signal)?;
        let mut child = self
            .children
            .remove(&host)
            .context("the node is not running")?;
        let status = child.wait()?;
        let is_expected = signal == Signal::SIGKILL || status.success();
        ensure!(is_expected, "{} exited with {status}", name(host));
        Ok(())
    }
}

fn role(host: u8) -> &'static str {
    if HEADS.contains(&host) {
        "head"
    } else {
        "worker"
    }
}

/// Returns the node name of a host.
pub(crate) fn name(host: u8) -> String {
    format!("node-{host}")
}

fn post<T: serde::de::DeserializeOwned + Send + 'static>(
    runtime: &Runtime,
    client: &Client,
    path: &'static str,
    body: &Value,
) -> anyhow::Result<T> {
    eventually(path, || {
        let (client, body) = (client.clone(), body.clone());
        let task = runtime.spawn(async move { client.post(0, path, &body).await });
        runtime.block_on(task)?.map(Some)
    })
}
