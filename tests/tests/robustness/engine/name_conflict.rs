//! Name conflicts of containers.

use anyhow::{Context, ensure};
use serde_json::Value;
use tests::dockerd::docker;
use tests::live_cluster::{IMAGE, LiveCluster, shared_engine};

use super::fixture::{node, submit, wait_single_attempt};

const WORKER: &str = "worker-1";

#[test]
fn container_name_conflict_fails_the_job_and_keeps_the_other_container() -> anyhow::Result<()> {
    let live = LiveCluster::docker()?;
    let before = submit(&live, &[], "true")?;
    wait_single_attempt(&live, before, "succeeded", 0)?;
    let file = live.cluster.node(WORKER)?.data_dir.join("node.json");
    let file: Value = serde_json::from_str(&std::fs::read_to_string(file)?)?;
    let cluster = file["cluster"]
        .as_str()
        .context("no cluster id in node.json")?;
    let name = format!("gd-{}-{}-0-1", &cluster[..8], before + 1);
    let engine = shared_engine()?;
    let existing = docker(&engine, &["create", "--name", &name, IMAGE, "true"])?;

    let conflicting = submit(&live, &[], "echo never")?;
    let result = live.wait_finished(conflicting);
    let id_after = docker(&engine, &["inspect", "--format", "{{.Id}}", &name]);
    docker(&engine, &["rm", "--force", existing.trim()])?;
    let result = result?;
    ensure!(
        conflicting == before + 1,
        "job {conflicting} has another container name"
    );
    ensure!(id_after? == existing, "the other container was replaced");
    ensure!(result["state"] == "start_failed", "{result:#}");
    let message = result["message"].as_str().unwrap_or_default();
    for word in [name.as_str(), "exists and belongs to another cluster"] {
        ensure!(message.contains(word), "{message}");
    }
    ensure!(live.logs(conflicting, &[])?.is_empty());
    // The node is not blamed.
    ensure!(node(&live, WORKER)?["status"] == "ready");
    let after = submit(&live, &[], "true")?;
    wait_single_attempt(&live, after, "succeeded", 0)?;
    Ok(())
}
