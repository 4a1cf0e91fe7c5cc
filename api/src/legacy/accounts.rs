//! Users and projects.

use std::collections::BTreeMap;

use api_types::cluster::policy::Policy;
use api_types::files::volume::Volume;
use api_types::history::import::OriginalQuota;
use api_types::history::usage::{UsageBy, UsageQuery};
use api_types::projects::{Project, ProjectRequest};
use api_types::query::PageQuery;
use api_types::users::{Role, User};
use model::RecordKey;
use model::limits::PRIORITY_DEFAULT;
use serde::Deserialize;
use serde_json::{Value, json};

use super::document::{acl, number};
use super::{LIST_MAX, Reply, message};
use crate::front_end::extract::{Json, PathName};
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Seconds per hour.
const HOUR: f64 = 3_600.0;

/// What `PUT /user/{login}` changes. The client sends the whole document.
#[derive(Deserialize)]
pub(super) struct UserDocument {
    usage: Limits,
}

#[derive(Deserialize)]
struct Limits {
    prio: Option<u8>,
    #[serde(flatten)]
    quota: OriginalQuota,
}

#[derive(Deserialize)]
pub(super) struct ProjectDocument {
    id: String,
    description: Option<String>,
    members: Option<Vec<String>>,
    volumes: Option<Vec<Value>>,
    #[serde(flatten)]
    limits: Limits,
}

pub(super) async fn list_users(caller: Caller) -> Reply {
    let mut users = Vec::new();
    let mut query = PageQuery::default();
    let priorities = priorities(&caller)?;
    loop {
        let page = caller.list_users(query.clone())?;
        for user in &page.items {
            users.push(user_document(&caller, user, &priorities)?);
        }
        query.cursor = page.next_cursor;
        if query.cursor.is_none() || users.len() >= LIST_MAX {
            return Ok(axum::Json(users.into()));
        }
    }
}

pub(super) async fn show_user(caller: Caller, PathName(login): PathName) -> Reply {
    let user = caller.show_user(&login)?;
    user_document(&caller, &user, &priorities(&caller)?).map(axum::Json)
}

fn priorities(caller: &Caller) -> Result<BTreeMap<String, u8>, Error> {
    let scheduler = caller.show_policy()?.scheduler;
    Ok(scheduler.unwrap_or_default().user_priorities)
}

/// The API key is empty: only hashes of tokens are stored.
fn user_document(
    caller: &Caller,
    user: &User,
    priorities: &BTreeMap<String, u8>,
) -> Result<Value, Error> {
    let mut usage = json!(OriginalQuota::of(&caller.user_quota(&user.name)?.quota));
    usage["prio"] = json!(priorities.get(&user.name).unwrap_or(&PRIORITY_DEFAULT));
    let keys = if caller.name().0 == user.name {
        caller.list_keys()?.items
    } else {
        Vec::new()
    };
    Ok(json!({
        "id": user.name,
        "uid": user.uid,
        "gid": user.gid,
        "sgids": user.groups,
        "email": user.mail,
        "homeDirectory": user.home,
        "admin": user.role == Role::Admin,
        "credentials": {"apikey": "", "public": keys.first().map_or("", |key| key.key.as_str())},
        "usage": usage,
    }))
}

pub(super) async fn update_user(
    mut caller: Caller,
    PathName(login): PathName,
    Json(UserDocument { usage }): Json<UserDocument>,
) -> Reply {
    let current = caller.user_quota(&login)?.quota;
    let quota = usage.quota.applied_to(current);
    if quota != current {
        caller.put_quota(login.clone(), quota).await?;
    }
    caller.require_unchanged(RecordKey::Policy).await?;
    let mut scheduler = caller.show_policy()?.scheduler.unwrap_or_default();
    let current = scheduler.user_priorities.get(&login).copied();
    let is_new = |priority: &u8| *priority != current.unwrap_or(PRIORITY_DEFAULT);
    if let Some(priority) = usage.prio.filter(is_new) {
        scheduler.user_priorities.insert(login, priority);
        let changes = Policy {
            scheduler: Some(scheduler),
            ..Policy::default()
        };
        caller.put_policy(changes).await?;
    }
    Ok(message("User updated"))
}

pub(super) async fn refuse_removal() -> Error {
    let detail = "accounts cannot be removed, because the history refers to them";
    Error::unreadable(detail, "use `goctl admin user disable`")
}

pub(super) async fn user_projects(caller: Caller, PathName(login): PathName) -> Reply {
    caller.show_user(&login)?;
    let mut projects = caller.list_projects()?.items;
    projects.retain(|project| {
        project.open_to_all || project.members.contains(&login) || project.managers.contains(&login)
    });
    project_documents(&caller, &projects)
}

pub(super) async fn list_projects(caller: Caller) -> Reply {
    project_documents(&caller, &caller.list_projects()?.items)
}

