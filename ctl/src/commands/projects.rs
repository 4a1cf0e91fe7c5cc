//! `projects` and `project`: list and show projects, manage members.

pub mod admin;
pub mod queue;
pub mod quota;
pub mod quota_admin;

use api_types::projects::{
    DEFAULT_PROJECT, DefaultProjectRequest, MemberRequest, Project, ProjectList, QuotaUsage,
};
use api_types::users::User;
use api_types::users::login::WhoAmI;
use futures_util::{StreamExt, TryStreamExt, stream};
use notation::declaration::Table;
use notation::settings::ProjectTable;
use reqwest::Method;
use serde::Serialize;
use serde_json::json;

use crate::args::project::{Members, Project as ProjectArgs};
use crate::client::{Client, Request, percent_encode};
use crate::error::{CliError, ErrorKind};
use crate::limits::{CONCURRENT_REQUESTS_MAX, PROJECT_QUOTAS_MAX};
use crate::output::table::{Column, ColumnPriority};
use crate::output::{fields, format, print_stderr};
use crate::session::Session;

/// A project with its current usage.
#[derive(Serialize)]
pub struct ProjectUsage {
    #[serde(flatten)]
    project: Project,
    #[serde(skip_serializing_if = "Option::is_none")]
    used: Option<QuotaUsage>,
    #[serde(skip_serializing_if = "Option::is_none")]
    usage_window_days: Option<u32>,
}

/// `goctl projects`.
///
/// # Errors
/// Returns the error of the server.
pub async fn list(session: &Session) -> Result<(), CliError> {
    let client = session.client()?;
    let list: ProjectList = client.request_json(&Request::get("/projects")).await?;
    let count = list.items.len();
    let include_usage = count <= PROJECT_QUOTAS_MAX;
    let rows: Vec<ProjectUsage> = stream::iter(list.items)
        .map(|project| with_usage(client, project, include_usage))
        .buffered(CONCURRENT_REQUESTS_MAX)
        .try_collect()
        .await?;
    session.output.list(&rows, &columns())?;
    if !include_usage {
        session.output.status(&format!(
            "usage omitted for more than {PROJECT_QUOTAS_MAX} projects ({count}): see \
             goctl project show NAME"
        ));
    }
    Ok(())
}

/// Reads the usage of a project if `include_usage`. A project deleted in the meantime has none.
async fn with_usage(
    client: &Client,
    project: Project,
    include_usage: bool,
) -> Result<ProjectUsage, CliError> {
    let view = if include_usage {
        match quota::of_project(client, &project.name).await {
            Ok(view) => Some(view),
            Err(error) if error.kind == ErrorKind::NotFound => None,
            Err(error) => return Err(error),
        }
    } else {
        None
    };
    Ok(ProjectUsage {
        project,
        used: view.as_ref().map(|view| view.used),
        usage_window_days: view.as_ref().map(|view| view.usage_window_days),
    })
}

/// `goctl project …`.
///
/// # Errors
/// Returns the error of the server.
pub async fn run(session: &Session, args: ProjectArgs) -> Result<(), CliError> {
    match args {
        ProjectArgs::Show { name } => show(session, &name).await,
        ProjectArgs::Default { name, user } => default(session, name, user).await,
        ProjectArgs::Members(Members::Add {
            name,
            user,
            manager,
            no_manager,
        }) => {
            let manager = (manager || no_manager).then_some(manager);
            add_member(session, &name, &user, manager).await
        }
        ProjectArgs::Members(Members::Remove { name, user, yes }) => {
            remove_member(session, &name, &user, yes).await
        }
    }
}

async fn add_member(
    session: &Session,
    name: &str,
    user: &str,
    manager: Option<bool>,
) -> Result<(), CliError> {
    let client = session.client()?;
    let request = member(Method::PUT, name, user).body(&MemberRequest { manager })?;
    client.execute(&request).await?;
    let project = get(client, name).await?;
    let is_manager = project.managers.iter().any(|other| other == user);
    let role = if is_manager { "a manager" } else { "a member" };
    let message = format::sanitize(&format!("{user} is now {role} of project {name}"));
    session.output.stdout(&format!("{message}\n"))
}

/// Says first if the user may be left without a project. A manager cannot see their others.
async fn remove_member(
    session: &Session,
    name: &str,
    user: &str,
    yes: bool,
) -> Result<(), CliError> {
    let client = session.client()?;
    let project = get(client, name).await?;
    let mut users = project.members.iter().chain(&project.managers);
    let was_member = users.any(|other| other == user);
    let fallback = get(client, DEFAULT_PROJECT).await;
    let takes_user = |project: Project| {
        let mut users = project.members.iter().chain(&project.managers);
        let stays_member = name != DEFAULT_PROJECT && users.any(|other| other == user);
        !project.closed && (project.open_to_all || stays_member)
    };
    if !fallback.is_ok_and(takes_user) {
        print_stderr(&format::sanitize(&format!(
            "note: the project {DEFAULT_PROJECT} is not open to all, so without another project, \
             {user} can no longer submit jobs"
        )));
        session.confirm("Remove this member?", yes || !session.can_prompt())?;
    }
    client.execute(&member(Method::DELETE, name, user)).await?;
    if project.open_to_all {
        let note = format!("note: {name} is open to all, so {user} can still submit to it");
        print_stderr(&format::sanitize(&note));
    }
    let outcome = if was_member {
        "removed from"
    } else {
        "is no member of"
    };
    let message = format::sanitize(&format!("{user} {outcome} project {name}"));
    session.output.stdout(&format!("{message}\n"))
}

