//! The file of tasks of the Python package `spar`.
//!
//! Its fields are arrival, job, task, seconds, percent of a CPU, percent of a node's memory, and
//! instances. Each line becomes an array. The task `J5_2_3` has the number 5, and follows the tasks
//! 2 and 3 of its job. The file has neither users nor time limits, so both are drawn.

use std::collections::BTreeMap;
use std::sync::Arc;

use fastrand::Rng;
use model::jobs::array::ArraySpec;
use model::jobs::index_set::IndexSet;
use model::{Bytes, MilliCpus, Resources};

use super::{Line, ReadOptions, Trace, TraceJob, draw_time_limit, draw_user, from_seconds};
use crate::error::Error;
use crate::shape::Shape;
use crate::statistics::round;

/// How many users are invented.
const USERS: usize = 16;

pub(super) fn parse<'a>(
    lines: impl Iterator<Item = Line<'a>>,
    options: &ReadOptions,
) -> Result<Trace, Error> {
    let (mut graphs, mut indices) = (Vec::new(), BTreeMap::new());
    for line in lines {
        line.expect_fields(7, "a task of spar")?;
        let index = *indices.entry(line.fields[1]).or_insert_with(|| {
            graphs.push(Vec::new());
            graphs.len() - 1
        });
        graphs[index].push(line);
    }
    let (mut trace, mut rng) = (Trace::default(), Rng::with_seed(options.seed));
    for graph in graphs.into_iter().step_by(options.every.get()) {
        if trace.jobs.len() >= options.jobs_max {
            break;
        }
        add_graph(&mut trace, graph, options, &mut rng)?;
    }
    trace.jobs.truncate(options.jobs_max);
    Ok(trace)
}

/// Reads lines of arrival, job, task, instance, seconds, and the used percent of CPU and memory.
pub(super) fn add_instances<'a>(
    trace: &mut Trace,
    lines: impl Iterator<Item = Line<'a>>,
    shape: &Shape,
) -> Result<(), Error> {
    for line in lines {
        line.expect_fields(7, "an instance of spar")?;
        let index = trace
            .spar_tasks
            .get(&(line.fields[1].into(), line.fields[2].into()));
        if let Some(job) = index.and_then(|index| trace.jobs.get_mut(*index)) {
            if job.peaks.is_empty() {
                job.runtimes.clear();
            }
            let runtime = from_seconds(line.required(5, "seconds")?);
            job.runtimes.push(runtime);
            job.spec.time_limit = job.spec.time_limit.max(Some(runtime));
            job.peaks.push(Bytes(round(
                line.required(7, "memory")? / 100.0 * shape.memory_bytes as f64,
            )));
        }
    }
    Ok(())
}

/// The file does not say which jobs do the same work. Names of letters keep them all apart.
fn distinct_name(number: usize) -> String {
    number
        .to_string()
        .bytes()
        .map(|digit| char::from(digit - b'0' + b'q'))
        .collect()
}

/// Adds the tasks of one job, parents first.
fn add_graph(
    trace: &mut Trace,
    mut lines: Vec<Line<'_>>,
    options: &ReadOptions,
    rng: &mut Rng,
) -> Result<(), Error> {
    let owner = format!("user{}", draw_user(rng, USERS) + 1);
    let mut added: BTreeMap<u32, usize> = BTreeMap::new();
    while !lines.is_empty() {
        let ready = lines.iter().enumerate().find_map(|(position, line)| {
            let (number, parents) = numbers(line.fields[2]);
            let parents = parents.iter().map(|parent| added.get(parent).copied());
            Some((position, number, parents.collect::<Option<Vec<_>>>()?))
        });
        let problem = "follows a task that is missing, or is part of a cycle";
        let (position, number, parents) =
            ready.ok_or_else(|| lines[0].invalid(3, "task", problem))?;
        let line = lines.remove(position);
        let mut job = job(&line, &owner, options, rng)?;
        job.spec.name = distinct_name(trace.jobs.len());
        trace.spar_tasks.insert(
            (line.fields[1].into(), line.fields[2].into()),
            trace.jobs.len(),
        );
        let submissions = parents.iter().map(|parent| trace.jobs[*parent].submitted);
        job.submitted = submissions.fold(job.submitted, Ord::max);
        job.parents = parents;
        added.extend(number.map(|number| (number, trace.jobs.len())));
        trace.jobs.push(job);
    }
    Ok(())
}

/// The number of a task and those of its parents. Names such as `task_LTg0` have none.
fn numbers(name: &str) -> (Option<u32>, Vec<u32>) {
    let mut parts = name.trim_start_matches(char::is_alphabetic).split('_');
    let number = parts.next().and_then(|part| part.parse().ok());
    let parents = parts.filter_map(|part| number.and(part.parse().ok()));
    (number, parents.collect())
}

fn job(
    line: &Line<'_>,
    owner: &str,
    options: &ReadOptions,
    rng: &mut Rng,
) -> Result<TraceJob, Error> {
    let submitted = from_seconds(line.required(1, "arrival")?);
    let seconds = line.required(4, "seconds")?;
    let node_memory = options.shape.memory_bytes as f64;
    let resources = Resources {
        cpu: MilliCpus(round(line.required(5, "cpu")? * 10.0)),
        memory: Bytes(round(line.required(6, "memory")? / 100.0 * node_memory)),
        gpus: 0,
        ..Resources::default()
    };
    let count = u32::try_from(round(line.required(7, "instances")?)).ok();
    let count = count.filter(|count| *count > 0);
    let count = count.ok_or_else(|| line.invalid(7, "instances", "must be 1 to 4294967295"))?;
    let mut job = TraceJob::new(submitted, owner, resources, from_seconds(seconds));
    job.spec.time_limit = Some(draw_time_limit(rng, seconds));
    job.spec.array = (count > 1).then(|| {
        Arc::new(ArraySpec {
            indices: IndexSet::below(count),
            ..ArraySpec::default()
        })
    });
    Ok(job)
}
