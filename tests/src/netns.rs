//! Network namespaces for tests: one per node, connected by a bridge in a namespace of its own.
//! Partitions are packet filter rules inside a node's namespace, so the host's network is never
//! touched.
//!
//! Dropping a network deletes its namespaces, also when a test fails. Needs root, `ip` and
//! `iptables`.

use std::fs::File;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Context, ensure};
use nix::sched::{CloneFlags, setns};
use nix::unistd::gettid;
use tokio::runtime::Runtime;

/// Number of networks created by this process, for unique names.
static NETWORKS: AtomicU32 = AtomicU32::new(0);
/// Host part of the bridge's own address.
const BRIDGE: u8 = 254;

/// Several nodes and the bridge between them.
pub struct TestNetwork {
    prefix: String,
    nodes: u8,
}

/// The direction of a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Partition {
    /// The node receives nothing from the others.
    Inbound,
    /// The others receive nothing from the node.
    Outbound,
    /// Both directions.
    Full,
}

impl TestNetwork {
    /// Creates a network with the nodes 1 to `nodes`.
    ///
    /// # Errors
    /// If the host cannot create it.
    pub fn new(nodes: u8) -> anyhow::Result<TestNetwork> {
        let number = NETWORKS.fetch_add(1, Ordering::Relaxed);
        let network = TestNetwork {
            prefix: format!("gd{}x{number}", std::process::id()),
            nodes,
        };
        let bridge = network.bridge();
        run(&["ip", "netns", "add", &bridge])?;
        run(&["ip", "-n", &bridge, "link", "add", "br0", "type", "bridge"])?;
        let bridge_address = format!("{}/24", address(BRIDGE));
        run(&[
            "ip",
            "-n",
            &bridge,
            "addr",
            "add",
            &bridge_address,
            "dev",
            "br0",
        ])?;
        run(&["ip", "-n", &bridge, "link", "set", "br0", "up"])?;
        run(&["ip", "-n", &bridge, "link", "set", "lo", "up"])?;
        for node in 1..=nodes {
            network.connect(node)?;
        }
        Ok(network)
    }

    fn connect(&self, node: u8) -> anyhow::Result<()> {
        let (namespace, bridge) = (self.namespace(node), self.bridge());
        let (veth, node_address) = (format!("p{node}"), format!("{}/24", address(node)));
        run(&["ip", "netns", "add", &namespace])?;
        run(&[
            "ip", "-n", &bridge, "link", "add", &veth, "type", "veth", "peer", "name", "eth0",
            "netns", &namespace,
        ])?;
        run(&[
            "ip", "-n", &bridge, "link", "set", &veth, "master", "br0", "up",
        ])?;
        run(&[
            "ip",
            "-n",
            &namespace,
            "addr",
            "add",
            &node_address,
            "dev",
            "eth0",
        ])?;
        run(&["ip", "-n", &namespace, "link", "set", "eth0", "up"])?;
        run(&["ip", "-n", &namespace, "link", "set", "lo", "up"])
    }

    /// Adds an address to the bridge.
    ///
    /// # Errors
    /// If that fails.
    pub fn add_bridge_address(&self, addr: &str) -> anyhow::Result<()> {
        let (bridge, addr) = (self.bridge(), format!("{addr}/32"));
        run(&["ip", "-n", &bridge, "addr", "add", &addr, "dev", "br0"])
    }

    fn namespace(&self, node: u8) -> String {
        format!("{}n{node}", self.prefix)
    }

    fn bridge(&self) -> String {
        format!("{}sw", self.prefix)
    }

    /// Returns a command that runs on a node. Its process id is that of the program.
    pub fn command(&self, node: u8, program: &std::path::Path) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.namespace(node)]);
        command.arg(program);
        command
    }

    /// Creates a runtime whose threads run in the bridge's namespace, for clients outside the
    /// nodes.
    ///
    /// # Errors
    /// If it cannot be created.
    pub fn bridge_runtime(&self) -> anyhow::Result<Runtime> {
        runtime(&self.bridge(), 0)
    }

    /// Creates a runtime whose threads run on a node, with this nice value.
    ///
    /// # Errors
    /// If it cannot be created.
    pub fn runtime_on(&self, node: u8, nice: u8) -> anyhow::Result<Runtime> {
        runtime(&self.namespace(node), nice)
    }

    /// Partitions a node from others. Clients on the bridge still reach it.
    ///
    /// # Errors
    /// If the filter rule cannot be added.
    pub fn partition(&self, node: u8, others: &[u8], partition: Partition) -> anyhow::Result<()> {
        let chains: &[(&str, &str)] = match partition {
            Partition::Inbound => &[("INPUT", "-s")],
            Partition::Outbound => &[("OUTPUT", "-d")],
            Partition::Full => &[("INPUT", "-s"), ("OUTPUT", "-d")],
        };
        for other in others {
            for (chain, side) in chains {
                let rule = ["-A", chain, side, &address(*other), "-j", "DROP"];
                self.filter(node, &rule)?;
            }
        }
        Ok(())
    }

    /// Removes all partitions of a node.
    ///
    /// # Errors
    /// If the filter rules cannot be removed.
    pub fn heal(&self, node: u8) -> anyhow::Result<()> {
        self.filter(node, &["-F"])
    }

    fn filter(&self, node: u8, rule: &[&str]) -> anyhow::Result<()> {
        let namespace = self.namespace(node);
        let mut words = vec!["ip", "netns", "exec", &namespace, "iptables", "-w"];
        words.extend_from_slice(rule);
        run(&words)
    }
}

impl Drop for TestNetwork {
    fn drop(&mut self) {
        let namespaces = (1..=self.nodes).map(|node| self.namespace(node));
        for namespace in namespaces.chain([self.bridge()]) {
            let _ = run(&["ip", "netns", "del", &namespace]);
        }
    }
}

/// Creates a runtime whose threads are in this network namespace.
fn runtime(namespace: &str, nice: u8) -> anyhow::Result<Runtime> {
    let namespace = File::open(format!("/run/netns/{namespace}"))?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .on_thread_start(move || {
            let entered = setns(&namespace, CloneFlags::CLONE_NEWNET);
            assert!(entered.is_ok(), "enter the network namespace: {entered:?}");
            if nice > 0 {
                let (nice, thread) = (nice.to_string(), gettid().to_string());
                let reniced = run(&["renice", "-n", &nice, "-p", &thread]);
                assert!(reniced.is_ok(), "lower the thread's priority: {reniced:?}");
            }
        })
        .build()?;
    Ok(runtime)
}

/// Returns the address of a node in any test network.
pub fn address(node: u8) -> String {
    format!("10.77.0.{node}")
}

fn run(words: &[&str]) -> anyhow::Result<()> {
    let (program, args) = words.split_first().context("empty command")?;
    let output = Command::new(program)
        .args(args)
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("start {program}: see packaging/setup.sh"))?;
    ensure!(
        output.status.success(),
        "{words:?}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}
