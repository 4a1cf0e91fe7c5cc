//! Notifications reach a real mail server and a webhook receiver that verifies their signature.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use tempfile::TempDir;
use tests::client::Client;
use tests::cluster::{Cluster, Layout, eventually};
use tests::console::words;
use tests::live_cluster::tolerate_stalls;

use crate::ca::TestCa;

const PASSWORD: &str = "smtp-hunter2";
const KEY: &str = "d2ViaG9vay1rZXktb2YtdGhlLXRlc3Rz";

/// A cluster, and the servers of `notifications/servers.py`.
struct Site {
    cluster: Cluster,
    dir: TempDir,
    servers: Child,
    ports: Value,
}

impl Drop for Site {
    fn drop(&mut self) {
        let _ = self.servers.kill();
        let _ = self.servers.wait();
    }
}

impl Site {
    fn start(heads: u32) -> anyhow::Result<Site> {
        let cluster = Cluster::start(&Layout {
            heads,
            workers: 1,
            runtime: "mock",
            extra_args: vec!["--cpus".into(), "64".into()],
        })?;
        tolerate_stalls(&cluster)?;
        let (dir, ca) = (tempfile::tempdir()?, TestCa::new("mail"));
        let server = ca.issue(&["localhost"], 2099);
        for (name, text) in [
            ("ca.pem", ca.pem.as_str()),
            ("cert.pem", &server.certificate),
            ("key.pem", &server.key),
            ("password", PASSWORD),
            ("whsec", &format!("whsec_{KEY}")),
        ] {
            std::fs::write(dir.path().join(name), text)?;
        }
        // Debian's python3-aiosmtpd is installed for this interpreter.
        let mut servers = Command::new("/usr/bin/python3")
            .args(["-c", include_str!("notifications/servers.py")])
            .current_dir(dir.path())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let mut line = String::new();
        BufReader::new(servers.stdout.take().context("no stdout")?).read_line(&mut line)?;
        let ports = serde_json::from_str(&line).context("no aiosmtpd: see packaging/setup.sh")?;
        let site = Site {
            cluster,
            dir,
            servers,
            ports,
        };
        site.goctl("admin user set admin --mail ada@lab.org")?;
        Ok(site)
    }

    /// Runs `goctl` in the directory of the servers.
    fn goctl(&self, line: &str) -> anyhow::Result<String> {
        let mut command = self.cluster.goctl_command(&words(line))?;
        let output = command.current_dir(self.dir.path()).output()?;
        ensure!(output.status.success(), "{line}: {output:?}");
        Ok(String::from_utf8(output.stdout)?)
    }

    fn submit(&self, options: &str, script: &str) -> anyhow::Result<String> {
        std::fs::write(self.dir.path().join("job.sh"), script)?;
        let id = self.goctl(&format!("submit -q --cpu 0.1 --mem 8M {options} job.sh"))?;
        Ok(id.trim().to_owned())
    }

    fn use_mail_server(&self, name: &str, security: &str) -> anyhow::Result<String> {
        self.goctl(&format!(
            "admin notifications set --smtp-host localhost --smtp-port {} --smtp-security \
             {security} --smtp-login jobs --smtp-password-file password --mail-from jobs@lab.org",
            self.ports[name]
        ))
    }

    fn set_webhook(&self, name: &str, scheme: &str, host: &str) -> anyhow::Result<String> {
        let url = format!("{scheme}://{host}:{}/{name}", self.ports[scheme]);
        self.goctl(&format!("secret set {name} --webhook {url} --file whsec"))
    }

    /// What a mail server or a path has received so far.
    fn received(&self, server: &str) -> Vec<Value> {
        let text = std::fs::read_to_string(self.dir.path().join("received.jsonl"));
        let text = text.unwrap_or_default();
        let all = text.lines().flat_map(serde_json::from_str::<Value>);
        all.filter(|message| message["server"] == server).collect()
    }

    /// Waits for a message that contains a text.
    fn wait_for(&self, server: &str, text: &str) -> anyhow::Result<Value> {
        eventually(&format!("{server} has received `{text}`"), || {
            let mut received = self.received(server).into_iter();
            Ok(received.find(|message| message.to_string().contains(text)))
        })
    }

    /// Waits until the log of the only head contains a text.
    fn wait_for_log(&self, text: &str) -> anyhow::Result<()> {
        eventually(&format!("the log contains `{text}`"), || {
            Ok(self.cluster.log_of("head-1").contains(text).then_some(()))
        })
    }

    /// Waits until `goctl show` prints all these texts for a job.
    fn wait_for_page(&self, job: &str, texts: &[&str]) -> anyhow::Result<()> {
        eventually("the failure is shown", || {
            let page = self.goctl(&format!("show {job}"))?;
            ensure!(texts.iter().all(|text| page.contains(text)), "{page}");
            Ok(Some(()))
        })
    }

    /// Waits until the metrics of the first head contain a line that starts with a text.
    fn wait_for_metric(&self, text: &str) -> anyhow::Result<()> {
        let (runtime, client) = (
            tokio::runtime::Runtime::new()?,
            Client::for_admin(&self.cluster)?,
        );
        eventually(text, || {
            let response = runtime.block_on(client.open_stream(0, "/metrics"))?;
            let metrics = runtime.block_on(response.text())?;
            Ok(metrics.contains(&format!("godocker_{text}")).then_some(()))
        })
    }

    fn check_logs_have_no_secrets(&self) -> anyhow::Result<()> {
        for head in self.cluster.heads() {
            let log = self.cluster.log_of(&head);
            ensure!(!log.contains(PASSWORD) && !log.contains(KEY), "{log}");
        }
        Ok(())
    }
}

