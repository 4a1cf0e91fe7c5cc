//! Smoke tests of whole clusters: failover, membership changes, token revocation, TLS.

use anyhow::{Context, ensure};
use nix::sys::signal::Signal;
use serde_json::Value;
use tests::cluster::{Cluster, Layout, binary, eventually};
use tests::live_cluster::tolerate_stalls;
use tests::ports::free_address;

use crate::fixture::wait_state;

/// Jobs before and after a failover.
const JOBS: usize = 4;

/// Three heads, and two workers with the mock runtime.
fn with_mock_runtime() -> Layout {
    Layout {
        heads: 3,
        workers: 2,
        runtime: "mock",
        extra_args: vec!["--cpus".into(), "64".into()],
    }
}

/// Three heads, and two workers with the process runtime.
fn with_process_runtime() -> Layout {
    Layout {
        heads: 3,
        workers: 2,
        runtime: "process",
        extra_args: vec!["--cpus".into(), "8".into()],
    }
}

fn submit(cluster: &Cluster, head: &str, name: &str, argv: &[&str]) -> anyhow::Result<u64> {
    let mut args = vec![
        "submit", "-q", "--name", name, "--cpu", "0.1", "--mem", "16M", "--",
    ];
    args.extend_from_slice(argv);
    Ok(cluster.goctl_at(head, &args)?.trim().parse()?)
}

fn job(cluster: &Cluster, id: u64) -> anyhow::Result<Value> {
    cluster.goctl_json(&["show", &id.to_string()])
}

#[test]
fn killed_leader_loses_no_jobs() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&with_process_runtime())?;
    let leader = cluster.leader()?;
    let followers: Vec<String> = cluster
        .heads()
        .into_iter()
        .filter(|h| *h != leader)
        .collect();
    let mut ids = Vec::new();
    for number in 0..JOBS {
        let head = &followers[number % followers.len()];
        let script = "until test -e go; do sleep 0.1; done; exit 7";
        let id = submit(
            &cluster,
            head,
            &format!("run-{number}"),
            &["/bin/sh", "-c", script],
        )?;
        ids.push(id);
    }
    let mut triggers = Vec::new();
    for id in &ids {
        let job = wait_state(&cluster, *id, "running")?;
        let node = cluster.node(job["node"].as_str().context("the job has no node")?)?;
        triggers.push(node.data_dir.join(format!("attempts/{id}-0-1/work/go")));
    }
    cluster.kill(&leader)?;
    for trigger in triggers {
        std::fs::write(trigger, "")?;
    }
    // Acknowledged jobs must survive the failover.
    for number in 0..JOBS {
        let head = &followers[number % followers.len()];
        ids.push(submit(
            &cluster,
            head,
            &format!("after-{number}"),
            &["/bin/sh", "-c", "exit 7"],
        )?);
    }
    for id in &ids {
        let job = wait_state(&cluster, *id, "failed")?;
        ensure!(job["exit_code"] == 7, "job {id}: {job}");
        let attempts = job["attempts"]
            .as_array()
            .context("the job has no attempts")?;
        ensure!(attempts.len() == 1, "job {id} ran {} times", attempts.len());
    }
    let new_leader = cluster.leader()?;
    ensure!(
        new_leader != leader,
        "{leader} was killed, but is still leader"
    );
    cluster.restart(&leader)?;
    eventually("the killed head has caught up", || {
        let status = cluster.goctl_json(&["admin", "raft", "status"])?;
        let members = status["members"]
            .as_array()
            .context("the status has no members")?;
        Ok(members
            .iter()
            .all(|m| m["lag"].as_u64().is_some_and(|lag| lag < 5))
            .then_some(()))
    })
}

#[test]
fn change_of_heads_that_misses_its_aim_fails_with_the_cause() -> anyhow::Result<()> {
    let cluster = Cluster::start(&with_mock_runtime())?;
    tolerate_stalls(&cluster)?;
    let admin = |line: &str| cluster.goctl_at("head-1", &Vec::from_iter(line.split(' ')));
    // Repeated, because an election on a busy host gives another error.
    let fails = |line: &str, cause: &str| {
        eventually(cause, || match admin(line) {
            Ok(output) => Err(tests::cluster::Permanent(format!("{line}: {output}")).into()),
            Err(error) if error.to_string().contains(cause) => Ok(Some(())),
            Err(error) => Err(error),
        })
    };
    eventually("head-1 leads", || {
        admin("admin raft transfer head-1").map(Some)
    })?;
    cluster.signal("head-3", nix::sys::signal::Signal::SIGSTOP)?;
    fails(
        "admin raft transfer head-3",
        "head-3 did not become leader: it does not respond",
    )?;
    admin("admin head remove head-3 --yes")?;
    fails("admin raft transfer head-3", "it is not a voter")?;
    admin("admin head promote head-3")?;
    fails(
        "admin head demote head-2",
        "head-2 still votes: head-3 must catch up first",
    )?;
    cluster.signal("head-3", nix::sys::signal::Signal::SIGCONT)?;
    eventually("head-2 is demoted", || {
        admin("admin head demote head-2").map(Some)
    })?;
    // The head that answers the command is the one that leaves.
    admin("admin head remove head-1 --yes").map(drop)
}

