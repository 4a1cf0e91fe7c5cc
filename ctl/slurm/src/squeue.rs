//! `squeue`: active jobs, and those that have just finished.

use super::columns::{Field, Layout, field};
use super::context::{Context, Details};
use super::options::{Options, Support, Syntax};
use super::row::{COMMENT_TAG, QOS_TAG, Row, WCKEY_TAG};
use super::select::{FINISHED_AGE_MAX, Selection, active_states};
use super::values::{Units, short_duration};
use super::{sort, state};
use api_types::jobs::Job;
use api_types::scheduling::priority::Priority;
use api_types::scheduling::why::Explanation;
use ctl::error::CliError;
use ctl::output::print_stderr;

pub(super) const SYNTAX: Syntax = Syntax {
    usage: "squeue [OPTIONS]",
    tables: &[&[
        (
            Support::Works,
            &[
                "A account=",
                "a all",
                "r array",
                "M cluster clusters=",
                "federation",
                "o format=",
                "O Format=",
                "hide",
                "j jobs=?",
                "local",
                "l long",
                "me",
                "n name=",
                "noconvert",
                "w nodes nodelist=",
                "h noheader",
                "only-job-state",
                "p partition=",
                "P priority",
                "q qos=",
                "S sort=",
                "start",
                "t states=",
                "u users user=",
            ],
        ),
        (Support::Refused("use goctl watch"), &["i iterate="]),
        (Support::Refused("use goctl ps -o json"), &["json", "yaml"]),
        (
            Support::Refused("select jobs by ID, name, user, partition or state"),
            &["L licenses=", "R reservation=", "s steps=?"],
        ),
    ]],
    runs_program: false,
};

const DEFAULT_FORMAT: &str = "%.18i %.9P %.8j %.8u %.2t %.10M %.6D %R";
const LONG_FORMAT: &str = "%.18i %.9P %.8j %.8u %.8T %.10M %.9l %.6D %R";
const START_FORMAT: &str = "%.18i %.9P %.8j %.8u %.2t %.19S %.6D %20Y %R";
/// Each estimate is a simulation on a head. Later jobs have none.
const ESTIMATES_MAX: usize = 20;
/// Headers of the fields for which the tasks of an array need not be read.
const OF_ARRAY: &str = "JOBID ARRAY_JOB_ID ARRAY_TASK_ID NAME USER ACCOUNT PARTITION ST STATE";

fn or(value: Option<String>, absent: &str) -> String {
    value.unwrap_or_else(|| absent.into())
}

