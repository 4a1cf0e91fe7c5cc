//! A cluster on separate network namespaces under load, for robustness tests.

use std::ops::{Deref, DerefMut};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context;
use api_types::cluster::raft::RaftStatus;
use nix::sys::signal::Signal;
use tests::client::Client;
use tests::robustness::env;
pub(crate) use tests::robustness::env::{print_line, print_times};
use tests::robustness::overload::OverloadReport;
use tests::robustness::validate::Tolerance;

use crate::netns_cluster::{HEADS, NetnsCluster, name};

/// A cluster under load. Functions for any cluster are those of [`env::RobustnessEnv`].
pub(crate) struct NetnsEnv(env::RobustnessEnv<NetnsCluster>);

impl Deref for NetnsEnv {
    type Target = env::RobustnessEnv<NetnsCluster>;

    fn deref(&self) -> &env::RobustnessEnv<NetnsCluster> {
        &self.0
    }
}

impl DerefMut for NetnsEnv {
    fn deref_mut(&mut self) -> &mut env::RobustnessEnv<NetnsCluster> {
        &mut self.0
    }
}

/// Options of the cluster.
#[derive(Default)]
pub(crate) struct ClusterOptions {
    /// Put a lossy UDP proxy with this seed in front of the heads.
    pub(crate) proxy: Option<u64>,
    /// The goagent binary of all nodes. The default is the one under test.
    pub(crate) program: Option<PathBuf>,
    /// Nice value of all nodes.
    pub(crate) nice: u8,
}

/// Starts a cluster under load.
pub(crate) fn open() -> anyhow::Result<NetnsEnv> {
    ClusterOptions::default().open()
}

impl ClusterOptions {
    /// Starts a cluster with these options under load.
    pub(crate) fn open(self) -> anyhow::Result<NetnsEnv> {
        let began = Instant::now();
        let dir = tempfile::Builder::new()
            .prefix("godocker-test-")
            .tempdir()?;
        let mut cluster = NetnsCluster::create(dir.path(), self.proxy, self.program, self.nice)?;
        let runtime = Arc::new(cluster.net.bridge_runtime()?);
        let client = cluster.bootstrap(&runtime)?;
        print_line(&format!("the cluster started in {:?}", began.elapsed()));
        let execution_log = cluster.execution_log();
        let env = env::RobustnessEnv::start(cluster, client, runtime, dir, execution_log);
        Ok(NetnsEnv(env))
    }
}

impl NetnsEnv {
    /// Returns the host number of the leader.
    pub(crate) fn leader(&self) -> anyhow::Result<u8> {
        self.cluster.host_of(&self.0.leader()?)
    }

    /// Returns a head's Raft status.
    pub(crate) fn raft_status(&self, host: u8) -> anyhow::Result<RaftStatus> {
        let client = self.client();
        let head = client.head(&name(host))?;
        self.block_on(async move { client.raft_status(head).await })
    }

    /// Returns the highest term of any head.
    pub(crate) fn term(&self) -> anyhow::Result<u64> {
        let terms = HEADS.map(|head| self.raft_status(head).map(|status| status.term));
        let terms: Vec<u64> = terms.into_iter().collect::<anyhow::Result<_>>()?;
        terms.into_iter().max().context("the cluster has no heads")
    }

    /// Waits until a head has applied what the leader has applied by now.
    pub(crate) fn wait_caught_up(&self, host: u8) -> anyhow::Result<()> {
        self.0.wait_caught_up(&name(host))
    }

    /// Stops the process of a node with a signal.
    pub(crate) fn stop_node(&mut self, host: u8, signal: Signal) -> anyhow::Result<()> {
        self.cluster.stop_node(host, signal)
    }

    /// Waits for the next acknowledgement after a fault, and returns the time since the fault.
    pub(crate) fn recovery_time(&self, fault_at: Instant) -> anyhow::Result<Duration> {
        env::recovery_time(&self.workload, fault_at).with_context(|| self.raft_summary())
    }

    /// Returns the administrator's client.
    pub(crate) fn client(&self) -> Client {
        self.0.client().clone()
    }

    /// Stops the load and validates its results. The cluster keeps running.
    pub(crate) fn validate(&mut self, tolerance: Tolerance) -> anyhow::Result<()> {
        self.validate_with(tolerance, OverloadReport::default())
    }
}
