//! Commands about jobs: submit, cancel, place, report, mark as lost.

use std::str::FromStr;
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use model::command::{
    CancelJobs, CommitPlan, ControlAction, ControlJobs, IdempotencyKey, MarkJobLost, Placement,
    SubmitJobs, UpdateAttempts, UpdateJobs,
};
use model::files::staging::{Input, Output, Staging};
use model::jobs::array::ArraySpec;
use model::jobs::assignment::{AttemptEvent, ExitReport, StatusUpdate};
use model::jobs::attempt::{ExitStatus, Outcome, StartInfo, Usage};
use model::jobs::control::ControlEvent;
use model::jobs::retry::{MemoryGrowth, Retry};
use model::jobs::spec::{JobSpec, Program, PullPolicy, VolumeMount};
use model::sessions::PortBinding;
use model::users::secret::SecretRef;
use model::{Bytes, Command, FencingToken, JobId, NodeId, TaskId, Timestamp};

use super::{World, digest, user};
use crate::datadriven::args::{Args, expand, length, range};

/// Parses a command, `None` if the name is unknown.
pub(super) fn parse(world: &World, name: &str, args: &mut Args) -> Result<Option<Command>> {
    Ok(Some(match name {
        "submit" => Command::SubmitJobs(submit(world, args)?),
        "update" => Command::UpdateJobs(update(args)?),
        "suspend" | "resume" | "requeue" => Command::ControlJobs(ControlJobs {
            jobs: jobs(args)?,
            tasks: parsed(args, "tasks")?,
            by: user(args, "by", "ada"),
            caller: args.option("from").map(|id| id.parse()).transpose()?,
            action: match name {
                "suspend" => ControlAction::Suspend,
                "resume" => ControlAction::Resume,
                _ => ControlAction::Requeue,
            },
        }),
        "cancel" => Command::CancelJobs(CancelJobs {
            jobs: jobs(args)?,
            by: user(args, "by", "ada"),
            reason: args.option_or("reason", ""),
            grace: args.length("grace")?,
            signal: parsed(args, "signal")?.unwrap_or_default(),
            tasks: parsed(args, "tasks")?,
        }),
        "place" => Command::CommitPlan(CommitPlan {
            placements: placements(world, args)?,
            ..CommitPlan::default()
        }),
        "mark-lost" => Command::MarkJobLost(MarkJobLost {
            job: args.next("job id")?.parse()?,
            by: user(args, "by", "ops"),
        }),
        _ => return status_updates(world, name, args),
    }))
}

/// Parses the reports of nodes.
fn status_updates(world: &World, name: &str, args: &mut Args) -> Result<Option<Command>> {
    Ok(Some(match name {
        "report" => {
            let times = args.number("times")?.unwrap_or(1);
            let line = args.next("quoted status updates")?;
            let mut reports = Vec::new();
            for one in line.split(';') {
                reports.push(status_update(world, &mut Args::parse(one.trim())?)?);
            }
            let reports = reports.iter().cloned().cycle().take(reports.len() * times);
            Command::UpdateAttempts(UpdateAttempts {
                updates: reports.collect(),
            })
        }
        "running" | "finished" | "frozen" | "not-frozen" | "extend" | "idle" | "timed-out" => {
            let status_update = status_update_of(world, name, args)?;
            Command::UpdateAttempts(UpdateAttempts {
                updates: vec![status_update],
            })
        }
        "fail-all" => {
            let job: JobId = args.next("job id")?.parse()?;
            let tasks = world.fencing_tokens().into_keys();
            let updates = tasks.filter(|task| task.job == job).map(|task| {
                let line = format!("finished {job} task={} failed code=1", task.index);
                status_update(world, &mut Args::parse(&line)?)
            });
            let updates = updates.collect::<Result<_>>()?;
            Command::UpdateAttempts(UpdateAttempts { updates })
        }
        // The nodes report the end of every attempt that they were requested to stop.
        "stopped" => {
            let tasks = world.replica.state.tasks();
            let stopping = tasks.filter(|(job, task)| job.is_stopping(task));
            let updates = stopping.map(|(job, task)| {
                let line = format!("finished {} task={} cancelled", job.id, task.id.index);
                status_update(world, &mut Args::parse(&line)?)
            });
            let updates = updates.collect::<Result<_>>()?;
            Command::UpdateAttempts(UpdateAttempts { updates })
        }
        _ => return Ok(None),
    }))
}

