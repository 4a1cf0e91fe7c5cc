//! The debug bundle has what it should, lists what it lacks, and contains no secret.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use anyhow::{Context, ensure};
use serde_json::Value;
use tests::cluster::{Cluster, eventually};
use tests::console::words;
use tests::user::User;

use super::{SMALL, goctl};
use crate::fixture::wait_state;

/// Part of every secret that the test chooses.
const CANARY: &str = "CaNaRy";

/// Uses secrets of every kind, also in ways that fail. Returns texts that no bundle may contain.
pub(super) fn plant_secrets(cluster: &Cluster) -> anyhow::Result<Vec<String>> {
    let (secret, key) = (cluster.path().join("secret"), cluster.path().join("key"));
    fs::write(&secret, format!("{CANARY}-secret"))?;
    fs::write(&key, format!("whsec_{}", CANARY.repeat(8)))?;
    let (secret, key) = (secret.display(), key.display());
    let token = goctl(cluster, "token create")?;
    let join = goctl(cluster, "admin join-token create --role worker")?;
    let password = goctl(cluster, "admin user create ada --shared-uid")?;
    for line in [
        format!("secret set db --file {secret}"),
        format!("secret set hook --webhook https://10.0.0.7:1/{CANARY} --file {key}"),
        "admin notifications set --smtp-host 127.0.0.1 --mail-from a@lab --webhook-everyone".into(),
        format!("admin notifications set --smtp-login jobs --smtp-password-file {secret}"),
        // Pasted by mistake.
        format!("admin announce https://me:{CANARY}@wiki.lab/?{CANARY},{join}"),
        format!("admin queue set pasted --description {token}"),
    ] {
        goctl(cluster, &line)?;
    }
    let options = format!("submit -q {SMALL} --secret db --env KEY={CANARY} --webhook hook");
    for (program, state) in [
        (
            format!("--wrap cat</run/secrets/db;env;#{CANARY}"),
            "succeeded",
        ),
        (format!("-- /{CANARY} {CANARY}"), "start_failed"),
    ] {
        let id = goctl(cluster, &format!("{options} --notify end {program}"))?;
        wait_state(cluster, id.trim().parse()?, state)?;
    }
    let admin = fs::read_to_string(cluster.path().join("admin.token"))?;
    let tails = [token, join, admin].map(|it| it.trim().chars().rev().take(20).collect::<String>());
    let mut planted = Vec::from(tails.map(|tail| tail.chars().rev().collect::<String>()));
    planted.extend([CANARY, "PRIVATE KEY", "argon2", password.trim()].map(str::to_owned));
    for file in ["head-1/tls/ca.key", "worker-1/tls/node.key"] {
        let pem = fs::read_to_string(cluster.path().join(file))?;
        planted.push(pem.lines().nth(2).context("a short key")?.into());
    }
    Ok(planted)
}

/// A bundle, unpacked by `tar`.
struct Bundle {
    dir: tempfile::TempDir,
    manifest: Value,
}

impl Bundle {
    fn create(cluster: &Cluster) -> anyhow::Result<Bundle> {
        let dir = tempfile::tempdir()?;
        let file = dir.path().join("bundle.tar.gz");
        goctl(cluster, &format!("admin debug bundle {}", file.display()))?;
        ensure!(fs::metadata(&file)?.permissions().mode() & 0o777 == 0o600);
        let mut tar = Command::new("tar");
        let tar = tar.current_dir(dir.path()).arg("-xzf").arg(&file);
        ensure!(tar.status()?.success());
        let manifest = fs::read(dir.path().join("godocker-debug/manifest.json"))?;
        let manifest = serde_json::from_slice(&manifest)?;
        Ok(Bundle { dir, manifest })
    }

    fn read(&self, path: &str) -> anyhow::Result<String> {
        let file = self.dir.path().join("godocker-debug").join(path);
        fs::read_to_string(file).with_context(|| format!("{path} in {}", self.manifest))
    }

    fn list(&self, key: &str) -> impl Iterator<Item = &Value> {
        self.manifest[key].as_array().into_iter().flatten()
    }

