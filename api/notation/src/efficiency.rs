//! Compares requested and used resources of a finished job, and suggests requests.

use api_types::jobs::{Job, JobState};
use jiff::Timestamp;
use serde::Serialize;

/// Suggest a lower request if less than this share was used.
const LOW_USAGE: f64 = 0.5;
/// Headroom of a suggestion, relative to the usage.
const HEADROOM: f64 = 1.25;
/// The least headroom of memory, in bytes: about what a process fills between two samples.
const MEMORY_HEADROOM_MIN: f64 = 33_554_432.0;
/// Minimum run time for a suggestion of CPUs, in seconds.
const SECONDS_MIN: f64 = 10.0;
/// Suggested memory is a multiple of this number of bytes.
const MEMORY_STEP: f64 = 67_108_864.0;
/// Byte-seconds in a GiB-hour.
const GIB_HOUR: f64 = 1_073_741_824.0 * 3_600.0;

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
    /// Run time of the last attempt, without suspensions. For an array: the mean of its tasks.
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
    /// User who submitted the job.
    pub owner: String,
    /// Requested memory above the peak, multiplied by the run time.
    pub memory_gib_hours_unused: f64,
    /// For an array: the number of tasks that were measured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tasks: Option<u32>,
    /// Mean utilisation of its GPUs, if that was measured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gpu_used_ratio: Option<f64>,
}

/// Sums over the tasks of an array, and the needs of the most demanding ones.
#[derive(Default)]
pub struct ArrayUsage {
    tasks: u32,
    seconds: f64,
    /// The sum of the run times, each multiplied by its used share of the CPUs.
    busy_seconds: f64,
    memory_gib_hours_unused: f64,
    cpu_ratio_max: f64,
    /// Of the tasks whose GPUs were measured: the run times, and the busy part of them.
    gpu_seconds: f64,
    gpu_busy_seconds: f64,
    memory_peak_bytes: f64,
    /// The highest limit, which retries may have raised.
    memory_bytes: u64,
    oom_killed: bool,
    timed_out: bool,
}

impl ArrayUsage {
    /// Adds a task, if it has run.
    pub fn add(&mut self, task: &Job) {
        let Some(used) = efficiency_of(task) else {
            return;
        };
        self.tasks += 1;
        if let Some(ratio) = used.gpu_used_ratio {
            self.gpu_seconds += used.elapsed_seconds;
            self.gpu_busy_seconds += used.elapsed_seconds * ratio;
        }
        self.seconds += used.elapsed_seconds;
        self.busy_seconds += used.elapsed_seconds * used.cpu_used_ratio;
        self.memory_gib_hours_unused += used.memory_gib_hours_unused;
        if used.elapsed_seconds >= SECONDS_MIN {
            self.cpu_ratio_max = self.cpu_ratio_max.max(used.cpu_used_ratio);
        }
        self.memory_peak_bytes = self
            .memory_peak_bytes
            .max(used.memory_peak_ratio * number(used.memory_bytes));
        self.memory_bytes = self.memory_bytes.max(task.memory_bytes);
        self.oom_killed |= task.oom_killed;
        self.timed_out |= task.state == JobState::TimedOut;
    }

    /// The usage of the array, with suggestions that fit all tasks; `None` if none has run.
    pub fn efficiency(&self, array: &Job) -> Option<Efficiency> {
        let mut row = Efficiency {
            job: array.id,
            task: None,
            name: array.name.clone(),
            state: array.state,
            elapsed_seconds: share(self.seconds, self.tasks.into()),
            cpu: array.cpu,
            cpu_used_ratio: self.cpu_ratio_max,
            memory_bytes: self.memory_bytes,
            memory_peak_ratio: share(self.memory_peak_bytes, number(self.memory_bytes)),
            suggested: Vec::new(),
            owner: array.owner.clone(),
            memory_gib_hours_unused: self.memory_gib_hours_unused,
            tasks: Some(self.tasks),
            gpu_used_ratio: (self.gpu_seconds > 0.0)
                .then(|| self.gpu_busy_seconds / self.gpu_seconds),
        };
        let state = if self.timed_out {
            JobState::TimedOut
        } else {
            array.state
        };
        row.suggested = suggested(
            &Job {
                state,
                oom_killed: self.oom_killed,
                memory_bytes: self.memory_bytes,
                ..array.clone()
            },
            &row,
        );
        let has_memory = row
            .suggested
            .iter()
            .any(|option| option.starts_with("--mem"));
        if !has_memory && self.memory_peak_bytes > number(array.memory_bytes) {
            row.suggested
                .push(format!("--mem {}", memory_above(self.memory_peak_bytes)));
        }
        row.cpu_used_ratio = share(self.busy_seconds, self.seconds);
        (self.tasks > 0).then_some(row)
    }
}

