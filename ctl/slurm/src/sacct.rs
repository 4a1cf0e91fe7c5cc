//! `sacct`: active and finished jobs.

mod records;
mod steps;

use std::collections::BTreeSet;

use api_types::jobs::{Job, JobState, Usage};
use jiff::Timestamp;

use self::records::Filter;
use self::steps::Steps;
use super::columns::{Field, Layout, sized};
use super::context::Context;
use super::options::{Options, Support, Syntax, items};
use super::row::{COMMENT_TAG, QOS_TAG, Row, Tasks, WCKEY_TAG};
use super::select::{self, Selection};
use super::state;
use super::values::{self, Target, Units, long_duration};
use ctl::error::CliError;
use ctl::output::write_stdout;
use ctl::parse::indices;

pub(super) const SYNTAX: Syntax = Syntax {
    usage: "sacct [OPTIONS]",
    tables: &[&[
        (
            Support::Works,
            &[
                "A accounts account=",
                "L allclusters",
                "X allocations",
                "a allusers",
                "array",
                "b brief",
                "M cluster clusters=",
                "delimiter=",
                "D duplicates",
                "E endtime=",
                "federation",
                "o fields format=",
                "e helpformat",
                "j jobs=",
                "local",
                "name=",
                "noconvert",
                "N nodelist=",
                "n noheader",
                "p parsable",
                "P parsable2",
                "r partition=",
                "q qos=",
                "S starttime=",
                "s state=",
                "T truncate",
                "units=",
                "u uid user=",
                "W wckeys=",
            ],
        ),
        (Support::Refused("use goctl ps -o json"), &["json", "yaml"]),
        (Support::Refused("name fields with --format"), &["l long"]),
        (
            Support::Refused("select jobs by ID, name, user, partition, state or time"),
            &["g gid group="],
        ),
    ]],
    runs_program: false,
};

const DEFAULT_FORMAT: &str = "JobID,JobName,Partition,Account,AllocCPUS,State,ExitCode";
const JOBS_WITH_STEPS_MAX: usize = 10;
const NO_STEPS: &str = "some steps of srun are unknown: the files of their job cannot be read";
const BRIEF_FORMAT: &str = "JobID,State,ExitCode";
/// Fields for which the tasks of an array need not be read.
const OF_ARRAY: &str = "JobID JobIDRaw JobName User Account Partition State";
/// Fields of Slurm that are always empty.
const EMPTY: &str = "AdminComment AssocID AveCPU AveCPUFreq AveDiskRead AveDiskWrite AvePages \
    AveRSS AveVMSize Constraints ConsumedEnergy Flags GID Group MaxDiskReadNode \
    MaxDiskReadTask MaxDiskWriteNode MaxDiskWriteTask MaxPages MaxPagesNode MaxPagesTask \
    MaxRSSNode MaxRSSTask MaxVMSize MaxVMSizeNode MaxVMSizeTask MinCPU MinCPUNode MinCPUTask \
    NTasks Priority QOSRAW ReqCPUFreq Reservation ResvCPU ResvCPURAW \
    SystemCPU UserCPU";

