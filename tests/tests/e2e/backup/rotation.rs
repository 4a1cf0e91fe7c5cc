//! Backups from before and after a rotation of the CA.

use std::fs;

use tests::cluster::eventually;
use tests::console::words;

use super::{Site, fails, succeeds};

#[test]
fn only_a_backup_with_the_current_ca_is_restored() -> anyhow::Result<()> {
    let mut site = Site::start(1)?;
    let (old, new) = (site.path("old.snap"), site.path("new.snap"));
    let (secret, passphrase) = (site.path("secret"), site.path("passphrase"));
    let passphrase = format!("--passphrase-file {passphrase}");
    fs::write(&secret, "from before")?;
    site.goctl(&format!("secret set db --file {secret}"))?;
    site.goctl(&format!("admin snapshot save {old} {passphrase}"))?;
    site.goctl("admin ca rotate --yes")?;
    eventually("all nodes trust only the new CA", || {
        let status = site.cluster.goctl_json(&words("admin ca status"))?;
        let mut nodes = status["nodes"].as_array().into_iter().flatten();
        Ok((status["generation"] == 2 && nodes.all(|node| node["trusts"] == 2)).then_some(()))
    })?;
    let running = site.run("running")?;
    site.goctl(&format!("admin snapshot save {new} {passphrase}"))?;
    site.cluster.kill("head-1")?;

    let key = site.cluster.node("head-1")?.data_dir.join("tls/ca.key");
    let current = fs::read(&key)?;
    let restore = |file: &str| site.goagent("head-1", &format!("restore -y {file} {passphrase}"));
    fails(&restore(&old)?, "has CA 1, which was replaced by CA 2")?;
    let check = site.goagent("head-1", &format!("restore --check {old} {passphrase}"))?;
    fails(&check, "has CA 1, which was replaced by CA 2")?;
    assert_eq!(fs::read(&key)?, current);
    succeeds(&restore(&new)?)?;

    // The worker trusts the restored head, which can still decrypt the secret.
    site.cluster.restart("head-1")?;
    site.finish("running", running)?;
    assert_eq!(site.starts("running"), 1);
    let line = "run --cpu 0.1 --mem 32M --secret db -- cat /run/secrets/db";
    assert_eq!(site.goctl(line)?, "from before");
    let status = site.cluster.goctl_json(&words("admin ca status"))?;
    assert_eq!(status["generation"], 2);
    Ok(())
}
