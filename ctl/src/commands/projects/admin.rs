//! `admin project` and `admin queue`: create, change and delete projects and queues.

use api_types::projects::Queue as ApiQueue;
use api_types::scheduling::preview::PreviewKind;
use notation::declaration::{Changes, Table};
use notation::settings::{ProjectTable, QUEUE_ADDITIONS, QueueTable, queue_request};
use reqwest::Method;
use serde_json::{Value, json};

use super::queue;
use crate::args::admin::{Project, Queue};
use crate::client::{Request, percent_encode};
use crate::commands::projects;
use crate::commands::scheduling::preview;
use crate::error::{CliError, ErrorKind};
use crate::output::format;
use crate::session::Session;

/// `goctl admin project …`.
///
/// # Errors
/// Returns the error of the server.
pub async fn run(session: &Session, args: Project) -> Result<(), CliError> {
    let client = session.client()?;
    match args {
        Project::Set {
            name,
            changes,
            preview,
        } => {
            let current = projects::get(client, &name).await;
            let must_exist = preview || changes.touches("closed");
            let current = if must_exist {
                Some(current?)
            } else {
                optional(current)?
            };
            note_if_new(session, "project", &name, current.is_none());
            // The request omits the members, which leaves them unchanged.
            let body =
                changes.applied(ProjectTable::request(&json!(current)), &session.environment)?;
            if preview {
                return preview::print(session, PreviewKind::Project, name, Some(json!(body)))
                    .await;
            }

            let path = format!("/projects/{}", percent_encode(&name));
            let request = Request::new(Method::PUT, path).body(&body)?;
            projects::print(session, client.request_json(&request).await?).await
        }
        Project::Remove { name, yes } => {
            let shown = format::sanitize(&name);
            let lost = "including its members, limits, permissions and secrets";
            session.confirm(&format!("Delete project {shown}, {lost}?"), yes)?;
            let path = format!("/projects/{}", percent_encode(&name));
            client.execute(&Request::new(Method::DELETE, path)).await?;
            let name = format::sanitize(&name);
            session.output.stdout(&format!("project {name} deleted\n"))
        }
        Project::ResetUsage { name, yes } => {
            let shown = format::sanitize(&name);
            let prompt = format!("Reset the hours and fair share usage of project {shown}?");
            session.confirm(&prompt, yes)?;
            let path = format!("/projects/{}/quota/usage", percent_encode(&name));
            client.execute(&Request::new(Method::DELETE, path)).await?;
            let name = format::sanitize(&name);
            session.output.stdout(&format!(
                "hours and fair share usage of project {name} reset\n"
            ))
        }
    }
}

/// Says that `set` creates an object, so that a mistyped name is noticed.
fn note_if_new(session: &Session, kind: &str, name: &str, is_new: bool) {
    if is_new {
        let name = format::sanitize(name);
        session
            .output
            .status(&format!("creating a new {kind}: {name}"));
    }
}

/// Converts a "not found" error to `None`.
fn optional<T>(result: Result<T, CliError>) -> Result<Option<T>, CliError> {
    match result {
        Ok(current) => Ok(Some(current)),
        Err(error) if error.kind == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// `goctl admin queue …`.
///
/// # Errors
/// Returns the error of the server.
pub async fn run_queue(session: &Session, args: Queue) -> Result<(), CliError> {
    let client = session.client()?;
    match args {
        Queue::Set {
            name,
            changes,
            preview,
        } => {
            let current = queue::get(client, &name).await;
            // With a mistyped name, the intended queue would keep running.
            let must_exist = preview || changes.touches("stopped") || changes.touches("closed");
            let current = if must_exist {
                Some(current?)
            } else {
                optional(current)?
            };
            note_if_new(session, "queue", &name, current.is_none());
            let current = unchanged_queue(&current.unwrap_or_default(), &changes);
            let body = changes.applied(current, &session.environment)?;
            if preview {
                return preview::print(session, PreviewKind::Queue, name, Some(json!(body))).await;
            }

            let path = format!("/queues/{}", percent_encode(&name));
            let request = Request::new(Method::PUT, path).body(&body)?;
            let set = client.request_json::<ApiQueue>(&request).await;
            let set =
                set.map_err(|error| crate::job_request::rename_fields(error, queue_option))?;
            queue::print(session, &set)
        }
        Queue::Remove { name, yes } => {
            let prompt = format!("Delete queue {} and its limits?", format::sanitize(&name));
            session.confirm(&prompt, yes)?;
            let path = format!("/queues/{}", percent_encode(&name));
            client.execute(&Request::new(Method::DELETE, path)).await?;
            let name = format::sanitize(&name);
            session.output.stdout(&format!("queue {name} deleted\n"))
        }
    }
}

/// The option that sets a default memory of a queue. Other fields keep their names.
fn queue_option(field: &str) -> String {
    match QueueTable::options().find(|option| option.path == field) {
        Some(option) if field.starts_with("default_memory.") => format!("--{}", option.name),
        Some(_) | None => field.into(),
    }
}

/// The request to which options for a queue are applied.
fn unchanged_queue(queue: &ApiQueue, changes: &Changes<QueueTable>) -> Value {
    let mut request = queue_request(&json!(queue));
    if queue.spec.access.is_none() {
        request["access"] = json!({"everyone": true});
    }
    for key in QUEUE_ADDITIONS
        .into_iter()
        .filter(|key| !changes.touches(key))
    {
        // The head keeps the defaults if the field is omitted.
        request[key] = Value::Null;
    }
    request
}
