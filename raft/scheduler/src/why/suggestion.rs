//! Finds the smallest change of a job that would start it sooner, by trying changed copies of it.

use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;

use model::jobs::Job;
use model::jobs::spec::JobSpec;
use model::scheduling::placement::{PlacementSpec, Strategy};
use model::{Bytes, MilliCpus, Millis, Timestamp, limits};

use crate::pass::Pass;
use crate::request::Request;

/// The unit in which time limits are suggested, and the least gain that is worth a change.
const MINUTE: Millis = Millis::seconds(60);

/// A change that would start a job sooner.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Suggestion {
    /// The change.
    pub change: Change,
    /// True if the job would start at once.
    pub starts_now: bool,
}

/// A new value of an option.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change {
    /// A shorter time limit, or one at all.
    TimeLimit(Millis),
    /// Fewer CPUs.
    Cpu(MilliCpus),
    /// Less memory.
    Memory(Bytes),
    /// Less of both, in the same proportion.
    CpuAndMemory(MilliCpus, Bytes),
    /// Fewer GPUs.
    Gpus(u32),
    /// A smaller gang.
    Nodes(u32),
    /// Any model of GPU.
    AnyGpuModel,
    /// Without this required label.
    WithoutConstraint(String),
    /// Sharing the node with other jobs.
    NotExclusive,
    /// The nice value 0.
    NotNice,
}

/// The changes of one kind, from 1 to `steps`. A higher step is a smaller change.
struct Scale<'a> {
    steps: u64,
    change: &'a dyn Fn(u64) -> Change,
}

/// `pass` has planned for everything that goes before the request.
pub(super) fn find(
    pass: &mut Pass<'_>,
    request: &Request<'_>,
    position: u64,
) -> Option<Suggestion> {
    let (job, now) = (request.job, pass.now);
    let mut deadlines = Vec::from([now]);
    // Beyond the depth of backfill, the earliest start says nothing about the real one.
    if pass.is_within_depth(&job.owner) {
        let current = start_of(pass, job).unwrap_or(Timestamp::MAX);
        deadlines
            .extend(Some(Timestamp(current.0.saturating_sub(MINUTE.0))).filter(|it| *it > now));
    }
    let found = deadlines.into_iter().find_map(|deadline| {
        let change = smallest_change(&job.spec, &mut |change| {
            start_of(pass, &change.applied_to_job(job)).is_some_and(|start| start <= deadline)
        })?;
        Some((change, deadline == now))
    });
    let not_nice = (job.spec.nice > 0 && position > 1).then_some((Change::NotNice, false));
    let (change, starts_now) = found.or(not_nice)?;
    Some(Suggestion { change, starts_now })
}