const FIELDS: &[Field<Row>] = &[
    sized("", "JobID", -12, |row, _| row.id() + &step_suffix(row)),
    sized("", "JobIDRaw", -12, |row, _| {
        row.number().to_string() + &step_suffix(row)
    }),
    sized("", "JobName", 10, |row, _| {
        row.step
            .as_ref()
            .map_or(&row.job.name, |step| &step.name)
            .clone()
    }),
    sized("", "User", 9, |row, _| of_job(row, &row.job.owner)),
    sized("", "UID", 6, |row, context| {
        let uid = context.uid(&row.job.owner).map(|uid| uid.to_string());
        of_job(row, &uid.unwrap_or_default())
    }),
    sized("", "Account", 10, |row, _| row.job.project.clone()),
    sized("", "Partition", 10, |row, _| of_job(row, &row.job.queue)),
    sized("", "Cluster", 10, |_, context| context.me.cluster.clone()),
    sized("", "State", 10, state_name),
    sized("", "Reason", 22, |row, _| of_job(row, &row.reason())),
    sized("", "ExitCode", 8, |row, _| row.exit_code()),
    sized("", "DerivedExitCode", 15, |row, _| {
        of_job(row, &row.exit_code())
    }),
    sized("", "NodeList", 15, |row, _| {
        row.node().unwrap_or_else(|| "None assigned".into())
    }),
    sized("AllocNodes ReqNodes", "NNodes", 8, |row, _| {
        row.node_count().to_string()
    }),
    sized("", "QOS", 10, |row, _| {
        of_job(row, &row.tag(QOS_TAG).unwrap_or_default())
    }),
    sized("", "AllocCPUS", 10, |row, _| row.cpus().to_string()),
    sized("", "NCPUS", 10, |row, _| row.cpus().to_string()),
    sized("", "ReqCPUS", 8, |row, _| row.cpus().to_string()),
    sized("", "ReqMem", 10, |row, context| {
        of_job(row, &context.size(row.memory()))
    }),
    sized("", "ReqTRES", 10, |row, context| {
        of_job(row, &row.resources(context))
    }),
    sized("", "AllocTRES", 10, |row, context| {
        row.node()
            .map(|_| row.resources(context))
            .unwrap_or_default()
    }),
    sized("", "Submit", 19, |row, context| {
        context.time(row.submitted(), "Unknown")
    }),
    sized("", "Eligible", 19, |row, context| {
        context.time(row.eligible(), "Unknown")
    }),
    sized("", "Planned", 10, |row, _| waited(row)),
    sized("", "Reserved", 10, |row, _| waited(row)),
    sized("", "Start", 19, |row, context| {
        context.time(row.started(), "Unknown")
    }),
    sized("", "End", 19, |row, context| {
        context.time(row.finished(), "Unknown")
    }),
    sized("", "Elapsed", 10, |row, context| {
        long_duration(row.elapsed(context))
    }),
    sized("", "ElapsedRaw", 10, |row, context| {
        row.elapsed(context).to_string()
    }),
    sized("", "Suspended", 10, |row, context| {
        long_duration(row.suspended(context))
    }),
    sized("", "Timelimit", 10, |row, _| {
        of_job(row, &row.limit(long_duration))
    }),
    sized("", "TimelimitRaw", 12, |row, _| {
        of_job(row, &row.limit(|seconds| seconds.div_ceil(60).to_string()))
    }),
    sized("", "CPUTime", 10, |row, context| {
        long_duration(cpu_seconds(row, context))
    }),
    sized("", "CPUTimeRAW", 10, |row, context| {
        cpu_seconds(row, context).to_string()
    }),
    sized("", "TotalCPU", 10, |row, _| {
        let usage = row.run().and_then(|job| job.usage.as_ref());
        let seconds = usage.map_or(0.0, |usage| usage.cpu_seconds);
        // As in Slurm, so that the sum of many short steps is right.
        match (&row.step, whole(seconds * 1e3)) {
            (Some(step), millis @ 1..3_600_000) if step.id != "batch" => format!(
                "{:02}:{:02}.{:03}",
                millis / 60_000,
                millis / 1_000 % 60,
                millis % 1_000
            ),
            _ => long_duration(whole(seconds)),
        }
    }),
    sized("", "MaxRSS", 10, |row, context| {
        let is_unknown = step_suffix(row) != ".batch"
            && row
                .job
                .usage
                .iter()
                .all(|usage| usage.memory_peak_bytes == 0);
        if is_unknown {
            return String::new();
        }
        used(row, context, |usage| usage.memory_peak_bytes)
    }),
    sized("", "MaxDiskRead", 12, |row, context| {
        of_script(row, context, |usage| usage.io_read_bytes)
    }),
    sized("", "MaxDiskWrite", 12, |row, context| {
        of_script(row, context, |usage| usage.io_written_bytes)
    }),
    sized("", "WorkDir", 20, |row, _| {
        of_job(row, row.job.workdir.as_deref().unwrap_or_default())
    }),
    sized("", "Comment", 14, |row, _| {
        of_job(row, &row.tag(COMMENT_TAG).unwrap_or_default())
    }),
    sized("", "WCKey", 10, |row, _| {
        of_job(row, &row.tag(WCKEY_TAG).unwrap_or_default())
    }),
];

