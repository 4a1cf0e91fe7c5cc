//! `queues` and `queue`: list queues, or show one.

use api_types::projects::{Queue, QueueList, QueueRequest};
use notation::declaration::Table;
use notation::settings::{QueueTable, queue_request};
use serde_json::json;

use crate::args::project::Queue as QueueArgs;
use crate::client::{Client, Request, percent_encode};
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
            or_dash(queue.spec.access.as_ref().map(format::access))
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

/// The seconds that a job without a time limit gets.
fn default_time(spec: &QueueRequest) -> Option<u64> {
    (spec.default_time_limit_seconds).or(spec.max_time_limit_seconds)
}

fn page(queue: &Queue) -> String {
    let mut settings = queue_request(&json!(queue));
    settings["jobs"] = queue.jobs.into();
    let mut lines = vec![("queue", Some(format::sanitize(&queue.name)))];
    lines.extend(QueueTable::lines(&settings));
    fields::format_fields(&lines)
}