pub(super) const FIELDS: &[Field<Row>] = &[
    field("i JobArrayID", "JOBID", |row, _| row.id()),
    field("A JobID", "JOBID", |row, _| row.number().to_string()),
    field("F ArrayJobID", "ARRAY_JOB_ID", |row, _| {
        row.job.id.to_string()
    }),
    field("K ArrayTaskID", "ARRAY_TASK_ID", |row, _| {
        or(row.indices(), "N/A")
    }),
    field("j Name", "NAME", |row, _| row.job.name.clone()),
    field("u UserName", "USER", |row, _| row.job.owner.clone()),
    field("U UserID", "UID", |row, context| {
        or(context.uid(&row.job.owner).map(|it| it.to_string()), "N/A")
    }),
    field("a Account", "ACCOUNT", |row, _| row.job.project.clone()),
    field("P Partition", "PARTITION", |row, _| row.job.queue.clone()),
    field("Cluster", "CLUSTER", |_, it| it.me.cluster.clone()),
    field("t StateCompact", "ST", |row, _| {
        state::names(row.state).1.into()
    }),
    field("T State", "STATE", |row, _| {
        state::names(row.state).0.into()
    }),
    field("r Reason", "REASON", |row, _| row.reason()),
    field("R ReasonList", "NODELIST(REASON)", |row, _| {
        let reason = row.reason();
        let node = row.node().filter(|_| reason == "None");
        node.unwrap_or_else(|| format!("({reason})"))
    }),
    field("N NodeList", "NODELIST", |row, _| or(row.node(), "")),
    field("B BatchHost", "EXEC_HOST", |row, _| {
        or(row.nodes().first().cloned(), "n/a")
    }),
    field("D NumNodes", "NODES", |row, _| row.node_count().to_string()),
    field("C NumCPUs", "CPUS", |row, _| row.cpus().to_string()),
    field("c MinCPUs", "MIN_CPUS", |row, _| {
        row.job.cpu.ceil().to_string()
    }),
    field("m MinMemory", "MIN_MEMORY", |row, context| {
        context.size(row.job.memory_bytes)
    }),
    field("b tres-per-node gres", "TRES_PER_NODE", |row, _| {
        or(row.job.gpus.map(|it| format!("gres:gpu:{it}")), "N/A")
    }),
    field("tres-alloc tres", "TRES_ALLOC", |row, context| {
        row.resources(context)
    }),
    field("M TimeUsed", "TIME", |row, context| {
        short_duration(row.elapsed(context))
    }),
    field("l TimeLimit", "TIME_LIMIT", |row, _| {
        row.limit(short_duration)
    }),
    field("L TimeLeft", "TIME_LEFT", |row, context| {
        let left = |limit: u64| short_duration(limit.saturating_sub(row.elapsed(context)));
        or(row.job.time_limit_seconds.map(left), "UNLIMITED")
    }),
    field("V SubmitTime", "SUBMIT_TIME", |row, context| {
        context.time(row.submitted(), "N/A")
    }),
    field("S StartTime", "START_TIME", |row, context| {
        context.time(
            row.started()
                .or(context.details_of(row.job.id).expected_start),
            "N/A",
        )
    }),
    field("e EndTime", "END_TIME", |row, context| {
        context.time(row.expected_end(), "N/A")
    }),
    field("Z WorkDir", "WORK_DIR", |row, _| {
        or(row.job.workdir.clone(), "(null)")
    }),
    field("k Comment", "COMMENT", |row, _| {
        or(row.tag(COMMENT_TAG), "(null)")
    }),
    field("w WCKey", "WCKEY", |row, _| {
        or(row.tag(WCKEY_TAG), "(null)")
    }),
    field("q QOS", "QOS", |row, _| or(row.tag(QOS_TAG), "(null)")),
    field("Y SchedNodes", "SCHEDNODES", |_, _| "(null)".into()),
    field("StdOut", "STDOUT", |row, context| {
        row.file(context.details_of(row.job.id).stdout.as_deref())
    }),
    field("StdErr", "STDERR", |row, context| {
        row.file(context.details_of(row.job.id).stderr.as_deref())
    }),
    field("v Reservation", "RESERVATION", |_, _| "(null)".into()),
    // The scheduler computes priorities in each pass; `goctl show` has that of one job.
    field("Q PriorityLong", "PRIORITY", |_, _| "N/A".into()),
    field("p Priority", "PRIORITY", |_, _| "N/A".into()),
];