fn step_suffix(row: &Row) -> String {
    row.step
        .as_ref()
        .map_or_else(String::new, |step| format!(".{}", step.id))
}

/// A value that a job has and its step has not.
fn of_job(row: &Row, value: &str) -> String {
    if row.step.is_some() { "" } else { value }.into()
}

/// A measured size. As in Slurm, only the step has it.
fn used(row: &Row, context: &Context<'_>, bytes: fn(&Usage) -> u64) -> String {
    let usage = row.run().and_then(|job| job.usage.as_ref());
    let usage = usage.filter(|_| row.step.is_some());
    usage.map_or_else(String::new, |usage| {
        context.units.get().measured(bytes(usage))
    })
}

/// A size that is measured only for the whole job.
fn of_script(row: &Row, context: &Context<'_>, bytes: fn(&Usage) -> u64) -> String {
    if step_suffix(row) == ".batch" {
        used(row, context, bytes)
    } else {
        String::new()
    }
}

fn waited(row: &Row) -> String {
    let times = row
        .eligible()
        .zip(row.started())
        .filter(|_| row.step.is_none());
    let seconds = times.map(|(from, to)| to.duration_since(from).as_secs().try_into().unwrap_or(0));
    seconds.map(long_duration).unwrap_or_default()
}

fn whole(number: f64) -> u64 {
    std::time::Duration::try_from_secs_f64(number.ceil()).map_or(0, |it| it.as_secs())
}

/// Allocated CPUs multiplied by the elapsed time.
fn cpu_seconds(row: &Row, context: &Context<'_>) -> u64 {
    whole(row.cpus()).saturating_mul(row.elapsed(context))
}

fn state_name(row: &Row, context: &Context<'_>) -> String {
    let by = row.job.cancel.as_ref().and_then(|it| it.by.as_deref());
    match (row.state, by.and_then(|by| context.uid(by))) {
        (JobState::Cancelled, Some(uid)) if row.step.is_none() => format!("CANCELLED by {uid}"),
        // The accounting of Slurm does not know COMPLETING.
        (JobState::Stopping, _) => "RUNNING".into(),
        _ => state::names(row.state).0.into(),
    }
}

pub(super) async fn run(context: &Context<'_>, options: &Options) -> Result<u8, CliError> {
    if options.has("helpformat") {
        let names = FIELDS.iter().map(|it| it.header).chain(EMPTY.split(' '));
        let text: String = names.map(|name| format!("{name}\n")).collect();
        return write_stdout(text.as_bytes()).map(|()| 0);
    }
    let default = context.session.environment.get("SACCT_FORMAT");
    let mut format = match options.list("format") {
        format if !format.is_empty() => format,
        _ if options.has("brief") => items(BRIEF_FORMAT),
        _ => items(default.unwrap_or(DEFAULT_FORMAT)),
    };
    // Snakemake asks in this way, and looks for `12_3` among the raw IDs.
    if format == ["JobIdRaw", "State"]
        && ["name", "clusters", "allocations"]
            .iter()
            .all(|name| options.has(name))
    {
        format[0] = "JobID";
    }
    let layout = Layout::of_accounting_command(FIELDS, EMPTY, options, &format)?;
    let mut named = Vec::new();
    for id in options.list("jobs") {
        let (job, step) = id.split_at(id.find('.').unwrap_or(id.len()));
        named.extend(
            select::targets([job])?
                .into_iter()
                .map(|target| (target, step)),
        );
    }
    let stored = options.has("noconvert").then_some(Units::Stored);
    context.units.set(
        options
            .parsed("units", Units::parse)?
            .or(stored)
            .unwrap_or_default(),
    );
    let (mut selection, filter) = selection(context, options)?;
    let jobs = selection.jobs(context).await?;
    let is_of_array = |header| OF_ARRAY.split(' ').any(|it| it == header);
    let is_older = |job: &Job| job.submitted_at.parse().ok() < selection.since;
    selection.reads_tasks = selection.reads_requeued
        || !options.has("allocations")
        || !layout.headers().all(is_of_array)
        || jobs.iter().any(is_older);
    let throttled = BTreeSet::from_iter(
        jobs.iter()
            .filter_map(|job| job.array.as_ref()?.max_running.map(|_| job.id)),
    );
    let has_steps = !options.has("allocations");
    let mut steps = Steps::default();
    // Each job costs a request, which an engine that polls for states must not cause.
    let wants_steps = jobs.len() <= JOBS_WITH_STEPS_MAX
        || named.iter().any(|(_, step)| !step.is_empty())
        || layout
            .headers()
            .any(|header| ["MaxRSS", "TotalCPU"].contains(&header));
    if has_steps
        && !options.has("truncate")
        && wants_steps
        && (options.has("jobs") || options.has("name"))
    {
        steps = Box::pin(Steps::read(context, &jobs, &selection)).await;
    }
    if steps.is_incomplete {
        if named.iter().any(|(_, step)| !["", ".batch"].contains(step)) {
            return Err(CliError::failed(NO_STEPS).hint("name the job without a step"));
        }
        super::print_notice("sacct", NO_STEPS);
    }
    let shows_all = !has_steps || named.iter().all(|(_, step)| step.is_empty());
    let is_shown = |row: &Row| {
        shows_all
            || named.iter().any(|(target, step)| {
                is_named(row, target) && (step.is_empty() || *step == step_suffix(row))
            })
    };
    let with_steps = |row: Row| {
        let has_run = row.node().is_some() && !matches!(row.tasks, Tasks::Many(_));
        let steps = (has_run && has_steps).then(|| steps.rows(&row, context.now.timestamp()));
        [row].into_iter().chain(steps.into_iter().flatten())
    };
    let lines = |row: Row| {
        let records = filter.select(&row, throttled.contains(&row.job.id), context)?;
        Ok(records
            .into_iter()
            .flat_map(with_steps)
            .filter(is_shown)
            .collect())
    };
    selection.print(context, jobs, layout, lines).await?;
    Ok(0)
}

