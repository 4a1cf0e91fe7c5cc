//! Script commands that print what the scheduler knows and decides, without changing the state.

use std::fmt::Write;

use anyhow::{Context, Result};
use model::command::{CommitPlan, Placement, Preemption};
use model::jobs::Job;
use model::{JobId, State};
use scheduler::fair_share::FairShare;
use scheduler::policy::multifactor::Multifactor;
use scheduler::policy::original::OriginalFairShare;
use scheduler::why::{self, Change};

use super::args::Args;
use super::print::{self, duration, offset};
use super::world::World;

/// Runs a view, `None` if the name is unknown.
pub(super) fn run(world: &mut World, name: &str, args: &mut Args) -> Result<Option<String>> {
    let out = match name {
        "planned" => planned(&world.plan()?),
        "factors" => factors(world)?,
        "shares" => shares(world)?,
        "tickets" => tickets(world)?,
        "associations" => associations(world)?,
        "why" => explanation(world, args)?,
        "estimate" => estimate(world, args)?,
        "hosts" => hosts(world, args)?,
        "images" => images(&world.replica.state)?,
        "reservations" => reservations(&world.replica.state)?,
        "alarms" => alarms(&world.replica.state)?,
        _ => return Ok(None),
    };
    Ok(Some(or_nothing(out)))
}

fn or_nothing(out: String) -> String {
    match out.is_empty() {
        true => "nothing\n".into(),
        false => out,
    }
}

/// Formats the placements of a plan with their deadlines, its promotions and its preemptions.
pub(super) fn planned(plan: &CommitPlan) -> String {
    let placement = |it: &Placement| {
        let deadline = it.deadline.map(|at| format!(" until {}", offset(at)));
        let deadline = deadline.unwrap_or_default();
        format!("{} → node {}{deadline}", it.task, it.node)
    };
    let preemption = |it: &Preemption| match it.by {
        Some(job) => format!("preempt {} for {job}", it.attempt),
        None => format!("preempt {} for a drain", it.attempt),
    };
    let lines = [
        print::list(plan.placements.iter().map(placement)),
        print::list(plan.promoted.iter().map(|job| format!("promoted {job}"))),
        print::list(
            plan.new_promotions
                .iter()
                .map(|job| format!("promotes {job}")),
        ),
        print::list(plan.preemptions.iter().map(preemption)),
    ];
    let lines = lines.into_iter().filter(|line| !line.is_empty());
    or_nothing(lines.map(|line| line + "\n").collect())
}

fn schedulable(state: &State) -> impl Iterator<Item = &Job> {
    state.jobs().filter(|job| job.is_schedulable())
}

/// The points of each job under `multifactor`.
fn factors(world: &World) -> Result<String> {
    let (state, mut out) = (&world.replica.state, String::new());
    let policy = Multifactor::new(state, world.now());
    for job in schedulable(state) {
        let factors = policy.factors(job).into_iter();
        let points = factors.map(|it| format!("{} {:.0}", it.name, it.points()));
        writeln!(out, "{}: {}", job.id, print::list(points))?;
    }
    Ok(out)
}

/// Where each active user stands in each project.
fn shares(world: &World) -> Result<String> {
    let mut out = String::new();
    let shares = FairShare::of(&world.replica.state, world.now());
    for (project, user) in shares.active() {
        let standing = shares.standing(user, project);
        writeln!(
            out,
            "{user} in {project}: share {:.2}, usage {:.2}, factor {:.2}",
            standing.share, standing.usage, standing.factor
        )?;
    }
    Ok(out)
}

/// The ticket share of each job under `fairshare-original`.
fn tickets(world: &World) -> Result<String> {
    let (state, mut out) = (&world.replica.state, String::new());
    let policy = OriginalFairShare::new(state, world.now());
    for job in schedulable(state) {
        writeln!(out, "{}: {:.3}", job.id, policy.ticket_share(job))?;
    }
    Ok(out)
}

fn associations(world: &World) -> Result<String> {
    let (state, mut out) = (&world.replica.state, String::new());
    let shares = FairShare::of(state, world.now());
    for user in state.users_with_usage() {
        for (project, association) in state.associations_of(user) {
            let cpus = shares.average(user, project)[0] / 1000.0;
            let allocated = association.usage.allocated();
            write!(out, "{user} in {project}: has {allocated}")?;
            write!(out, ", average {cpus:.3} cpu")?;
            if let Some(at) = association.promoted_at {
                write!(out, ", promoted {}", offset(at))?;
            }
            for sample in &association.runtimes {
                write!(out, ", ran {}", duration(sample.elapsed))?;
            }
            writeln!(out)?;
        }
    }
    Ok(out)
}

