//! `events`: print past events of the cluster, or follow new ones.

use api_types::notifications::event::{Event, EventQuery, kind};
use api_types::problem::code;

use crate::args::jobs::Events;
use crate::client::Client;
use crate::client::follow::EventStream;
use crate::commands::jobs::wait;
use crate::error::{CliError, ErrorKind};
use crate::limits::{EVENTS_DOCUMENT_MAX, EVENTS_HISTORY_DEFAULT};
use crate::output::table::{Column, ColumnPriority};
use crate::output::{Format, View, format};
use crate::resolve;
use crate::session::Session;

/// `goctl events`.
///
/// # Errors
/// Returns an error if the requested events have been deleted, or no head responds.
pub async fn events(session: &Session, args: &Events) -> Result<(), CliError> {
    let client = session.client()?;
    let kinds = args.kind.join(",");
    let query = EventQuery {
        after: None,
        since: session.timestamp("--since", args.since.as_deref())?,
        until: session.timestamp("--until", args.until.as_deref())?,
        job: args.job,
        kind: (!kinds.is_empty()).then_some(kinds),
        follow: Some(args.follow),
    };
    let mut printer = Printer {
        session,
        collected: Vec::new(),
        header: true,
    };
    let after = args.after.or(query.since.as_ref().map(|_| 0));
    if args.follow {
        let after = match after {
            Some(after) => after,
            None => resolve::applied_index(client).await?,
        };
        let stop = || CliError::new(ErrorKind::Interrupted, "stopped following events");
        let follow = client.with_timeout(print(client, &query, after, &mut printer));
        let followed = Box::pin(wait::or_interrupt(follow, stop)).await;
        // Print the events collected so far as a complete document.
        printer.finish()?;
        return followed;
    }
    match after {
        Some(after) => print(client, &query, after, &mut printer).await?,
        None => recent(client, &query, &mut printer).await?,
    }
    printer.finish()
}

/// Prints the most recent events, as far as they are retained.
async fn recent(
    client: &Client,
    query: &EventQuery,
    printer: &mut Printer<'_>,
) -> Result<(), CliError> {
    let index = resolve::applied_index(client).await?;
    let mut back = EVENTS_HISTORY_DEFAULT;
    loop {
        let after = index.saturating_sub(back);
        match print(client, query, after, printer).await {
            Err(error) if error.has_code(code::EVENTS_EXPIRED) && back > 0 => back /= 10,
            finished => return finished,
        }
    }
}

/// Prints the events after a log index until the stream ends.
async fn print(
    client: &Client,
    query: &EventQuery,
    after: u64,
    printer: &mut Printer<'_>,
) -> Result<(), CliError> {
    let mut stream = EventStream::new(client, query.clone(), after);
    while let Some(event) = stream.next().await? {
        printer.event(event)?;
    }
    Ok(())
}

/// Prints events as they arrive, or collects them for a single JSON or YAML document.
struct Printer<'a> {
    session: &'a Session,
    collected: Vec<Event>,
    header: bool,
}

impl Printer<'_> {
    fn event(&mut self, event: Event) -> Result<(), CliError> {
        let output = &self.session.output;
        match output.format {
            Format::Json | Format::Yaml => {
                if self.collected.len() >= EVENTS_DOCUMENT_MAX {
                    let message = format!("more than {EVENTS_DOCUMENT_MAX} events");
                    return Err(CliError::failed(message).hint("use -o jsonl, or --after INDEX"));
                }
                self.collected.push(event);
                Ok(())
            }
            Format::Jsonl => output.json_line(&event),
            Format::Table | Format::Wide | Format::Csv | Format::Name => {
                let header = std::mem::take(&mut self.header) && !output.no_headers;
                let padded = matches!(output.format, Format::Table | Format::Wide);
                output.rows(&[event], &columns(padded), header)
            }
        }
    }

    fn finish(self) -> Result<(), CliError> {
        match self.session.output.format {
            Format::Json | Format::Yaml => {
                self.session.output.list(&self.collected, &columns(false))
            }
            Format::Jsonl | Format::Table | Format::Wide | Format::Csv | Format::Name => Ok(()),
        }
    }
}

/// The columns; padded to a fixed width, because rows are printed one at a time.
fn columns(padded: bool) -> Vec<Column<Event>> {
    type Cell = fn(&Event, &View) -> String;
    let (index, at, kind, user): (Cell, Cell, Cell, Cell) = match padded {
        true => (
            |event, _| format!("{:>7}", event.index),
            |event, view| format!("{:<25}", format::clock(&event.time, view)),
            |event, _| format!("{:<20}", format::sanitize(&event.kind)),
            |event, _| format!("{:<8}", user(event)),
        ),
        false => (
            |event, _| event.index.to_string(),
            |event, view| format::clock(&event.time, view),
            |event, _| format::sanitize(&event.kind),
            |event, _| user(event),
        ),
    };
    vec![
        Column::right("index", ColumnPriority::Always, index),
        Column::left("time", ColumnPriority::Normal, at),
        Column::left("type", ColumnPriority::Always, kind),
        Column::left("user", ColumnPriority::Low, user),
        Column::left("message", ColumnPriority::Always, |event, _| {
            description(event)
        }),
    ]
}

/// Returns the user who caused the event, or the owner of the job.
fn user(event: &Event) -> String {
    event
        .by
        .as_ref()
        .or(event.owner.as_ref())
        .map_or_else(|| "-".into(), |user| format::sanitize(user))
}

/// Describes the event in words.
fn description(event: &Event) -> String {
    let mut parts = Vec::new();
    match (&event.attempt, event.job, event.count) {
        (Some(attempt), ..) => parts.push(attempt.clone()),
        (None, Some(job), Some(count)) if event.kind == kind::JOB_CANCEL_REQUESTED => {
            parts.push(format!("{job}, {count} of its tasks"));
        }
        (None, Some(job), Some(count)) if count > 1 => {
            parts.push(format!("{job}-{}", job + u64::from(count) - 1));
        }
        (None, Some(job), _) => parts.push(job.to_string()),
        (None, None, _) => {}
    }
    if let Some(node) = &event.node {
        parts.push(if event.job.is_some() {
            format!("on {node}")
        } else {
            node.clone()
        });
    }
    parts.extend(event.state.map(|state| state.as_str().to_owned()));
    parts.extend(
        event
            .exit_code
            .filter(|code| *code != 0)
            .map(|code| format!("exit {code}")),
    );
    parts.extend(
        event
            .requeued
            .filter(|again| *again)
            .map(|_| "requeued".to_owned()),
    );
    parts.extend(event.status.clone());
    parts.extend(event.change.clone());
    match &event.reason {
        Some(reason) => parts.push(format!("drained: {reason}")),
        None if event.kind == kind::NODE_DRAIN => parts.push("undrained".into()),
        None => {}
    }
    format::sanitize(&parts.join(" "))
}
