//! User accounts, for administrators.

mod leaving;
mod quota;

use api_types::projects::{MemberRequest, ProjectList};
use api_types::query::PageQuery;
use api_types::users::token::TokenList;
use api_types::users::{PasswordRequest, Role, User, UserList, UserRequest};
use axum::Router;
use axum::extract::Path;
use axum::routing::{get, post};
use maud::{Markup, html};
use notation::format;
use notation::parse::update;
use serde::Deserialize;

use super::{account, disks, projects, tokens};
use crate::api::{path, with_query};
use crate::error::{Error, Result};
use crate::form::{Form, Query, Redirect, parse_field};
use crate::limits::ROWS_PER_PAGE;
use crate::page::Page;
use crate::session::Session;
use crate::settings;
use crate::ui::{self, Tone, field};

const SHARED_ID_LABEL: &str = "No ID of its own: shares its files with other accounts";

pub(super) fn routes() -> Router {
    Router::new()
        .route("/admin/users", get(list).post(create))
        .route("/admin/users/{name}", get(show).post(update))
        .route("/admin/users/{name}/password", post(reset_password))
        .route("/admin/users/{name}/logout", post(log_out))
        .merge(quota::routes())
        .merge(leaving::routes())
}

fn url(name: &str) -> String {
    path(&["admin", "users", name])
}

async fn list(session: Session, Query(mut query): Query<PageQuery>) -> Result<Page> {
    query.limit = Some(ROWS_PER_PAGE);
    let users: UserList = session.api.get(&["users"]).query(&query).json().await?;
    let rows = html! {
        @for user in &users.items {
            tr {
                td { a href=(url(&user.name)) { (user.name) } }
                td { (format::role(user.role)) }
                td { (login(user)) }
                td { (user.project()) }
                td { (account::runs_as(user)) }
                td .wrap { (user.mail) }
            }
        }
    };
    let columns = [
        "User",
        "Role",
        "Login",
        "Default project",
        "Jobs run as",
        "Mail",
    ];
    let body = html! {
        (ui::table("Users", &columns, &rows, "No users."))
        @if let Some(cursor) = &users.next_cursor {
            p { a href=(with_query("/admin/users", &[("cursor", cursor)])) { "Next page" } }
        }
    };
    let projects: ProjectList = session.api.get(&["projects"]).json().await?;
    let form = ui::form("/admin/users", "Create", creation_fields(&projects));
    let actions = html! {
        a .button href=(disks::PATH) { "Storage by person" }
        (ui::dialog("create", "Create user", "Create a user", form))
    };
    let page = Page::new("Users", body).command(["admin", "user", "list"]);
    Ok(page.actions(actions))
}

fn login(user: &User) -> Markup {
    match &user.identity_provider {
        _ if user.disabled => ui::badge(Tone::Bad, "disabled"),
        Some(provider) => ui::badge(Tone::Good, provider),
        None if !user.has_password => ui::badge(Tone::Neutral, "no password"),
        None if user.must_change_password => ui::badge(Tone::Warn, "one-time password"),
        None => ui::badge(Tone::Good, "password"),
    }
}

/// What a new person needs, with the rarer settings folded.
fn creation_fields(projects: &ProjectList) -> Markup {
    let open = projects.items.iter().filter(|project| !project.closed);
    let names = open.map(|project| project.name.as_str());
    let names = names.filter(|name| *name != "default");
    let options = [("", "None")].into_iter();
    let options = options.chain(names.map(|name| (name, name)));
    let blank = User::default();
    html! {
        div .fields {
            (field::text("Name", "name").required().hint("For the login, such as ada."))
            (field::text("Mail", "mail").hint("For notifications of jobs."))
        }
        (field::select("Project", "project", options, ""))
        (field::checkbox(projects::DEFAULT_LABEL, "is_default", "true", true))
        (id_fields(&blank))
        details {
            summary { "Role, groups and home directory" }
            div .form { (other_fields(&blank)) }
        }
        p .muted { "The next page shows a first password, which you pass on." }
    }
}

fn edit_fields(user: &User) -> Markup {
    html! {
        (id_fields(user))
        (other_fields(user))
        (field::text("Mail", "mail").value(&user.mail))
        (field::checkbox("Disabled: cannot log in", "disabled", "true", user.disabled))
        small {
            "Disabling ends all logins and API tokens, and pauses the schedules. Running jobs go "
            "on: see Leave."
        }
    }
}

fn id_fields(user: &User) -> Markup {
    html! {
        div .fields {
            (field::text("User ID", "uid").value(format::or_empty(user.uid)))
            (field::text("Group ID", "gid").value(format::or_empty(user.gid)))
        }
        small {
            "Jobs read and write files with these numbers, which " code { "id NAME" } " prints on "
            "your file server."
        }
        (field::checkbox(SHARED_ID_LABEL, "shared_uid", "true", false))
    }
}

fn other_fields(user: &User) -> Markup {
    let roles = [Role::User, Role::Operator, Role::Admin].map(format::role);
    let groups = field::text("More groups", "groups").value(account::groups(user));
    html! {
        (field::select("Role", "role", roles.map(|role| (role, role)), format::role(user.role)))
        (groups.placeholder("2001,2002"))
        (field::text("Home directory", "home").value(&user.home))
    }
}