/// The jobs that may have selected records, and the filter for those.
fn selection<'a>(
    context: &'a Context<'_>,
    options: &'a Options,
) -> Result<(Selection<'a>, Filter), CliError> {
    let ids = options
        .list("jobs")
        .into_iter()
        .filter_map(|id| id.split('.').next());
    let mut selection = Selection::of_ids(context, options, ids)?;
    let time = |name| options.parsed(name, |text| values::time(text, &context.now));
    let midnight = context.now.start_of_day().ok().map(|at| at.timestamp());
    selection.since = time("starttime")?.or(midnight.filter(|_| selection.targets.is_empty()));
    // The clock of the heads may be ahead, so "now" sets no limit.
    selection.until = time("endtime")?.filter(|until| *until != context.now.timestamp());
    if options.has("starttime") && selection.until.is_some() && selection.until < selection.since {
        return Err(CliError::usage("--endtime is before --starttime"));
    }
    selection.all_users = options.has("allusers");
    selection.expands_pending = options.has("array");
    let filter = Filter {
        period: selection.since.unwrap_or(Timestamp::MIN)
            ..selection.until.unwrap_or(Timestamp::MAX),
        states: state::selected(options, "state")?,
        is_historical: options.has("endtime"),
        nodes: std::mem::take(&mut selection.nodes),
        keeps_all: options.has("duplicates"),
        truncates: options.has("truncate"),
    };
    let of_earlier = [
        JobState::Requeued,
        JobState::NodeFailed,
        JobState::Preempted,
    ];
    let has_other_states =
        filter.states.iter().flatten().any(|state| {
            filter.is_historical && !state.is_finished() || of_earlier.contains(state)
        });
    selection.states = filter
        .states
        .clone()
        .filter(|_| !has_other_states)
        .unwrap_or(JobState::ALL.into());
    selection.reads_requeued = has_other_states
        || filter.keeps_all
        || selection.until.is_some()
        || !filter.nodes.is_empty();
    Ok((selection, filter))
}

/// Whether a target names the job or the task of a row.
fn is_named(row: &Row, target: &Target) -> bool {
    let ranges = target.tasks.as_deref().and_then(indices::parse);
    target.job == row.job.id
        && match (&row.tasks, ranges) {
            (Tasks::One(index), Some(ranges)) => ranges.iter().any(|range| {
                (range.first..=range.last).contains(index)
                    && (index - range.first).is_multiple_of(range.step)
            }),
            _ => true,
        }
}