/// The change that keeps the largest part of a request. Dropping an option counts as half.
fn smallest_change(spec: &JobSpec, helps: &mut dyn FnMut(&Change) -> bool) -> Option<Change> {
    let (cpu, memory) = (spec.resources.cpu.0, spec.resources.memory.0);
    let cpu_unit = if cpu > 1000 { 1000 } else { 100 };
    let memory_unit = if memory > 4 << 30 { 1 << 30 } else { 16 << 20 };
    let minutes = spec
        .time_limit
        .unwrap_or(limits::TIME_LIMIT_MAX)
        .0
        .div_ceil(MINUTE.0);
    let count = |steps: u64| u32::try_from(steps).unwrap_or(u32::MAX);
    let both = |percent: u64| {
        let part = |amount: u64, unit: u64| (amount * percent / 100 / unit).max(1) * unit;
        let (new_cpu, new_memory) = (part(cpu, cpu_unit), part(memory, memory_unit));
        Change::CpuAndMemory(MilliCpus(new_cpu.min(cpu)), Bytes(new_memory.min(memory)))
    };
    let scales: [(u64, &dyn Fn(u64) -> Change); 5] = [
        (minutes, &|it| Change::TimeLimit(Millis(it * MINUTE.0))),
        (cpu.div_ceil(cpu_unit), &|it| {
            Change::Cpu(MilliCpus(it * cpu_unit))
        }),
        (memory.div_ceil(memory_unit), &|it| {
            Change::Memory(Bytes(it * memory_unit))
        }),
        (spec.resources.gpus.into(), &|it| Change::Gpus(count(it))),
        (spec.width().into(), &|it| Change::Nodes(count(it))),
    ];
    let scales = scales.map(|(steps, change)| Scale { steps, change });
    let mut found: Vec<_> = scales.iter().filter_map(|it| it.search(helps)).collect();
    for (percent, change) in &mut found {
        // Time limits are usually generous, and can be changed without a new job.
        if matches!(change, Change::TimeLimit(_)) && (spec.time_limit.is_none() || *percent >= 25) {
            *percent = 100;
        }
    }
    let required = spec.placement().required.iter();
    let dropped = required.map(|selector| Change::WithoutConstraint(selector.to_string()));
    let dropped = dropped.chain(spec.placement().exclusive.then_some(Change::NotExclusive));
    let mut dropped = dropped.chain((!spec.gpu_model.is_empty()).then_some(Change::AnyGpuModel));
    found.extend(
        dropped
            .find(|change| helps(change))
            .map(|change| (50, change)),
    );
    let best = found.into_iter().rev().max_by_key(|(percent, _)| *percent);
    let (steps, change) = (100, &both);
    let (_, change) = best.or_else(|| Scale { steps, change }.search(helps))?;
    Some(change)
}

impl Scale<'_> {
    /// Binary search for the smallest change that helps, with the percentage that it keeps.
    fn search(&self, helps: &mut dyn FnMut(&Change) -> bool) -> Option<(u64, Change)> {
        let (mut good, mut bad) = (1, self.steps);
        if good >= bad || !helps(&(self.change)(good)) {
            return None;
        }
        while good + 1 < bad {
            let middle = good.midpoint(bad);
            match helps(&(self.change)(middle)) {
                true => good = middle,
                false => bad = middle,
            }
        }
        Some((good * 100 / self.steps, (self.change)(good)))
    }
}

impl Change {
    /// Returns a spec with the new value.
    pub fn applied_to(&self, spec: &JobSpec) -> JobSpec {
        let (mut spec, mut placement) = (spec.clone(), spec.placement().clone());
        match self {
            Change::TimeLimit(limit) => spec.time_limit = Some(*limit),
            Change::Cpu(cpu) => spec.resources.cpu = *cpu,
            Change::Memory(memory) => spec.resources.memory = *memory,
            Change::CpuAndMemory(cpu, memory) => {
                (spec.resources.cpu, spec.resources.memory) = (*cpu, *memory);
            }
            Change::Gpus(gpus) => spec.resources.gpus = *gpus,
            Change::Nodes(nodes) => (placement.nodes, spec.array) = (Some(*nodes), None),
            Change::AnyGpuModel => spec.gpu_model.clear(),
            Change::WithoutConstraint(text) => {
                (placement.required).retain(|selector| selector.to_string() != *text);
            }
            Change::NotExclusive => placement.exclusive = false,
            Change::NotNice => spec.nice = 0,
        }
        spec.placement = (placement != PlacementSpec::default()).then(|| Arc::new(placement));
        spec
    }

    pub(super) fn applied_to_job(&self, job: &Job) -> Job {
        Job {
            spec: Arc::new(self.applied_to(&job.spec)),
            ..job.clone()
        }
    }
}

/// When a new task of a job would start, if it is considered at this point of the pass.
pub(super) fn start_of(pass: &mut Pass<'_>, job: &Job) -> Option<Timestamp> {
    let request = Request::new(job, u32::MAX);
    let matches = (pass.cluster).allowed_matches(&request, &mut pass.quotas.clone());
    if (pass.cluster.select(&request, &matches, Strategy::Pack)).is_some() {
        return Some(pass.now);
    }
    let start = pass.cluster.earliest_start(&request, &matches)?;
    Some(start.at.max(pass.now.plus(Millis(1))))
}
