//! Certificates are renewed, and the CA is replaced, while jobs run.

use std::path::Path;
use std::process::Command;
use std::time::SystemTime;

use anyhow::{Context, ensure};
use api_types::cluster::ca::CaStatus;
use api_types::nodes::NodeStatus;
use model::cluster::certificate::LIFETIME_DEFAULT;
use model::nodes::NodeInfo;
use tests::cluster::{Cluster, binary, eventually};
use tests::live_cluster::{LiveCluster, Program, TestJob};
use transport::message::{Hello, RenewRequest, RenewResponse, StreamRequest};
use transport::tls::{Ca, CaCertificate, NodeKey};
use transport::{Connection, Endpoint, Identity, Protocol, Stream, TransportError};

use crate::jobs::secrets::set_secret;
use crate::peer_protocol::read_identity;

fn status(cluster: &Cluster) -> anyhow::Result<CaStatus> {
    let status = cluster.goctl_json(&["admin", "ca", "status"])?;
    Ok(serde_json::from_value(status)?)
}

/// When the certificate on a node's disk expires, in milliseconds.
fn expiry(cluster: &Cluster, node: &str) -> anyhow::Result<u64> {
    let identity = read_identity(cluster.node(node)?)?;
    Ok(identity.certificate()?.expires_at.0)
}

fn now() -> u64 {
    u64::try_from(SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis()).unwrap()
}

/// Starts three heads, and two workers that have their name as label.
pub(crate) fn start_cluster() -> anyhow::Result<LiveCluster> {
    let live = LiveCluster::replicated(None)?;
    for node in ["worker-1", "worker-2"] {
        live.cluster
            .goctl(&["admin", "node", "label", node, node])?;
    }
    Ok(live)
}

/// Starts a job that runs until it is cancelled.
pub(crate) fn start_job(live: &LiveCluster, node: &str) -> anyhow::Result<u64> {
    let id = live.submit(&TestJob {
        args: &["--constraint", node],
        program: Program::Argv(&["sleep", "3600"]),
    })?;
    live.wait_running(id)?;
    Ok(id)
}

/// Checks that a job still runs its first attempt.
pub(crate) fn check_undisturbed(
    live: &LiveCluster,
    before: &serde_json::Value,
) -> anyhow::Result<()> {
    let job = live.show(before["id"].as_u64().context("no job id")?)?;
    ensure!(job["state"] == "running", "{job}");
    ensure!(job["started_at"] == before["started_at"], "{job}");
    Ok(())
}

/// Runs a job on a node, and returns its output.
fn run_on(live: &LiveCluster, node: &str, args: &[&str], script: &str) -> anyhow::Result<String> {
    let id = live.submit(&TestJob {
        args: &[&["--constraint", node], args].concat(),
        program: Program::Script(script),
    })?;
    let job = live.wait_finished(id)?;
    ensure!(job["state"] == "succeeded", "{job}");
    let output = eventually("the output is read", || live.logs(id, &[]).map(Some))?;
    Ok(String::from_utf8(output)?)
}

#[test]
fn certificates_are_renewed_also_after_they_have_expired() -> anyhow::Result<()> {
    let mut live = start_cluster()?;
    let job = live.show(start_job(&live, "worker-1")?)?;
    let too_short = ["admin", "ca", "set", "--lifetime", "9s"];
    let error = live.cluster.goctl(&too_short).unwrap_err().to_string();
    ensure!(error.contains("must be 10 to"), "{error}");
    (live.cluster).goctl(&["admin", "ca", "set", "--lifetime", "10s"])?;
    let (up, away) = (["head-1", "head-2", "worker-1"], ["head-3", "worker-2"]);
    for node in up.into_iter().chain(away) {
        eventually("the certificate is short-lived", || {
            Ok((expiry(&live.cluster, node)? <= now() + 10_000).then_some(()))
        })?;
    }
    away.iter().try_for_each(|node| live.cluster.kill(node))?;
    let expired = now() + 11_000;
    eventually("the first certificates have expired", || {
        Ok((now() > expired).then_some(()))
    })?;

    // The API of each head has a new certificate, and no node has restarted for it.
    for node in up {
        ensure!(expiry(&live.cluster, node)? > expired, "{node}");
        let log = live.cluster.log_of(node);
        ensure!(log.matches("starting").count() == 1, "{log}");
    }
    live.cluster.goctl_at("head-1", &["nodes"])?;
    live.cluster.goctl_at("head-2", &["nodes"])?;
    check_undisturbed(&live, &job)?;

    // The quorum now needs the head whose certificate has expired.
    live.cluster.kill("head-1")?;
    for node in away {
        ensure!(expiry(&live.cluster, node)? < now(), "{node}");
        live.cluster.restart(node)?;
    }
    ensure!(run_on(&live, "worker-2", &[], "echo back")? == "back\n");
    check_undisturbed(&live, &job)
}

