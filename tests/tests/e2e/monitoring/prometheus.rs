//! The alert rules and the dashboards, with `promtool` and a Prometheus that scrapes a cluster.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use tests::cluster::{Cluster, eventually};
use tests::ports::free_address;
use tokio::runtime::Runtime;

use super::{SMALL, goctl, start};
use crate::fixture::wait_state;

const RULES: &str = "packaging/prometheus/rules.yml";
const RULE_TESTS: &str = "packaging/prometheus/rules_test.yml";
const RUNBOOK: &str = "docs/src/admin/runbook.md";

fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(name)
}

/// The rests of the lines of a file that begin with `prefix`.
fn lines_after(file: &str, prefix: &str) -> anyhow::Result<BTreeSet<String>> {
    let text = fs::read_to_string(path(file))?;
    let rests = text.lines().filter_map(|it| it.trim().strip_prefix(prefix));
    Ok(rests.map(str::to_owned).collect())
}

#[test]
fn each_alert_fires_is_silent_and_has_a_runbook() -> anyhow::Result<()> {
    let alerts = lines_after(RULES, "- alert: ")?;
    ensure!(!alerts.is_empty());
    assert_eq!(lines_after(RUNBOOK, "## ")?, alerts);
    let anchors = alerts.iter().map(|name| name.to_lowercase()).collect();
    assert_eq!(
        lines_after(RULES, "runbook: /docs/admin/runbook.md#")?,
        anchors
    );
    let tests = fs::read_to_string(path(RULE_TESTS))?;
    for alert in &alerts {
        let name = format!("alertname: {alert}\n");
        let cases = tests.split("- name: ").filter(|case| case.contains(&name));
        let fires: BTreeSet<bool> = cases.map(|case| case.contains("exp_labels")).collect();
        ensure!(fires.len() == 2, "{alert} lacks a firing or a silent case");
    }
    let mut promtool = Command::new("promtool");
    let output = promtool.args(["test", "rules"]).arg(path(RULE_TESTS));
    let output = output.output().context("see packaging/setup.sh")?;
    ensure!(output.status.success(), "{output:?}");
    Ok(())
}