async fn show(session: Session, Path(name): Path<String>) -> Result<Page> {
    session.require(Role::Admin)?;
    let (user, version) = settings::load::<User>(&session, &["users", &name]).await?;
    let tokens: TokenList = session.api.get(&["users", &name, "tokens"]).json().await?;
    let action = |action| path(&["admin", "users", &name, action]);
    let edit = ui::form(
        &url(&name),
        "Save",
        html! { (version) (edit_fields(&user)) },
    );
    let actions = html! {
        a .button href=(with_query("/jobs", &[("user", &name)])) { "Jobs" }
        a .button href=(with_query("/admin/audit", &[("about", &name)])) { "Changes" }
        a .button href=(action("leave")) { "Leave" }
        (ui::dialog("edit", "Edit", &format!("Edit {name}"), edit))
        @if user.identity_provider.is_none() {
            (ui::confirmation(&action("password"), "Reset password", &format!("of {name}"), html! {
                p { "The current password stops working. You get a one-time password to pass on." }
                p { "All logins and API tokens of the user end, so their programs stop." }
            }))
        }
        (ui::confirmation(&action("logout"), "Revoke tokens", &format!("of {name}"), html! {
            p { "The user is logged out everywhere, and their programs lose access." }
        }))
    };
    let body = html! {
        (ui::card("Account", account::facts(&user)))
        (quota::card(&session, &name).await?)
        (ui::card("Tokens", tokens::table(&tokens.items, |_| html! {})))
    };
    let page = Page::new(format!("User {name}"), body).status(login(&user));
    let page = page.actions(actions);
    Ok(page.command(["admin", "user", "show", &name]))
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct UserForm {
    name: String,
    role: Role,
    uid: Option<u32>,
    gid: Option<u32>,
    shared_uid: bool,
    groups: Option<String>,
    home: String,
    mail: String,
    disabled: bool,
    /// The project that a new user joins.
    project: Option<String>,
    is_default: bool,
    /// Of the account as the form has shown it.
    version: String,
}

impl UserForm {
    fn request(&self) -> Result<UserRequest> {
        let groups = parse_field("groups", self.groups.as_deref(), update::groups)?;
        Ok(UserRequest {
            role: self.role,
            uid: self.uid,
            gid: self.gid,
            shared_uid: self.shared_uid,
            groups: groups.unwrap_or_default(),
            home: self.home.trim().into(),
            mail: self.mail.trim().into(),
            identity_provider: None,
            disabled: self.disabled,
        })
    }
}

async fn create(session: Session, Form(form): Form<UserForm>) -> Result<Page> {
    let name = form.name.trim();
    let call = session.api.put(&["users", name]).body(&form.request()?);
    call.send_if_absent(name).await?;
    let page = set_one_time_password(&session, name).await?;
    let mut command = Vec::from(["admin", "user", "create", name].map(String::from));
    for (option, id) in [("--uid", form.uid), ("--gid", form.gid)] {
        command.extend(
            id.into_iter()
                .flat_map(|id| [option.into(), id.to_string()]),
        );
    }
    command.extend(form.shared_uid.then(|| "--shared-uid".into()));
    let mut page = page.command(command);
    if let Some(project) = &form.project {
        // The account exists, and its password is shown only now, so an error must not hide it.
        let outcome = match join(&session, name, project, form.is_default).await {
            Ok(()) => html! { p .alert.good { span {
                "User " (name) " is a member of "
                a href=(path(&["projects", project])) { (project) }
                @if form.is_default { ", which is their default project" } "."
            } } },
            Err(error) => html! {
                p { "The account exists, but its project " (project) " is not set up:" } (error)
            },
        };
        page.body = html! { (outcome) (page.body) };
        page = page.command(["project", "members", "add", project, name]);
    }
    Ok(page)
}

async fn join(session: &Session, name: &str, project: &str, is_default: bool) -> Result<()> {
    let call = session.api.put(&["projects", project, "members", name]);
    call.body(&MemberRequest::default()).send().await?;
    if is_default {
        projects::set_default(session, name, project).await?;
    }
    Ok(())
}

async fn update(
    session: Session,
    Path(name): Path<String>,
    Form(form): Form<UserForm>,
) -> Result<Redirect> {
    session.require(Role::Admin)?;
    let call = session.api.put(&["users", &name]).body(&form.request()?);
    call.send_if_unchanged(&form.version).await?;
    Ok(Redirect::to(url(&name)).notice("The account has been saved."))
}

async fn reset_password(session: Session, Path(name): Path<String>) -> Result<Page> {
    let page = set_one_time_password(&session, &name).await?;
    Ok(page.command(["admin", "user", "set-password", &name]))
}

async fn set_one_time_password(session: &Session, name: &str) -> Result<Page> {
    let mut random = [0; 16];
    getrandom::fill(&mut random).map_err(Error::internal)?;
    let request = PasswordRequest {
        password: format!("{:032x}", u128::from_be_bytes(random)),
        current: None,
        must_change_password: true,
    };
    let call = session.api.put(&["users", name, "password"]);
    call.body(&request).send().await?;
    let about = html! { (name) " must replace it at the first login." };
    let body = ui::shown_once(&request.password, &about, &url(name));
    Ok(Page::new(format!("One-time password of {name}"), body))
}

async fn log_out(session: Session, Path(name): Path<String>) -> Result<Redirect> {
    let call = session.api.delete(&["users", &name, "tokens"]);
    call.send().await?;
    Ok(Redirect::to(url(&name)).notice("The tokens have been revoked."))
}
