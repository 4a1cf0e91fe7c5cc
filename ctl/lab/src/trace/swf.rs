//! The Standard Workload Format of the Parallel Workloads Archive: one job per line, 18 numbers.
//!
//! A processor is a CPU, and a group is a project. Queues and preceding jobs are not read.

use model::limits::TIME_LIMIT_MAX;
use model::{Bytes, Millis, Resources};

use super::{Line, ReadOptions, Trace, TraceJob, from_seconds};
use crate::error::Error;
use crate::shape::Shape;
use crate::statistics::round;

pub(super) fn parse<'a>(
    lines: impl Iterator<Item = Line<'a>>,
    options: &ReadOptions,
) -> Result<Trace, Error> {
    let mut trace = Trace::default();
    for line in lines.step_by(options.every.get()) {
        if trace.jobs.len() == options.jobs_max {
            break;
        }
        match job(&line, &options.shape)? {
            Some(job) => trace.jobs.push(job),
            None => trace.skip("no run time or no processors in the trace"),
        }
    }
    Ok(trace)
}

fn job(line: &Line<'_>, shape: &Shape) -> Result<Option<TraceJob>, Error> {
    line.expect_fields(18, "the Standard Workload Format")?;
    let positive = |field, name| Ok(line.optional(field, name)?.filter(|it| *it > 0.0));
    let submitted = from_seconds(line.required(2, "submit time")?);
    let runtime = line.optional(4, "run time")?;
    let allocated = positive(5, "allocated processors")?;
    let cpus = positive(8, "requested processors")?.or(allocated);
    let limit = positive(9, "requested time")?;
    let kibibytes = line.optional(10, "requested memory")?.unwrap_or(0.0);
    let user = line.optional(12, "user")?;
    let group = line.optional(13, "group")?;
    let Some((runtime, cpus)) = runtime.zip(cpus) else {
        return Ok(None);
    };
    let owner = user.map_or("unknown".into(), |user| format!("user{user}"));
    let (cpus, memory) = (round(cpus.ceil()), Bytes(round(kibibytes * 1024.0)));
    let job = TraceJob::new(
        submitted,
        &owner,
        Resources::default(),
        from_seconds(runtime),
    );
    let mut job = job.with_cpus(cpus, memory, shape);
    job.spec.time_limit = limit.map(|it| Millis::seconds(round(it.ceil())).min(TIME_LIMIT_MAX));
    job.spec.project = group.map_or(String::new(), |group| format!("group{group}"));
    Ok(Some(job))
}