/// A Prometheus server, which is stopped when it is dropped.
struct Prometheus {
    process: Child,
    url: String,
    runtime: Runtime,
    http: reqwest::Client,
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Prometheus {
    /// Scrapes as docs/src/admin/monitoring.md says.
    fn start(cluster: &Cluster) -> anyhow::Result<Prometheus> {
        let dir = cluster.path();
        let token = goctl(cluster, "token create --scope read")?;
        fs::write(dir.join("prometheus.token"), token)?;
        let urls = cluster.heads().into_iter();
        let urls = urls.filter_map(|head| cluster.node(&head).ok()?.api.clone());
        let targets: Vec<String> = urls.map(|url| url.replace("https://", "")).collect();
        let config = json!({
            "global": {"scrape_interval": "2s", "evaluation_interval": "2s"},
            "rule_files": [path(RULES)],
            "scrape_configs": [{
                "job_name": "godocker",
                "scheme": "https",
                "authorization": {"credentials_file": "prometheus.token"},
                "tls_config": {"ca_file": "head-1/tls/ca.crt"},
                "static_configs": [{"targets": targets}],
            }],
        });
        fs::write(dir.join("prometheus.yml"), config.to_string())?;
        let address = free_address()?;
        let process = Command::new("prometheus")
            .current_dir(&dir)
            .args(["--config.file=prometheus.yml", "--storage.tsdb.path=tsdb"])
            .arg(format!("--web.listen-address={address}"))
            .stdin(Stdio::null())
            .stderr(fs::File::create(dir.join("prometheus.log"))?)
            .spawn();
        transport::tls::install_crypto();
        Ok(Prometheus {
            runtime: Runtime::new()?,
            http: reqwest::Client::builder().no_proxy().build()?,
            url: format!("http://{address}/api/v1"),
            process: process.context("start prometheus: see packaging/setup.sh")?,
        })
    }

    fn get(&self, path: &str, query: &str) -> anyhow::Result<Value> {
        let url = format!("{}/{path}", self.url);
        let url = reqwest::Url::parse_with_params(&url, [("query", query)])?;
        let response = async { self.http.get(url).send().await?.json::<Value>().await };
        let mut response = self.runtime.block_on(response)?;
        ensure!(response["status"] == "success", "{query}: {response}");
        Ok(response["data"].take())
    }

    /// Waits until a query returns numbers, and returns its series.
    fn wait_data(&self, query: &str) -> anyhow::Result<Vec<Value>> {
        eventually(&format!("`{query}` has data"), || {
            let data = self.get("query", query)?;
            let series = data["result"].as_array().context("no result")?;
            let has_number = series.iter().any(|it| it["value"][1] != "NaN");
            Ok(has_number.then(|| series.clone()))
        })
    }
}

#[test]
fn every_query_of_alerts_and_dashboards_finds_data() -> anyhow::Result<()> {
    let mut cluster = start("info")?;
    let prometheus = Prometheus::start(&cluster)?;
    prometheus.wait_data("sum(up) == 3")?;
    let submit = |line: &str| {
        let id = goctl(&cluster, &format!("submit -q {line}"))?;
        anyhow::Ok(id.trim().parse()?)
    };
    submit("--cpu 999 -- true")?;
    let running = submit(&format!("{SMALL} -- sleep 600"))?;
    wait_state(&cluster, running, "running")?;
    wait_state(&cluster, submit(&format!("{SMALL} -- true"))?, "succeeded")?;
    let dir = cluster.path().display().to_string();
    fs::write(format!("{dir}/passphrase"), "correct horse battery staple")?;
    let save = format!("admin snapshot save {dir}/lab.snap --passphrase-file {dir}/passphrase");
    goctl(&cluster, &save)?;

    let mut dashboards = 0;
    for file in fs::read_dir(path("packaging/grafana"))? {
        let dashboard: Value = serde_json::from_slice(&fs::read(file?.path())?)?;
        check_dashboard(&prometheus, &dashboard).with_context(|| dashboard["uid"].to_string())?;
        dashboards += 1;
    }
    ensure!(dashboards > 0);
    check_rules(&prometheus)?;

    cluster.kill("worker-2")?;
    prometheus.wait_data("ALERTS{alertname=\"GodockerNodeDown\"}")?;
    Ok(())
}

fn check_dashboard(prometheus: &Prometheus, dashboard: &Value) -> anyhow::Result<()> {
    let list = |value: &Value| value.as_array().cloned().context("not a list");
    let expand = |query: &str| {
        let query = query.replace("$cluster", "godocker").replace("$node", ".*");
        query.replace("$__rate_interval", "10m")
    };
    for variable in list(&dashboard["templating"]["list"])? {
        let query = variable["query"].as_str().context("no query")?;
        let Some(arguments) = query.strip_prefix("label_values(") else {
            continue;
        };
        let arguments = arguments.trim_end_matches(')').rsplit_once(", ");
        let (selector, label) = arguments.context("no label")?;
        let series = prometheus.wait_data(&expand(selector))?;
        ensure!(series[0]["metric"][label].is_string(), "{query}");
    }
    for panel in list(&dashboard["panels"])? {
        for target in list(&panel["targets"])? {
            let query = target["expr"].as_str().context("no expression")?;
            let series = prometheus.wait_data(&expand(query))?;
            let legend = target["legendFormat"].as_str().context("no legend")?;
            for label in legend.split("{{").skip(1) {
                let label = label.trim_end_matches(['}', ' ']);
                ensure!(series[0]["metric"][label].is_string(), "{query}: {label}");
            }
        }
    }
    Ok(())
}

/// Every metric in a rule exists, and every health check has a rule and a runbook.
fn check_rules(prometheus: &Prometheus) -> anyhow::Result<()> {
    let rules = fs::read_to_string(path(RULES))?;
    let words = rules.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    for metric in words.filter(|word| word.starts_with("godocker_")) {
        prometheus.wait_data(metric)?;
    }
    let series = prometheus.wait_data("godocker_health_check_failing")?;
    let checks = series
        .iter()
        .filter_map(|it| it["metric"]["check"].as_str());
    let checks: BTreeSet<&str> = checks.collect();
    let in_rules = rules.split("check=\"").skip(1);
    assert_eq!(
        checks,
        in_rules.filter_map(|it| it.split('"').next()).collect()
    );
    let runbook = fs::read_to_string(path(RUNBOOK))?;
    for check in checks {
        ensure!(runbook.contains(&format!("`{check}`")), "{check}");
    }
    Ok(())
}
