//! `admin health`: ask every head what is wrong, and print one line for each finding.

use std::cmp::Reverse;
use std::time::Duration;

use api_types::cluster::ClusterInfo;
use api_types::cluster::health::{Finding, Health, Severity};
use futures_util::future::join_all;
use serde::de::DeserializeOwned;

use crate::client::{Client, Request};
use crate::error::{CliError, ErrorKind};
use crate::output::format::sanitize;
use crate::session::Session;

/// Time for the response of one head. Monitoring must not wait long for one that hangs.
const HEAD_TIMEOUT: Duration = Duration::from_secs(10);
/// The exit code of a monitoring plugin that cannot determine the status.
const EXIT_UNKNOWN: u8 = 3;
/// The check that fails on a head without a quorum.
const NO_LEADER: &str = "no_leader";

/// A head, and its response.
pub(in crate::commands) struct HeadReport {
    /// Its name, or its URL if no head has responded.
    pub(in crate::commands) name: String,
    pub(in crate::commands) url: String,
    pub(in crate::commands) health: Result<Health, CliError>,
}

/// `goctl admin health`. Returns the exit code of a monitoring plugin.
pub(in crate::commands) async fn run(session: &Session) -> Result<u8, CliError> {
    let health = async { merge(&ask_heads(session.client()?).await) };
    let health = match health.await {
        Ok(health) => health,
        Err(error) => {
            crate::output::print_error(&error, session.output.format, EXIT_UNKNOWN);
            return Ok(EXIT_UNKNOWN);
        }
    };
    session.output.print_one(&health, |_| text(&health))?;
    for advice in &health.advice {
        let line = format!("advice: {}. Remedy: {}", advice.message, advice.remedy);
        session.output.status(&sanitize(&line));
    }
    Ok(match health.status {
        Severity::Ok => 0,
        Severity::Warning => 1,
        Severity::Critical => 2,
    })
}

fn text(health: &Health) -> String {
    if health.findings.is_empty() {
        return format!("ok: {}\n", sanitize(&health.summary));
    }
    let lines = health.findings.iter().map(|it| {
        let (severity, check) = (it.severity.as_str(), &it.check);
        let line = format!("{severity} {check}: {}. Remedy: {}", it.message, it.remedy);
        sanitize(&line) + "\n"
    });
    lines.collect()
}

async fn get<T: DeserializeOwned>(client: &Client, url: &str, path: &str) -> Result<T, CliError> {
    let request = Request::get(path);
    let response = tokio::time::timeout(HEAD_TIMEOUT, client.request_json_at(url, &request)).await;
    response.unwrap_or_else(|_elapsed| {
        let message = format!("{url}: no response within {} s", HEAD_TIMEOUT.as_secs());
        Err(CliError::new(ErrorKind::Unreachable, message))
    })
}

/// Asks the configured heads, and then the members that are not among them.
pub(in crate::commands) async fn ask_heads(client: &Client) -> Vec<HeadReport> {
    let ask = async |name: String, url: String| {
        let health: Result<Health, _> = get(client, &url, "/health").await;
        let name = health.as_ref().map_or(name, |it| it.head.clone());
        HeadReport { name, url, health }
    };
    let configured = client.heads().iter();
    let mut reports = join_all(configured.map(|url| ask(url.clone(), url.clone()))).await;
    let Some(best) = best_report(&reports) else {
        return reports;
    };
    let Ok(cluster) = get::<ClusterInfo>(client, &best.url, "/cluster").await else {
        return reports;
    };
    let mut others = Vec::new();
    for head in &cluster.heads {
        let mut known = reports.iter_mut();
        match known.find(|it| it.name == head.name || it.url == head.url) {
            Some(report) if report.health.is_err() => report.name.clone_from(&head.name),
            Some(_) => {}
            None => others.push(ask(head.name.clone(), head.url.clone())),
        }
    }
    reports.extend(join_all(others).await);
    // A configured head may have been removed, or be configured under two URLs.
    reports.retain(|it| it.health.is_ok() || cluster.heads.iter().any(|head| head.name == it.name));
    reports.sort_by_key(|it| (it.name.clone(), it.health.is_err()));
    reports.dedup_by(|a, b| a.name == b.name);
    reports
}

/// The report that knows the cluster best: the leader's, else one of a head with a quorum.
pub(in crate::commands) fn best_report(reports: &[HeadReport]) -> Option<&HeadReport> {
    let rank = |report: &HeadReport| {
        let health = report.health.as_ref().ok()?;
        Some((health.leader, has_quorum(health)))
    };
    let responding = reports.iter().filter(|it| it.health.is_ok());
    responding.max_by_key(|it| rank(it))
}

fn has_quorum(health: &Health) -> bool {
    !health.findings.iter().any(|it| it.check == NO_LEADER)
}

/// The findings about the cluster of the best report, and those of each head about itself.
///
/// # Errors
/// Returns the error of a head if none responds and that is no outage, such as an expired token.
pub(in crate::commands) fn merge(reports: &[HeadReport]) -> Result<Health, CliError> {
    let best = best_report(reports).and_then(|it| it.health.as_ref().ok());
    let mut merged = match best {
        Some(best) => best.clone(),
        None => return without_heads(reports),
    };
    let is_serving = has_quorum(&merged);
    for report in reports.iter().filter(|it| it.name != merged.head) {
        let name = &report.name;
        let message = match &report.health {
            Ok(health) => {
                let local = health.findings.iter().filter(|it| it.local);
                merged.findings.extend(local.cloned());
                if has_quorum(health) || !is_serving {
                    continue;
                }
                format!("{name} cannot reach the leader, or is far behind it")
            }
            Err(error) => format!("{name} does not respond ({})", error.message),
        };
        merged
            .findings
            .push(unreachable(Severity::Warning, message));
    }
    merged.findings.sort_by_key(|it| Reverse(it.severity));
    merged.status = (merged.findings.first()).map_or(Severity::Ok, |it| it.severity);
    Ok(merged)
}

fn without_heads(reports: &[HeadReport]) -> Result<Health, CliError> {
    let errors = || reports.iter().filter_map(|it| it.health.as_ref().err());
    let is_outage = |kind| matches!(kind, ErrorKind::Unreachable | ErrorKind::TimedOut);
    if let Some(error) = errors().find(|error| !is_outage(error.kind)) {
        return Err(error.clone());
    }
    let reasons: Vec<&str> = errors().map(|error| error.message.as_str()).collect();
    let message = format!("no head responds ({})", reasons.join("; "));
    Ok(Health {
        status: Severity::Critical,
        summary: "no head responds".into(),
        findings: vec![unreachable(Severity::Critical, message)],
        ..Health::default()
    })
}

fn unreachable(severity: Severity, message: String) -> Finding {
    Finding {
        check: "head_unreachable".into(),
        severity,
        message,
        remedy: "check the network, and `systemctl status goagent` on the head".into(),
        local: false,
    }
}