fn update(args: &mut Args) -> Result<UpdateJobs> {
    Ok(UpdateJobs {
        jobs: jobs(args)?,
        by: user(args, "by", "ada"),
        hold: args.option("hold").map(|text| text == "yes"),
        max_running: args.number("max_running")?,
        time_limit: args.length("time")?,
        nice: args.number("nice")?,
        queue: args.option("queue"),
        tags: args
            .option("tags")
            .map(|text| text.split(',').map(Into::into).collect()),
    })
}

fn submit(world: &World, args: &mut Args) -> Result<SubmitJobs> {
    let by = user(args, "by", "ada");
    let request = args.option_or("digest", "the request");
    let key = args.option("idempotency_key").map(|key| IdempotencyKey {
        key,
        digest: digest(&request),
    });
    let count = args.number("count")?.unwrap_or(1);
    let spec = JobSpec {
        begin_at: args.length("begin")?.map(|delay| world.now().plus(delay)),
        ..spec(args)?
    };
    let mut submit = SubmitJobs {
        by,
        key,
        specs: vec![spec; count],
        finished_parents: Default::default(),
        study: None,
    };
    world.replica.add_finished_parents(&mut submit);
    Ok(submit)
}

/// Parses a job spec. The defaults are a minimal job.
pub(in crate::datadriven) fn spec(args: &mut Args) -> Result<JobSpec> {
    let list = |text: Option<String>| -> Vec<String> {
        let text = text.filter(|text| !text.is_empty());
        text.map(|text| text.split(',').map(str::to_owned).collect())
            .unwrap_or_default()
    };
    let volumes = list(args.option("volumes")).into_iter().map(|text| {
        let name = text.strip_suffix(":ro");
        VolumeMount {
            name: name.unwrap_or(&text).into(),
            read_only: name.is_some(),
            sub_path: String::new(),
        }
    });
    let secrets = list(args.option("secrets")).into_iter().map(|text| {
        let (name, file) = text.split_once(':').unwrap_or((&text, ""));
        SecretRef {
            name: name.into(),
            file: file.into(),
            owner: None,
        }
    });
    let env = list(args.option("env")).into_iter().map(|text| {
        let (name, value) = text.split_once(':').unwrap_or((&text, ""));
        (name.to_owned(), value.to_owned())
    });
    let ports = list(args.option("ports")).into_iter();
    let ports = ports.map(|port| Ok(port.parse()?));
    let argv = list(args.option("args"));
    let program = match args.option("script") {
        Some(text) => Program::Script { text, args: argv },
        None => Program::Exec(argv),
    };
    Ok(JobSpec {
        volumes: volumes.collect(),
        secrets: secrets.collect(),
        env: env.collect(),
        program,
        // Flags are taken before the name, which is any other word.
        requeue: args.flag("requeue"),
        placement: super::scheduling::placement(args)?.map(Arc::new),
        name: expand(&args.maybe_next().unwrap_or_else(|| "job".into())),
        tags: list(args.option("tags")),
        image: args.option_or("image", "debian"),
        pull: PullPolicy::Missing,
        resources: args.resources("1", "1G")?,
        gpu_model: args.option_or("model", ""),
        licenses: args.pairs("licenses")?.into_iter().collect(),
        time_limit: args.length("time")?,
        grace_period: length(&args.option_or("grace", "10s"))?,
        warning_signal: parsed(args, "signal")?,
        retry: retry(args)?.map(Box::new),
        project: args.option_or("project", ""),
        queue: args.option_or("queue", ""),
        ports: ports.collect::<Result<_>>()?,
        disk_limit: args.size("disk_limit")?,
        staging: staging(args).map(Arc::new),
        nice: args.number("nice")?.unwrap_or_default(),
        notify: crate::datadriven::notifications::spec(args)?,
        array: array(args)?.map(Arc::new),
        dependency: parsed(args, "dependency")?.map(Arc::new),
        ..JobSpec::default()
    })
}

