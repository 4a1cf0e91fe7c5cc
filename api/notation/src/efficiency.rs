//! Compares requested and used resources of a finished job, and suggests requests.

use api_types::jobs::{Job, JobState};
use jiff::Timestamp;
use serde::Serialize;

/// Suggest a lower request if less than this share was used.
const LOW_USAGE: f64 = 0.5;
/// Headroom of a suggestion, relative to the usage.
const HEADROOM: f64 = 1.25;
/// Minimum run time for a suggestion of CPUs, in seconds.
const SECONDS_MIN: f64 = 10.0;
/// Suggested memory is a multiple of this number of bytes.
const MEMORY_STEP: f64 = 67_108_864.0;

/// Resource usage of a job.
#[derive(Serialize)]
pub struct Efficiency {
    /// Job ID.
    pub job: u64,
    /// Index of the task of an array.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub task: Option<u32>,
    /// Job name.
    pub name: String,
    /// Final state.
    pub state: JobState,
    /// Run time of the last attempt, without suspensions.
    pub elapsed_seconds: f64,
    /// Requested CPU cores.
    pub cpu: f64,
    /// Used share of the requested CPU time; can slightly exceed 1.
    pub cpu_used_ratio: f64,
    /// Requested memory.
    pub memory_bytes: u64,
    /// Peak memory usage as a share of the requested memory.
    pub memory_peak_ratio: f64,
    /// Options that would fit better, such as `--mem 320M`.
    pub suggested: Vec<String>,
}

/// Calculates the resource usage of a job; `None` if it never ran or is still running.
pub fn efficiency_of(job: &Job) -> Option<Efficiency> {
    let usage = job.usage.as_ref().filter(|_| job.state.is_finished())?;
    let attempt = job.attempts.last()?;
    let timestamp = |text: &Option<String>| text.as_ref()?.parse::<Timestamp>().ok();
    let (from, to) = (
        timestamp(&attempt.started_at)?,
        timestamp(&attempt.finished_at)?,
    );
    let suspended = std::time::Duration::from_secs(job.suspended_seconds.unwrap_or(0));
    let elapsed_seconds =
        (to.duration_since(from).as_secs_f64() - suspended.as_secs_f64()).max(0.0);
    let requested = job.cpu * elapsed_seconds;
    let share = |used: f64, requested: f64| {
        if requested > 0.0 {
            used / requested
        } else {
            0.0
        }
    };
    let mut row = Efficiency {
        job: job.id,
        task: job.task,
        name: job.name.clone(),
        state: job.state,
        elapsed_seconds,
        cpu: job.cpu,
        cpu_used_ratio: share(usage.cpu_seconds, requested),
        memory_bytes: job.memory_bytes,
        memory_peak_ratio: share(number(usage.memory_peak_bytes), number(job.memory_bytes)),
        suggested: Vec::new(),
    };
    row.suggested = suggested(job, &row);
    Some(row)
}

fn suggested(job: &Job, row: &Efficiency) -> Vec<String> {
    let mut suggested = Vec::new();
    if row.elapsed_seconds >= SECONDS_MIN && row.cpu > 1.0 && row.cpu_used_ratio < LOW_USAGE {
        let cpus = (row.cpu * row.cpu_used_ratio * HEADROOM).ceil().max(1.0);
        suggested.push(format!("--cpu {cpus}"));
    }
    if job.oom_killed {
        suggested.push(format!("--mem {}", memory(number(job.memory_bytes) * 2.0)));
    } else if row.memory_peak_ratio < LOW_USAGE && number(job.memory_bytes) > MEMORY_STEP * 2.0 {
        let peak = row.memory_peak_ratio * number(job.memory_bytes);
        suggested.push(format!("--mem {}", memory(peak * HEADROOM)));
    }
    match job.time_limit_seconds {
        Some(limit) if job.state == JobState::TimedOut => {
            suggested.push(format!("--time {}s", limit.saturating_mul(2)));
        }
        Some(_) | None => {}
    }
    suggested
}

/// Formats memory for `--mem`, rounded up.
fn memory(bytes: f64) -> String {
    let steps = (bytes / MEMORY_STEP).ceil().max(1.0);
    format!("{}M", steps * MEMORY_STEP / 1_048_576.0)
}

#[allow(
    clippy::cast_precision_loss,
    reason = "memory sizes are displayed with two digits"
)]
fn number(bytes: u64) -> f64 {
    bytes as f64
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

    use serde_json::json;

    use super::*;

    fn job(cpu: f64, used: f64, peak: u64, more: &serde_json::Value) -> Job {
        let usage = json!({"cpu_seconds": used, "memory_bytes": 0, "memory_peak_bytes": peak,
            "processes": 0, "processes_peak": 1, "io_read_bytes": 0, "io_written_bytes": 0});
        let attempt = json!({"id": "7_0#1", "number": 1, "node": "n", "state": "succeeded",
            "assigned_at": "", "started_at": "2026-11-26T10:00:00Z",
            "finished_at": "2026-11-26T10:01:40Z"});
        let mut job = json!({"id": 7, "name": "a", "owner": "ada", "state": "succeeded",
            "cpu": cpu, "memory_bytes": 1_u64 << 30, "submitted_at": "", "usage": usage,
            "attempts": [attempt]});
        let all = job.as_object_mut().unwrap();
        all.extend(more.as_object().unwrap().clone());
        serde_json::from_value(job).unwrap()
    }

    fn suggestions(job: &Job) -> Vec<String> {
        efficiency_of(job).unwrap().suggested
    }

    #[test]
    fn low_usage_suggests_smaller_requests() {
        let none = json!({});
        assert_eq!(
            suggestions(&job(4.0, 100.0, 1 << 28, &none)),
            ["--cpu 2", "--mem 320M"]
        );
        assert_eq!(suggestions(&job(4.0, 300.0, 900 << 20, &none)), [""; 0]);
        assert_eq!(
            suggestions(&job(1.0, 1.0, 900 << 20, &none)),
            [""; 0],
            "must not go below one CPU"
        );
    }

    #[test]
    fn exceeded_limits_suggest_larger_requests() {
        let out = json!({"state": "out_of_memory", "oom_killed": true});
        assert_eq!(suggestions(&job(1.0, 90.0, 1 << 30, &out)), ["--mem 2048M"]);
        let late = json!({"state": "timed_out", "time_limit_seconds": 100});
        assert_eq!(
            suggestions(&job(1.0, 90.0, 900 << 20, &late)),
            ["--time 200s"]
        );
    }

    #[test]
    fn active_jobs_and_jobs_without_attempts_have_no_efficiency() {
        assert!(efficiency_of(&job(1.0, 1.0, 1, &json!({"state": "running"}))).is_none());
        assert!(efficiency_of(&job(1.0, 1.0, 1, &json!({"attempts": []}))).is_none());
    }
}