pub(super) async fn show_project(caller: Caller, PathName(id): PathName) -> Reply {
    let project = caller.show_project(&id)?;
    let volumes = caller.list_volumes()?.items;
    Ok(axum::Json(project_document(&project, &volumes)))
}

fn project_documents(caller: &Caller, projects: &[Project]) -> Reply {
    let volumes = caller.list_volumes()?.items;
    let documents = projects.iter().map(|it| project_document(it, &volumes));
    Ok(axum::Json(documents.collect()))
}

fn project_document(project: &Project, volumes: &[Volume]) -> Value {
    let mut document = json!(OriginalQuota::of(&project.quota));
    document["id"] = json!(project.name);
    document["description"] = json!(project.description);
    document["prio"] = json!(project.priority);
    document["members"] = json!(project.members);
    document["volumes"] = json!(project_volumes(&project.name, volumes));
    document
}

/// The volumes that name a project in their access list, which only administrators see.
fn project_volumes(project: &str, volumes: &[Volume]) -> Vec<Value> {
    let names_project = |volume: &&Volume| {
        let mut projects = volume.access.iter().flat_map(|access| &access.projects);
        projects.any(|name| name == project)
    };
    let documents = volumes.iter().filter(names_project).map(|volume| {
        json!({
            "name": volume.name,
            "path": volume.host_path,
            "mount": volume.mount_path,
            "acl": acl(volume.writable),
        })
    });
    documents.collect()
}

pub(super) async fn create_project(
    mut caller: Caller,
    Json(document): Json<ProjectDocument>,
) -> Reply {
    let id = document.id.clone();
    caller
        .require_unchanged(RecordKey::Project(id.clone()))
        .await?;
    if caller.show_project(&id).is_ok() {
        let hint = "choose another name, or update it";
        return Err(Error::conflict(format!("project {id} exists"), hint));
    }
    put_project(&caller, id, document, ProjectRequest::default()).await?;
    Ok(message("Project added"))
}

pub(super) async fn update_project(
    mut caller: Caller,
    PathName(id): PathName,
    Json(document): Json<ProjectDocument>,
) -> Reply {
    caller
        .require_unchanged(RecordKey::Project(id.clone()))
        .await?;
    let project = caller.show_project(&id)?;
    let current = ProjectRequest {
        description: project.description,
        open_to_all: project.open_to_all,
        members: Some(project.members),
        managers: Some(project.managers),
        jobs_shared: project.jobs_shared,
        closed: project.closed,
        priority: Some(project.priority),
        shares: Some(project.shares),
        quota: project.quota,
    };
    put_project(&caller, id, document, current).await?;
    Ok(message("Project updated"))
}

/// Sets the fields of the document, and leaves those that the original does not have.
async fn put_project(
    caller: &Caller,
    id: String,
    document: ProjectDocument,
    current: ProjectRequest,
) -> Result<(), Error> {
    let volumes = project_volumes(&id, &caller.list_volumes()?.items);
    if document.volumes.is_some_and(|wanted| wanted != volumes) {
        let hint = format!("use `goctl admin volume set NAME --projects {id:.128}`");
        return Err(Error::invalid(
            "volumes",
            "cannot be changed with the project",
            hint,
        ));
    }
    let request = ProjectRequest {
        description: document.description.unwrap_or(current.description),
        members: document.members.or(current.members),
        priority: document.limits.prio.or(current.priority),
        quota: document.limits.quota.applied_to(current.quota),
        ..current
    };
    caller.put_project(id, request).await.map(drop)
}

pub(super) async fn remove_project(caller: Caller, PathName(id): PathName) -> Reply {
    caller.remove_project(id).await?;
    Ok(message("Project deleted"))
}

pub(super) async fn reset_usage(caller: Caller, PathName(id): PathName) -> Reply {
    caller.reset_project_usage(id).await?;
    Ok(message("Quota reset"))
}

pub(super) async fn user_usage(caller: Caller, PathName(login): PathName) -> Reply {
    usage(&caller, Some(login), None).await
}

pub(super) async fn project_usage(caller: Caller, PathName(id): PathName) -> Reply {
    caller.show_project(&id)?;
    usage(&caller, None, Some(id)).await
}

/// Core-hours, GiB-hours and seconds of each day.
async fn usage(caller: &Caller, user: Option<String>, project: Option<String>) -> Reply {
    let query = UsageQuery {
        by: Some(UsageBy::Day),
        user,
        project,
        ..UsageQuery::default()
    };
    let mut days = caller.usage_report(query).await?.items;
    days.sort_by(|one, other| one.group.cmp(&other.group));
    let days = days.iter().map(|day| {
        json!({
            "date": day.group.replace("-0", "-").replace('-', "_"),
            "cpu": number(day.core_hours),
            "ram": number(day.memory_gib_hours),
            "time": number((day.elapsed_hours * HOUR).round()),
        })
    });
    Ok(axum::Json(days.collect()))
}