/// Parses `retry=3:oom delay=5s grow=150 grow_max=8G`. `grow` is in percent.
fn retry(args: &mut Args) -> Result<Option<Retry>> {
    let Some(mut retry): Option<Retry> = parsed(args, "retry")? else {
        return Ok(None);
    };
    retry.delay = args.length("delay")?.unwrap_or(retry.delay);
    let (percent, max) = (args.number("grow")?, args.size("grow_max")?);
    retry.memory = percent.map(|percent| MemoryGrowth { percent, max });
    Ok(Some(retry))
}

fn array(args: &mut Args) -> Result<Option<ArraySpec>> {
    let Some(indices) = parsed(args, "array")? else {
        return Ok(None);
    };
    Ok(Some(ArraySpec {
        indices,
        max_running: args.number("max_running")?,
        max_failures: args.number("max_failures")?,
        ..ArraySpec::default()
    }))
}

fn parsed<T: FromStr<Err = String>>(args: &mut Args, name: &str) -> Result<Option<T>> {
    let value = args.option(name).map(|text| text.parse()).transpose();
    value.map_err(anyhow::Error::msg)
}

fn jobs(args: &mut Args) -> Result<Vec<JobId>> {
    let mut jobs = Vec::new();
    for word in args.rest() {
        jobs.extend(range(&word)?.map(JobId));
    }
    Ok(jobs)
}

/// Parses `1@n1`, `1..3@n1`, and `1_5@n1` for a task.
fn placements(world: &World, args: &mut Args) -> Result<Vec<Placement>> {
    let mut placements = Vec::new();
    for word in args.rest() {
        let (tasks, node) = word.split_once('@').with_context(|| word.clone())?;
        let node = world.node(node)?;
        if tasks.contains('_') {
            placements.push(Placement {
                task: tasks.parse()?,
                node,
                deadline: None,
            });
            continue;
        }
        placements.extend(range(tasks)?.map(|job| Placement {
            task: JobId(job).task(),
            node,
            deadline: None,
        }));
    }
    Ok(placements)
}

fn status_update(world: &World, args: &mut Args) -> Result<(NodeId, StatusUpdate)> {
    let name = args.next("running or finished")?;
    status_update_of(world, &name, args)
}

/// Parses a status update as the node of the active attempt would send it. `number=`,
/// `fencing_token=` and `node=` override this.
fn status_update_of(world: &World, name: &str, args: &mut Args) -> Result<(NodeId, StatusUpdate)> {
    let job: JobId = args.next("job id")?.parse()?;
    let task = TaskId {
        job,
        index: args.number("task")?.unwrap_or(0),
    };
    let active = world
        .replica
        .state
        .task(task)
        .and_then(|(_, task)| task.attempt());
    let number = args
        .number("number")?
        .or(active.map(|active| active.number));
    let fencing_token = args
        .number("fencing_token")?
        .or(active.map(|active| active.fencing_token.0));
    let node = match args.option("node") {
        Some(node) => world.node(&node)?,
        None => active
            .map(|active| active.node)
            .context("the job has no active attempt: add node=")?,
    };
    let suspension = active.and_then(|active| Some(active.suspension()?.id));
    let suspension = args.number("suspension")?.or(suspension).unwrap_or(0);
    let event = match name {
        "running" => match port_bindings(args)? {
            ports if ports.is_empty() => AttemptEvent::Running(started(world, args)?),
            ports => AttemptEvent::PortsBound(started(world, args)?, ports),
        },
        "finished" => AttemptEvent::Exited(exit_report(world, args)?),
        "frozen" => AttemptEvent::Control(ControlEvent::Frozen(suspension)),
        "not-frozen" => {
            AttemptEvent::Control(ControlEvent::NotFrozen(suspension, args.next("reason")?))
        }
        "extend" => AttemptEvent::Control(ControlEvent::ExtensionRequested(length(
            &args.next("time")?,
        )?)),
        "timed-out" => AttemptEvent::Control(ControlEvent::TimedOut(length(&args.next("limit")?)?)),
        "idle" => AttemptEvent::Control(ControlEvent::Idle(length(&args.next("time")?)?)),
        other => bail!("`{other}` is neither running nor finished"),
    };
    let attempt = task.attempt(number.context("the job has no active attempt: add number=")?);
    Ok((
        node,
        StatusUpdate {
            attempt,
            fencing_token: FencingToken(
                fencing_token.context("the job has no active attempt: add fencing_token=")?,
            ),
            event,
        },
    ))
}

