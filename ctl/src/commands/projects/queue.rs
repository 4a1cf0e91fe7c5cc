//! `queues` and `queue`: list queues, or show one.

use api_types::projects::{Queue, QueueList, QueueRequest};

use crate::args::project::Queue as QueueArgs;
use crate::client::{Client, Request, percent_encode};
use crate::commands::users::access_list;
use crate::error::CliError;
use crate::output::table::{Column, ColumnPriority};
use crate::output::{fields, format};
use crate::session::Session;

/// `goctl queues`.
///
/// # Errors
/// Returns the error of the server.
pub async fn list(session: &Session) -> Result<(), CliError> {
    let list: QueueList = session
        .client()?
        .request_json(&Request::get("/queues"))
        .await?;
    // Priorities and preemption only matter where they are used.
    let mut pairs = list.items.windows(2);
    let is_used = pairs.any(|pair| pair[0].spec.priority != pair[1].spec.priority)
        || list.items.iter().any(|queue| queue.spec.preemptible);
    let priorities = match is_used {
        true => ColumnPriority::Normal,
        false => ColumnPriority::Wide,
    };
    session.output.list(&list.items, &columns(priorities))
}

/// `goctl queue …`.
///
/// # Errors
/// Returns the error of the server.
pub async fn run(session: &Session, args: QueueArgs) -> Result<(), CliError> {
    match args {
        QueueArgs::Show { name } => print(session, &get(session.client()?, &name).await?),
    }
}

/// Reads a queue.
///
/// # Errors
/// Returns the error of the server.
pub async fn get(client: &Client, name: &str) -> Result<Queue, CliError> {
    let path = format!("/queues/{}", percent_encode(name));
    client.request_json(&Request::get(path)).await
}

/// Prints the details of a queue.
///
/// # Errors
/// Returns an error if standard output is closed.
pub fn print(session: &Session, queue: &Queue) -> Result<(), CliError> {
    session.output.print_one(queue, |_| page(queue))
}

fn columns(priorities: ColumnPriority) -> [Column<Queue>; 13] {
    [
        Column::left("queue", ColumnPriority::Always, |queue, _| {
            format::sanitize(&queue.name)
        }),
        Column::left("state", ColumnPriority::Always, |queue, _| {
            state(&queue.spec).into()
        }),
        Column::right("jobs", ColumnPriority::Normal, |queue, _| {
            queue.jobs.to_string()
        }),
        Column::right("priority", priorities, |queue, _| {
            format::or_empty(queue.spec.priority)
        }),
        Column::left("preemptible", priorities, |queue: &Queue, _| {
            if queue.spec.preemptible { "yes" } else { "no" }.into()
        })
        .csv("preemptible", |queue, _| queue.spec.preemptible.to_string()),
        Column::right("time-max", ColumnPriority::Normal, |queue: &Queue, _| {
            or_dash(queue.spec.max_time_limit_seconds.map(format::duration))
        })
        .csv("max_time_limit_seconds", |queue, _| {
            format::or_empty(queue.spec.max_time_limit_seconds)
        }),
        Column::right(
            "time-default",
            ColumnPriority::Normal,
            |queue: &Queue, _| or_dash(default_time(&queue.spec).map(format::duration)),
        )
        .csv("default_time_limit_seconds", |queue, _| {
            format::or_empty(default_time(&queue.spec))
        }),
        Column::right("cpu-max", ColumnPriority::Normal, |queue: &Queue, _| {
            or_dash(queue.spec.max_cpu.map(format::cpus))
        })
        .csv("max_cpu", |queue, _| format::or_empty(queue.spec.max_cpu)),
        Column::right("mem-max", ColumnPriority::Normal, |queue: &Queue, _| {
            or_dash(queue.spec.max_memory_bytes.map(format::size))
        })
        .csv("max_memory_bytes", |queue, _| {
            format::or_empty(queue.spec.max_memory_bytes)
        }),
        Column::right("running/user", ColumnPriority::Low, |queue: &Queue, _| {
            or_dash(queue.spec.max_running_per_user.map(|max| max.to_string()))
        })
        .csv("max_running_per_user", |queue, _| {
            format::or_empty(queue.spec.max_running_per_user)
        }),
        Column::right("pending/user", ColumnPriority::Low, |queue: &Queue, _| {
            or_dash(queue.spec.max_pending_per_user.map(|max| max.to_string()))
        })
        .csv("max_pending_per_user", |queue, _| {
            format::or_empty(queue.spec.max_pending_per_user)
        }),
        Column::left("access", ColumnPriority::Wide, |queue, _| {
            or_dash(queue.spec.access.as_ref().map(access_list::format_access))
        }),
        Column::left("description", ColumnPriority::Low, |queue, _| {
            format::sanitize(&queue.spec.description)
        }),
    ]
}

fn or_dash(text: Option<String>) -> String {
    text.unwrap_or_else(|| "-".into())
}

/// The state in a word.
fn state(spec: &QueueRequest) -> &'static str {
    match (spec.closed, spec.stopped) {
        (false, false) => "open",
        (true, false) => "closed",
        (false, true) => "stopped",
        (true, true) => "closed, stopped",
    }
}

/// The state in a sentence.
fn state_sentence(spec: &QueueRequest) -> &'static str {
    match (spec.closed, spec.stopped) {
        (false, false) => "open: accepts and starts jobs",
        (true, false) => "closed: rejects new jobs, starts pending ones",
        (false, true) => "stopped: accepts new jobs, starts none",
        (true, true) => "closed and stopped: rejects new jobs, starts none",
    }
}

/// The seconds that a job without a time limit gets.
fn default_time(spec: &QueueRequest) -> Option<u64> {
    (spec.default_time_limit_seconds).or(spec.max_time_limit_seconds)
}

/// Maximum and default time limit.
fn time(spec: &QueueRequest) -> Option<String> {
    let max = spec.max_time_limit_seconds.map(format::duration);
    let default = format!("default {}", format::duration(default_time(spec)?));
    Some(match max {
        Some(max) => format!("at most {max} per job, {default}"),
        None => default,
    })
}

fn page(queue: &Queue) -> String {
    let spec = &queue.spec;
    let count = |max: Option<u32>| max.map(|max| format!("at most {max} per user"));
    let max = |text: String| format!("at most {text} per job");
    fields::format_fields(&[
        ("queue", Some(format::sanitize(&queue.name))),
        (
            "description",
            (!spec.description.is_empty()).then(|| format::sanitize(&spec.description)),
        ),
        ("state", Some(state_sentence(spec).into())),
        ("jobs", Some(queue.jobs.to_string())),
        (
            "open to",
            spec.access.as_ref().map(access_list::format_access),
        ),
        ("priority", spec.priority.map(|it| it.to_string())),
        (
            "preemptible",
            spec.preemptible
                .then(|| "by queues with a higher priority".into()),
        ),
        ("time", time(spec)),
        ("cpu", spec.max_cpu.map(format::cpus).map(max)),
        ("mem", spec.max_memory_bytes.map(format::size).map(max)),
        (
            "default mem",
            queue.default_memory.and_then(format::default_memory),
        ),
        ("running", count(spec.max_running_per_user)),
        ("pending", count(spec.max_pending_per_user)),
    ])
}
