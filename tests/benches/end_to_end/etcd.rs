//! Single submissions beside the puts of etcd: three members each, and `h2load` as the client of
//! both. Only the heads use TLS.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use tests::cluster::{Cluster, eventually};

use crate::report::{Better, Report, print_line};
use crate::rest::{HeadClient, job};

const REQUESTS: u32 = 10_000;
/// The two take turns, because the speed of a shared host changes within seconds.
const PAIRS: usize = 7;

/// A member of etcd, until it is dropped.
struct Member(Child);

pub(crate) fn measure(report: &mut Report, cluster: &Cluster) -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let (_members, put_url) = start_etcd(dir.path())?;
    let put = json!({"key": "am9i", "value": "A".repeat(128)});
    let HeadClient { url, token, .. } = HeadClient::of_leader(cluster)?;
    let args = [
        "-H",
        &format!("authorization: Bearer {token}"),
        &format!("{url}/jobs"),
    ];
    let mut pairs = Vec::new();
    for _ in 0..PAIRS {
        let puts = h2load(dir.path(), &put, &[&put_url])?;
        let submissions = h2load(dir.path(), &json!(job()), &args)?;
        print_line(&format!("{puts:.0} puts/s, {submissions:.0} submissions/s"));
        pairs.push((submissions / puts, puts));
    }
    pairs.sort_by(|one, other| one.0.total_cmp(&other.0));
    let (ratio, puts) = pairs[PAIRS / 2];
    report.add("etcd_puts_per_s", puts, "1/s", Better::Higher);
    report.add_ratio("submit_single_to_etcd", ratio);
    Ok(())
}

/// Also returns the URL at which the leader takes puts.
fn start_etcd(dir: &Path) -> anyhow::Result<(Vec<Member>, String)> {
    let listeners = (0..6)
        .map(|_| TcpListener::bind("127.0.0.1:0"))
        .collect::<Result<Vec<_>, _>>()?;
    let urls = listeners
        .into_iter()
        .map(|listener| Ok(format!("http://{}", listener.local_addr()?)))
        .collect::<anyhow::Result<Vec<_>>>()?;
    let (peers, clients) = urls.split_at(3);
    let all = Vec::from_iter(
        peers
            .iter()
            .enumerate()
            .map(|(name, url)| format!("{name}={url}")),
    )
    .join(",");
    let mut members = Vec::new();
    for (name, (peer, client)) in peers.iter().zip(clients).enumerate() {
        members.push(Member(
            Command::new("etcd")
                .args(["--name", &name.to_string(), "--initial-cluster", &all])
                .args(["--listen-peer-urls", peer])
                .args(["--initial-advertise-peer-urls", peer])
                .args(["--listen-client-urls", client])
                .args(["--advertise-client-urls", client])
                .current_dir(dir)
                .stderr(Stdio::null())
                .spawn()?,
        ));
    }
    let leader = eventually("etcd has a leader", || {
        Ok(clients.iter().find(|url| is_leader(url)))
    })?;
    Ok((members, format!("{leader}/v3/kv/put")))
}

fn is_leader(url: &str) -> bool {
    let output = Command::new("curl")
        .args([
            "-sm1",
            "--noproxy",
            "*",
            "-d{}",
            &format!("{url}/v3/maintenance/status"),
        ])
        .output();
    let status = output
        .ok()
        .and_then(|output| serde_json::from_slice::<Value>(&output.stdout).ok());
    status.is_some_and(|status| {
        status["leader"].is_string() && status["leader"] == status["header"]["member_id"]
    })
}

/// Returns the requests per second of 64 clients.
fn h2load(dir: &Path, body: &Value, args: &[&str]) -> anyhow::Result<f64> {
    fs::write(dir.join("body"), body.to_string())?;
    let output = Command::new("h2load")
        .args([
            "--h1",
            "-c64",
            &format!("-n{REQUESTS}"),
            "-d",
            "body",
            "-H",
            "content-type: application/json",
        ])
        .args(args)
        .current_dir(dir)
        .output()?;
    let text = String::from_utf8(output.stdout)?;
    ensure!(
        text.contains(&format!("status codes: {REQUESTS} 2xx")),
        "{text}"
    );
    let rate = text
        .split(", ")
        .find_map(|field| field.strip_suffix(" req/s")?.parse().ok());
    rate.context(text)
}

impl Drop for Member {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