/// Parses `ports=80:20001,443:20002`: container ports and their node ports.
fn port_bindings(args: &mut Args) -> Result<Vec<PortBinding>> {
    let text = args.option("ports").unwrap_or_default();
    let pairs = text.split(',').filter(|pair| !pair.is_empty());
    let port = |pair: &str| {
        let (container, host) = pair.split_once(':').context("container:host")?;
        Ok(PortBinding {
            container: container.parse()?,
            host: host.parse()?,
        })
    };
    pairs.map(port).collect()
}

/// Returns the node's wall clock, with an error of `skew=` milliseconds.
fn node_clock(world: &World, args: &mut Args) -> Result<Timestamp> {
    let skew: i64 = args.number("skew")?.unwrap_or(0);
    Ok(Timestamp(world.now().0.saturating_add_signed(skew)))
}

fn started(world: &World, args: &mut Args) -> Result<StartInfo> {
    let at = node_clock(world, args)?;
    let container = args.option_or("container", "c1");
    Ok(StartInfo {
        at,
        container,
        image_digest: String::new(),
        reuse: None,
        pin: None,
    })
}

/// Parses `inputs=SOURCE>PATH,…` and `outputs=PATH>DESTINATION,…`.
fn staging(args: &mut Args) -> Option<Staging> {
    let mut pairs = |name| -> Vec<(String, String)> {
        let list = args.option_or(name, "");
        let pairs = list
            .split_terminator(',')
            .map(|text| text.split_once('>').unwrap_or((text, "")));
        pairs.map(|(from, to)| (from.into(), to.into())).collect()
    };
    let (inputs, outputs) = (pairs("inputs").into_iter(), pairs("outputs").into_iter());
    let staging = Staging::new(
        inputs
            .map(|(source, path)| Input {
                source,
                path,
                ..Input::default()
            })
            .collect(),
        outputs
            .map(|(path, destination)| Output {
                path,
                destination,
                ..Output::default()
            })
            .collect(),
        Vec::new(),
    );
    (staging != Staging::default()).then_some(staging)
}

fn exit_report(world: &World, args: &mut Args) -> Result<ExitReport> {
    let outcome = match args.maybe_next().as_deref().unwrap_or("succeeded") {
        "succeeded" => Outcome::Succeeded,
        "failed" => Outcome::Failed,
        "cancelled" => Outcome::Cancelled,
        "requeued" => Outcome::Requeued,
        "preempted" => Outcome::Preempted,
        "timed_out" => Outcome::TimedOut,
        "out_of_memory" => Outcome::OutOfMemory,
        "image_pull_failed" => Outcome::ImagePullFailed,
        "start_failed" => Outcome::StartFailed,
        "system_error" => Outcome::SystemError,
        "node_failed" => Outcome::NodeFailed,
        "not_started" => Outcome::NotStarted,
        "input_failed" => Outcome::InputFailed,
        "disk_limit_exceeded" => Outcome::DiskLimitExceeded,
        other => bail!("unknown outcome `{other}`"),
    };
    let exit = ExitStatus {
        code: args.number("code")?,
        signal: args.number("signal")?,
        oom_killed: args.flag("oom"),
    };
    let cpu_micros = args.number("cpu_us")?.unwrap_or(0);
    let memory_peak = Bytes(args.number("peak")?.unwrap_or(0));
    let at = node_clock(world, args)?;
    let ran = args.length("ran")?.unwrap_or_default();
    let started = args.option("started").map(|container| StartInfo {
        at: Timestamp(at.0.saturating_sub(ran.0)),
        container,
        image_digest: String::new(),
        reuse: None,
        pin: None,
    });
    let usage = Usage {
        cpu_micros,
        memory_peak,
        ..Usage::default()
    };
    let message = args.option_or("message", "");
    Ok(ExitReport {
        start_info: started,
        exited_at: at,
        outcome,
        status: exit,
        usage,
        message,
        results: None,
        not_started: None,
    })
}