pub(super) async fn run(context: &Context<'_>, options: &Options) -> Result<u8, CliError> {
    let default = match options.has("long") {
        _ if options.has("start") => START_FORMAT,
        true => LONG_FORMAT,
        false => DEFAULT_FORMAT,
    };
    let layout = Layout::of_queue_command(FIELDS, options, default)?;
    // The value of `--jobs` is optional, so it may be an argument.
    let mut selection = Selection::new(context, options, &options.args)?;
    selection.all_users = true;
    selection.states = state::selected(options, "states")?.unwrap_or_else(active_states);
    if options.has("start") && !options.has("states") {
        selection.states.retain(|state| state::is_pending(*state));
    }
    selection.since = context.now.timestamp().checked_sub(FINISHED_AGE_MAX).ok();
    selection.expands_pending = options.has("array");
    let is_of_array = |header| OF_ARRAY.split(' ').any(|it| it == header);
    selection.reads_tasks = options.has("sort") || !layout.headers().all(is_of_array);
    let jobs = selection.jobs(context).await?;
    if jobs.is_empty() && selection.targets.len() == 1 && !selection.has_filters() {
        return Ok(invalid_job_id());
    }
    let needs_files = layout.headers().any(|header| header.starts_with("STD"));
    read_details(
        context,
        &jobs,
        needs_files,
        if options.has("start") {
            ESTIMATES_MAX
        } else {
            0
        },
    )
    .await?;
    if options.has("noconvert") {
        context.units.set(Units::Stored);
    }
    if !options.has("sort") {
        selection
            .print(context, jobs, layout, |row| Ok(vec![row]))
            .await?;
        return Ok(0);
    }
    let rows = selection.rows(context, jobs).await?;
    let mut keys = sort::keys(options)
        .into_iter()
        .filter_map(|(name, _)| super::columns::find(FIELDS, name));
    if keys.any(|field| field.header == "PRIORITY") {
        read_priorities(context, &rows).await?;
    }
    layout
        .print(
            &sort::sort(rows, FIELDS, number, options, context)?,
            context,
        )
        .map(|()| 0)
}

/// See [`sort::sort`].
fn number(row: &Row, letter: &str, context: &Context<'_>) -> Option<f64> {
    let time = |at: Option<jiff::Timestamp>| at.map_or(f64::MAX, |at| at.as_second() as f64);
    let limit = row
        .job
        .time_limit_seconds
        .map_or(f64::MAX, |limit| limit as f64);
    Some(match letter {
        "M" => row.elapsed(context) as f64,
        "l" => limit,
        "L" => limit - row.elapsed(context) as f64,
        "m" => row.job.memory_bytes as f64,
        "V" => time(row.submitted()),
        "S" => time(
            row.started()
                .or(context.details_of(row.job.id).expected_start),
        ),
        "e" => time(row.expected_end()),
        "p" | "Q" if state::is_pending(row.state) => context.details_of(row.job.id).priority,
        "p" | "Q" => f64::MAX,
        _ => return None,
    })
}

async fn read_priorities(context: &Context<'_>, rows: &[Row]) -> Result<(), CliError> {
    let pending = rows
        .iter()
        .filter(|row| row.state == api_types::jobs::JobState::Pending);
    let ids = std::collections::BTreeSet::from_iter(pending.map(|row| row.job.id));
    if ids.len() > ESTIMATES_MAX {
        let what = format!("sorting more than {ESTIMATES_MAX} pending jobs by priority");
        return Err(super::options::refused(
            &what,
            "select fewer, or sort by another field",
        ));
    }
    for id in ids {
        let priority: Priority = context.get(&format!("/jobs/{id}/priority")).await?;
        let of_others = -f64::from(priority.nice) - priority.ticket_share.unwrap_or(0.0);
        context.details.borrow_mut().entry(id).or_default().priority =
            priority.points.unwrap_or(of_others);
    }
    Ok(())
}

async fn read_details(
    context: &Context<'_>,
    jobs: &[Job],
    needs_files: bool,
    mut estimates: usize,
) -> Result<(), CliError> {
    for job in jobs {
        let mut details = Details::default();
        if needs_files
            && let Some(spec) = ctl::resolve::job(context.client, job.id.into()).await?.spec
        {
            (details.stdout, details.stderr) = (spec.stdout, spec.stderr);
        }
        if estimates > 0
            && job.reason_code.is_some()
            && job.state != api_types::jobs::JobState::Held
        {
            estimates -= 1;
            let explanation: Explanation = context.get(&format!("/jobs/{}/why", job.id)).await?;
            details.expected_start = explanation
                .start
                .and_then(|start| start.expected.parse().ok());
        }
        context.details.borrow_mut().insert(job.id, details);
    }
    Ok(())
}

/// Prints the line by which tools recognize that a job is gone, and returns the exit code.
pub(super) fn invalid_job_id() -> u8 {
    print_stderr("slurm_load_jobs error: Invalid job id specified");
    1
}