#[test]
fn head_can_be_replaced_under_load() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&with_mock_runtime())?;
    tolerate_stalls(&cluster)?;
    let leader = cluster.leader()?;
    let removed = cluster
        .heads()
        .into_iter()
        .find(|head| *head != leader)
        .context("no follower")?;
    let leaving_id = cluster.node(&removed)?.id;
    let mut ids = Vec::new();
    let load = |cluster: &Cluster, ids: &mut Vec<u64>| -> anyhow::Result<()> {
        for _ in 0..5 {
            let id = submit(cluster, &leader, "load", &["sleep", "0.05"])?;
            ids.push(id);
        }
        Ok(())
    };
    load(&cluster, &mut ids)?;
    cluster.goctl(&["admin", "head", "remove", &removed, "--yes"])?;
    load(&cluster, &mut ids)?;
    eventually("the head has left the quorum", || {
        Ok((!cluster.voters()?.contains(&leaving_id)).then_some(()))
    })?;
    let token = cluster.goctl(&["admin", "join-token", "create", "--role", "head", "-q"])?;
    let new = cluster.path().join("head-new.toml");
    let data = cluster.path().join("head-new");
    let text = format!(
        "[node]\nname = \"head-new\"\ndata_dir = {data:?}\nadvertise = \"127.0.0.1\"\n\
         peer_listen = \"{}\"\napi_listen = \"{}\"\nssh_listen = \"\"\n\
         [runtime]\nkind = \"none\"\n",
        free_address()?,
        free_address()?
    );
    std::fs::write(&new, text)?;
    let joined = std::process::Command::new(binary("goagent")?)
        .arg("--config")
        .arg(&new)
        .args(["join", token.trim()])
        .output()?;
    ensure!(
        joined.status.success(),
        "{}",
        String::from_utf8_lossy(&joined.stderr)
    );
    let file: Value = serde_json::from_str(&std::fs::read_to_string(data.join("node.json"))?)?;
    let id = file["node"].as_u64().context("no node id in node.json")?;
    load(&cluster, &mut ids)?;
    cluster.add("head-new", id, &new, true)?;
    load(&cluster, &mut ids)?;
    eventually("the new head votes", || {
        Ok(cluster.voters()?.contains(&id).then_some(()))
    })?;
    load(&cluster, &mut ids)?;
    for id in ids {
        wait_state(&cluster, id, "succeeded")?;
    }
    Ok(())
}

#[test]
fn resumed_agent_stops_the_attempt_that_was_requeued() -> anyhow::Result<()> {
    let mut layout = with_process_runtime();
    layout
        .extra_args
        .extend(["--lease-ms".into(), "8000".into()]);
    let cluster = Cluster::start(&layout)?;
    let args = [
        "submit",
        "-q",
        "--name",
        "movable",
        "--cpu",
        "0.1",
        "--mem",
        "16M",
        "--requeue",
        "--",
        "/bin/sh",
        "-c",
        "echo $GO_ATTEMPT; sleep 600",
    ];
    let id: u64 = cluster.goctl(&args)?.trim().parse()?;
    let first = wait_state(&cluster, id, "running")?;
    let node = first["node"]
        .as_str()
        .context("the job has no node")?
        .to_owned();
    // A stopped agent can neither renew its lease nor stop its attempts.
    cluster.signal(&node, Signal::SIGSTOP)?;
    let second = eventually("the job runs on another node", || {
        let job = job(&cluster, id)?;
        let is_moved = job["node"].as_str().is_some_and(|now| now != node);
        Ok((is_moved && job["state"] == "running").then_some(job))
    })?;
    ensure!(
        second["attempts"]
            .as_array()
            .context("the job has no attempts")?
            .len()
            == 2,
        "{second}"
    );
    // Once resumed, the agent notices its expired lease and stops the old attempt.
    cluster.signal(&node, Signal::SIGCONT)?;
    eventually("the old attempt has stopped", || {
        let remaining = processes_of(&cluster, &node, id)?;
        Ok((remaining == 0).then_some(()))
    })?;
    cluster.goctl(&["cancel", &id.to_string(), "--grace", "1s"])?;
    wait_state(&cluster, id, "cancelled")?;
    Ok(())
}

