//! A disk returns EIO from one moment on. The head must exit, and everything it
//! acknowledged before must be on the disk after a remount.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Instant;

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use tests::client::Client;
use tests::cluster::TIMEOUT;
use tests::robustness::env::{RobustnessEnv, print_line};
use tests::robustness::validate::Tolerance;
use tests::storage_faults::cluster::{DiskFaultCluster, Sizes, open};

#[test]
fn head_with_a_failed_disk_exits_and_recovers() -> anyhow::Result<()> {
    let mut env = open(Sizes::default())?;

    for is_leader in [true, false] {
        env.wait_for_traffic()?;
        let leader = env.leader()?;
        let mut heads = env.cluster.heads();
        heads.retain(|head| (*head == leader) == is_leader);
        let head = heads.first().context("a head")?.clone();
        fail_disk(
            &mut env,
            &head,
            if is_leader { "leader" } else { "follower" },
        )?;
    }

    env.close(Tolerance::default())
}

/// Fails one head's disk.
fn fail_disk(
    env: &mut RobustnessEnv<DiskFaultCluster>,
    head: &str,
    kind: &str,
) -> anyhow::Result<()> {
    let stop = Arc::new(AtomicBool::new(false));
    let at = env.client().head(head)?;
    let (created, first_account) = mpsc::channel();
    let client_thread = {
        let (client, stop) = (env.client().clone(), stop.clone());
        let (prefix, runtime) = (format!("{kind}-"), tokio::runtime::Runtime::new()?);
        std::thread::spawn(move || {
            runtime.block_on(create_accounts(client, at, prefix, stop, created))
        })
    };
    first_account
        .recv_timeout(TIMEOUT)
        .context("no account was created")?;
    let failed_at = Instant::now();
    env.cluster.disk(head)?.shut_down()?;
    env.cluster.nodes.wait_exit(head)?;
    let duration = failed_at.elapsed();
    stop.store(true, Ordering::Release);
    let accounts = client_thread
        .join()
        .map_err(|_| anyhow::anyhow!("the client thread panicked"))?;
    let log = env.cluster.log_tail(head);
    let after_failure = accounts
        .iter()
        .filter(|(_, sent_at)| *sent_at > failed_at)
        .count();
    let (millis, before) = (duration.as_millis(), accounts.len() - after_failure);
    print_line(&format!(
        "disk failure of the {kind} to its exit: {millis} ms; \
         {before} accounts before, {after_failure} after"
    ));

    // The node's own database is on the same disk, and can fail first.
    ensure!(
        log.contains("goagent: raft: ") || log.contains("goagent: state database "),
        "the log has no reason for the exit: {log}"
    );
    env.workload.next_ack(Instant::now())?;
    env.cluster.power_on(&[head.to_owned()])?;
    env.wait_caught_up(head)?;
    for (name, _) in &accounts {
        let client = env.client().clone();
        let path = format!("/users/{name}");
        let response = env.block_on(async move { client.get::<Value>(at, &path).await });
        response.with_context(|| format!("account {name} was acknowledged"))?;
    }
    Ok(())
}

/// Creates accounts at one head until `stop` is set. Returns the names of those that were
/// acknowledged, and when each request was sent.
async fn create_accounts(
    client: Client,
    head: usize,
    prefix: String,
    stop: Arc<AtomicBool>,
    created: mpsc::Sender<()>,
) -> Vec<(String, Instant)> {
    let mut accounts = Vec::new();
    for number in 0.. {
        if stop.load(Ordering::Acquire) {
            break;
        }
        let (name, sent_at) = (format!("{prefix}{number}"), Instant::now());
        let result = client
            .put::<Value>(
                head,
                &format!("/users/{name}"),
                &json!({"shared_uid": true}),
            )
            .await;
        if result.is_ok() {
            accounts.push((name, sent_at));
            let _ = created.send(());
        }
    }
    accounts
}
