//! `scontrol`: show jobs, partitions, nodes and settings, and change jobs.

mod change;

use std::rc::Rc;

use api_types::jobs::request::JobRequest;
use api_types::jobs::{JobRef, JobState};
use api_types::limits::ARRAY_TASKS_MAX;

use super::columns::{Field, find};
use super::context::Context;
use super::options::{Options, Support, Syntax, invalid, refused};
use super::row::{Row, Tasks};
use super::select::{FINISHED_AGE_MAX, Selection};
use super::sinfo::{self, DEFAULT_QUEUE, Group};
use super::values::long_duration;
use super::{VERSION, hostlist, squeue};
use ctl::error::{CliError, ErrorKind};
use ctl::output::format::sanitize;
use ctl::output::write_stdout;
use ctl::resolve;
use ctl::session::Session;

pub(super) const SYNTAX: Syntax = Syntax {
    usage: "scontrol [OPTIONS] show config|job|partition|node|hostnames|hostlist [NAME]\n       \
        scontrol hold|release|requeue|suspend|resume JOB…\n       \
        scontrol update JobId=JOB TimeLimit|Nice|Partition|ArrayTaskThrottle=VALUE",
    tables: &[&[(
        Support::Works,
        &[
            "a all",
            "M cluster clusters=",
            "d details",
            "local",
            "o oneliner",
            "Q quiet",
        ],
    )]],
    runs_program: false,
};

pub(super) async fn run(session: &Session, options: &Options) -> Result<u8, CliError> {
    let words: Vec<String> = options.args.iter().map(|it| it.to_lowercase()).collect();
    let word = |position: usize| words.get(position).map_or("", String::as_str);
    let rest = |position: usize| options.args.get(position..).unwrap_or_default();
    if word(0) == "show" && word(1).starts_with("host") {
        let list = rest(2).first().map(String::as_str);
        let list = list.or(session.environment.get("SLURM_JOB_NODELIST"));
        return show_hosts(word(1), list.unwrap_or_default()).map(|()| 0);
    }
    let context = &Context::connect(session).await?;
    let records = match (word(0), word(1).trim_end_matches('s')) {
        ("show", "config") => return write_stdout(config(context).as_bytes()).map(|()| 0),
        ("show", "job" | "jobid") => match jobs(context, options, rest(2)).await? {
            none if none.is_empty() && !rest(2).is_empty() => return Ok(squeue::invalid_job_id()),
            none if none.is_empty() => vec![vec!["No jobs in the system".into()]],
            jobs => jobs,
        },
        ("show", "part" | "partition") => partitions(context, rest(2).first()).await?,
        ("show", "node") => nodes(context, rest(2).first()).await?,
        ("update", _) => return change::update(context, rest(1)).await,
        (verb @ ("hold" | "uhold" | "release" | "requeue" | "suspend" | "resume"), _) => {
            return change::control(context, verb, rest(1)).await;
        }
        _ => {
            let what = format!("`scontrol {}`", options.args.join(" "));
            return Err(refused(&what, "see scontrol --help and goctl help"));
        }
    };
    let text = records.iter().map(|lines| {
        let lines: Vec<String> = lines.iter().map(|line| sanitize(line)).collect();
        match options.has("oneliner") {
            true => lines.join(" ") + "\n",
            false => lines.join("\n   ") + "\n\n",
        }
    });
    write_stdout(text.collect::<String>().as_bytes()).map(|()| 0)
}

fn show_hosts(form: &str, list: &str) -> Result<(), CliError> {
    let names = hostlist::expand(list).map_err(|example| invalid("nodelist", list, example))?;
    let mut names: Vec<&str> = names.iter().map(String::as_str).collect();
    if form == "hostlistsorted" {
        hostlist::sort(&mut names);
    }
    let text = match form.starts_with("hostlist") {
        true => hostlist::compress(&names) + "\n",
        false => names.iter().map(|name| format!("{name}\n")).collect(),
    };
    write_stdout(text.as_bytes())
}

