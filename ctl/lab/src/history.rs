//! Converts what the REST API says of a cluster and its finished jobs.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::Arc;

use api_types::jobs::Job;
use api_types::jobs::request::JobRequest;
use api_types::scheduling::policy;
use api_types::{nodes, projects};
use model::jobs::array::ArraySpec;
use model::jobs::index_set::IndexSet;
use model::nodes::gpu::Gpu;
use model::nodes::{NodeInfo, RuntimeKind};
use model::projects::{Project, Queue};
use model::scheduling::placement::PlacementSpec;
use model::scheduling::policy::{SchedulerPolicy, Weights};
use model::{Bytes, MilliCpus, Millis, Resources, Timestamp};

use crate::cluster::Cluster;
use crate::schedule::{Run, Schedule};
use crate::statistics::round;
use crate::trace::{Trace, TraceJob};

/// The tasks of an array that are read. They stand for the others.
const SAMPLED_TASKS_MAX: u64 = 32;

/// Collects finished jobs.
#[derive(Default)]
pub struct History {
    trace: Trace,
    /// By index in the trace.
    runs: Vec<Vec<Run>>,
    /// The index and the end of each job, by its id.
    ends: BTreeMap<u64, (usize, Millis)>,
}

impl History {
    /// The indices of the tasks that [`History::add`] needs; none for a plain job.
    pub fn sampled_tasks(job: &Job) -> Vec<u32> {
        let mut all = IndexSet::default();
        let groups = job.array.iter().flat_map(|array| &array.states);
        for indices in groups.filter_map(|group| group.indices.as_ref()?.parse().ok()) {
            all.extend(&indices);
        }
        let step = all.len().div_ceil(SAMPLED_TASKS_MAX).max(1);
        let sample = all.iter().step_by(step.try_into().unwrap_or(usize::MAX));
        sample.collect()
    }

    /// Adds a job with its spec, after its parents. Jobs that have not run are counted as skipped.
    pub fn add(&mut self, job: &Job, tasks: &[Job]) {
        if !job.state.is_finished() {
            self.trace.skip("not finished");
        } else if self.try_add(job, tasks).is_none() {
            self.trace.skip("ended without having started");
        }
    }

    /// Returns the trace, and the schedule that the cluster has recorded.
    pub fn finish(self) -> (Trace, Schedule) {
        let (first, mut schedule) = (self.trace.period().0, Schedule::default());
        schedule.policy = "recorded".into();
        for (index, runs) in self.runs.iter().enumerate() {
            for run in runs {
                let run = Run {
                    eligible: run.eligible.minus(first),
                    start: run.start.minus(first),
                    end: run.end.minus(first),
                    ..*run
                };
                schedule.add(&self.trace, index, &run);
            }
        }
        (self.trace, schedule)
    }

    fn try_add(&mut self, job: &Job, tasks: &[Job]) -> Option<()> {
        let (submitted, request) = (time(&job.submitted_at)?, job.spec.as_ref()?);
        let sampled = tasks.iter().chain(job.array.is_none().then_some(job));
        let periods = sampled.map(periods).filter(|it| !it.is_empty());
        let periods: Vec<_> = periods.collect();
        let start = periods.iter().map(|it| it[0].0).min()?;
        // Other conditions, such as `after`, let a job start before its parent has ended.
        let parents = job.parents.iter().filter_map(|id| self.ends.get(id));
        let (parents, ends): (Vec<usize>, Vec<Millis>) =
            parents.filter(|(_, end)| *end <= start).copied().unzip();
        let begin = request.begin_at.as_deref().and_then(time);
        let eligible = ends.into_iter().chain(begin).fold(submitted, Millis::max);
        let count = job.array.as_ref().map_or(1, |array| array.count);
        let count = count * periods.len() as u64 / tasks.len().max(1) as u64;
        let mut traced = trace_job(job, request, count.try_into().ok()?);
        let last_attempts = periods.iter().filter_map(|it| it.last());
        traced.runtimes = last_attempts.map(|(from, to)| to.minus(*from)).collect();
        traced.spec.begin_at = begin.map(|begin| Timestamp(begin.minus(submitted).0));
        let submissions = parents.iter().map(|it| self.trace.jobs[*it].submitted);
        traced.submitted = submissions.fold(submitted, Millis::max);
        traced.parents = parents;
        let measured = tasks
            .iter()
            .chain([job])
            .filter_map(|task| task.usage.as_ref());
        traced.peaks = measured
            .map(|usage| Bytes(usage.memory_peak_bytes))
            .filter(|peak| peak.0 > 0)
            .collect();
        let weight = traced.task_count() as f64 / periods.len() as f64;
        let runs = periods.iter().flat_map(|attempts| {
            let waits_from = [eligible].into_iter().chain(attempts.iter().map(|it| it.1));
            let attempts = attempts.iter().zip(waits_from);
            attempts.map(move |(&(start, end), eligible)| Run {
                eligible,
                start,
                end,
                cpus: job.cpu,
                memory: Bytes(job.memory_bytes),
                weight,
            })
        });
        let end = time(job.finished_at.as_ref()?)?;
        self.ends.insert(job.id, (self.trace.jobs.len(), end));
        self.runs.push(runs.collect());
        self.trace.jobs.push(traced);
        Some(())
    }
}

