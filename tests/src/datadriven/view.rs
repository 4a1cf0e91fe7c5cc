//! Script commands that print the state without changing it.

use std::collections::BTreeSet;
use std::fmt::Write;

use anyhow::{Context, Result, bail};
use model::jobs::Job;
use model::jobs::assignment::{Assignment, AttemptRef, StopCause};
use model::jobs::query::JobFilter;
use model::jobs::task::TaskState;
use model::nodes::{Node, NodeRole};
use model::users::UnixIds;
use model::{AttemptId, Command, FencingToken};

use super::args::Args;
use super::print::{self, offset};
use super::world::World;

/// Runs a view, `None` if the name is unknown.
pub(super) fn run(world: &mut World, name: &str, args: &mut Args) -> Result<Option<String>> {
    Ok(Some(match name {
        "jobs" => jobs(world)?,
        "nodes" => nodes(world)?,
        "explain" => explain(world, args)?,
        "reconcile" => commands(world, args)?,
        "validate" => spec_errors(args)?,
        "policy" => policy(world)?,
        "accounts" => accounts(world)?,
        "outboxes" => super::notifications::outboxes(&world.replica.state)?,
        "reachable" => super::notifications::reachable(&world.replica.state, args)?,
        "expired" => format!("{}\n", world.replica.state.has_expired(world.now())),
        "reload" => {
            world.reload()?;
            let (records, digest) = (world.replica.disk.len(), world.replica.digest());
            format!("{records} records, digest {digest}\n")
        }
        "elect-leader" => {
            world.elect_leader();
            String::new()
        }
        "expire-leases" => expire_leases(world)?,
        "heartbeat" => heartbeat(world, args)?,
        "overdue" => overdue(world, args)?,
        _ => return super::scheduling::run(world, name, args),
    }))
}

fn jobs(world: &World) -> Result<String> {
    let state = &world.replica.state;
    let filter = JobFilter::default();
    let mut jobs: Vec<&Job> = state.candidates(&filter, None).collect();
    jobs.reverse();
    let mut lines = Vec::new();
    for job in jobs {
        let mut line = format!(
            "{} {} {}",
            job.id,
            job.owner,
            state.active_state(job).as_str()
        );
        line.extend(job.array.as_deref().map(print::array));
        if job.tasks.is_empty() {
            write!(line, " since {}", offset(job.submitted_at))?;
        }
        for task in job.tasks.values() {
            if job.array.is_some() {
                write!(line, "\n  {}", task.id)?;
            }
            match &task.state {
                TaskState::Requeued { since, not_before } => {
                    write!(
                        line,
                        " since {} not before {}",
                        offset(*since),
                        offset(*not_before)
                    )?;
                }
                TaskState::Placed(attempt) => {
                    let (number, node, token) =
                        (attempt.number, attempt.node, attempt.fencing_token);
                    write!(line, " #{number} on node {node} fencing token {token}")?;
                    line += &print::control(job, attempt, world.now());
                    for port in &attempt.ports {
                        write!(line, ", port {} at {}", port.container, port.host)?;
                    }
                }
            }
        }
        if let Some(cancel) = &job.cancel {
            write!(
                line,
                ", {} cancels since {}",
                print::canceller(cancel),
                offset(cancel.at)
            )?;
        }
        for end in job.tasks.values().flat_map(|task| &task.finished_attempts) {
            write!(line, "\n  #{} {}", end.number, print::end(end))?;
        }
        lines.push(line);
    }
    Ok(if lines.is_empty() {
        "no jobs\n".into()
    } else {
        lines.join("\n") + "\n"
    })
}

fn nodes(world: &World) -> Result<String> {
    let state = &world.replica.state;
    let mut out = String::new();
    for node in state.nodes() {
        let status = print::node_status(node.status);
        write!(
            out,
            "{} {} {status} since {}",
            node.id,
            node.name,
            offset(node.status_since)
        )?;
        write!(out, "{}", raft_role(node))?;
        if let Some(capacity) = node.info.capacity {
            write!(
                out,
                ", capacity {capacity}, allocated {}",
                state.allocated(node.id)
            )?;
            write!(out, ", available {}", state.available(node))?;
        }
        if let Some(condition) = state.node_condition(node.id) {
            write!(out, ", condition: {condition}")?;
        }
        if let Some(reason) = &node.drain_reason {
            write!(out, ", drained: {reason}")?;
        }
        if let Some(deadline) = node.drain_deadline {
            write!(out, ", deadline {}", offset(deadline))?;
        }
        for (key, value) in &node.labels {
            write!(out, ", {key}={value}")?;
        }
        let jobs: Vec<String> = state
            .tasks_on(node.id)
            .map(|(job, _)| job.id.to_string())
            .collect();
        if !jobs.is_empty() {
            write!(out, ", jobs {}", jobs.join(" "))?;
        }
        writeln!(out)?;
    }
    Ok(out)
}