/// Counts the processes in the directory of the job's first attempt on a node.
fn processes_of(cluster: &Cluster, node: &str, job: u64) -> anyhow::Result<usize> {
    let dir = cluster
        .node(node)?
        .data_dir
        .join(format!("attempts/{job}-0-1/work"));
    let mut count = 0;
    for entry in std::fs::read_dir("/proc")? {
        let cwd = std::fs::read_link(entry?.path().join("cwd"));
        count += usize::from(cwd.is_ok_and(|cwd| cwd == dir));
    }
    Ok(count)
}

/// True if a head accepts a token.
fn accepts_token(cluster: &Cluster, head: &str, token: &str) -> anyhow::Result<bool> {
    let api = cluster
        .node(head)?
        .api
        .clone()
        .context("the node is not a head")?;
    let output = cluster
        .goctl_command(&["whoami", "-o", "name"])?
        .env("GOCTL_SERVER", api)
        .env("GOCTL_TOKEN", token)
        .output()?;
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    let rejected = stderr.contains("the token is invalid");
    ensure!(output.status.success() != rejected, "{head}: {stderr}");
    Ok(!rejected)
}

#[test]
fn revoked_token_is_rejected_by_every_head() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&with_mock_runtime())?;
    for round in 0..4 {
        let created = cluster.goctl_json(&["token", "create", "--label", "robot"])?;
        let (token, id) = (created["token"].as_str(), created["id"].as_str());
        let (token, id) = token.zip(id).context("no token was created")?;
        for head in cluster.heads() {
            ensure!(
                accepts_token(&cluster, &head, token)?,
                "{head} rejects a new token"
            );
        }
        let leader = cluster.leader()?;
        let followers = cluster.heads().into_iter().filter(|head| *head != leader);
        let followers: Vec<String> = followers.collect();
        // Revoked through the leader and through a follower in turn.
        let receiver = if round % 2 == 0 {
            &leader
        } else {
            &followers[0]
        };
        cluster.goctl_at(receiver, &["token", "revoke", id])?;

        if round >= 2 {
            cluster.kill(&leader)?;
        }
        for head in &followers {
            eventually("the follower rejects the token", || {
                Ok((!accepts_token(&cluster, head, token)?).then_some(()))
            })?;
        }
        if round >= 2 {
            cluster.restart(&leader)?;
            eventually("the restarted head rejects the token too", || {
                let accepts_token = accepts_token(&cluster, &leader, token);
                Ok(accepts_token
                    .is_ok_and(|accepts_token| !accepts_token)
                    .then_some(()))
            })?;
        }
    }
    Ok(())
}

/// Scans a head's port with sslscan.
#[test]
fn heads_accept_only_tls_1_3() -> anyhow::Result<()> {
    let cluster = Cluster::start(&Layout {
        heads: 1,
        workers: 0,
        ..with_mock_runtime()
    })?;
    let head = cluster.heads().into_iter().next().context("no head")?;
    let url = cluster
        .node(&head)?
        .api
        .clone()
        .context("the head has no API address")?;
    let address = url.strip_prefix("https://").context("https only")?;
    let scan = std::process::Command::new("sslscan")
        .args(["--no-colour", "--xml=-", address])
        .output()
        .context("cannot run sslscan: is it installed?")?;
    ensure!(scan.status.success(), "{scan:?}");
    let report = String::from_utf8(scan.stdout)?;
    let enabled = report.matches("enabled=\"1\"").count();
    let newest = "<protocol type=\"tls\" version=\"1.3\" enabled=\"1\" />";
    ensure!(enabled == 2 && report.contains(newest), "{report}");
    let ciphers = report.lines().filter(|line| line.contains("<cipher "));
    let (newer, older): (Vec<_>, Vec<_>) = ciphers.partition(|line| line.contains("TLSv1.3"));
    let is_modern = |line: &&str| {
        line.contains("TLSv1.2")
            && line.contains("ECDHE-")
            && (line.contains("GCM") || line.contains("POLY1305"))
    };
    ensure!(!newer.is_empty() && older.iter().all(is_modern), "{report}");
    ensure!(!report.contains("vulnerable=\"1\""), "{report}");

    let http = std::process::Command::new("curl")
        .args(["-s", &format!("http://{address}/api/v1/cluster")])
        .output()?;
    ensure!(
        !http.status.success(),
        "the head answers plain HTTP: {http:?}"
    );
    Ok(())
}
