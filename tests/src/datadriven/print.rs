//! Formats the trace of a script: replies, events, written records, finished jobs.

use std::fmt::{Result, Write};

use model::command::{CancelResult, PlacementError, Rejection};
use model::history::accounting::UsageRecord;
use model::jobs::array::Array;
use model::jobs::attempt::{Attempt, AttemptResult};
use model::jobs::{FinishedJob, Job};
use model::nodes::{DesiredRaftRole, NodeStatus};
use model::{ChangeSet, Event, Millis, RecordKey, Reply, State, Timestamp};

/// Start of the scripts' clock.
const START: Timestamp = Timestamp(1_767_225_600_000);

/// Longer lists are cut to the first two entries and the last.
const SHOWN_MAX: usize = 12;

/// Longer texts are cut. In bytes.
const TEXT_SHOWN_MAX: usize = 200;

/// Formats a time as the offset from the start of the script, `+1m30s`.
pub(super) fn offset(at: Timestamp) -> String {
    if at < START {
        return format!("-{}", duration(START.since(at)));
    }
    format!("+{}", duration(at.since(START)))
}

/// Formats a duration: `1h2m3s`, `250ms`, `0s`.
pub(super) fn duration(duration: Millis) -> String {
    let mut remaining = duration.0;
    let mut out = String::new();
    for (unit, name) in [
        (86_400_000, "d"),
        (3_600_000, "h"),
        (60_000, "m"),
        (1000, "s"),
        (1, "ms"),
    ] {
        if remaining >= unit {
            out += &format!("{}{name}", remaining / unit);
            remaining %= unit;
        }
    }
    if out.is_empty() { "0s".into() } else { out }
}

/// Formats a reply.
pub(super) fn reply(reply: &Reply) -> String {
    match reply {
        Reply::Done => "done".into(),
        Reply::Submitted {
            first,
            count,
            replayed,
        } => {
            let suffix = if *replayed { " (replayed)" } else { "" };
            format!("submitted {}{suffix}", ids(first.0, u64::from(*count)))
        }
        Reply::Cancelled(results) => {
            let item = |(job, result): &(_, CancelResult)| format!("{job} {}", cancel(*result));
            format!("cancel: {}", list(results.iter().map(item)))
        }
        Reply::Planned { accepted, rejected } => {
            let item =
                |(task, error): &(_, PlacementError)| format!("{task} {}", placement_error(*error));
            let rejected = list(rejected.iter().map(item));
            let rejected = if rejected.is_empty() {
                rejected
            } else {
                format!(", rejected: {rejected}")
            };
            format!("placed {accepted}{rejected}")
        }
        Reply::Updated(results) => list(
            results
                .iter()
                .map(|(job, result)| format!("{job} {result:?}")),
        ),
        Reply::Joined(node) => format!("joined as node {node}"),
        Reply::Expired(count) => format!("expired {count}"),
        Reply::Rejected(error) => format!("rejected: {}", rejection(error)),
    }
}

fn rejection(error: &Rejection) -> String {
    match error {
        Rejection::NotFound { kind, name } => format!("not found: {kind} {name}"),
        Rejection::Conflict { what } => format!("conflict: {what}"),
        Rejection::Changed { what } => format!("changed: {what}"),
        Rejection::LimitExceeded { name, limit } => format!("limit: {name}, at most {limit}"),
        Rejection::Forbidden { what } => format!("forbidden: {what}"),
        Rejection::InvalidToken => "invalid token".into(),
        Rejection::Invalid { field, message } => format!("invalid {field}: {message}"),
        Rejection::QuotaExceeded { field, message } => {
            format!("quota exceeded, {field}: {message}")
        }
        Rejection::FailedPrecondition { what } => format!("failed precondition: {what}"),
    }
}

fn cancel(result: CancelResult) -> &'static str {
    match result {
        CancelResult::Cancelled => "cancelled",
        CancelResult::Stopping => "stopping",
        CancelResult::AlreadyFinished => "already finished",
        CancelResult::NotFound => "not found",
    }
}

