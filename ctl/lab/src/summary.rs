//! The figures by which policies are compared.

use serde::Serialize;

use crate::accuracy::Accuracy;
use crate::cluster::Cluster;
use crate::schedule::Schedule;
use crate::statistics::{jain_index, mean, percentile, seconds};
use crate::trace::Trace;

/// The widest jobs are those with at least this part of the CPUs of the very widest.
const WIDEST_PART: f64 = 0.5;

/// The figures of one schedule.
///
/// A task waits from when it may start, after its submission and its parents, until it does. The
/// wait of a job is the mean over its tasks, and each job counts once.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct Summary {
    /// The policy as it was written, or `recorded`.
    pub policy: String,
    /// Jobs that ran.
    pub jobs: usize,
    /// Jobs that did not. They are in none of the other figures.
    pub jobs_never_ran: usize,
    /// The allocated part of the CPUs between the first and the last submission; until the last
    /// end if all jobs are submitted at once.
    pub utilisation: f64,
    /// From the first submission to the last end.
    pub makespan_seconds: f64,
    /// The mean wait.
    pub wait_mean_seconds: f64,
    /// The median wait.
    pub wait_median_seconds: f64,
    /// The 95th percentile of the waits.
    pub wait_p95_seconds: f64,
    /// The longest wait.
    pub wait_max_seconds: f64,
    /// The longest wait of the jobs that need more than half as many CPUs at once as the widest.
    pub widest_wait_max_seconds: f64,
    /// The median over the users of their mean wait.
    pub user_wait_median_seconds: f64,
    /// The mean of `(wait + runtime) / max(runtime, 10 s)`, each at least 1.
    pub bounded_slowdown: f64,
    /// Jain's index of the users' mean bounded slowdowns: 1 if they are equal.
    pub fairness: f64,
    /// The reserved memory times its hours. A task that grows counts with its last size.
    pub memory_gib_hours: f64,
    /// The part of the tasks that ran again for more memory.
    pub run_twice: f64,
    /// Number of plans.
    pub plans: usize,
    /// The mean real time of a plan; `None` without plans. It differs from run to run.
    pub plan_mean_ms: Option<f64>,
    /// The 99th percentile of the same.
    pub plan_p99_ms: Option<f64>,
    /// How good the estimated starts were, if that was measured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub estimates: Option<Accuracy>,
}

impl Summary {
    /// Summarises a schedule of this trace on this cluster.
    pub fn of(schedule: &Schedule, trace: &Trace, cluster: &Cluster) -> Summary {
        let wait = |percent| percentile(schedule.waits(), percent).unwrap_or_default();
        let (jobs, users) = (schedule.jobs.values(), schedule.users());
        let width = jobs.clone().map(|job| job.cpus).fold(0.0, f64::max);
        let widest = jobs.clone().filter(|job| job.cpus > WIDEST_PART * width);
        let slowdowns: Vec<f64> = users.iter().map(|user| user.slowdown).collect();
        let user_waits = users.iter().map(|user| user.wait);
        let period = Some(trace.period().1).filter(|period| period.0 > 0);
        let allocated = schedule.allocated(Default::default(), period.unwrap_or(schedule.end()));
        let plan_ms = || schedule.plan_seconds.iter().map(|it| it * 1000.0);
        Summary {
            policy: schedule.policy.clone(),
            jobs: schedule.jobs.len(),
            jobs_never_ran: schedule.never_ran.values().sum(),
            utilisation: allocated
                / schedule
                    .cpus
                    .unwrap_or(cluster.cpus())
                    .max(f64::MIN_POSITIVE),
            makespan_seconds: seconds(schedule.end()),
            wait_mean_seconds: mean(schedule.waits()),
            wait_median_seconds: wait(50),
            wait_p95_seconds: wait(95),
            wait_max_seconds: wait(100),
            widest_wait_max_seconds: widest.map(|job| job.wait).fold(0.0, f64::max),
            user_wait_median_seconds: percentile(user_waits, 50).unwrap_or_default(),
            bounded_slowdown: mean(jobs.map(|job| job.slowdown())),
            fairness: jain_index(&slowdowns),
            memory_gib_hours: schedule.reserved(Default::default(), schedule.end())
                * seconds(schedule.end())
                / 3600.0,
            run_twice: schedule.reruns as f64 / trace.task_count().max(1) as f64,
            plans: schedule.plan_seconds.len(),
            plan_mean_ms: plan_ms().next().map(|_| mean(plan_ms())),
            plan_p99_ms: percentile(plan_ms(), 99),
            estimates: schedule.predictions.as_deref().map(Accuracy::of),
        }
    }
}