fn job<'a>(world: &'a World, args: &mut Args) -> Result<&'a Job> {
    let id: JobId = args.next("job id")?.parse()?;
    let job = world.replica.state.job(id);
    job.with_context(|| format!("job {id} is not active"))
}

/// `why 3` or `why 3 task=7`.
fn explanation(world: &World, args: &mut Args) -> Result<String> {
    let (job, index) = (job(world, args)?, args.number("task")?);
    let Some(why) = why::explain(&world.replica.state, job, index, world.now()) else {
        return Ok(format!("job {} is not pending\n", job.id));
    };
    let mut out = match why.position {
        Some(position) => format!("{} is at position {position}\n", why.task),
        None => format!("{} is not in the queue\n", why.task),
    };
    for blocker in &why.blockers {
        writeln!(out, "  blocker: {blocker}")?;
    }
    for nodes in &why.nodes {
        writeln!(out, "  {} {}: {}", nodes.count, nodes.code, nodes.message)?;
    }
    if let Some(suggestion) = &why.suggestion {
        let when = match suggestion.starts_now {
            true => "now",
            false => "sooner",
        };
        writeln!(out, "  starts {when} {}", change(&suggestion.change))?;
    }
    Ok(out)
}

fn change(change: &Change) -> String {
    match change {
        Change::TimeLimit(limit) => format!("with time={}", duration(*limit)),
        Change::Cpu(cpu) => format!("with cpu={cpu}"),
        Change::Memory(memory) => format!("with mem={memory}"),
        Change::CpuAndMemory(cpu, memory) => format!("with cpu={cpu} mem={memory}"),
        Change::Gpus(gpus) => format!("with gpus={gpus}"),
        Change::Nodes(nodes) => format!("with nodes={nodes}"),
        Change::AnyGpuModel => "without model".into(),
        Change::WithoutConstraint(selector) => format!("without require={selector}"),
        Change::NotExclusive => "without exclusive".into(),
        Change::NotNice => "without nice".into(),
    }
}

/// `estimate 3` or `estimate 3 task=7`.
fn estimate(world: &World, args: &mut Args) -> Result<String> {
    let index = args.number("task")?.unwrap_or(0);
    let task = job(world, args)?.id.task_at(index);
    let Some(start) = scheduler::estimate::start(&world.replica.state, task, world.now()) else {
        return Ok(format!("{task} has no estimate\n"));
    };
    let (expected, earliest) = (offset(start.expected), offset(start.earliest));
    let latest = start.latest.map_or("unknown".into(), offset);
    Ok(format!(
        "{task} starts {expected}, between {earliest} and {latest}\n"
    ))
}

/// The host list of a gang.
fn hosts(world: &World, args: &mut Args) -> Result<String> {
    let array = job(world, args)?.array.as_ref();
    let hosts = array.iter().flat_map(|array| array.hosts.iter());
    Ok(print::list(hosts.map(|host| host.name.clone())) + "\n")
}

fn images(state: &State) -> Result<String> {
    let mut out = String::new();
    for node in state.nodes().filter(|node| !node.images.is_empty()) {
        let images = node.images.iter();
        let images = images.map(|image| model::jobs::image::familiar(image).to_string());
        writeln!(out, "{}: {}", node.name, print::list(images))?;
    }
    Ok(out)
}

fn reservations(state: &State) -> Result<String> {
    let mut out = String::new();
    for reservation in state.reservations() {
        let nodes = match &reservation.nodes {
            Some(nodes) => print::list(nodes.iter().map(ToString::to_string)),
            None => "all".into(),
        };
        let users = reservation.access.users.iter().map(ToString::to_string);
        let projects = reservation.access.projects.iter();
        let access = print::list(users.chain(projects.map(|name| format!("{name}/"))));
        let (start, end) = (offset(reservation.starts_at), offset(reservation.ends_at));
        let name = &reservation.name;
        writeln!(
            out,
            "{name}: {start} to {end}, nodes [{nodes}], for [{access}]"
        )?;
    }
    Ok(out)
}

fn alarms(state: &State) -> Result<String> {
    let mut out = String::new();
    for alarm in state.alarms() {
        let (since, message) = (offset(alarm.since), print::shorten(&alarm.message));
        writeln!(out, "{} since {since}: {message}", alarm.name)?;
    }
    Ok(out)
}