/// What a thief of the CA's key can make: a certificate of `worker-2`.
fn forge_identity(cluster: &Cluster) -> anyhow::Result<Identity> {
    let read = |name| std::fs::read_to_string(cluster.path().join("head-1/tls").join(name));
    let ca = Ca::from_pem(&read("ca.crt")?, &read("ca.key")?)?;
    let (worker, key) = (
        read_identity(cluster.node("worker-2")?)?,
        NodeKey::generate()?,
    );
    let request = key.csr_pem()?;
    Ok(Identity {
        cert_pem: ca.sign(&request, worker.node, worker.role, &[], LIFETIME_DEFAULT)?,
        key_pem: key.pem(),
        ..worker
    })
}

/// Opens a session with a head, as a worker does.
pub(crate) async fn open_session(
    endpoint: &Endpoint,
    peer: &str,
    info: NodeInfo,
) -> Result<(Connection, Stream), TransportError> {
    let connection = endpoint.connect(peer, None, Protocol::Worker).await?;
    let mut stream = connection.open().await?;
    let hello = StreamRequest::Session(Hello { info, instance: 0 });
    stream.sender.send(&hello).await?;
    Ok((connection, stream))
}

/// Checks that a head accepts no certificate of the old CA, and does not renew it.
async fn check_distrusted(thief: &Endpoint, peer: &str) -> anyhow::Result<()> {
    let reason = match thief.connect(peer, None, Protocol::Worker).await {
        Ok(connection) => connection.closed().await,
        Err(error) => error,
    };
    ensure!(
        matches!(reason, TransportError::Untrusted { .. }),
        "{reason}"
    );
    let identity = thief.identity();
    let ca = CaCertificate::from_pem(&identity.ca_pem)?.fingerprint;
    let connection = transport::join::dial_for_renewal(peer, ca).await?;
    let mut stream = connection.open().await?;
    let request = RenewRequest {
        node: identity.node,
        request_pem: NodeKey::from_pem(&identity.key_pem)?.csr_pem()?,
        names: Vec::new(),
    };
    stream.sender.send(&request).await?;
    let response = stream.receiver.receive::<RenewResponse>().await?;
    ensure!(
        matches!(response, Some(RenewResponse::Rejected(_))),
        "{response:?}"
    );
    Ok(())
}

/// Waits until all nodes are ready, and use only the CA of this generation.
fn wait_generation(cluster: &Cluster, generation: u32) -> anyhow::Result<CaStatus> {
    eventually("all nodes use the new CA", || {
        let status = status(cluster)?;
        let is_done = status.nodes.iter().all(|node| {
            (node.status, node.signed_by, node.trusts)
                == (NodeStatus::Ready, Some(generation), Some(generation))
        });
        Ok((is_done && status.generation == generation).then_some(status))
    })
}

/// Joins a worker, and returns the fingerprint of the CA that it has received.
fn join(cluster: &Cluster, token: &str) -> anyhow::Result<String> {
    let data = cluster.path().join("late");
    let output = Command::new(binary("goagent")?)
        .args(["join", token.trim()])
        .env("GODOCKER_NODE__NAME", "late")
        .env("GODOCKER_NODE__DATA_DIR", &data)
        .output()?;
    ensure!(output.status.success(), "{output:?}");
    let ca = CaCertificate::from_pem(&std::fs::read_to_string(data.join("tls/ca.crt"))?)?;
    Ok(hex::encode(ca.fingerprint))
}

