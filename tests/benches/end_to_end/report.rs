//! Prints and records the results.

use std::fmt::Write as _;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use serde::Serialize;

use crate::ratios::{self, Limit};

/// The results of a run.
#[derive(Default)]
pub(crate) struct Report {
    metrics: Vec<Metric>,
    /// Limits that were missed. They fail the run at its end.
    pub(crate) violations: Vec<String>,
}

/// One result.
#[derive(Serialize)]
struct Metric {
    metric: String,
    value: f64,
    unit: &'static str,
    better: &'static str,
}

/// Whether a higher or a lower value is better.
#[derive(Clone, Copy)]
pub(crate) enum Better {
    Higher,
    Lower,
}

impl Report {
    /// Prints and records a result.
    pub(crate) fn add(&mut self, metric: &str, value: f64, unit: &'static str, way: Better) {
        print_line(&format!("{metric:<58} {value:>10.2} {unit}"));
        let better = match way {
            Better::Higher => "higher",
            Better::Lower => "lower",
        };
        let value = (value * 1e3).round() / 1e3;
        self.metrics.push(Metric {
            metric: metric.into(),
            value,
            unit,
            better,
        });
    }

    /// Prints and records a ratio, and a violation unless it is within its [limit](ratios::limit).
    pub(crate) fn add_ratio(&mut self, metric: &str, value: f64) {
        let (better, limit, is_within) = match ratios::limit(metric) {
            Some(Limit::AtLeast(limit)) => (Better::Higher, limit, value >= limit),
            Some(Limit::AtMost(limit)) => (Better::Lower, limit, value <= limit),
            None => {
                self.violations.push(format!(
                    "{metric} is {value:.3}, and has no limit in ratios.rs"
                ));
                return;
            }
        };
        self.add(metric, value, "", better);
        if !is_within || !value.is_finite() {
            self.violations
                .push(format!("{metric} is {value:.3}, the limit is {limit}"));
        }
    }

    /// Records a violation if a result exceeds its limit.
    pub(crate) fn check_at_most(&mut self, metric: &str, value: f64, limit: f64) {
        if value > limit {
            self.violations
                .push(format!("{metric} is {value:.2}, the limit is {limit}"));
        }
    }

    /// Writes `target/bench/report.json` in the workspace.
    pub(crate) fn write(&self) -> anyhow::Result<()> {
        let dir = root()?.join("target/bench");
        std::fs::create_dir_all(&dir)?;
        let path = dir.join("report.json");
        std::fs::write(&path, serde_json::to_string_pretty(&self.metrics)? + "\n")?;
        print_line(&format!("report written to {}", path.display()));
        Ok(())
    }
}

/// Returns the root of the workspace.
pub(crate) fn root() -> anyhow::Result<PathBuf> {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package
        .parent()
        .map(Path::to_path_buf)
        .context("the package has no parent directory")
}

/// Returns a count per second.
pub(crate) fn rate(count: usize, elapsed: Duration) -> f64 {
    #[allow(clippy::cast_precision_loss, reason = "a count of jobs")]
    let count = count as f64;
    count / elapsed.as_secs_f64()
}

/// Returns a percentile of sorted durations, by the nearest-rank method.
pub(crate) fn percentile(times: &[Duration], percent: usize) -> Duration {
    let rank = (times.len() * percent).div_ceil(100).max(1);
    times.get(rank - 1).copied().unwrap_or_default()
}

/// Returns a duration in milliseconds.
pub(crate) fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

/// Prints the median, the 99th percentile, minimum and maximum.
pub(crate) fn print_times(what: &str, times: &mut [Duration]) {
    times.sort_unstable();
    let mut line = format!("{what:<58}");
    for (name, percent) in [("p50", 50), ("p99", 99), ("max", 100)] {
        let _ = write!(line, " {name} {:.2} ms", millis(percentile(times, percent)));
    }
    print_line(&line);
}

/// Prints a line.
#[allow(clippy::print_stdout, reason = "benchmark results")]
pub(crate) fn print_line(line: &str) {
    println!("{line}");
    let _ = std::io::stdout().flush();
}
