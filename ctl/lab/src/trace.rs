//! Traces: the jobs to replay, with their true runtimes.

mod nextflow;
mod spar;
mod swf;
mod synthetic;

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::sync::Arc;

use fastrand::Rng;
use model::jobs::spec::{JobSpec, Program};
use model::limits::{MEMORY_MIN, TIME_LIMIT_MAX};
use model::scheduling::placement::PlacementSpec;
use model::users::UserName;
use model::{Bytes, MilliCpus, Millis, Resources};

use crate::error::Error;
use crate::shape::Shape;
use crate::statistics::round;

pub use synthetic::synthetic;

/// The largest number in a trace file. As seconds, it is more than 300 years.
const NUMBER_MAX: f64 = 1e10;
/// The time limits that invented users choose from, in minutes.
const TIME_LIMITS: [u64; 10] = [1, 5, 15, 30, 60, 120, 240, 480, 1440, 4320];

/// A workload.
#[derive(Clone, Debug, Default)]
pub struct Trace {
    /// Parents come before their dependents, and are not submitted later.
    pub(crate) jobs: Vec<TraceJob>,
    /// How many jobs of the source are left out, by reason.
    pub skipped: BTreeMap<String, usize>,
    /// The index of each task of `spar`, by the names of its job and of itself.
    pub(crate) spar_tasks: BTreeMap<(String, String), usize>,
}

/// A job of a trace.
#[derive(Clone, Debug)]
pub(crate) struct TraceJob {
    /// Relative to any fixed time.
    pub(crate) submitted: Millis,
    pub(crate) owner: UserName,
    /// Without a dependency. Its begin time is relative to the submission.
    pub(crate) spec: JobSpec,
    /// The tasks take these in turn. Not empty.
    pub(crate) runtimes: Vec<Millis>,
    /// Indices of the jobs that must have ended.
    pub(crate) parents: Vec<usize>,
    /// The peaks of memory, which the tasks take in turn. Empty if they are not known.
    pub(crate) peaks: Vec<Bytes>,
}

/// Which part of a file to read, and how to complete it.
#[derive(Clone, Copy, Debug)]
pub struct ReadOptions {
    /// Jobs that are wider than one of its nodes become gangs.
    pub shape: Shape,
    /// Takes one in this many jobs. Jobs that depend on each other count as one.
    pub every: NonZeroUsize,
    /// Stops after this many jobs.
    pub jobs_max: usize,
    /// For the users and time limits that the tasks of `spar` lack.
    pub seed: u64,
}

/// The fields of one line of a file.
struct Line<'a> {
    number: usize,
    fields: Vec<&'a str>,
}

impl Trace {
    /// Parses the Standard Workload Format, a trace of Nextflow, or the tasks of `spar`.
    ///
    /// # Errors
    /// Returns the first invalid line.
    pub fn parse(text: &str, options: &ReadOptions) -> Result<Trace, Error> {
        let (lines, has_commas) = Line::all(text);
        if nextflow::has_header(text) {
            nextflow::parse(text, options)
        } else if has_commas {
            spar::parse(lines, options)
        } else {
            swf::parse(lines, options)
        }
    }

    /// Gives the tasks of `spar` the runtimes and the memory of their instances.
    ///
    /// # Errors
    /// Returns the first invalid line.
    pub fn add_instances(&mut self, text: &str, shape: &Shape) -> Result<(), Error> {
        spar::add_instances(self, Line::all(text).0, shape)
    }

    /// True if it says how much memory tasks have used.
    pub fn has_peaks(&self) -> bool {
        self.jobs.iter().any(|job| !job.peaks.is_empty())
    }

    /// Number of jobs.
    pub fn job_count(&self) -> usize {
        self.jobs.len()
    }

    /// Number of tasks.
    pub fn task_count(&self) -> u64 {
        self.jobs.iter().map(TraceJob::task_count).sum()
    }

    /// The first submission, and the time from there to the last.
    pub(crate) fn period(&self) -> (Millis, Millis) {
        let times = self.jobs.iter().map(|job| job.submitted);
        let first = times.clone().min().unwrap_or_default();
        (first, times.max().unwrap_or_default().minus(first))
    }

    pub(crate) fn skip(&mut self, reason: &str) {
        *self.skipped.entry(reason.into()).or_default() += 1;
    }
}

impl TraceJob {
    /// A job without a time limit.
    pub(crate) fn new(submitted: Millis, owner: &str, resources: Resources, run: Millis) -> Self {
        TraceJob {
            submitted,
            owner: owner.into(),
            spec: JobSpec {
                name: "job".into(),
                program: Program::Exec(vec!["true".into()]),
                resources: Resources {
                    memory: resources.memory.max(MEMORY_MIN),
                    ..resources
                },
                ..JobSpec::default()
            },
            runtimes: vec![run],
            parents: Vec::new(),
            peaks: Vec::new(),
        }
    }

