//! A backup is saved, damaged, and restored at another address and then at the old one.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use anyhow::Context;
use serde_json::Value;
use tests::cluster::{binary, eventually};
use tests::console::words;
use tests::user::User;

use super::{Site, fails, succeeds};
use crate::fixture::wait_state;
use crate::local_node::LocalNode;

const SECRET: &str = "canary-4711";
const PASSWORD: &str = "a password of ada";

#[test]
fn backup_is_restored_elsewhere_and_no_attempt_runs_twice() -> anyhow::Result<()> {
    let mut site = Site::start(1)?;
    site.goctl("admin policy set --history-segment-size 1K")?;
    let user = operator_with_secret(&site)?;
    let finished = site.run("finished")?;
    site.finish("finished", finished)?;
    let (running, ended) = (site.run("running")?, site.run("ended")?);
    let pending = site.submit("pending", &format!("-d afterok:{ended}"))?;
    let (file, passphrase) = (site.path("lab.snap"), site.path("passphrase"));
    let arguments = format!("{file} --passphrase-file {passphrase}");
    let save = format!("admin snapshot save {arguments}");
    fails(&user.run_with_input(&words(&save), "")?, "administrator")?;
    assert_eq!(fs::read_dir(site.dir.path())?.count(), 2, "a file is left");
    site.goctl(&save)?;
    check_file(&site)?;
    check_damaged_files(&site)?;

    // The backup knows none of this.
    site.finish("ended", ended)?;
    site.finish("pending", pending)?;
    let lost = site.run("lost")?;

    let node = LocalNode::new()?;
    node.configure("[runtime]\nkind = \"none\"\n")?;
    fails(&restore_with_goctl(&site, &node, &arguments)?, "still runs")?;
    site.cluster.kill("head-1")?;
    succeeds(&restore_with_goctl(&site, &node, &arguments)?)?;
    let serving = node.serve()?;
    let address = use_head(&site, &node)?;
    succeeds(&site.goagent("worker-1", &format!("reconnect {address}"))?)?;
    site.cluster.kill("worker-1")?;
    site.cluster.restart("worker-1")?;

    wait_state(&site.cluster, finished, "succeeded")?;
    let job = wait_state(&site.cluster, ended, "node_failed")?.to_string();
    assert!(job.contains("lost in a recovery"), "{job}");
    site.finish("running", running)?;
    let attempts = site.cluster.node("worker-1")?.data_dir.join("attempts");
    let summary = attempts.join(format!("{lost}-0-1/summary.json"));
    eventually("the unknown job is killed", || {
        Ok(summary.exists().then_some(()))
    })?;
    site.goctl_fails(&format!("submit -d afterok:{lost} -- true"), "no job")?;
    let audit = site.goctl("admin audit -o json")?;
    assert!(audit.contains("/snapshots") && audit.contains("goagent restore"));
    check_login_and_secret(&site)?;

    // Alone, the old head has a quorum. It does not know the new address.
    site.cluster.restart("head-1")?;
    site.wait_fenced("head-1", 1)?;
    let first_restore = site.run("first")?;
    site.finish("first", first_restore)?;
    assert!(first_restore > lost);

    // The worker finds a new head at an address that it knows.
    drop(serving);
    fs::remove_dir_all(node.data())?;
    let skip = format!("--next-job-id {}", first_restore + 100);
    let restore = format!("restore -y {arguments} {skip}");
    let restored = node.goagent(&words(&restore), &[])?;
    assert!(restored.success, "{restored:?}");
    let _serving = node.serve()?;
    wait_state(&site.cluster, running, "node_failed")?;
    assert_eq!(site.run("second")?, first_restore + 100);
    for name in ["finished", "running", "ended", "pending", "lost", "first"] {
        assert_eq!(site.starts(name), 1, "{name}");
    }
    Ok(())
}

#[test]
fn head_returns_to_a_backup_and_holds_jobs_that_have_run_since() -> anyhow::Result<()> {
    let mut site = Site::start(1)?;
    let old_term = site.cluster.goctl_json(&words("admin raft status"))?["term"].as_u64();
    let parent = site.run("parent")?;
    let child = site.submit("child", &format!("-d afterany:{parent}"))?;
    let held = site.submit("held", "--hold")?;
    let (file, passphrase) = (site.path("lab.snap"), site.path("passphrase"));
    let arguments = format!("{file} --passphrase-file {passphrase}");
    site.goctl(&format!("admin snapshot save {arguments}"))?;
    site.finish("parent", parent)?;
    site.finish("child", child)?;
    site.goctl(&format!("cancel {held}"))?;
    site.goctl("admin volume remove v -y")?;
    site.cluster.kill("head-1")?;
    fails(
        &site.goagent("head-1", &format!("restore {arguments}"))?,
        "--yes",
    )?;
    succeeds(&site.goagent("head-1", &format!("restore -y {arguments}"))?)?;
    let data = site.cluster.node("head-1")?.data_dir.clone();
    let list = |name: &str| fs::read_to_string(data.join(name));
    assert_eq!(list("held-jobs")?, format!("{parent}\n{child}\n"));
    assert_eq!(list("already-held-jobs")?, format!("{held}\n"));
    site.cluster.restart("head-1")?;
    wait_state(&site.cluster, parent, "node_failed")?;
    // Workers reject every leader of the lost log, however many elections it had.
    let term = site.cluster.goctl_json(&words("admin raft status"))?["term"].as_u64();
    assert!(term > old_term.map(|term| term + 1_000_000));
    let next = site.run("next")?;
    site.finish("next", next)?;
    wait_state(&site.cluster, child, "held")?;
    assert_eq!((site.starts("parent"), site.starts("child")), (1, 1));
    site.goctl(&format!("release {child}"))?;
    wait_state(&site.cluster, child, "succeeded")?;
    assert_eq!(site.starts("child"), 2);
    Ok(())
}