fn raft_role(node: &Node) -> String {
    match node.role {
        NodeRole::Worker => String::new(),
        NodeRole::Head => format!(", head ({})", print::raft_role(node.raft_role)),
    }
}

fn explain(world: &World, args: &mut Args) -> Result<String> {
    let state = &world.replica.state;
    let mut out = String::new();
    let task = args.number("task")?;
    for job in state.jobs() {
        match scheduler::pending_reason::explain(state, job, task, world.now()) {
            Some(reason) => writeln!(out, "{}: {reason}", job.id)?,
            None => writeln!(out, "{}: not pending", job.id)?,
        }
    }
    Ok(out)
}

/// `reconcile n1 1_0#1/7 …`: prints the commands for a node that has these attempts.
fn commands(world: &World, args: &mut Args) -> Result<String> {
    let node = world.node(&args.next("node")?)?;
    let reported = reported_attempts(world, args)?;
    let commands = scheduler::reconcile::reconcile(&world.replica.state, node, &reported);
    let mut out = String::new();
    for assignment in &commands.assign {
        writeln!(out, "{}", assignment_text(assignment)?)?;
    }
    for stop in &commands.stop {
        let cause = match stop.cause {
            StopCause::Cancel => "cancelled",
            StopCause::TimeLimit => "time limit",
            StopCause::LeaseExpired => "lease lost",
            StopCause::Orphaned => "orphaned",
            StopCause::OutputLimit => "output limit",
            StopCause::Memory => "memory",
            StopCause::GpuShare => "gpu-share",
            StopCause::DiskLimit => "disk limit",
            StopCause::Requeue => "requeued",
        };
        let mut grace = print::duration(stop.grace);
        if stop.cause == StopCause::Cancel && stop.signal != Default::default() {
            grace += &format!(", {}", stop.signal.as_str());
        }
        writeln!(
            out,
            "stop {} fencing token {}: {cause}, grace period {grace}",
            stop.attempt, stop.fencing_token
        )?;
    }
    for (attempt_ref, desired) in &commands.control {
        let verb = if desired.suspension.is_some() {
            "freeze"
        } else {
            "run"
        };
        let limit = desired.time_limit.map_or("none".into(), print::duration);
        writeln!(out, "{verb} {}, time limit {limit}", attempt_ref.attempt)?;
    }
    Ok(if out.is_empty() {
        "nothing to do\n".into()
    } else {
        out
    })
}

/// Reads attempts like `1_0#1/7`. The fencing token may be omitted for an active attempt.
fn reported_attempts(world: &World, args: &mut Args) -> Result<BTreeSet<AttemptRef>> {
    let tokens = world.fencing_tokens();
    let mut attempts = BTreeSet::new();
    for word in args.rest() {
        let (attempt, token) = match word.split_once('/') {
            Some((attempt, token)) => (attempt.parse()?, token.parse()?),
            None => {
                let attempt: AttemptId = word.parse()?;
                let token = tokens.get(&attempt.task);
                (attempt, *token.context("the job has no active attempt")?)
            }
        };
        attempts.insert(AttemptRef {
            attempt,
            fencing_token: FencingToken(token),
        });
    }
    Ok(attempts)
}

fn assignment_text(assignment: &Assignment) -> Result<String> {
    let spec = &assignment.spec;
    let time_limit = spec.time_limit.map_or("none".into(), print::duration);
    let mut text = format!(
        "start {} fencing token {} of {}, {}, time limit {time_limit}",
        assignment.attempt, assignment.fencing_token, assignment.owner, spec.resources
    );
    text.extend(assignment.gpus.iter().map(|id| format!(", device {id}")));
    if assignment.stop_on_lease_expiry {
        text += ", stop on lease expiry";
    }
    if let Some(UnixIds { uid, gid, .. }) = &assignment.ids {
        write!(text, ", as {uid}:{gid}")?;
    }
    for mount in &assignment.mounts {
        let mode = if mount.writable { "rw" } else { "ro" };
        write!(text, ", {} at {} {mode}", mount.host_path, mount.mount_path)?;
    }
    Ok(text)
}