    /// Requests CPUs with this much memory each: on one node, or evenly on as few as possible.
    fn with_cpus(mut self, cpus: u64, memory: Bytes, shape: &Shape) -> TraceJob {
        let nodes = (cpus * 1000).div_ceil(shape.millicpus.max(1));
        let cpu = MilliCpus((cpus * 1000).div_ceil(nodes));
        self.spec.resources.cpu = cpu;
        self.spec.resources.memory = Bytes(memory.0.saturating_mul(cpu.0) / 1000).max(MEMORY_MIN);
        self.spec.placement = (nodes > 1).then(|| {
            Arc::new(PlacementSpec {
                nodes: Some(nodes.try_into().unwrap_or(u32::MAX)),
                ..PlacementSpec::default()
            })
        });
        self
    }

    pub(crate) fn task_count(&self) -> u64 {
        self.spec.task_count().max(self.spec.width().into())
    }

    /// The CPUs that must be free at once.
    pub(crate) fn cpus(&self) -> f64 {
        self.spec.resources.times(self.spec.width()).cpu.0 as f64 / 1000.0
    }

    /// At most the request: a task that has used more could not have succeeded here.
    pub(crate) fn peak(&self, index: u32) -> Option<Bytes> {
        Some(
            self.peaks[(index as usize).checked_rem(self.peaks.len())?]
                .clamp(Bytes(1), self.spec.resources.memory),
        )
    }

    pub(crate) fn runtime(&self, index: u32) -> Millis {
        self.runtimes[index as usize % self.runtimes.len()]
    }
}

impl Line<'_> {
    /// The lines that are no comments, and whether commas separate their fields.
    fn all(text: &str) -> (impl Iterator<Item = Line<'_>>, bool) {
        let line_end = if text.contains('\n') { '\n' } else { '\r' };
        let lines = (1..).zip(text.split(line_end).map(str::trim));
        let lines = lines.filter(|(_, line)| !line.is_empty() && !line.starts_with(';'));
        let has_commas = lines.clone().next().is_some_and(|it| it.1.contains(','));
        let lines = lines.map(move |(number, line)| Line {
            number,
            fields: if has_commas {
                line.split(',').map(str::trim).collect()
            } else {
                line.split_whitespace().collect()
            },
        });
        (lines, has_commas)
    }

    fn expect_fields(&self, count: usize, format: &str) -> Result<(), Error> {
        let found = self.fields.len();
        let error = || self.error(format!("{found} fields, but {format} has {count}"));
        (found == count).then_some(()).ok_or_else(error)
    }

    /// Reads a field, counted from 1. `None` if it is negative, which means unknown.
    fn optional(&self, field: usize, name: &str) -> Result<Option<f64>, Error> {
        match self.fields[field - 1].parse::<f64>() {
            Ok(number) if number.abs() <= NUMBER_MAX => Ok((number >= 0.0).then_some(number)),
            Ok(_) | Err(_) => Err(self.invalid(field, name, "is not a number up to 1e10")),
        }
    }

    fn required(&self, field: usize, name: &str) -> Result<f64, Error> {
        let number = self.optional(field, name)?;
        number.ok_or_else(|| self.invalid(field, name, "must not be negative"))
    }

    fn invalid(&self, field: usize, name: &str, problem: &str) -> Error {
        let text: String = self.fields[field - 1].chars().take(40).collect();
        self.error(format!("field {field} ({name}): {text:?} {problem}"))
    }

    fn error(&self, message: String) -> Error {
        let line = self.number;
        Error::Line { line, message }
    }
}

fn from_seconds(seconds: f64) -> Millis {
    Millis(round(seconds * 1000.0))
}

/// Draws one of `count` users. The n-th comes up 1/n times as often as the first (Zipf's law).
fn draw_user(rng: &mut Rng, count: usize) -> usize {
    let weights = (1..=count).map(|rank| 1.0 / rank as f64);
    let mut left = rng.f64() * weights.clone().sum::<f64>();
    let position = weights.into_iter().position(|weight| {
        left -= weight;
        left < 0.0
    });
    position.unwrap_or(0)
}

/// The time limit of a user who expects this runtime: 1.5 to 4 times as long, and a round number.
fn draw_time_limit(rng: &mut Rng, seconds: f64) -> Millis {
    let wanted = from_seconds(seconds * (1.5 + 2.5 * rng.f64()));
    let limits = TIME_LIMITS.map(|minutes| Millis::seconds(60 * minutes));
    let limit = limits.into_iter().find(|limit| *limit >= wanted);
    limit.unwrap_or(TIME_LIMIT_MAX)
}
