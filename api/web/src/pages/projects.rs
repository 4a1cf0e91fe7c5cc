//! Projects, their members and their quotas.

use std::collections::BTreeMap;

use api_types::problem::code;
use api_types::projects::{
    DefaultProjectRequest, MemberRequest, Project, ProjectList, QuotaStatus,
};
use api_types::users::Role;
use axum::Router;
use axum::extract::Path;
use axum::routing::{get, post};
use maud::{Markup, html};
use notation::declaration::Table;
use notation::settings::ProjectTable;
use serde::Deserialize;
use serde_json::json;

use crate::api::with_query;
use crate::error::{Error, Result};
use crate::form::{Form, Query, Redirect};
use crate::page::Page;
use crate::session::Session;
use crate::settings::editor::Editor;
use crate::ui::pager::{PageNumber, paginate};
use crate::ui::{self, Tone, field, quota};

/// With more rows, the list is too expensive to be read again whenever a job changes: each row
/// takes a request. It is then updated at most once a minute.
const FOLLOWED_PROJECTS_MAX: usize = 5;

/// The checkbox of the dialogs that add a member.
pub(super) const DEFAULT_LABEL: &str = "Make it their default, so that their jobs count for it";

static EDITOR: Editor = Editor {
    noun: "project",
    role: Role::Admin,
    collection: "projects",
    base: "/projects",
    list: "/projects",
    has_page: true,
    create_args: &["set", "NAME", "--priority", "50"],
    settings: ProjectTable::declarations,
    initial: || json!({}),
    // The request omits members and managers, which leaves them as they are.
    request: |project| ProjectTable::request(&project),
    removal: "Its members, limits, permissions and secrets are lost. It must have no unfinished \
              jobs. The project “default” is only reset.",
};

pub(super) fn routes() -> Router {
    EDITOR
        .routes()
        .route("/projects", get(list))
        .route("/projects/{name}", get(show))
        .route("/projects/{name}/members", post(change_member))
        .route("/projects/{name}/reset-usage", post(reset_usage))
}

/// The users of a project, and whether each manages it.
fn members(project: &Project) -> BTreeMap<&str, bool> {
    let members = project.members.iter().map(|name| (name.as_str(), false));
    let managers = project.managers.iter().map(|name| (name.as_str(), true));
    members.chain(managers).collect()
}

fn role_name(is_manager: bool) -> &'static str {
    if is_manager { "manager" } else { "member" }
}

fn state(project: &Project) -> Markup {
    match project.closed {
        true => ui::badge(Tone::Warn, "closed"),
        false => ui::badge(Tone::Good, "open"),
    }
}

async fn quota_of(session: &Session, kind: &str, name: &str) -> Result<QuotaStatus> {
    session.api.get(&[kind, name, "quota"]).json().await
}

#[derive(Deserialize)]
struct Filter {
    name: Option<String>,
    page: Option<usize>,
}

async fn list(session: Session, Query(Filter { name, page }): Query<Filter>) -> Result<Page> {
    let own = quota_of(&session, "users", session.name()).await?;
    let mut list: ProjectList = session.api.get(&["projects"]).json().await?;
    let has_filter = name.is_some() || list.items.len() > ui::pager::ROWS;
    let text = name.as_deref().unwrap_or_default().trim();
    list.items.retain(|project| project.name.contains(text));
    let url = with_query("/projects", &[("name", &name)]);
    let (shown, pager) = paginate(&list.items, page, &url);
    let mut rows = Vec::new();
    for project in shown {
        match quota_of(&session, "projects", &project.name).await {
            Ok(status) => rows.push(row(project, &status, session.name())),
            // It has been removed meanwhile.
            Err(error) if error.is(code::NOT_FOUND) => {}
            Err(error) => return Err(error),
        }
    }
    let stream = match shown.len() {
        ..=FOLLOWED_PROJECTS_MAX => "/live?type=job,attempt",
        _ => "/live?type=node",
    };
    let mut columns = vec!["Project", "State", "You", "#Members", "#Running"];
    columns.extend(["#Pending", "Nearest limit", "Description"]);
    let rows = html! { @for row in rows { (row) } };
    let table = ui::table("Projects", &columns, &rows, "You may use no such project.");
    let body = html! {
        (ui::live("own", ui::card("Your quota, in all projects together", quota::bars(&own))))
        @if has_filter {
            form .filter action="/projects" role="search" {
                (field::text("Name contains", "name").value(text)) button { "Show" }
            }
        }
        (ui::live("projects", html! { (table) (pager) }))
    };
    let is_admin = session.has_role(Role::Admin);
    Ok(Page::new("Projects", body)
        .actions(html! { @if is_admin { (EDITOR.create_button(&session)) } })
        .stream(stream)
        .command(["projects"])
        .command(["quota"]))
}

