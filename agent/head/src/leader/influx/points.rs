//! Points of the InfluxDB export: one per finished attempt, and the current cluster metrics.
//!
//! `god_task_usage` and `god_scheduler` have the fields of the original GO-Docker; the
//! `godocker_…` measurements match `/metrics`.

use std::collections::BTreeMap;

use model::history::accounting::UsageRecord;
use model::jobs::query::ActiveState;
use model::{MilliCpus, Millis, Resources, State, Timestamp};

use super::line::Line;
use crate::leader::scheduler_metrics::MetricsSnapshot;

/// Nanoseconds per millisecond.
const NANOS: u64 = 1_000_000;
/// Bytes per GiB.
const GIB: f64 = 1_073_741_824.0;

/// Returns the point of a finished attempt. InfluxDB overwrites points with the same tags and time,
/// so the nanoseconds below the millisecond are derived from the attempt's numbers. They are the
/// same each time the point is written.
pub(super) fn usage_point(cluster: &str, record: &UsageRecord) -> String {
    let end = &record.result;
    let task = record.attempt.task;
    let nanos = task.job.0.wrapping_add(u64::from(task.index) * 7_919);
    let nanos = nanos.wrapping_add(u64::from(end.number) * 104_729) % NANOS;
    Line::of("god_task_usage")
        .tag("cluster", cluster)
        .tag("user", &record.owner.0)
        .tag("project", &record.project)
        .tag("queue", &record.queue)
        .tag("image", &model::jobs::image::familiar(&record.image))
        .tag("node", &end.node_name)
        .tag("state", end.outcome.as_str())
        .number("cpu", cores(record.requested.cpu))
        .number("ram", record.requested.memory.0 as f64 / GIB)
        .number("durationtime", seconds(end.elapsed()))
        .number(
            "waitingtime",
            seconds(end.life().waited(record.eligible_at)),
        )
        .number("cpu_used_seconds", end.usage.cpu_micros as f64 / 1e6)
        .count("memory_peak_bytes", end.usage.memory_peak.0)
        .at(end
            .finished_at
            .0
            .saturating_mul(NANOS)
            .saturating_add(nanos))
}

/// Returns the points of the current cluster metrics. `before`: scheduler metrics at the last
/// write.
pub(super) fn snapshot(
    state: &State,
    before: &MetricsSnapshot,
    now: &MetricsSnapshot,
    at: Timestamp,
) -> String {
    let cluster = state.meta().name.as_str();
    let nanos = at.0.saturating_mul(NANOS);
    let measurement = |name| Line::of(name).tag("cluster", cluster);
    let states = state.task_counts();
    let running = states.get(&ActiveState::Running).copied().unwrap_or(0);
    let mut scheduler = measurement("god_scheduler")
        .count("nb_pending", state.pending_count())
        .count("nb_running", running);
    let plans = now.plans.count().saturating_sub(before.plans.count());
    if plans > 0 {
        let micros = now
            .plans
            .total_micros
            .saturating_sub(before.plans.total_micros);
        let mean = micros as f64 / plans as f64 / 1e6;
        scheduler = scheduler.number("duration_scheduler", mean);
    }
    let mut text = scheduler.at(nanos);
    for (state, count) in states {
        let line = measurement("godocker_jobs").tag("state", state.as_str());
        text.push_str(&line.count("count", count).at(nanos));
    }
    for (status, count) in nodes(state) {
        let line = measurement("godocker_nodes").tag("state", status);
        text.push_str(&line.count("count", count).at(nanos));
    }
    text.push_str(&resources(state, measurement("godocker_resources")).at(nanos));
    text
}

/// Number of nodes by status.
fn nodes(state: &State) -> BTreeMap<&'static str, u64> {
    let mut counts = BTreeMap::new();
    for node in state.nodes() {
        *counts.entry(node.status.as_str()).or_default() += 1;
    }
    counts
}

/// Resources of all nodes: capacity, allocated to jobs, and available for new jobs.
fn resources(state: &State, line: Line) -> Line {
    let [mut capacity, mut allocated, mut available] = [Resources::default(); 3];
    for node in state.nodes() {
        capacity = capacity.plus(&node.capacity());
        allocated = allocated.plus(&state.allocated(node.id));
        available = available.plus(&state.available(node));
    }
    line.number("cpu_cores", cores(capacity.cpu))
        .number("cpu_allocated_cores", cores(allocated.cpu))
        .number("cpu_free_cores", cores(available.cpu))
        .count("memory_bytes", capacity.memory.0)
        .count("memory_allocated_bytes", allocated.memory.0)
        .count("memory_free_bytes", available.memory.0)
}

fn cores(cpu: MilliCpus) -> f64 {
    cpu.0 as f64 / 1e3
}

fn seconds(duration: Millis) -> f64 {
    duration.0 as f64 / 1e3
}

#[cfg(test)]
mod tests {
    use model::jobs::attempt::{AttemptResult, ExitStatus, Outcome, StartInfo, Usage};
    use model::resource::ResourceTime;
    use model::{Bytes, FencingToken, JobId, NodeId};

    use super::*;

    fn record(job: u64, started: Option<u64>) -> UsageRecord {
        let started = started.map(|at| StartInfo {
            at: Timestamp(at),
            ..StartInfo::default()
        });
        UsageRecord {
            attempt: JobId(job).task().attempt(1),
            owner: "ann lee".into(),
            project: "lab".into(),
            queue: "default".into(),
            name: "j".into(),
            requested: Resources {
                cpu: MilliCpus(1_500),
                memory: Bytes(1 << 29),
                gpus: 0,
                ..Resources::default()
            },
            image: "debian:12".into(),
            submitted_at: Timestamp(1_000),
            eligible_at: Timestamp(2_000),
            charged: ResourceTime::default(),
            gpu_time: Default::default(),
            result: AttemptResult {
                record: None,
                cpu_limit: Default::default(),
                memory_limit: Bytes(0),
                number: 1,
                node: NodeId(2),
                node_name: "n1".into(),
                fencing_token: FencingToken(3),
                placed_at: Timestamp(3_000),
                started,
                finished_at: Timestamp(10_500),
                suspended_for: Default::default(),
                extension: Default::default(),
                outcome: Outcome::Failed,
                exit: ExitStatus::default(),
                usage: Usage {
                    cpu_micros: 2_500_000,
                    memory_peak: Bytes(77),
                    ..Usage::default()
                },
                message: String::new(),
                results: None,
            },
        }
    }

    #[test]
    fn usage_point_has_the_fields_of_the_original() {
        let point = usage_point("dev", &record(7, Some(4_000)));
        let expected = "god_task_usage,cluster=dev,user=ann\\ lee,project=lab,queue=default,\
            image=debian:12,node=n1,state=failed cpu=1.5,ram=0.5,durationtime=6.5,waitingtime=2,\
            cpu_used_seconds=2.5,memory_peak_bytes=77i 10500104736\n";
        assert_eq!(point, expected);
        let never_started = usage_point("dev", &record(7, None));
        assert!(
            never_started.contains("durationtime=0,waitingtime=8.5,"),
            "{never_started}"
        );
        // Finished in the same millisecond, but a different point.
        let other = usage_point("dev", &record(8, Some(4_000)));
        assert!(other.ends_with(" 10500104737\n"), "{other}");
    }
}
