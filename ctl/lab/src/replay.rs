//! Replays a trace: submits its jobs in virtual time, and plans after each submission and end.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use model::command::SubmitJobs;
use model::jobs::attempt::Outcome;
use model::jobs::dependency::{After, Condition, Dependency, Parent};
use model::jobs::sizing::{AutoMemory, Sizing};
use model::jobs::spec::JobSpec;
use model::{Command, JobId, Millis, Reply, Timestamp};
#[cfg(unix)]
use plugin::{Planner, Programs};
#[cfg(windows)]
use scheduler::Scheduler as Planner;
use scheduler::estimate::{self, StartEstimate};
use scheduler::simulation::Simulation;

use crate::accuracy::Prediction;
use crate::cluster::Cluster;
use crate::error::{Error, describe};
use crate::policy::Policy;
use crate::schedule::{Run, Schedule};
use crate::trace::{Trace, TraceJob};

/// The virtual time of the first submission: 2001-01-01, at midnight in UTC.
const START: Timestamp = Timestamp(978_307_200_000);

struct Replay<'a> {
    trace: &'a Trace,
    policy: &'a Policy,
    simulation: Simulation,
    planner: Planner,
    schedule: Schedule,
    /// By index in the trace; `None` until the job is submitted.
    ids: Vec<Option<JobId>>,
    indices: BTreeMap<JobId, usize>,
    /// The jobs with an estimate that have not started, with the times of their submissions.
    estimates: BTreeMap<JobId, (Timestamp, Option<StartEstimate>)>,
}

/// Replays a trace until all jobs have ended that can.
///
/// The starts of up to `estimates` jobs without parents, evenly spaced, are estimated at their
/// submission. That does not change the schedule.
///
/// # Errors
/// Returns an error if the cluster is invalid, or the program of the policy fails even once.
pub fn replay(
    trace: &Trace,
    cluster: &Cluster,
    policy: &Policy,
    estimates: usize,
) -> Result<Schedule, Error> {
    let mut replay = Replay {
        trace,
        policy,
        simulation: cluster.start(trace, &policy.settings, START)?,
        #[cfg(unix)]
        planner: Planner::new(Programs::Any),
        #[cfg(windows)]
        planner: Planner::default(),
        schedule: Schedule::default(),
        ids: vec![None; trace.jobs.len()],
        indices: BTreeMap::new(),
        estimates: BTreeMap::new(),
    };
    replay.schedule.policy.clone_from(&policy.name);
    if let Some(added) = &cluster.added {
        replay.schedule.policy += &format!("+{added}");
        replay.schedule.cpus = Some(cluster.cpus());
    }
    replay.schedule.predictions = (estimates > 0).then(Vec::new);
    let mut submissions = submissions(trace, estimates).into_iter().peekable();
    loop {
        let submission = submissions.peek().map(|(time, _, _)| *time);
        let times = submission.into_iter().chain(replay.simulation.next_event());
        let Some(now) = times.min() else {
            break;
        };
        replay.advance_to(now);
        while let Some((_, index, is_sample)) = submissions.next_if(|it| it.0 == now) {
            if let Err(reason) = replay.submit(index, is_sample) {
                *replay.schedule.never_ran.entry(reason).or_default() += 1;
            }
        }
        replay.plan().map_err(|message| Error::Policy {
            policy: policy.name.clone(),
            seconds: now.since(START).0 / 1000,
            message,
        })?;
    }
    Ok(replay.finish())
}

/// The time and index of each job in order, and whether its start is estimated.
fn submissions(trace: &Trace, estimates: usize) -> Vec<(Timestamp, usize, bool)> {
    let (first, jobs) = (trace.period().0, trace.jobs.iter().enumerate());
    let jobs = jobs.map(|(index, job)| (START.plus(job.submitted.minus(first)), index, false));
    let mut jobs: Vec<_> = jobs.collect();
    jobs.sort_unstable();
    let candidates = jobs.iter_mut();
    let candidates = candidates.filter(|(_, index, _)| trace.jobs[*index].parents.is_empty());
    let mut candidates: Vec<_> = candidates.collect();
    let (total, count) = (candidates.len(), estimates.min(candidates.len()));
    for sample in 0..count {
        candidates[sample * total / count].2 = true;
    }
    jobs
}