/// Calculates the resource usage of a job; `None` if it never ran or is still running.
pub fn efficiency_of(job: &Job) -> Option<Efficiency> {
    let usage = job.usage.as_ref().filter(|_| job.state.is_finished())?;
    let elapsed_seconds = crate::life::Life::of_job(job, Timestamp::MIN)?
        .ran()
        .as_secs_f64();
    let requested = job.cpu * elapsed_seconds;
    // The start of a container takes CPU time before the run time begins.
    let cpu_seconds = if elapsed_seconds < SECONDS_MIN {
        usage.cpu_seconds.min(requested)
    } else {
        usage.cpu_seconds
    };
    let unused_bytes = match usage.memory_peak_bytes {
        // Nothing was measured.
        0 => 0,
        peak => job.memory_bytes.saturating_sub(peak),
    };
    let mut row = Efficiency {
        job: job.id,
        task: job.task,
        name: job.name.clone(),
        state: job.state,
        elapsed_seconds,
        cpu: job.cpu,
        cpu_used_ratio: share(cpu_seconds, requested),
        memory_bytes: job.memory_bytes,
        memory_peak_ratio: share(number(usage.memory_peak_bytes), number(job.memory_bytes)),
        suggested: Vec::new(),
        owner: job.owner.clone(),
        memory_gib_hours_unused: number(unused_bytes) * elapsed_seconds / GIB_HOUR,
        tasks: None,
        gpu_used_ratio: usage.gpu_percent.map(|percent| f64::from(percent) / 100.0),
    };
    row.suggested = suggested(job, &row);
    Some(row)
}

fn share(used: f64, requested: f64) -> f64 {
    if requested > 0.0 {
        used / requested
    } else {
        0.0
    }
}

fn suggested(job: &Job, row: &Efficiency) -> Vec<String> {
    let mut suggested = Vec::new();
    // The cluster chooses what the build of an environment requests.
    if job.environment_build == Some(job.id) {
        return suggested;
    }
    if row.elapsed_seconds >= SECONDS_MIN && row.cpu > 1.0 && row.cpu_used_ratio < LOW_USAGE {
        let cpus = (row.cpu * row.cpu_used_ratio * HEADROOM).ceil().max(1.0);
        suggested.push(format!("--cpu {cpus}"));
    }
    // Only automatic memory has a maximum, also if the queue has chosen it.
    let max = job.sizing.as_ref().and_then(|it| it.memory_max_bytes);
    if job.oom_killed {
        // Without a maximum of its own, the job has had all that the cluster allows.
        if job
            .full_request()
            .is_none_or(|request| max.is_none() || request.memory_bytes.is_some())
        {
            suggested.push(format!(
                "--mem {}{}",
                max.map_or("", |_| "auto:"),
                memory(number(max.unwrap_or(job.memory_bytes)) * 2.0)
            ));
        }
    } else if row.memory_peak_ratio < LOW_USAGE
        // Otherwise nothing was measured, or the job may have ended before its peak.
        && row.memory_peak_ratio > 0.0
        && job.state == JobState::Succeeded
        && max.is_none()
        && number(job.memory_bytes) > MEMORY_STEP * 2.0
    {
        let peak = row.memory_peak_ratio * number(job.memory_bytes);
        suggested.push(format!("--mem {}", memory_above(peak)));
    }
    match job.time_limit_seconds {
        Some(limit) if job.state == JobState::TimedOut => {
            suggested.push(format!("--time {}s", limit.saturating_mul(2)));
        }
        Some(_) | None => {}
    }
    suggested
}

/// Formats a peak with its headroom for `--mem`.
fn memory_above(peak: f64) -> String {
    memory((peak * HEADROOM).max(peak + MEMORY_HEADROOM_MIN))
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
        assert_eq!(
            suggestions(&job(1.0, 90.0, 50 << 20, &none)),
            ["--mem 128M"]
        );
        assert_eq!(suggestions(&job(4.0, 300.0, 900 << 20, &none)), [""; 0]);
        assert_eq!(
            suggestions(&job(1.0, 1.0, 900 << 20, &none)),
            [""; 0],
            "must not go below one CPU"
        );
    }

    #[test]
    fn less_memory_is_suggested_only_after_a_whole_measured_run() {
        assert_eq!(suggestions(&job(1.0, 90.0, 0, &json!({}))), [""; 0]);
        for state in ["failed", "cancelled", "timed_out"] {
            let ended_early = job(1.0, 90.0, 1 << 20, &json!({"state": state}));
            assert_eq!(suggestions(&ended_early), [""; 0], "{state}");
        }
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