fn row(project: &Project, status: &QuotaStatus, me: &str) -> Markup {
    let members = members(project);
    html! {
        tr {
            td { a href=(EDITOR.url(&project.name)) { (project.name) } }
            td { (state(project)) }
            td { (members.get(me).copied().map(role_name).unwrap_or_default()) }
            td .number { @if project.open_to_all { "all users" } @else { (members.len()) } }
            td .number { (status.used.running_jobs) }
            td .number { (status.used.pending_jobs) }
            td { (quota::nearest_limit(status)) }
            td .clip { (project.description) }
        }
    }
}

async fn show(
    session: Session,
    Path(name): Path<String>,
    Query(query): Query<PageNumber>,
) -> Result<Page> {
    let project: Project = session.api.get(&["projects", &name]).json().await?;
    let status = quota_of(&session, "projects", &name).await?;
    let is_admin = session.has_role(Role::Admin);
    let manages = is_admin || project.managers.iter().any(|it| it == session.name());
    let content = html! {
        div .card {
            @if !project.description.is_empty() { p .description { (project.description) } }
            (facts(&project))
        }
        (ui::card("Quota", quota::bars(&status)))
        (ui::card("Members", member_table(&project, manages, query.page)))
    };
    let reset = format!("{}/reset-usage", EDITOR.url(&name));
    let actions = html! {
        @if manages { (add_member_button(&name, is_admin)) }
        @if is_admin { (quota::reset_button(&reset, "project", &name)) (EDITOR.edit_link(&name)) }
    };
    Ok(
        Page::new(format!("Project {name}"), ui::live("project", content))
            .status(state(&project))
            .actions(actions)
            .stream("/live")
            .command(["project", "show", &name]),
    )
}

fn facts(project: &Project) -> Markup {
    let link = |path| with_query(path, &[("project", &project.name)]);
    let links = html! {
        a href=(link("/jobs")) { "Jobs" } ", "
        a href=(link("/usage")) { "usage" } ", "
        a href=(link("/fair-share")) { "fair share" }
    };
    let users = html! { @if project.open_to_all { "all users" } @else { "its members" } };
    let visible =
        html! { @if project.jobs_shared { "all members" } @else { "owner and managers" } };
    ui::facts([
        ("Open to", users),
        ("Jobs are visible to", visible),
        ("Priority", html! { (project.priority) }),
        ("Shares", html! { (project.shares) }),
        ("More", links),
    ])
}

