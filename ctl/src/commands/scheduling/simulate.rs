//! `simulate`: replays a workload under several policies, and compares them.

mod columns;
mod history;

use std::collections::BTreeMap;
use std::path::Path;

use lab::{Cluster, Policy, ReadOptions, Schedule, Shape, Summary, Trace};

use crate::args::simulate::Simulate;
use crate::error::CliError;
use crate::limits::SIMULATED_JOBS_MAX;
use crate::output::format::sanitize;
use crate::output::{Format, print_stderr};
use crate::parse;
use crate::session::Session;

/// Jobs of a synthetic workload without `--jobs`.
const SYNTHETIC_JOBS_DEFAULT: u32 = 2_000;

/// `goctl simulate`.
///
/// # Errors
/// Returns an error if the trace or a policy is invalid, or the program of a policy fails.
pub async fn simulate(session: &Session, args: &Simulate) -> Result<(), CliError> {
    // Refuse an invalid period before the first request.
    history::period(session, args)?;
    let shape = Shape {
        nodes: args.nodes,
        millicpus: u64::from(args.cpus) * 1000,
        memory_bytes: args.mem,
    };
    let cluster = match args.from_cluster {
        true => history::cluster(session).await?,
        false => Cluster::from(shape),
    };
    let policies = args.policy.iter().map(|text| {
        Policy::parse(text, &cluster, parse::millis)
            .map_err(|error| CliError::usage(format!("--policy {text}: {error}")).field("--policy"))
    });
    let policies = policies.collect::<Result<Vec<_>, _>>()?;
    let mut clusters = vec![cluster.clone()];
    for text in &args.add_nodes {
        clusters.push(cluster.with_nodes(text, parse::memory).map_err(|error| {
            CliError::usage(sanitize(&format!("--add-nodes {text}: {error}"))).field("--add-nodes")
        })?);
    }
    let (trace, recorded) = workload(session, args, shape).await?;
    let sizes_memory = policies.iter().any(|policy| policy.auto_memory);
    warn("are left out", &trace.skipped);
    if trace.job_count() == 0 {
        return Err(CliError::failed("there are no jobs to replay"));
    }
    if sizes_memory && !trace.has_peaks() {
        return Err(
            CliError::usage("mem=auto needs the memory that tasks have used")
                .hint("use --from-cluster, a trace of Nextflow, or spar with --instances"),
        );
    }
    session.output.status(&format!(
        "replaying {} jobs with {} tasks on {} nodes with {} CPUs in all",
        trace.job_count(),
        trace.task_count(),
        cluster.node_count(),
        cluster.cpus()
    ));
    let mut schedules = Vec::from_iter(recorded);
    let estimates = args.estimates.map_or(0, usize::from);
    for policy in &policies {
        for cluster in &clusters {
            let schedule = lab::replay(&trace, cluster, policy, estimates).map_err(failed)?;
            warn(
                &format!("never ran under {}", schedule.policy),
                &schedule.never_ran,
            );
            schedules.push(schedule);
        }
    }
    let summaries = schedules.iter().map(|it| Summary::of(it, &trace, &cluster));
    print(session, args, sizes_memory, &summaries.collect::<Vec<_>>())?;
    match &args.plots {
        Some(dir) => write_plots(dir, &schedules, &cluster),
        None => Ok(()),
    }
}

/// Returns the trace, and its real schedule if there is one.
async fn workload(
    session: &Session,
    args: &Simulate,
    shape: Shape,
) -> Result<(Trace, Option<Schedule>), CliError> {
    if args.from_cluster {
        let (trace, recorded) = history::read(session, args).await?.finish();
        return Ok((trace, Some(recorded)));
    }
    let Some(path) = &args.trace else {
        let count = args.jobs.unwrap_or(SYNTHETIC_JOBS_DEFAULT) as usize;
        let load = f64::from(args.load) / 100.0;
        return Ok((lab::synthetic(&shape, count, load, args.seed), None));
    };
    let invalid = |error: String| {
        CliError::usage(sanitize(&format!("{}: {error}", path.display()))).field("--trace")
    };
    let bytes = std::fs::read(path).map_err(|error| invalid(error.to_string()))?;
    if bytes.starts_with(&[0x1f, 0x8b]) {
        return Err(invalid("the file is compressed".into()).hint("unpack it with gunzip"));
    }
    let options = ReadOptions {
        shape,
        every: args.every,
        jobs_max: args.jobs.map_or(usize::MAX, |jobs| jobs as usize),
        seed: args.seed,
    };
    // Old traces have comments in other encodings.
    let trace = Trace::parse(&api_types::encoding::decode(&bytes).text, &options);
    let mut trace = trace.map_err(|error| invalid(error.to_string()))?;
    if let Some(path) = &args.instances {
        add_instances(&mut trace, path, &shape).map_err(|error| {
            CliError::usage(sanitize(&format!("{}: {error}", path.display()))).field("--instances")
        })?;
    }
    if trace.job_count() > SIMULATED_JOBS_MAX as usize {
        let error = invalid(format!("more than {SIMULATED_JOBS_MAX} jobs"));
        return Err(error.hint("take a part with --jobs or --every"));
    }
    Ok((trace, None))
}

fn add_instances(
    trace: &mut Trace,
    path: &Path,
    shape: &Shape,
) -> Result<(), Box<dyn std::error::Error>> {
    let bytes = std::fs::read(path)?;
    trace.add_instances(&api_types::encoding::decode(&bytes).text, shape)?;
    if trace.has_peaks() {
        Ok(())
    } else {
        Err("no instance belongs to a task of --trace".into())
    }
}

fn warn(what: &str, counts: &BTreeMap<String, usize>) {
    for (reason, count) in counts {
        print_stderr(&sanitize(&format!(
            "warning: jobs that {what}: {count} ({reason})"
        )));
    }
}

fn print(
    session: &Session,
    args: &Simulate,
    sizes_memory: bool,
    summaries: &[Summary],
) -> Result<(), CliError> {
    let (output, mut columns) = (&session.output, columns::schedule());
    if sizes_memory {
        columns.extend(columns::memory());
    }
    if args.estimates.is_none() {
        return output.list(summaries, &columns);
    }
    if matches!(output.format, Format::Table | Format::Wide) && output.columns.is_empty() {
        output.list(summaries, &columns)?;
        output.stdout("\n")?;
        columns.truncate(1);
    }
    columns.extend(columns::estimates());
    output.list(summaries, &columns)
}

fn write_plots(dir: &Path, schedules: &[Schedule], cluster: &Cluster) -> Result<(), CliError> {
    let unwritable = |error| failed(format!("cannot write to {}: {error}", dir.display()));
    std::fs::create_dir_all(dir).map_err(unwritable)?;
    for (name, svg) in lab::plots(schedules, cluster).map_err(failed)? {
        crate::local_files::write(&dir.join(name), svg.as_bytes()).map_err(unwritable)?;
    }
    Ok(())
}

fn failed(error: impl std::fmt::Display) -> CliError {
    CliError::failed(sanitize(&format!("{error}")))
}