fn placement_error(error: PlacementError) -> &'static str {
    match error {
        PlacementError::NotPending => "not pending",
        PlacementError::NodeUnavailable => "node unavailable",
        PlacementError::InsufficientResources => "insufficient resources",
        PlacementError::WrongRuntime => "wrong runtime",
        PlacementError::Blocked => "blocked",
        PlacementError::MissingLabel => "missing label",
        PlacementError::Reserved => "reserved",
        PlacementError::IncompleteGang => "incomplete gang",
    }
}

/// Formats a node status.
pub(super) fn node_status(node_status: NodeStatus) -> &'static str {
    match node_status {
        NodeStatus::Initializing => "initializing",
        NodeStatus::Ready => "ready",
        NodeStatus::Suspect => "suspect",
        NodeStatus::Down => "down",
        NodeStatus::NotReady => "not_ready",
    }
}

/// Formats a node's desired Raft role.
pub(super) fn raft_role(raft_role: DesiredRaftRole) -> &'static str {
    match raft_role {
        DesiredRaftRole::None => "none",
        DesiredRaftRole::Learner => "learner",
        DesiredRaftRole::Voter => "voter",
    }
}

/// Formats everything that an entry changed, one line each.
pub(super) fn changes(out: &mut String, state: &State, changes: &ChangeSet) -> Result {
    write_items(out, "event", changes.events.iter().map(event_line))?;
    write_items(out, "usage", changes.usage_records.iter().map(usage_record))?;
    write_items(
        out,
        "finished",
        changes.finished_jobs.iter().map(finished_job),
    )?;
    if !changes.dirty.is_empty() {
        let mut names: Vec<String> = Vec::new();
        for key in &changes.dirty {
            let removed = if state.record(key).is_some() { "" } else { "-" };
            names.push(format!("{removed}{}", record(key)));
        }
        writeln!(out, "  wrote: {}", list(names.into_iter()))?;
    }
    Ok(())
}

/// Writes one line per item, and cuts long lists.
fn write_items(out: &mut String, kind: &str, lines: impl Iterator<Item = String>) -> Result {
    let lines: Vec<String> = lines.collect();
    for (at, line) in lines.iter().enumerate() {
        let last = at + 1 == lines.len();
        if lines.len() <= SHOWN_MAX || at < 2 || last {
            writeln!(out, "  {kind}: {line}")?;
        } else if at == 2 {
            writeln!(out, "  {kind}: … {} more …", lines.len() - 3)?;
        }
    }
    Ok(())
}

fn event_line(event: &Event) -> String {
    match event {
        Event::JobsSubmitted {
            owner,
            first,
            count,
        } => {
            format!("{owner} submitted {}", ids(first.0, u64::from(*count)))
        }
        Event::CancelRequested {
            job,
            owner,
            by,
            tasks,
        } => {
            let tasks = tasks.map_or(String::new(), |count| format!("{count} tasks of "));
            format!("{by} cancels {tasks}job {job} of {owner}")
        }
        Event::AttemptPlaced {
            attempt,
            owner,
            node,
        } => {
            format!("{attempt} of {owner} assigned to node {node}")
        }
        Event::AttemptStarted {
            attempt,
            owner,
            node,
        } => format!("{attempt} of {owner} started on node {node}"),
        Event::AttemptSuspended { attempt, .. } => format!("{attempt} is suspended"),
        Event::AttemptResumed { attempt, .. } => format!("{attempt} is resumed"),
        Event::JobUpdated {
            job, by, change, ..
        } => format!("{by} updates job {job}: {change}"),
        Event::AttemptIdle { attempt, .. } => format!("{attempt} is idle"),
        Event::AttemptFinished {
            attempt,
            owner,
            node,
            outcome,
            code,
            requeued,
        } => {
            let code = code.map(|code| format!(" code {code}")).unwrap_or_default();
            let suffix = if *requeued { ", requeued" } else { "" };
            format!(
                "{attempt} of {owner} finished on node {node}: {}{code}{suffix}",
                outcome.as_str()
            )
        }
        Event::JobFinished {
            job,
            owner,
            outcome,
        } => format!("job {job} of {owner} finished: {}", outcome.as_str()),
        Event::NodeJoined { node, name } => format!("node {node} joined as {name}"),
        Event::NodeStatus { node, status } => format!("node {node} is {}", node_status(*status)),
        Event::NodeDrain {
            node,
            reason: Some(error),
        } => {
            format!("node {node} is drained: {}", shorten(error))
        }
        Event::NodeDrain { node, reason: None } => format!("node {node} is undrained"),
        Event::NodeRemoved { node, name } => format!("node {node} ({name}) is removed"),
    }
}