    fn missing(&self) -> BTreeSet<String> {
        let paths = self.list("missing").filter_map(|it| it["path"].as_str());
        paths.map(str::to_owned).collect()
    }
}

/// Checks a bundle of a cluster in which the nodes `away` do not run.
pub(super) fn check(cluster: &Cluster, planted: &[String], away: &[&str]) -> anyhow::Result<()> {
    let bundle = Bundle::create(cluster)?;
    let files = bundle.list("files").filter_map(Value::as_str);
    for file in files.chain(["manifest.json"]) {
        let text = bundle.read(file)?;
        for secret in planted {
            let line = text.lines().find(|line| line.contains(secret));
            ensure!(line.is_none(), "{file} contains {secret}: {line:?}");
        }
        if file.contains(".json") && !file.contains(".jsonl") {
            serde_json::from_str::<Value>(&text).with_context(|| file.to_owned())?;
        }
    }
    for (file, expected) in [
        ("health.json", "\"findings\""),
        ("versions.json", env!("CARGO_PKG_VERSION")),
        ("nodes.json", "worker-2"),
        ("alarms.json", "["),
        ("policy.json", "https://wiki.lab/[redacted]"),
        ("queues.json", "god_[redacted]"),
        ("audit.json", "/secrets/db"),
        ("events.jsonl", "start_failed"),
        ("heads/head-1/raft.json", "\"term\""),
        ("heads/head-1/metrics.txt", "godocker_raft_term"),
        ("nodes/head-1/goagent.log", "\"starting\""),
        ("nodes/worker-1/goagent.log", "attempt ended"),
        // Set by the environment.
        ("nodes/worker-1/goagent.toml", "json = true"),
    ] {
        let text = bundle.read(file)?;
        ensure!(text.contains(expected), "{file} lacks {expected}: {text}");
    }
    let heads = away.iter().filter(|name| name.starts_with("head"));
    let heads = heads.map(|name| format!("heads/{name}"));
    let nodes = away.iter().map(|name| format!("nodes/{name}"));
    let expected: BTreeSet<String> = heads.chain(nodes).collect();
    ensure!(bundle.missing() == expected, "{}", bundle.manifest);
    Ok(())
}

/// An operator gets the health, but no logs; without a valid token, the health is unknown.
pub(super) fn check_audit_and_permission(cluster: &Cluster) -> anyhow::Result<()> {
    eventually("the bundle is in the audit log", || {
        let audit = goctl(cluster, "admin audit -o json")?;
        // Concurrent requests are aggregated, and only the first node is named.
        Ok(audit.contains("/diagnostics ").then_some(()))
    })?;
    let password = goctl(
        cluster,
        "admin user create olga --shared-uid --role operator",
    )?;
    let context = &cluster.goctl_json(&words("context list"))?[0];
    let url = context["heads"][0].as_str().context("no URL")?;
    let ca = context["ca_sha256"].as_str().context("no fingerprint")?;
    let (user, dir) = (User::new()?, tempfile::tempdir()?);
    let login = format!("login {url} -u olga --ca-sha256 {ca} --password-stdin");
    user.run_with_input(&words(&login), &format!("{password}a new password\n"))?;
    let line = format!("admin debug bundle {}/b -o json", dir.path().display());
    let manifest: Value = serde_json::from_str(&user.goctl(&words(&line))?)?;
    let files = manifest["files"].to_string();
    ensure!(
        files.contains("health.json") && !files.contains("goagent."),
        "{manifest}"
    );
    let mut health = cluster.goctl_command(&["admin", "health"])?;
    let output = health.env("GOCTL_TOKEN", "god_wrong").output()?;
    ensure!(output.status.code() == Some(3), "{output:?}");
    Ok(())
}

pub(super) fn check_without_heads(cluster: &Cluster) -> anyhow::Result<()> {
    let bundle = Bundle::create(cluster)?;
    ensure!(bundle.read("health.json")?.contains("no head responds"));
    ensure!(bundle.missing().contains("nodes"), "{}", bundle.manifest);
    Ok(())
}