/// Checks that clients with the first CA still work, and that they replace it or are told to.
fn check_clients(cluster: &Cluster, config: &str, ca: &Path, sha256: &str) -> anyhow::Result<()> {
    let path = cluster.path().join("goctl.toml");
    std::fs::write(&path, config)?;
    let mut with_file = cluster.goctl_command(&["nodes"])?;
    let output = with_file.env("GOCTL_CA_FILE", ca).output()?;
    let notice = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success() && notice.contains("replace your CA file"),
        "{notice}"
    );
    ensure!(!std::fs::read_to_string(&path)?.contains(sha256));
    cluster.goctl(&["nodes"])?;
    ensure!(std::fs::read_to_string(&path)?.contains(sha256));
    let output = cluster.goctl_output(&["nodes"])?;
    ensure!(
        output.status.success() && output.stderr.is_empty(),
        "{output:?}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn ca_is_replaced_and_the_old_one_distrusted() -> anyhow::Result<()> {
    transport::tls::install_crypto();
    let mut live = start_cluster()?;
    set_secret(&live, &["db"], "hunter2")?;
    let job = live.show(start_job(&live, "worker-1")?)?;
    let token = (live.cluster).goctl(&["admin", "join-token", "create", "--role", "worker"])?;
    let config = std::fs::read_to_string(live.cluster.path().join("goctl.toml"))?;
    let first_ca = live.cluster.path().join("first-ca.crt");
    std::fs::copy(live.cluster.path().join("head-1/tls/ca.crt"), &first_ca)?;
    wait_generation(&live.cluster, 1)?;

    // Two nodes miss the first rotation.
    live.cluster.kill("head-3")?;
    live.cluster.kill("worker-2")?;
    let thief = Endpoint::dialer(&forge_identity(&live.cluster)?)?;
    let peer = live
        .cluster
        .node("head-1")?
        .peer
        .clone()
        .context("no address")?;
    let (connection, _stream) = open_session(&thief, &peer, NodeInfo::default()).await?;
    eventually("a head leads", || {
        live.cluster
            .goctl(&["admin", "ca", "set", "--lifetime", "90d"])
            .map(Some)
    })?;
    let rotate = ["admin", "ca", "rotate", "--yes"];
    live.cluster.goctl(&[&rotate[..], &["--detach"]].concat())?;
    eventually("the rotation waits for the two nodes", || {
        let rotation = status(&live.cluster)?.rotation;
        Ok(rotation.filter(|it| it.waiting_for == ["head-3", "worker-2"]))
    })?;
    let error = live.cluster.goctl(&rotate).unwrap_err().to_string();
    ensure!(error.contains("in progress"), "{error}");
    ensure!(connection.is_open(), "the old CA is distrusted too early");
    live.cluster.goctl(&["admin", "ca", "finish"])?;
    let reason = connection.closed().await.to_string();
    ensure!(
        reason.contains("CA of the cluster was replaced"),
        "{reason}"
    );
    check_distrusted(&thief, &peer).await?;
    live.cluster.restart("head-3")?;
    live.cluster.restart("worker-2")?;
    wait_generation(&live.cluster, 2)?;

    // The second one finishes by itself.
    live.cluster.goctl(&rotate)?;
    let status = wait_generation(&live.cluster, 3)?;
    let secret = run_on(
        &live,
        "worker-2",
        &["--secret", "db"],
        "cat /run/secrets/db",
    )?;
    ensure!(secret == "hunter2");
    check_clients(&live.cluster, &config, &first_ca, &status.sha256)?;
    ensure!(join(&live.cluster, &token)? == status.sha256);
    for head in live.cluster.heads() {
        let head = live.cluster.node(&head)?;
        check_distrusted(&thief, head.peer.as_deref().context("no address")?).await?;
    }
    check_undisturbed(&live, &job)
}
