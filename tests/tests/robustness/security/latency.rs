//! Latency limits for the operations of ordinary users, and the table of results.

use std::fmt::Write;
use std::time::Duration;

use super::users::{Latencies, Operation};

/// Under attack, an operation may take this many times its baseline.
const FACTOR: u32 = 2;
/// The percentiles that are checked, each with an additional allowance. Heads, nodes, users and
/// attackers share one host in this test, so the slowest operations have waited for a CPU.
const PERCENTILES: [(usize, Duration); 2] =
    [(50, Duration::ZERO), (95, Duration::from_millis(150))];

/// Returns the operations that exceed their limit. Operations without samples are skipped: they
/// waited for an earlier one, which is reported.
pub(super) fn too_slow(baseline: &Latencies, now: &Latencies) -> Vec<String> {
    let mut violations = Vec::new();
    for (operation, before) in baseline {
        let Some(now) = now.get(operation) else {
            continue;
        };
        for (percent, allowance) in PERCENTILES {
            let (duration, before) = (now.percentile(percent), before.percentile(percent));
            let limit = before * FACTOR + allowance;
            if duration > limit {
                let (duration, limit) = (duration.as_millis(), limit.as_millis());
                violations.push(format!(
                    "{operation}: p{percent} {duration} ms, at most {limit} ms"
                ));
            }
        }
    }
    violations
}

/// Returns the header of the table.
pub(super) fn header() -> String {
    let mut line = String::new();
    for operation in Operation::ALL {
        let _ = write!(line, "{operation:>11}");
    }
    line + "  p50/p95 in ms"
}

/// Returns the row of one attack, with the latencies meanwhile.
pub(super) fn row(name: &str, latencies: &Latencies) -> String {
    let mut line = String::new();
    for operation in Operation::ALL {
        let cell = latencies.get(&operation).map_or("-".into(), |times| {
            let [p50, p95] = PERCENTILES.map(|(percent, _)| times.percentile(percent).as_millis());
            format!("{p50}/{p95}")
        });
        let _ = write!(line, "{cell:>11}");
    }
    format!("{line}  {name}")
}