fn usage_record(line: &UsageRecord) -> String {
    let (attempt, owner, requested) = (line.attempt, &line.owner, line.requested);
    let mut text = format!(
        "{attempt} {owner} {requested}, {}: {}",
        model::jobs::image::familiar(&line.image),
        end(&line.result)
    );
    if line.eligible_at != line.submitted_at {
        text += &format!(", eligible {}", offset(line.eligible_at));
    }
    if line.gpu_time.0 > 0 {
        text += &format!(", {} of GPUs", duration(line.gpu_time));
    }
    text
}

/// Who has cancelled a job.
pub(super) fn canceller(cancel: &model::jobs::task::Cancel) -> &str {
    cancel.by.as_ref().map_or("the scheduler", |user| &user.0)
}

/// Formats the result of an attempt on one line.
pub(super) fn end(end: &AttemptResult) -> String {
    let mut text = format!(
        "on {} fencing token {} assigned {} ",
        end.node_name,
        end.fencing_token,
        offset(end.placed_at)
    );
    text += &match &end.started {
        Some(started) => format!("started {} as {} ", offset(started.at), started.container),
        None => "never started ".into(),
    };
    text += &format!(
        "finished {} {}",
        offset(end.finished_at),
        end.outcome.as_str()
    );
    let exit = &end.exit;
    text += &exit
        .code
        .map(|code| format!(" code {code}"))
        .unwrap_or_default();
    text += &exit
        .signal
        .map(|signal| format!(" signal {signal}"))
        .unwrap_or_default();
    text += if exit.oom_killed { " oom" } else { "" };
    if end.usage.cpu_micros > 0 || end.usage.memory_peak.0 > 0 {
        text += &format!(
            " used {} us, {}",
            end.usage.cpu_micros, end.usage.memory_peak
        );
    }
    if end.suspended_for > Millis(0) {
        text += &format!(" suspended for {}", duration(end.suspended_for));
    }
    if !end.message.is_empty() {
        text += &format!(" ({})", shorten(&end.message));
    }
    text
}

/// Formats what was changed about an attempt, each item with a comma before it.
pub(super) fn control(job: &Job, attempt: &Attempt, now: Timestamp) -> String {
    let Some(control) = &attempt.control else {
        return String::new();
    };
    let mut text = format!(", elapsed {}", duration(attempt.elapsed(now)));
    text.extend(
        attempt
            .time_limit(&job.spec)
            .map(|limit| format!(" of {}", duration(limit))),
    );
    if let Some(suspension) = attempt.suspension() {
        text += &format!(", suspension by {}", suspension.by);
        text.extend(
            suspension
                .max_length
                .map(|max| format!(" for at most {}", duration(max))),
        );
        text += if suspension.resuming {
            ", resuming"
        } else {
            ""
        };
    }
    if let Some(stop) = &control.stop {
        text += &format!(", {} {}", stop.reason, offset(stop.at));
    }
    if !control.message.is_empty() {
        text += &format!(" ({})", control.message);
    }
    text
}

/// Formats the ranges of an array, each with a comma before it.
pub(super) fn array(array: &Array) -> String {
    let unsuccessful = array
        .unsuccessful
        .iter()
        .map(|(outcome, tasks)| (outcome.as_str(), tasks));
    let sets = [("waiting", &array.waiting), ("eligible", &array.eligible)]
        .into_iter()
        .chain(unsuccessful);
    let sets = sets
        .filter(|(_, tasks)| !tasks.is_empty())
        .map(|(name, tasks)| format!(", {name} {tasks}"));
    sets.chain(
        array
            .exit_code_max
            .map(|code| format!(", highest code {code}")),
    )
    .collect()
}