fn operator_with_secret(site: &Site) -> anyhow::Result<User> {
    let one_time = site.goctl("admin user create ada --role operator --uid 12001 --gid 12001")?;
    let user = login(site, &format!("{}\n{PASSWORD}\n", one_time.trim()))?;
    succeeds(&user.run_with_input(&words("secret set db"), SECRET)?)?;
    Ok(user)
}

fn login(site: &Site, input: &str) -> anyhow::Result<User> {
    let context = &site.cluster.goctl_json(&words("context list"))?[0];
    let url = context["heads"][0].as_str().context("no URL")?;
    let ca = context["ca_sha256"].as_str().context("no fingerprint")?;
    let line = format!("login {url} -u ada --ca-sha256 {ca} --password-stdin");
    let user = User::new()?;
    succeeds(&user.run_with_input(&words(&line), input)?)?;
    Ok(user)
}

fn check_login_and_secret(site: &Site) -> anyhow::Result<()> {
    let user = login(site, &format!("{PASSWORD}\n"))?;
    let line = "run --cpu 0.1 --mem 32M --secret db -- cat /run/secrets/db";
    assert_eq!(user.goctl(&words(line))?, SECRET);
    Ok(())
}

fn check_file(site: &Site) -> anyhow::Result<()> {
    let file = site.path("lab.snap");
    assert_eq!(fs::metadata(&file)?.permissions().mode() & 0o777, 0o600);
    let content = String::from_utf8_lossy(&fs::read(&file)?).into_owned();
    for plain in ["PRIVATE KEY", "argon2", "rocksdb"] {
        assert!(!content.contains(plain), "{plain}");
    }
    site.goctl(&format!("admin snapshot verify {file}"))?;
    let manifest = site.goctl(&format!("admin snapshot inspect {file} -o json"))?;
    let manifest: Value = serde_json::from_str(&manifest)?;
    assert_eq!(manifest["active_jobs"], 3);
    // More than one segment.
    assert!(manifest["history_bytes"].as_u64() > Some(1 << 10));
    let status = site.cluster.goctl_json(&words("admin raft status"))?;
    assert!(status["last_backup_at"].is_string(), "{status}");
    let passphrase = site.path("passphrase");
    let check = format!("restore --check {file} --passphrase-file {passphrase}");
    succeeds(&site.goagent("head-1", &format!("{check} --extract-history"))?)?;
    let data = &site.cluster.node("head-1")?.data_dir;
    assert!(data.join("history.restored/CURRENT").exists());
    Ok(())
}

fn check_damaged_files(site: &Site) -> anyhow::Result<()> {
    let (good, bad) = (site.path("lab.snap"), site.path("bad.snap"));
    let (bytes, node) = (fs::read(&good)?, LocalNode::new()?);
    let restore = |file: &str, passphrase: &str, expected: &str| {
        let args = ["restore", "-y", file, "--passphrase-file", passphrase];
        let result = node.goagent(&args, &[])?;
        assert!(
            !result.success && result.stderr.contains(expected),
            "{result:?}"
        );
        assert!(!node.data().join("node.json").exists());
        anyhow::Ok(())
    };
    let mut flipped = bytes.clone();
    flipped[bytes.len() - 40] ^= 1;
    let damaged: [(&[u8], &str); 4] = [
        (&flipped, "checksum mismatch"),
        (&bytes[..bytes.len() / 2], "truncated"),
        (&bytes[..bytes.len() - 1], "truncated"),
        (b"", "not a snapshot"),
    ];
    for (content, expected) in damaged {
        fs::write(&bad, content)?;
        site.goctl_fails(&format!("admin snapshot verify {bad}"), expected)?;
        restore(&bad, &site.path("passphrase"), expected)?;
    }
    fs::write(site.path("wrong"), "not the passphrase of the file")?;
    restore(&good, &site.path("wrong"), "wrong passphrase")
}

fn restore_with_goctl(
    site: &Site,
    node: &LocalNode,
    arguments: &str,
) -> anyhow::Result<std::process::Output> {
    let line = format!("admin snapshot restore -y {arguments}");
    let mut command = site.cluster.goctl_command(&words(&line))?;
    command.env("PATH", binary("goagent")?.parent().context("no directory")?);
    Ok(command.env("GODOCKER_CONFIG", node.config()).output()?)
}

/// Points the administrator's `goctl` to a head, with its old token and CA. Returns the address of
/// the head for other nodes.
fn use_head(site: &Site, node: &LocalNode) -> anyhow::Result<String> {
    let config = fs::read_to_string(node.config())?;
    let value = |key: &str| {
        let line = config.lines().find(|line| line.starts_with(key));
        line.and_then(|line| line.split('"').nth(1))
            .context("no such key")
    };
    let old = site.cluster.node("head-1")?.api.clone().context("no API")?;
    let (path, new) = (site.cluster.path().join("goctl.toml"), value("api_listen")?);
    let text = fs::read_to_string(&path)?.replace(&old, &format!("https://{new}"));
    fs::write(path, text)?;
    eventually("the head serves", || site.goctl("nodes").map(Some))?;
    Ok(value("peer_listen")?.to_owned())
}