fn config(context: &Context<'_>) -> String {
    let settings = [
        ("ClusterName", sanitize(&context.me.cluster)),
        ("MaxArraySize", ARRAY_TASKS_MAX.to_string()),
        ("MinJobAge", format!("{} sec", FINISHED_AGE_MAX.as_secs())),
        ("SLURM_VERSION", VERSION.into()),
    ];
    let now = context.time(Some(context.now.timestamp()), "");
    let lines = settings.map(|(name, value)| format!("{name:23} = {value}\n"));
    format!("Configuration data as of {now}\n{}", lines.concat())
}

/// Replaces each `KEY=FIELD` of a line by the key and the value of that field.
fn fill<T>(line: &str, fields: &[Field<T>], item: &T, context: &Context<'_>) -> String {
    let pairs = line.split(' ').filter_map(|pair| {
        let (key, name) = pair.split_once('=')?;
        let value = (find(fields, name)?.value)(item, context);
        Some(format!("{key}={value}"))
    });
    pairs.collect::<Vec<_>>().join(" ")
}

async fn jobs(
    context: &Context<'_>,
    options: &Options,
    ids: &[String],
) -> Result<Vec<Vec<String>>, CliError> {
    let mut selection = Selection::new(context, options, ids)?;
    (selection.all_users, selection.reads_tasks) = (true, true);
    selection.states = JobState::ALL.into();
    selection.since = context.now.timestamp().checked_sub(FINISHED_AGE_MAX).ok();
    let jobs = selection.jobs(context).await?;
    // Lists have no requests, so only a single job is shown with its files.
    let spec = match &jobs[..] {
        [job] if !ids.is_empty() => {
            let id = JobRef::from(job.id);
            resolve::job(context.client, id).await?.spec
        }
        _ => None,
    };
    let rows = selection.rows(context, jobs).await?;
    let records = rows.iter().map(|row| job(context, row, spec.as_deref()));
    Ok(records.collect())
}

fn job(context: &Context<'_>, row: &Row, spec: Option<&JobRequest>) -> Vec<String> {
    let line = |line| fill(line, squeue::FIELDS, row, context);
    let uid = context.uid(&row.job.owner).map(|uid| format!("({uid})"));
    let time = |at| context.time(at, "Unknown");
    let (run_time, limit) = (
        long_duration(row.elapsed(context)),
        row.limit(long_duration),
    );
    let (start, end) = (time(row.started()), time(row.expected_end()));
    let node = row.node().unwrap_or_else(|| "(null)".into());
    let restarts = row.job.attempts.last().map_or(0, |last| {
        last.number - u32::from(!super::state::is_pending(row.state))
    });
    let mut lines = vec![
        line(match row.tasks {
            Tasks::None => "JobId=A JobName=j",
            Tasks::One(_) | Tasks::Many(_) => "JobId=A ArrayJobId=F ArrayTaskId=K JobName=j",
        }),
        line("UserId=u") + &uid.unwrap_or_default(),
        line("Account=a QOS=q"),
        line("JobState=T Reason=r"),
        format!("Restarts={restarts} ExitCode={}", row.exit_code()),
        format!("RunTime={run_time} TimeLimit={limit}"),
        line("SubmitTime=V"),
        format!("StartTime={start} EndTime={end}"),
        line("Partition=P"),
        format!("NodeList={node}"),
        line("NumNodes=D NumCPUs=C"),
        line("TRES=tres"),
        line("MinMemoryNode=m"),
        line("WorkDir=Z"),
        line("Comment=k"),
    ];
    if let Some(spec) = spec {
        let command = spec.annotations.get(super::job::COMMAND_ANNOTATION);
        lines.extend(command.map(|path| format!("Command={path}")));
        lines.extend(files(row, spec));
    }
    lines
}