fn finished_job(job: &FinishedJob) -> String {
    let mut text = format!(
        "job {} {} of {} submitted {} finished {} {}, attempts: {}",
        job.id,
        job.spec.name,
        job.owner,
        offset(job.submitted_at),
        offset(job.finished_at),
        job.outcome.as_str(),
        job.attempts.len()
    );
    if let Some(cancel) = &job.cancel {
        text += &format!(", cancelled by {} {}", canceller(cancel), offset(cancel.at));
        if !cancel.reason.is_empty() {
            text += &format!(" ({})", shorten(&cancel.reason));
        }
    }
    text.extend(job.array.as_deref().map(array));
    if !job.message.is_empty() {
        text += &format!(" ({})", shorten(&job.message));
    }
    text
}

fn record(key: &RecordKey) -> String {
    let table = key.table();
    match key {
        RecordKey::Meta | RecordKey::Policy | RecordKey::Authority => table.name().into(),
        RecordKey::Task(id) => format!("{} {id}", table.name()),
        RecordKey::UnsuccessfulJobs(word) | RecordKey::UnneededJobs(word) => {
            format!("{} {word}", table.name())
        }
        RecordKey::User(name) => format!("{} {name}", table.name()),
        RecordKey::Token(id) | RecordKey::JoinToken(id) => {
            format!("{} {}", table.name(), id.0)
        }
        RecordKey::Volume(name)
        | RecordKey::Project(name)
        | RecordKey::Queue(name)
        | RecordKey::Reservation(name)
        | RecordKey::Alarm(name)
        | RecordKey::IdentityProvider(name) => format!("{} {name}", table.name()),
        RecordKey::Secret(owner, name) => format!("{} {owner}/{name}", table.name()),
        RecordKey::Checkpoints(_, task) => format!("checkpoints {task}"),
        RecordKey::SetAsideJob(job) => format!("set aside {job}"),
        RecordKey::SetAsideTask(task) => format!("set aside {task}"),
        RecordKey::Kept(job) => format!("kept {job}"),
        RecordKey::Share(_, job) => format!("share {job}"),
        RecordKey::Relatives(job) => format!("relatives {job}"),
        RecordKey::Upload(user, id) => format!("upload {user} {id}"),
        RecordKey::Template(user, name)
        | RecordKey::Schedule(user, name)
        | RecordKey::Study(user, name)
        | RecordKey::UsageProfile(user, name) => {
            format!("{} {user}/{name}", table.name())
        }
        RecordKey::UsageHistory(subject) => format!("{} {subject}", table.name()),
        RecordKey::Node(id) | RecordKey::NodeCondition(id) | RecordKey::DiskUsage(id) => {
            format!("{} {id}", table.name())
        }
        RecordKey::Spec(id) | RecordKey::Job(id) | RecordKey::FinishedParent(id) => {
            format!("{} {id}", table.name())
        }
        RecordKey::IdempotencyKey(user, key)
        | RecordKey::SshKey(user, key)
        | RecordKey::Association(user, key)
        | RecordKey::Outbox(user, key) => {
            format!("{} {user}/{key}", table.name())
        }
    }
}

fn ids(first: u64, count: u64) -> String {
    if count == 1 {
        format!("{first}")
    } else {
        format!("{first}..{}", first + count - 1)
    }
}

/// Cuts a long text to its beginning and its length.
pub(super) fn shorten(text: &str) -> String {
    if text.len() <= TEXT_SHOWN_MAX {
        return text.into();
    }
    let prefix: String = text.chars().take(10).collect();
    format!("{prefix}… {} bytes", text.len())
}

/// Joins items, and cuts long lists to the first two and the last.
pub(super) fn list(parts: impl Iterator<Item = String>) -> String {
    let parts: Vec<String> = parts.collect();
    match parts.as_slice() {
        [first, second, middle @ .., last] if parts.len() > SHOWN_MAX => {
            format!("{first}, {second}, … {} more …, {last}", middle.len())
        }
        all => all.join(", "),
    }
}
