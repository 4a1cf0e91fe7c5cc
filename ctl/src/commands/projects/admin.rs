//! `admin project` and `admin queue`: create, change and delete projects and queues.

use api_types::projects::{
    AccessList, DefaultMemory, Project as ApiProject, ProjectRequest, Queue as ApiQueue,
    QueueRequest,
};
use reqwest::Method;

use super::{queue, quota};
use crate::args::admin::project::{Project, ProjectSet, Queue, QueueSet};
use crate::client::{Request, percent_encode};
use crate::commands::projects;
use crate::commands::users::access_list;
use crate::error::{CliError, ErrorKind};
use crate::output::format;
use crate::parse::update::Update;
use crate::session::Session;

/// `goctl admin project …`.
///
/// # Errors
/// Returns the error of the server.
pub async fn run(session: &Session, args: Project) -> Result<(), CliError> {
    let client = session.client()?;
    match args {
        Project::Set { name, changes } => {
            let current = projects::get(client, &name).await;
            let must_exist = changes.close || changes.open;
            let current = if must_exist {
                Some(current?)
            } else {
                optional(current)?
            };
            note_if_new(session, "project", &name, current.is_none());
            let body = changed(changes, current);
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

/// Applies options to a project. Members are omitted, which leaves them unchanged.
fn changed(changes: ProjectSet, current: Option<ApiProject>) -> ProjectRequest {
    let priority = current.as_ref().map(|current| current.priority);
    let shares = current.as_ref().map(|current| current.shares);
    let current = current.unwrap_or_default();
    ProjectRequest {
        description: changes.description.unwrap_or(current.description),
        open_to_all: changes.open_to_all.unwrap_or(current.open_to_all),
        members: None,
        managers: None,
        jobs_shared: changes.jobs_shared.unwrap_or(current.jobs_shared),
        closed: changes.close || (current.closed && !changes.open),
        priority: changes.priority.or(priority),
        shares: changes.shares.or(shares),
        quota: quota::apply_args(&changes.limits, &current.quota),
    }
}

/// `goctl admin queue …`.
///
/// # Errors
/// Returns the error of the server.
pub async fn run_queue(session: &Session, args: Queue) -> Result<(), CliError> {
    let client = session.client()?;
    match args {
        Queue::Set { name, changes } => {
            let current = queue::get(client, &name).await;
            // With a mistyped name, the intended queue would keep running.
            let must_exist = changes.stop || changes.start || changes.close || changes.open;
            let current = if must_exist {
                Some(current?)
            } else {
                optional(current)?
            };
            note_if_new(session, "queue", &name, current.is_none());
            let body = changed_queue(*changes, current.unwrap_or_default());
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

/// The option that sets a field of a queue, or the field itself.
fn queue_option(field: &str) -> String {
    String::from(match field {
        "default_memory.per_cpu_bytes" => "--default-mem-per-cpu",
        "default_memory.per_job_bytes" => "--default-mem",
        other => other,
    })
}

/// Applies options to a queue.
fn changed_queue(changes: QueueSet, queue: ApiQueue) -> QueueRequest {
    let current = queue.spec;
    let memory = queue.default_memory.unwrap_or_default();
    let changes_memory = changes.default_mem.is_some() || changes.default_mem_per_cpu.is_some();
    let everyone = AccessList {
        everyone: true,
        ..AccessList::default()
    };
    let max_time = Update::apply(changes.max_time, current.max_time_limit_seconds);
    let default_time = current.default_time_limit_seconds;
    let default_time = default_time.map(|time| time.min(max_time.unwrap_or(time)));
    QueueRequest {
        description: changes.description.unwrap_or(current.description),
        access: Some(access_list::apply_args(
            changes.access,
            current.access.unwrap_or(everyone),
        )),
        closed: changes.close || (current.closed && !changes.open),
        stopped: changes.stop || (current.stopped && !changes.start),
        priority: changes.priority.or(current.priority),
        preemptible: changes.preemptible.unwrap_or(current.preemptible),
        max_time_limit_seconds: max_time,
        default_time_limit_seconds: Update::apply(changes.default_time, default_time),
        max_cpu: Update::apply(changes.max_cpu, current.max_cpu),
        max_memory_bytes: Update::apply(changes.max_mem, current.max_memory_bytes),
        default_memory: changes_memory.then(|| DefaultMemory {
            per_cpu_bytes: Update::apply(changes.default_mem_per_cpu, memory.per_cpu_bytes),
            per_job_bytes: Update::apply(changes.default_mem, memory.per_job_bytes),
        }),
        max_running_per_user: Update::apply(
            changes.max_running_per_user,
            current.max_running_per_user,
        ),
        max_pending_per_user: Update::apply(
            changes.max_pending_per_user,
            current.max_pending_per_user,
        ),
    }
}
