//! Latency limits for the operations of ordinary users, and the table of results.

use std::fmt::Write;
use std::time::Duration;

use super::users::{Latencies, Operation};

/// During an attack, an operation may take this many times its baseline, plus an allowance. Heads,
/// nodes, users and attackers share one host in this test, so operations also compete with the
/// attackers for CPU time, which they would not in production.
const FACTOR: u32 = 2;
const ALLOWANCE: Duration = Duration::from_millis(150);
/// The percentiles that are checked.
const PERCENTILES: [usize; 2] = [50, 95];

/// Returns the operations that exceed their limit. Operations without samples are skipped: they
/// waited for an earlier one, which is reported.
pub(super) fn too_slow(baseline: &Latencies, now: &Latencies) -> Vec<String> {
    let mut violations = Vec::new();
    for (operation, before) in baseline {
        let Some(now) = now.get(operation) else {
            continue;
        };
        for percent in PERCENTILES {
            let (duration, before) = (now.percentile(percent), before.percentile(percent));
            let limit = before * FACTOR + ALLOWANCE;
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
    let mut line = format!("{:<26}", "p50/p95 in ms");
    for operation in Operation::ALL {
        let _ = write!(line, "{operation:>11}");
    }
    line + "   actions"
}

/// Returns the row of one attack, with the latencies meanwhile.
pub(super) fn row(name: &str, latencies: &Latencies, actions: usize, result: &str) -> String {
    let mut line = format!("{name:<26}");
    for operation in Operation::ALL {
        let cell = latencies.get(&operation).map_or("-".into(), |times| {
            let [p50, p95] = PERCENTILES.map(|percent| times.percentile(percent).as_millis());
            format!("{p50}/{p95}")
        });
        let _ = write!(line, "{cell:>11}");
    }
    format!("{line}{actions:>10}  {result}")
}