fn member_table(project: &Project, manages: bool, page: Option<usize>) -> Markup {
    let url = EDITOR.url(&project.name);
    let members: Vec<_> = members(project).into_iter().collect();
    let (shown, pager) = paginate(&members, page, &url);
    let buttons = |user: &str, is_manager: bool| {
        let other = role_name(!is_manager);
        html! {
            (field::hidden("user", user))
            div .row.actions {
                button .small name="role" value=(other) { "Make " (other) }
                button .small name="role" value="none" { "Remove" }
            }
        }
    };
    let rows = html! {
        @for (user, is_manager) in shown {
            // With an ID, an update cannot move the form of one member to the row of another.
            tr id={ "member-" (user) } {
                th scope="row" { (user) }
                td { (role_name(*is_manager)) }
                @if manages {
                    td { (ui::post(&format!("{url}/members"), buttons(user, *is_manager))) }
                }
            }
        }
    };
    let columns = &["User", "Role", "Actions"][..2 + usize::from(manages)];
    let table = ui::table("Members", columns, &rows, "This project has no members.");
    html! {
        (table) (pager)
        @if manages && !members.is_empty() {
            p .muted {
                "If this is the default project of a removed member, that becomes "
                code { "default" }
                ". If that is closed to them, they cannot submit until they join another project."
            }
        }
    }
}

fn add_member_button(name: &str, is_admin: bool) -> Markup {
    let roles = [("at_least_member", "Member"), ("manager", "Manager")];
    let fields = html! {
        (field::text("User", "user").required().autocomplete("off"))
        (field::select("Role", "role", roles, "at_least_member"))
        small { "Managers add and remove members, and see and cancel the project's jobs." }
        @if is_admin {
            (field::checkbox(DEFAULT_LABEL, "is_default", "true", true))
        } @else {
            p {
                "Their jobs count for this project once they choose it, for example as their "
                "default under Profile. Only administrators can do that for them."
            }
        }
    };
    let content = html! {
        (ui::form(&format!("{}/members", EDITOR.url(name)), "Add", fields))
        (ui::copyable(&ui::command_line(["project", "members", "add", name, "USER"])))
    };
    ui::dialog("add-member", "Add member", "Add a member", content)
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
enum MemberRole {
    None,
    Member,
    /// Leaves a manager as one.
    AtLeastMember,
    Manager,
}

#[derive(Deserialize)]
struct MemberForm {
    user: String,
    role: MemberRole,
    #[serde(default)]
    is_default: bool,
}

async fn change_member(
    session: Session,
    Path(name): Path<String>,
    Form(form): Form<MemberForm>,
) -> Result<Redirect> {
    let user = form.user.trim();
    if user.is_empty() {
        return Err(Error::invalid("User", "is required"));
    }
    let path = ["projects", &name, "members", user];
    if let MemberRole::None = form.role {
        session.api.delete(&path).send().await?;
        // Those who have removed themselves may no longer see the project.
        let next = match user == session.name() {
            true => EDITOR.list.into(),
            false => EDITOR.url(&name),
        };
        return Ok(Redirect::to(next).notice(format!("Removed {user} from {name}.")));
    }
    let manager = match form.role {
        MemberRole::AtLeastMember => None,
        role => Some(matches!(role, MemberRole::Manager)),
    };
    let call = session.api.put(&path).body(&MemberRequest { manager });
    call.send().await?;
    let project: Project = session.api.get(&["projects", &name]).json().await?;
    let is_manager = project.managers.iter().any(|other| other == user);
    let mut notice = format!("User {user} is now a {}.", role_name(is_manager));
    if form.is_default {
        notice += &match set_default(&session, user, &name).await {
            Ok(()) => format!(" Their default project is {name}."),
            Err(error) => format!(" Their default project is unchanged: {}.", error.0.detail),
        };
    }
    Ok(Redirect::to(EDITOR.url(&name)).notice(notice))
}

/// Sets the project of the jobs of a user that name none.
pub(super) async fn set_default(session: &Session, user: &str, project: &str) -> Result<()> {
    let request = DefaultProjectRequest {
        project: project.into(),
    };
    let call = session.api.put(&["users", user, "default-project"]);
    call.body(&request).send().await?;
    Ok(())
}

async fn reset_usage(session: Session, Path(name): Path<String>) -> Result<Redirect> {
    let call = session.api.delete(&["projects", &name, "quota", "usage"]);
    call.send().await?;
    Ok(Redirect::to(EDITOR.url(&name)).notice(format!("Reset the usage of {name}.")))
}