#[test]
fn mail_is_sent_only_over_verified_tls_and_explains_the_failure() -> anyhow::Result<()> {
    let site = Site::start(1)?;
    site.use_mail_server("plain", "starttls")?;
    site.submit("--mail-type FAIL,TIME_LIMIT_80 -n größe", "exit 3")?;
    site.wait_for_log("STARTTLS is not supported")?;
    let retried = "to ada@lab.org is being retried";
    site.wait_for_page(
        "1",
        &["fail, time80 to the", retried, "administrators can see"],
    )?;
    site.use_mail_server("starttls", "starttls")?;
    site.wait_for_log("UnknownIssuer")?;
    let refusal = site.dir.path().join("refuse-login");
    std::fs::write(&refusal, "")?;
    site.goctl("admin notifications set --ca-file ca.pem")?;
    site.wait_for_log("5.7.30")?;
    std::fs::remove_file(refusal)?;
    let mail = site.wait_for("starttls", "job 1 \\\"größe\\\" failed")?;
    ensure!(mail["to"] == json!(["ada@lab.org"]) && mail["authenticated"] == true);
    let body = mail["body"].as_str().unwrap_or_default();
    ensure!(
        body.contains(": exit code 3") && body.contains("goctl rerun 1"),
        "{body}"
    );

    let shown = site.use_mail_server("tls", "tls")?;
    ensure!(!shown.contains(PASSWORD), "{shown}");
    site.submit("--notify time50,fail --time 24s --grace 1s", "sleep 600")?;
    site.wait_for("tls", "used 50% of its time limit")?;
    site.goctl("update 2 --time 1s")?;
    site.wait_for("tls", "goctl rerun 2 --time TIME")?;

    let id = site.submit("--notify end --array 1-30", "true")?;
    site.goctl(&format!("watch {id}"))?;
    site.wait_for("tls", ": 30 succeeded")?;
    site.wait_for_metric("notifications_pending 0")?;
    site.wait_for_metric(r#"notification_deliveries_total{channel="mail",result="sent"} 4"#)?;
    ensure!(site.received("plain").is_empty() && site.received("tls").len() == 3);
    ensure!(!site.goctl("show 1")?.contains(retried));
    site.check_logs_have_no_secrets()
}

#[test]
fn webhook_reaches_internal_addresses_only_if_allowed() -> anyhow::Result<()> {
    let site = Site::start(1)?;
    site.goctl("admin notifications set --webhook-everyone")?;
    let hosts = ["127.0.0.1", "localhost", "0x7f.1", "[::ffff:127.0.0.1]"];
    for (index, host) in hosts.into_iter().enumerate() {
        site.set_webhook(&format!("hook{index}"), "http", host)?;
        site.submit(&format!("--webhook hook{index}"), "true")?;
    }
    site.wait_for_metric(r#"notification_deliveries_total{channel="webhook",result="dropped"} 4"#)?;
    ensure!(!site.dir.path().join("received.jsonl").exists());
    site.wait_for_page(
        "2",
        &["to webhook hook1 was dropped", "an internal address"],
    )?;
    ensure!(!site.goctl("show 2")?.contains("hook0"));

    site.goctl("admin notifications set --allowed-networks 127.0.0.1")?;
    site.set_webhook("redirect", "http", "127.0.0.1")?;
    site.submit("--webhook redirect", "true")?;
    site.wait_for_page("5", &["is being retried", "307 Temporary Redirect"])?;
    ensure!(site.received("/redirected").is_empty());
    eventually("the request is repeated", || {
        Ok(site.received("/redirect").get(1).map(drop))
    })
}

#[test]
fn new_leader_sends_unanswered_messages_again_with_their_ids() -> anyhow::Result<()> {
    let mut site = Site::start(3)?;
    site.use_mail_server("starttls", "starttls")?;
    site.goctl(
        "admin notifications set --ca-file ca.pem --webhook-everyone --allowed-networks \
         127.0.0.1,::1",
    )?;
    site.set_webhook("ci", "https", "localhost")?;
    let stall = site.dir.path().join("stall");
    std::fs::write(&stall, "")?;
    let options = "--webhook ci --mail-user ada@lab.org --tag all";
    site.submit(options, "exit 3")?;
    let first = [
        site.wait_for("starttls", "job 1")?,
        site.wait_for("/ci", "job 1")?,
    ];
    // Jobs run while both servers hang, and their notifications become one digest.
    for _ in 0..5 {
        site.submit(options, "true")?;
    }
    site.goctl("watch 2-6")?;

    site.cluster.kill(&site.cluster.leader()?)?;
    std::fs::remove_file(stall)?;
    for (server, first) in ["starttls", "/ci"].into_iter().zip(first) {
        let digest = site.wait_for(server, "jobs: 5 succeeded")?;
        ensure!(digest["id"] != first["id"], "{digest}");
        let received = site.received(server);
        let is_same = |it: &&Value| it["id"] == first["id"] && it["body"] == first["body"];
        let answered = received.iter().filter(|it| it["stalled"] == false);
        ensure!(answered.filter(is_same).count() > 0, "{received:?}");
    }
    let requests = site.received("/ci");
    ensure!(requests.iter().all(|request| request["verified"] == true));
    let item = &requests[0]["body"]["data"]["items"][0];
    ensure!(
        item["event"] == "failed" && item["exit_code"] == 3,
        "{item}"
    );
    site.check_logs_have_no_secrets()
}