impl Replay<'_> {
    fn advance_to(&mut self, time: Timestamp) {
        let changes = self.simulation.advance_to(time);
        for record in changes.iter().flat_map(|it| &it.usage_records) {
            let run = Run {
                eligible: record.eligible_at.since(START),
                start: record.result.placed_at.since(START),
                end: record.result.finished_at.since(START),
                cpus: record.requested.cpu.0 as f64 / 1000.0,
                weight: 1.0,
                memory: record.requested.memory,
            };
            self.schedule.reruns += u64::from(record.result.outcome == Outcome::OutOfMemory);
            let index = self.indices[&record.attempt.task.job];
            self.schedule.add(self.trace, index, &run);
        }
    }

    /// Returns why the job can never run.
    fn submit(&mut self, index: usize, is_sample: bool) -> Result<(), String> {
        let job = &self.trace.jobs[index];
        let submit = SubmitJobs {
            by: job.owner.clone(),
            key: None,
            specs: vec![self.spec(job)?],
            finished_parents: BTreeMap::new(),
            study: None,
        };
        let id = match self.simulation.apply(Command::SubmitJobs(submit)).0 {
            Reply::Submitted { first, .. } => first,
            Reply::Rejected(rejection) => return Err(describe(rejection)),
            reply => unreachable!("{reply:?} for a submission"),
        };
        self.ids[index] = Some(id);
        self.indices.insert(id, index);
        if is_sample {
            let (state, now) = (self.simulation.state(), self.simulation.now());
            let estimate = estimate::start(state, id.task_at(0), now);
            self.estimates.insert(id, (now, estimate));
        }
        Ok(())
    }

    fn spec(&self, job: &TraceJob) -> Result<JobSpec, String> {
        let (mut spec, nodes) = (job.spec.clone(), self.simulation.state().nodes());
        let nodes = nodes.filter(|node| node.mismatch(&spec, &spec.resources).is_none());
        if nodes.take(spec.width() as usize).count() < spec.width() as usize {
            return Err("too few nodes are large enough".into());
        }
        let conditions = job.parents.iter().map(|parent| {
            let id = self.ids[*parent].ok_or("a parent never ran")?;
            Ok(Condition::After(Parent::Job(id), After::Any))
        });
        let mut conditions = conditions.collect::<Result<Vec<_>, String>>()?;
        conditions.sort_unstable();
        conditions.dedup();
        let any = false;
        spec.dependency =
            (!conditions.is_empty()).then(|| Arc::new(Dependency { any, conditions }));
        spec.begin_at = (spec.begin_at).map(|delay| self.simulation.now().plus(Millis(delay.0)));
        let max = spec.resources.memory;
        let is_auto =
            self.policy.auto_memory && !job.peaks.is_empty() && spec.needs_fixed_memory().is_none();
        spec.sizing = (is_auto || self.policy.auto_time).then(|| {
            Box::new(Sizing {
                memory: is_auto.then_some(AutoMemory {
                    initial: max,
                    max,
                    is_max_given: true,
                    no_rerun: false,
                }),
                estimates_time: self.policy.auto_time,
                ..Sizing::default()
            })
        });
        Ok(spec)
    }

    /// Plans until nothing more starts at this time.
    fn plan(&mut self) -> Result<(), String> {
        loop {
            let (state, now) = (self.simulation.state(), self.simulation.now());
            let (in_backoff, began) = (self.simulation.in_backoff(), Instant::now());
            let plan = self.planner.plan(state, &in_backoff, now);
            if state.pending_classes().next().is_some() {
                (self.schedule.plan_seconds).push(began.elapsed().as_secs_f64());
            }
            #[cfg(unix)]
            if let Some(failure) = self.planner.failure() {
                return Err(failure.into());
            }
            if plan.is_empty() {
                return Ok(());
            }
            let (is_final, planned) = (plan.is_final(), plan.placements.len());
            let started = self.simulation.commit(plan, |job, task| {
                self.trace.jobs[self.indices[&job.id]].runtime(task.index)
            });
            if started.len() < planned {
                return Err("the state machine has rejected a placement".into());
            }
            for attempt in started {
                self.record_start(attempt.task.job);
                // Traces do not say when a task reaches its peak: halfway is assumed.
                let job = &self.trace.jobs[self.indices[&attempt.task.job]];
                if let Some(peak) = job
                    .peak(attempt.task.index)
                    .filter(|_| self.policy.auto_memory)
                {
                    self.simulation.use_memory(
                        attempt,
                        peak,
                        now.plus(Millis(job.runtime(attempt.task.index).0 / 2)),
                    );
                }
            }
            if is_final {
                return Ok(());
            }
        }
    }

    fn record_start(&mut self, job: JobId) {
        if let Some((submitted, estimate)) = self.estimates.remove(&job) {
            let predictions = self.schedule.predictions.get_or_insert_default();
            predictions.push(Prediction {
                submitted,
                estimate,
                started: self.simulation.now(),
            });
        }
    }

    fn finish(mut self) -> Schedule {
        let state = self.simulation.state();
        let left = self.indices.iter();
        for (_, index) in left.filter(|(id, _)| state.job(**id).is_some()) {
            self.schedule.jobs.remove(index);
            let reason = "still pending on the idle cluster".into();
            *self.schedule.never_ran.entry(reason).or_default() += 1;
        }
        self.schedule
    }
}