/// From placement to end, for each attempt of a task.
fn periods(task: &Job) -> Vec<(Millis, Millis)> {
    let attempts = task.attempts.iter();
    let periods = attempts.map(|it| time(&it.assigned_at).zip(time(it.finished_at.as_ref()?)));
    periods.flatten().collect()
}

fn time(text: &str) -> Option<Millis> {
    let time = text.parse::<jiff::Timestamp>().ok()?;
    Some(Millis(time.as_millisecond().try_into().ok()?))
}

/// The job without its times and parents.
fn trace_job(job: &Job, request: &JobRequest, tasks: u32) -> TraceJob {
    let resources = resources(job.cpu, job.memory_bytes, job.gpus.unwrap_or(0));
    let mut traced = TraceJob::new(Millis(0), &job.owner, resources, Millis(0));
    let selectors = |texts: &[String]| texts.iter().filter_map(|it| it.parse().ok()).collect();
    let spec = &mut traced.spec;
    spec.name.clone_from(&job.name);
    (spec.project, spec.queue) = (job.project.clone(), job.queue.clone());
    spec.time_limit = job.time_limit_seconds.map(Millis::seconds);
    spec.grace_period = Millis::seconds(request.grace_period_seconds.unwrap_or(0));
    spec.gpu_model = request.gpu_model.clone().unwrap_or_default();
    spec.nice = request.nice.unwrap_or(0).try_into().unwrap_or(0);
    spec.requeue = request.requeue.unwrap_or(false);
    spec.placement = Some(Arc::new(PlacementSpec {
        required: selectors(&request.constraints),
        preferred: selectors(&request.preferences),
        exclusive: request.exclusive,
        strategy: request.placement,
        nodes: request.nodes,
        ..PlacementSpec::default()
    }));
    let array = job.array.as_ref().filter(|_| request.nodes.is_none());
    spec.array = array.map(|array| {
        Arc::new(ArraySpec {
            indices: IndexSet::below(tasks),
            max_running: array.max_running.and_then(NonZeroU32::new),
            ..ArraySpec::default()
        })
    });
    traced
}

fn resources(cpus: f64, memory_bytes: u64, gpus: u32) -> Resources {
    Resources {
        cpu: MilliCpus(round(cpus * 1000.0)),
        memory: Bytes(memory_bytes),
        gpus,
        ..Resources::default()
    }
}

impl Cluster {
    /// A copy of a real cluster, in which all nodes are ready, all projects and queues are open,
    /// and there are no quotas.
    pub fn from_api(
        nodes: &[nodes::Node],
        projects: &[projects::Project],
        queues: &[projects::Queue],
        policy: &policy::SchedulerPolicy,
    ) -> Cluster {
        let names = nodes
            .iter()
            .filter(|node| node.capacity.is_some())
            .map(|node| node.name.clone())
            .zip(0..)
            .collect();
        let nodes = nodes.iter().filter_map(|node| {
            let amount = node.capacity.as_ref()?;
            let gpus = node.gpus.iter().map(|gpu| Gpu {
                id: gpu.id.clone(),
                model: gpu.model.clone(),
                memory: Default::default(),
                overhead: Default::default(),
            });
            let info = NodeInfo {
                capacity: Some(resources(amount.cpu, amount.memory_bytes, amount.gpus)),
                gpus: gpus.collect(),
                runtime: RuntimeKind::Mock,
                ..NodeInfo::default()
            };
            Some((info, node.labels.clone()))
        });
        let projects = projects.iter().map(|project| Project {
            name: project.name.clone(),
            priority: project.priority,
            shares: project.shares.max(1),
            ..Project::default_project()
        });
        let default = Queue::default_queue();
        let queues = queues.iter().map(|queue| Queue {
            name: queue.name.clone(),
            priority: queue.spec.priority.unwrap_or(default.priority),
            preemptible: queue.spec.preemptible,
            max_running_per_user: queue.spec.max_running_per_user,
            ..default.clone()
        });
        Cluster {
            nodes: nodes.collect(),
            projects: projects.collect(),
            queues: queues.collect(),
            policy: settings(policy),
            names,
            added: None,
        }
    }
}

fn settings(policy: &policy::SchedulerPolicy) -> SchedulerPolicy {
    let (default, weights) = (SchedulerPolicy::default(), &policy.weights);
    let time = |seconds: Option<u64>, default| seconds.map_or(default, Millis::seconds);
    let priorities = policy.user_priorities.iter();
    let priorities = priorities.map(|(user, priority)| (user.as_str().into(), *priority));
    SchedulerPolicy {
        kind: default.kind,
        weights: Weights {
            fair_share: weights.fair_share.unwrap_or(default.weights.fair_share),
            age: weights.age.unwrap_or(default.weights.age),
            size: weights.size.unwrap_or(default.weights.size),
            queue: weights.queue.unwrap_or(default.weights.queue),
            project: weights.project.unwrap_or(default.weights.project),
        },
        half_life: time(policy.half_life_seconds, default.half_life),
        max_age: time(policy.max_age_seconds, default.max_age),
        backfill_depth: policy.backfill_depth.unwrap_or(default.backfill_depth),
        max_wait: time(policy.max_wait_seconds, default.max_wait),
        assumed_time_limit: time(
            policy.assumed_time_limit_seconds,
            default.assumed_time_limit,
        ),
        strategy: policy.placement.unwrap_or(default.strategy),
        plugin_timeout: (policy.plugin_timeout_ms).map_or(default.plugin_timeout, Millis),
        user_priorities: priorities.collect(),
    }
}
