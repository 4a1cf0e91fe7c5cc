//! Monitoring: logs with ids, `goctl admin health`, the debug bundle, alerts and dashboards.

mod bundle;
mod prometheus;

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use tests::cluster::{Cluster, Layout, eventually};
use tests::console::words;
use tests::live_cluster::tolerate_stalls;

const SMALL: &str = "--cpu 0.1 --mem 32M";

/// Starts three heads and two workers that log JSON.
fn start(filter: &str) -> anyhow::Result<Cluster> {
    let layout = Layout {
        heads: 3,
        workers: 2,
        runtime: "process",
        extra_args: vec!["--log".into(), filter.into()],
    };
    let env = [("GODOCKER_LOG__JSON", "true")];
    let cluster = Cluster::start_in(tempfile::tempdir()?, &layout, &env)?;
    tolerate_stalls(&cluster)?;
    Ok(cluster)
}

fn goctl(cluster: &Cluster, line: &str) -> anyhow::Result<String> {
    cluster.goctl(&words(line))
}

#[test]
fn cluster_is_followed_and_diagnosed_while_it_fails() -> anyhow::Result<()> {
    // The bundle must have no secret at the most verbose level that one uses.
    let mut cluster = start("debug,openraft=error,h2=info,quinn=info,quinn_proto=info")?;
    wait_health(&cluster, 0, &["ok: leader head-"])?;
    follow_job_and_request(&cluster)?;
    let planted = bundle::plant_secrets(&cluster)?;
    bundle::check(&cluster, &planted, &[])?;
    bundle::check_audit_and_permission(&cluster)?;

    cluster.kill("worker-2")?;
    let down = "warning node_down: nodes that do not respond: worker-2. Remedy: check";
    wait_health(&cluster, 1, &[down])?;
    goctl(&cluster, "admin node drain worker-2 --reason repair")?;
    wait_health(&cluster, 0, &["ok: leader head-"])?;

    cluster.kill("head-3")?;
    let lines = [
        "warning head_unavailable: heads that are disconnected or far behind: head-3; the next",
        "warning node_down: nodes that do not respond: head-3",
        "warning head_unreachable: head-3 does not respond",
    ];
    wait_health(&cluster, 1, &lines)?;

    cluster.kill("head-2")?;
    let second = "warning head_unreachable: head-2 does not respond";
    wait_health(
        &cluster,
        2,
        &["critical no_leader", lines[1], second, lines[2]],
    )?;
    let away = ["head-2", "head-3", "worker-2"];
    bundle::check(&cluster, &planted, &away)?;

    cluster.kill("head-1")?;
    wait_health(&cluster, 2, &["critical head_unreachable: no head"])?;
    bundle::check_without_heads(&cluster)
}

/// Waits until `goctl admin health` has this exit code, and lines with these beginnings.
fn wait_health(cluster: &Cluster, code: i32, expected: &[&str]) -> anyhow::Result<()> {
    eventually(&format!("the health is {expected:?}"), || {
        let output = cluster.goctl_output(&["admin", "health"])?;
        let text = String::from_utf8_lossy(&output.stdout);
        let mut pairs = text.lines().zip(expected);
        let is_expected = text.lines().count() == expected.len()
            && pairs.all(|(line, start)| line.starts_with(start));
        ensure!(
            is_expected && output.status.code() == Some(code),
            "{output:?}"
        );
        Ok(Some(()))
    })
}

/// Waits until one of these nodes has logged a line with these fields, and returns it.
fn wait_line(cluster: &Cluster, nodes: &[String], fields: &Value) -> anyhow::Result<Value> {
    let wanted = fields.as_object().context("not an object")?;
    eventually(&format!("{nodes:?} log {fields}"), || {
        let logs: String = nodes.iter().map(|node| cluster.log_of(node)).collect();
        let lines = logs.lines().map(serde_json::from_str::<Value>);
        let mut lines = lines.filter_map(Result::ok);
        Ok(lines.find(|line| wanted.iter().all(|(key, value)| line[key] == *value)))
    })
}

/// The ID of the last request of `goctl --verbose` whose line contains `request`, and its output.
fn traced(cluster: &Cluster, line: &str, request: &str) -> anyhow::Result<(String, String)> {
    let output = cluster.goctl_output(&words(&format!("--verbose {line}")))?;
    ensure!(output.status.success(), "{output:?}");
    let trace = String::from_utf8(output.stderr)?;
    let (_, rest) = trace.rsplit_once(request).context("no such request")?;
    let id = rest.lines().nth(1).and_then(|it| it.split(' ').next_back());
    let id = id.context("no response")?.to_owned();
    Ok((id, String::from_utf8(output.stdout)?))
}

fn follow_job_and_request(cluster: &Cluster) -> anyhow::Result<()> {
    goctl(cluster, "admin node label worker-1 chosen")?;
    let submit = format!("submit -q {SMALL} --constraint chosen -- echo hello");
    let (id, job) = traced(cluster, &submit, "> POST")?;
    let (job, node) = (job.trim().parse::<u64>()?, cluster.node("worker-1")?.id);
    let (heads, worker) = (cluster.heads(), ["worker-1".to_owned()]);
    let attempt = format!("{job}_0#1");
    let expect = |nodes: &[String], message: &str, mut fields: Value| {
        (fields["message"], fields["job"]) = (message.into(), job.into());
        wait_line(cluster, nodes, &fields).map(drop)
    };
    let request = json!({"message": "request", "request_id": id, "user": "admin"});
    wait_line(cluster, &heads, &request)?;
    expect(&heads, "jobs submitted", json!({"request_id": id}))?;
    let assigned = json!({"attempt": attempt, "user": "admin", "node": node});
    expect(&heads, "attempt assigned", assigned)?;
    let accepted = json!({"attempt": attempt, "user": "admin"});
    expect(&worker, "attempt accepted", accepted)?;
    expect(&worker, "attempt started", json!({"attempt": attempt}))?;
    expect(&worker, "attempt ended", json!({"outcome": "succeeded"}))?;
    expect(&heads, "attempt ended", json!({"node": node}))?;

    let (id, _) = traced(cluster, &format!("logs {job}"), "/logs")?;
    let sent = json!({"request_id": id, "node": node, "user": "admin"});
    expect(&heads, "request sent to a node", sent)?;
    let received = json!({"request_id": id, "attempt": attempt, "kind": "log"});
    expect(&worker, "request received", received)
}
