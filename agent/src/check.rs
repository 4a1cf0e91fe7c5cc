//! Preflight checks: whether this host meets the requirements of a node, with a hint for each
//! failure.
//!
//! The host is not changed, except for the containers' init program, which stays in the data
//! directory. A temporary file, an empty container and an object in the bucket are removed again.

mod engine;
mod gpus;
mod machine;
mod network;
mod offer;
mod plugin;
mod ports;
mod result;
mod storage;

use std::io::Write;

use std::path::Path;

use model::ClusterId;
use model::NodeId;

use crate::config::{CertificateFiles, Config, RuntimeChoice};
use crate::daemon::runtime_detection;
use crate::identity::DataDir;

pub use result::{CheckResult, CheckStatus};

/// Runs all checks that apply to this configuration.
pub async fn run(config: &Config) -> Vec<CheckResult> {
    let mut results = vec![machine::privileges(config)];
    results.extend(machine::kernel_version());
    let (cluster, node) = (ClusterId([0; 16]), NodeId(0));
    let dir = DataDir(config.node.data_dir.clone());
    let kind = runtime_detection::recorded_choice(config, &dir);
    results.extend(match &kind {
        RuntimeChoice::Auto | RuntimeChoice::Docker => engine::run(config, cluster, node).await,
        RuntimeChoice::Exec(program) => plugin::run(config, program, cluster, node).await,
        RuntimeChoice::Process | RuntimeChoice::Mock | RuntimeChoice::None => Vec::new(),
    });
    if kind == RuntimeChoice::Process {
        results.extend(machine::user_namespaces(Path::new("/proc/sys")));
    }
    results.extend(gpus::run(config).await);
    results.extend(offer::cpuset(config));
    results.extend(offer::scratch(config));
    results.extend(machine::units().await);
    results.extend(machine::control_groups());
    results.extend(storage::run(&config.node.data_dir));
    results.extend(storage::shared(config).await);
    results.extend(ports::run(&config.node));
    results.extend(network::run(config).await);
    results.extend(config.node.site_certificates.iter().map(site_certificate));
    results.push(machine::clock());
    results
}

/// Tries the bucket. Unlike the checks of [`run`], it must not keep a node from joining.
pub async fn bucket(config: &Config) -> Option<CheckResult> {
    // A worker may share the configuration of the heads, without their credentials.
    let node = crate::identity::DataDir(config.node.data_dir.clone()).load();
    if node.is_ok_and(|node| !node.head) {
        return None;
    }
    Some(match config.bucket.check().await? {
        Ok(()) => CheckResult::ok("bucket", &config.bucket.url),
        Err(reason) => CheckResult::fail(
            "bucket",
            reason,
            "correct [bucket]; its key must be able to write, read, list and delete objects",
        ),
    })
}

fn site_certificate(files: &CertificateFiles) -> CheckResult {
    match files.load() {
        Ok(certificate) => CheckResult::ok("certificate", certificate.names.join(", ")),
        Err(reason) => CheckResult::warn("certificate", reason, "correct node.site_certificates"),
    }
}

/// Prints the results, with √, ! or × for the status, hints, and a summary.
///
/// # Errors
/// If `out` cannot be written.
pub fn print(results: &[CheckResult], out: &mut impl Write) -> std::io::Result<()> {
    let width = results
        .iter()
        .map(|result| result.name.len())
        .max()
        .unwrap_or(0);
    for result in results {
        let label = match result.status {
            CheckStatus::Ok => '√',
            CheckStatus::Warn => '!',
            CheckStatus::Fail => '×',
        };
        writeln!(out, "{label} {:width$}  {}", result.name, result.detail)?;
        if !result.hint.is_empty() {
            writeln!(out, "  {:width$}  → {}", "", result.hint)?;
        }
    }
    let count = |status| {
        results
            .iter()
            .filter(|result| result.status == status)
            .count()
    };
    writeln!(out)?;
    match (count(CheckStatus::Fail), count(CheckStatus::Warn)) {
        (0, 0) => writeln!(out, "This host is ready."),
        (0, warnings) => writeln!(out, "This host is ready; warnings: {warnings}."),
        (failures, _) => writeln!(out, "This host is not ready; failed checks: {failures}."),
    }
}

/// True if no check failed.
pub fn can_serve(results: &[CheckResult]) -> bool {
    results
        .iter()
        .all(|result| result.status != CheckStatus::Fail)
}