async fn default(
    session: &Session,
    project: Option<String>,
    user: Option<String>,
) -> Result<(), CliError> {
    let client = session.client()?;
    let user: User = match user {
        Some(name) => {
            client
                .request_json(&Request::get(format!("/users/{}", percent_encode(&name))))
                .await?
        }
        None => {
            client
                .request_json::<WhoAmI>(&Request::get("/whoami"))
                .await?
                .user
        }
    };
    let body = DefaultProjectRequest {
        project: project.clone().unwrap_or_else(|| user.project().into()),
    };
    if project.is_some() {
        let path = format!("/users/{}/default-project", percent_encode(&user.name));
        client
            .execute(&Request::new(Method::PUT, path).body(&body)?)
            .await?;
    }
    session.output.print_one(&body, |_| {
        format!("the default project of {} is {}\n", user.name, body.project)
    })
}

fn member(method: Method, project: &str, user: &str) -> Request {
    let (project, user) = (percent_encode(project), percent_encode(user));
    Request::new(method, format!("/projects/{project}/members/{user}"))
}

/// Reads a project.
///
/// # Errors
/// Returns the error of the server.
pub async fn get(client: &Client, name: &str) -> Result<Project, CliError> {
    let path = format!("/projects/{}", percent_encode(name));
    client.request_json(&Request::get(path)).await
}

async fn show(session: &Session, name: &str) -> Result<(), CliError> {
    let client = session.client()?;
    let project = get(client, name).await?;
    print(session, project).await
}

/// Prints the details of a project.
///
/// # Errors
/// Returns the error of the server.
pub async fn print(session: &Session, project: Project) -> Result<(), CliError> {
    let row = with_usage(session.client()?, project, true).await?;
    session.output.print_one(&row, |_| page(&row))
}

fn columns() -> [Column<ProjectUsage>; 8] {
    [
        Column::left("project", ColumnPriority::Always, |row, _| {
            format::sanitize(&row.project.name)
        }),
        Column::left("description", ColumnPriority::Low, |row, _| {
            format::sanitize(&row.project.description)
        }),
        Column::right("members", ColumnPriority::Normal, |row, _| {
            members(&row.project)
        }),
        Column::right(
            "running",
            ColumnPriority::Normal,
            |row: &ProjectUsage, _| {
                let running = row.used.as_ref().map(|used| used.running_jobs.to_string());
                running.unwrap_or_else(|| "-".into())
            },
        )
        .csv("running_jobs", |row, _| {
            format::or_empty(row.used.as_ref().map(|used| used.running_jobs))
        }),
        Column::left("state", ColumnPriority::Wide, |row, _| {
            state(&row.project).into()
        }),
        Column::right("priority", ColumnPriority::Wide, |row, _| {
            row.project.priority.to_string()
        }),
        Column::right("shares", ColumnPriority::Wide, |row, _| {
            row.project.shares.to_string()
        }),
        Column::left("quota", ColumnPriority::Normal, |row: &ProjectUsage, _| {
            quota::format_short(&row.project.quota, row.used.as_ref())
        })
        .csv("cpu_quota", |row, _| {
            format::or_empty(row.project.quota.cpu)
        })
        .csv("memory_quota_bytes", |row, _| {
            format::or_empty(row.project.quota.memory_bytes)
        })
        .csv("running_quota", |row, _| {
            format::or_empty(row.project.quota.running_jobs)
        })
        .csv("pending_quota", |row, _| {
            format::or_empty(row.project.quota.pending_jobs)
        })
        .csv("core_hours_quota", |row, _| {
            format::or_empty(row.project.quota.core_hours)
        })
        .csv("memory_gib_hours_quota", |row, _| {
            format::or_empty(row.project.quota.memory_gib_hours)
        })
        .csv("disk_quota_bytes", |row, _| {
            format::or_empty(row.project.quota.disk_bytes)
        }),
    ]
}

/// Formats the number of members.
fn members(project: &Project) -> String {
    if project.open_to_all {
        return "all".into();
    }
    (project.members.len() + project.managers.len()).to_string()
}

fn state(project: &Project) -> &'static str {
    if project.closed { "closed" } else { "open" }
}

fn page(row: &ProjectUsage) -> String {
    let project = &row.project;
    let hours = project
        .quota
        .core_hours
        .or(project.quota.memory_gib_hours)
        .or(project.quota.gpu_hours);
    let days = row.usage_window_days.filter(|_| hours.is_some());
    let mut lines = vec![("project", Some(format::sanitize(&project.name)))];
    lines.extend(ProjectTable::lines(&json!(project)));
    lines.extend([
        (
            "running",
            row.used.map(|used| used.running_jobs.to_string()),
        ),
        (
            "pending",
            row.used.map(|used| used.pending_jobs.to_string()),
        ),
        (
            "quota",
            Some(quota::format_short(&project.quota, row.used.as_ref())),
        ),
        (
            "hours",
            days.map(|days| format!("summed over {days} days, including today")),
        ),
    ]);
    fields::format_fields(&lines)
}
