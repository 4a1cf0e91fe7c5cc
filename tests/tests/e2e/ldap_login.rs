//! Users from an LDAP server log in at any head, and their jobs run with their uid and gid. They
//! lose their access when the server is gone.

use anyhow::{Context, ensure};
use serde_json::Value;
use tests::cluster::{Cluster, Layout, eventually};
use tests::user::User;

use crate::slapd::{READER_PASSWORD, Slapd};

/// The uid and gid of `ada` in `site.ldif`, as a job sees them. Groups below 1000 are ignored.
const ADA: &str = "2001 3000";
/// Cache lifetime of identities, in milliseconds.
const CACHE_TTL_MS: u64 = 200;

struct LdapCluster {
    slapd: Option<Slapd>,
    cluster: Cluster,
}

impl LdapCluster {
    fn new() -> anyhow::Result<LdapCluster> {
        let (slapd, ca) = Slapd::trusted();
        let cluster = Cluster::start(&Layout {
            heads: 3,
            workers: 1,
            runtime: "process",
            extra_args: Vec::new(),
        })?;
        let files = tempfile::tempdir()?;
        let (settings, secret) = (files.path().join("site.toml"), files.path().join("secret"));
        let text = slapd.settings(&ca);
        let lifetime = format!("cache_ttl_ms = {CACHE_TTL_MS}");
        let text = text.replace("cache_ttl_ms = 0", &lifetime);
        std::fs::write(&settings, format!("[identity_provider]\n{text}"))?;
        std::fs::write(&secret, READER_PASSWORD)?;
        let (settings, secret) = (settings.display().to_string(), secret.display().to_string());
        let set = [
            "admin",
            "identity-provider",
            "set",
            "site",
            "--file",
            &settings,
        ];
        cluster.goctl(&[&set[..], &["--secret-file", &secret]].concat())?;
        Ok(LdapCluster {
            slapd: Some(slapd),
            cluster,
        })
    }

    /// Logs in at a head. Returns the standard error of `goctl` if that fails.
    fn login(
        &self,
        head: &str,
        name: &str,
        password: &str,
    ) -> anyhow::Result<Result<User, String>> {
        let node = self.cluster.node(head)?;
        let ca = node.data_dir.join("tls/ca.crt").display().to_string();
        let url = node.api.clone().context("the node is not a head")?;
        let user = User::new()?;
        let login = [
            "login",
            &url,
            "--ca-file",
            &ca,
            "--password-stdin",
            "--user",
            name,
        ];
        let output = user.run_with_input(&login, &format!("{password}\n"))?;
        if output.status.success() {
            return Ok(Ok(user));
        }
        Ok(Err(String::from_utf8_lossy(&output.stderr).into_owned()))
    }
}

#[test]
fn ldap_users_log_in_and_run_jobs_with_their_uid() -> anyhow::Result<()> {
    let mut ldap = LdapCluster::new()?;
    for head in ldap.cluster.heads() {
        let error = ldap.login(&head, "ada", "not hers")?.err();
        let message = error.context("a wrong password was accepted")?;
        ensure!(message.contains("wrong"), "{message}");
    }
    let ada = ldap.login("head-2", "ada", "ada's secret")?;
    let ada = ada.map_err(anyhow::Error::msg)?;
    let account = ada.goctl(&["whoami", "-o", "json"])?;
    let account = &serde_json::from_str::<Value>(&account)?["user"];
    ensure!(
        account["uid"] == 2001 && account["role"] == "user",
        "{account:#}"
    );

    let submit = ["submit", "-q", "--cpu", "0.1", "--mem", "32M", "--"];
    let job = ada.goctl(&[&submit[..], &["sh", "-c", "echo $(id -u) $(id -g)"]].concat())?;
    let job = job.trim();
    ada.goctl(&["wait", job])?;
    let message = ada.goctl(&["logs", job])?;
    ensure!(message.trim() == ADA, "{message}");
    // Other users cannot see the job.
    let bob = ldap.login("head-3", "bob", "bob's secret")?;
    let bob = bob.map_err(anyhow::Error::msg)?;
    ensure!(!bob.run_with_input(&["show", job], "")?.status.success());

    // Without the server, cached identities expire after their lifetime.
    drop(ldap.slapd.take());
    eventually("the cached identity has expired", || {
        let output = ada.run_with_input(&["whoami", "--timeout", "1s"], "")?;
        Ok((!output.status.success()).then_some(()))
    })?;
    Ok(())
}