/// The standard streams. Placeholders remain if the row has no value for them.
fn files(row: &Row, spec: &JobRequest) -> impl Iterator<Item = String> {
    let streams = [
        ("StdErr", &spec.stderr),
        ("StdIn", &spec.stdin),
        ("StdOut", &spec.stdout),
    ];
    let lines = streams.map(|(key, path)| format!("{key}={}", row.file(path.as_deref())));
    lines.into_iter()
}

async fn partitions(
    context: &Context<'_>,
    name: Option<&String>,
) -> Result<Vec<Vec<String>>, CliError> {
    let (mut queues, nodes) = sinfo::read(context).await?;
    queues.retain(|queue| name.is_none_or(|name| queue.name == *name));
    let records = queues.into_iter().map(|queue| {
        let nodes = nodes.clone();
        let group = Group { queue, nodes };
        let (queue, line) = (&group.queue, |it| fill(it, sinfo::FIELDS, &group, context));
        let time = |limit: Option<u64>, none: &str| limit.map_or(none.into(), long_duration);
        let default_time = time(queue.spec.default_time_limit_seconds, "NONE");
        let max_time = time(queue.spec.max_time_limit_seconds, "UNLIMITED");
        let is_default = if queue.name == DEFAULT_QUEUE {
            "YES"
        } else {
            "NO"
        };
        let state = line("=a").to_uppercase().replace("INACT", "INACTIVE");
        let (cpus, nodes) = (group.cpu_counts()[3], group.nodes.len());
        let memory = queue.default_memory.unwrap_or_default();
        let defaults = [
            ("CPU", memory.per_cpu_bytes),
            ("Node", memory.per_job_bytes),
        ];
        let defaults = defaults
            .into_iter()
            .filter_map(|(unit, bytes)| Some(format!("DefMemPer{unit}={}", bytes? >> 20)));
        let lines = [
            line("PartitionName=R"),
            format!("Default={is_default}"),
            format!("DefaultTime={default_time} MaxTime={max_time}"),
            line("Nodes=N"),
            line("PriorityTier=p"),
            format!("State{state} TotalCPUs={cpus} TotalNodes={nodes}"),
        ];
        lines.into_iter().chain(defaults).collect()
    });
    found(records.collect(), "partition", name)
}

async fn nodes(context: &Context<'_>, list: Option<&String>) -> Result<Vec<Vec<String>>, CliError> {
    let expand = |it: &String| hostlist::expand(it).map_err(|text| invalid("nodelist", it, text));
    let names = list.map(expand).transpose()?;
    let (queues, mut nodes) = sinfo::read(context).await?;
    nodes.retain(|node| names.as_ref().is_none_or(|it| it.contains(&node.name)));
    let partitions: Vec<&str> = queues.iter().map(|queue| queue.name.as_str()).collect();
    let records = nodes.into_iter().map(|node| {
        let (queue, nodes) = (Rc::default(), vec![node]);
        let group = Group { queue, nodes };
        let line = |line| fill(line, sinfo::FIELDS, &group, context);
        let [allocated, _, _, total] = group.cpu_counts();
        vec![
            line("NodeName=n"),
            format!("CPUAlloc={allocated} CPUTot={total}"),
            line("AvailableFeatures=f"),
            line("Gres=G"),
            line("RealMemory=m AllocMem=AllocMem"),
            format!("State{}", line("=T").to_uppercase()),
            format!("Partitions={}", partitions.join(",")),
            line("Reason=E"),
        ]
    });
    found(records.collect(), "node", list)
}

fn found<T>(records: Vec<T>, kind: &str, name: Option<&String>) -> Result<Vec<T>, CliError> {
    match name {
        Some(name) if records.is_empty() => {
            let message = format!("{kind} {name} not found");
            Err(CliError::new(ErrorKind::NotFound, message))
        }
        Some(_) | None => Ok(records),
    }
}
