//! The user's own account and password.

use api_types::projects::DefaultProjectRequest;
use api_types::users::{PasswordRequest, User};
use axum::Router;
use axum::routing::{get, post};
use maud::{Markup, html};
use notation::format;
use serde::Deserialize;

use crate::error::{Error, Result};
use crate::form::{Form, Redirect};
use crate::page::Page;
use crate::session::Session;
use crate::ui::{self, field};

pub(super) fn routes() -> Router {
    Router::new()
        .route("/account", get(show))
        .route("/account/project", post(set_project))
        .route("/account/password", post(change_password))
}

/// The IDs that the jobs of a user run with.
pub(super) fn runs_as(user: &User) -> String {
    match user.uid.zip(user.gid) {
        Some((uid, gid)) => format!("{uid}:{gid}"),
        None => "default of the nodes".into(),
    }
}

/// The supplementary groups of a user, as `--groups` takes them.
pub(super) fn groups(user: &User) -> String {
    let groups: Vec<_> = user.groups.iter().map(u32::to_string).collect();
    groups.join(",")
}

pub(super) fn facts(user: &User) -> Markup {
    let provider = user.identity_provider.as_deref().unwrap_or_default();
    ui::facts([
        ("User", html! { (user.name) }),
        ("Role", html! { (format::role(user.role)) }),
        ("Default project", html! { (user.project()) }),
        ("Jobs run as", html! { (runs_as(user)) }),
        ("Groups", html! { (groups(user)) }),
        ("Home directory", html! { (user.home) }),
        ("Mail", html! { (user.mail) }),
        ("Identity provider", html! { (provider) }),
        ("Created", ui::ago(&user.created_at)),
    ])
}

async fn show(session: Session) -> Page {
    let user = &session.me.user;
    let fields = html! {
        (field::password("Current password", "current", "current-password").required())
        (field::password("New password", "password", "new-password").required())
        (field::password("Repeat the new password", "repeated", "new-password").required())
        p { "This ends your other logins and all your API tokens, so programs that use one stop." }
    };
    let project = field::text("Default project", "project")
        .value(user.project())
        .required()
        .hint("For jobs that name none.");
    let password = match user.identity_provider {
        Some(_) => html! { p .muted { "Your site's identity provider manages your password." } },
        None => ui::form("/account/password", "Change password", fields),
    };
    let body = html! {
        (ui::card("Account", facts(user)))
        div .narrow { (ui::card("Jobs", ui::form("/account/project", "Set project", project))) }
        div .narrow { (ui::card("Password", password)) }
    };
    let page = Page::new("Profile", body);
    page.command(["whoami"]).command(["passwd"])
}

async fn set_project(
    session: Session,
    Form(form): Form<DefaultProjectRequest>,
) -> Result<Redirect> {
    session
        .api
        .put(&["users", session.name(), "default-project"])
        .body(&form)
        .send()
        .await?;
    Ok(Redirect::to("/account").notice(format!("Your default project is {}.", form.project)))
}

#[derive(Deserialize)]
struct PasswordForm {
    current: String,
    password: String,
    repeated: String,
}

async fn change_password(session: Session, Form(form): Form<PasswordForm>) -> Result<Redirect> {
    if form.password != form.repeated {
        return Err(Error::invalid("new password", "the two entries differ"));
    }
    let request = PasswordRequest {
        password: form.password,
        current: Some(form.current),
        must_change_password: false,
    };
    let call = session.api.put(&["users", session.name(), "password"]);
    call.body(&request).send().await?;
    let notice = "Your password has been changed. Your other logins and your tokens have ended.";
    Ok(Redirect::to("/account").notice(notice))
}
