//! Nodes restart one by one while jobs run and are submitted, and nodes of other releases connect.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, ensure};
use api_types::cluster::upgrade::UpgradeStatus;
use model::format::{CLUSTER_VERSION, ClusterVersions};
use model::nodes::NodeInfo;
use nix::sys::signal::Signal;
use tests::cluster::{Cluster, Layout, eventually};
use transport::Endpoint;
use transport::message::{ToHead, ToWorker};

use crate::certificates::{check_undisturbed, open_session, start_cluster, start_job};
use crate::peer_protocol::read_identity;

/// Pause between two submissions, which leaves the CPUs to the cluster.
const SUBMIT_INTERVAL: std::time::Duration = std::time::Duration::from_millis(20);

fn status(cluster: &Cluster) -> anyhow::Result<UpgradeStatus> {
    let status = cluster.goctl_json(&["admin", "upgrade", "status"])?;
    Ok(serde_json::from_value(status)?)
}

/// Waits until exactly these nodes are not safe to restart.
fn wait_unsafe(cluster: &Cluster, names: &BTreeSet<String>) -> anyhow::Result<UpgradeStatus> {
    eventually(&format!("only {names:?} must not restart"), || {
        let status = status(cluster)?;
        let nodes = status.nodes.iter().filter(|node| !node.safe_to_restart);
        let found: BTreeSet<String> = nodes.map(|node| node.name.clone()).collect();
        Ok((found == *names).then_some(status))
    })
}

/// Restarts the leader, a worker, the other heads and the other worker.
fn restart_all(cluster: &mut Cluster) -> anyhow::Result<()> {
    let leader = cluster.leader()?;
    let mut others: BTreeSet<String> = cluster.heads().into_iter().collect();
    others.remove(&leader);
    cluster.stop_node(&leader, Signal::SIGTERM)?;
    let status = wait_unsafe(cluster, &others)?;
    let reason = status.nodes.iter().find_map(|node| node.reason.as_ref());
    ensure!(reason.is_some_and(|it| it.contains(&leader)), "{status:?}");
    cluster.restart(&leader)?;
    let others = others.iter().map(String::as_str);
    for node in ["worker-1"].into_iter().chain(others).chain(["worker-2"]) {
        wait_unsafe(cluster, &BTreeSet::new())?;
        cluster.stop_node(node, Signal::SIGTERM)?;
        cluster.restart(node)?;
    }
    Ok(())
}

#[test]
fn jobs_run_and_submissions_succeed_while_all_nodes_restart() -> anyhow::Result<()> {
    let mut live = start_cluster()?;
    let job = live.show(start_job(&live, "worker-1")?)?;
    let mut submit = (live.cluster).goctl_command(&["submit", "-q", "--hold", "--", "true"])?;
    let is_done = AtomicBool::new(false);
    let submitted = std::thread::scope(|scope| {
        let submitter = scope.spawn(|| {
            let mut count = 0;
            while !is_done.load(Ordering::Relaxed) {
                let output = submit.output()?;
                ensure!(output.status.success(), "{output:?}");
                count += 1;
                std::thread::sleep(SUBMIT_INTERVAL);
            }
            Ok(count)
        });
        let restarted = restart_all(&mut live.cluster);
        is_done.store(true, Ordering::Relaxed);
        restarted.and(submitter.join().unwrap())
    })?;
    // Ids are consecutive, so no retry has created a second job.
    let last = start_job(&live, "worker-1")?;
    ensure!(
        submitted > 0 && job["id"] == last - submitted - 1,
        "{submitted}, {last}"
    );
    check_undisturbed(&live, &job)?;
    ensure!(status(&live.cluster)?.complete);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn head_accepts_later_releases_and_refuses_earlier_ones() -> anyhow::Result<()> {
    transport::tls::install_crypto();
    let mut cluster = Cluster::start(&Layout {
        heads: 1,
        workers: 2,
        runtime: "mock",
        extra_args: Vec::new(),
    })?;
    cluster.kill("worker-2")?;
    let peer = cluster.node("head-1")?.peer.clone().context("no address")?;
    let endpoint = Endpoint::dialer(&read_identity(cluster.node("worker-2")?)?)?;
    let release = |cluster_version| NodeInfo {
        version: "99.0.0".into(),
        cluster_versions: ClusterVersions::up_to(cluster_version),
        ..NodeInfo::default()
    };
    let earlier = release(CLUSTER_VERSION - 1);
    let (connection, _stream) = open_session(&endpoint, &peer, earlier).await?;
    let reason = connection.closed().await.to_string();
    ensure!(
        reason.contains("install the release that the heads run"),
        "{reason}"
    );

    let next = release(CLUSTER_VERSION + 5);
    let (_connection, mut stream) = open_session(&endpoint, &peer, next).await?;
    stream.sender.send(&ToHead::Heartbeat(1)).await?;
    let Some(ToWorker::HeartbeatAck(ack)) = stream.receiver.receive().await? else {
        anyhow::bail!("the heartbeat was not acknowledged");
    };
    let (term, attempts) = (ack.leader.context("no lease")?.term, Vec::new());
    (stream.sender.send(&ToHead::Attempts { term, attempts })).await?;
    let status = eventually("the new release is known", || {
        Ok(Some(status(&cluster)?).filter(|status| !status.complete))
    })?;
    ensure!(status.newest_version == "99.0.0", "{status:?}");
    ensure!(
        status.next == "upgrade worker-1 (2 of 3 left)",
        "{status:?}"
    );
    let head = status.nodes.last().context("no nodes")?;
    ensure!(head.leader && !head.safe_to_restart, "{status:?}");
    Ok(())
}