fn spec_errors(args: &mut Args) -> Result<String> {
    let mut out = String::new();
    for error in super::commands::spec(args)?.validate() {
        writeln!(out, "{}: {}; {}", error.field, error.message, error.hint)?;
    }
    Ok(if out.is_empty() { "none\n".into() } else { out })
}

fn policy(world: &World) -> Result<String> {
    let timeouts = world.replica.state.policy().timeouts;
    let mut out = format!("heartbeat {}", print::duration(timeouts.heartbeat));
    write!(
        out,
        ", suspect after {}",
        print::duration(timeouts.suspect_after)
    )?;
    write!(out, ", lease {}", print::duration(timeouts.lease))?;
    writeln!(
        out,
        ", lease margin {}",
        print::duration(timeouts.lease_margin)
    )?;
    if let Some(previous) = world.replica.state.policy().previous_leases {
        let (down_after, until) = (print::duration(previous.down_after), offset(previous.until));
        writeln!(
            out,
            "previous leases: down after {down_after}, until {until}"
        )?;
    }
    for volume in world.replica.state.volumes() {
        let mode = if volume.writable { "rw" } else { "ro" };
        let (host, mount) = (&volume.host_path, &volume.mount_path);
        writeln!(out, "volume {}: {host} at {mount} {mode}", volume.name)?;
    }
    Ok(out)
}

fn accounts(world: &World) -> Result<String> {
    let state = &world.replica.state;
    let mut out = String::new();
    for user in state.users() {
        let tokens = state
            .tokens()
            .filter(|token| token.user == user.name)
            .count();
        write!(
            out,
            "{} {:?} password `{}`",
            user.name, user.role, user.password
        )?;
        write!(
            out,
            "{}",
            if user.must_change_password {
                " to be changed"
            } else {
                ""
            }
        )?;
        write!(out, "{}", if user.disabled { ", disabled" } else { "" })?;
        writeln!(
            out,
            ", tokens {tokens}, active jobs {}",
            state.active_jobs_of(&user.name)
        )?;
    }
    for token in state.join_tokens() {
        let used = token
            .used_by
            .map(|(node, _)| format!(", used by node {node}"));
        let (id, role) = (&token.id.0, token.role);
        let expires = offset(token.expires_at);
        writeln!(
            out,
            "join token {id} {role:?} until {expires}{}",
            used.unwrap_or_default()
        )?;
    }
    Ok(out)
}

fn heartbeat(world: &mut World, args: &mut Args) -> Result<String> {
    let node = world.node(&args.next("node")?)?;
    let now = world.monotonic();
    world
        .failure_detector
        .as_mut()
        .context("there is no leader: use `elect-leader` first")?
        .record_heartbeat(node, now);
    Ok(String::new())
}

/// Clears the leases given under previous timeouts, once they have expired.
fn expire_leases(world: &mut World) -> Result<String> {
    let now = world.monotonic();
    let failure_detector = world
        .failure_detector
        .as_mut()
        .context("there is no leader: use `elect-leader` first")?;
    match failure_detector.expired_leases(&world.replica.state, now) {
        Some(expired) => world.propose(&Command::ClearPreviousLeases(expired)),
        None => Ok("nothing\n".into()),
    }
}

/// `overdue` prints the node statuses that are due, `overdue apply` also proposes them.
fn overdue(world: &mut World, args: &mut Args) -> Result<String> {
    let now = world.monotonic();
    let failure_detector = world
        .failure_detector
        .as_mut()
        .context("there is no leader: use `elect-leader` first")?;
    let nodes = failure_detector.overdue(&world.replica.state, now);
    let item = |(node, status): &(_, _)| format!("node {node} {}", print::node_status(*status));
    let mut out = print::list(nodes.iter().map(item));
    out += if out.is_empty() { "nothing\n" } else { "\n" };
    match args.maybe_next().as_deref() {
        None => {}
        Some("apply") => {
            let update = model::command::UpdateNodeStatus { nodes };
            out += &world.propose(&Command::UpdateNodeStatus(update))?;
        }
        Some(other) => bail!("unknown argument `{other}`"),
    }
    Ok(out)
}
