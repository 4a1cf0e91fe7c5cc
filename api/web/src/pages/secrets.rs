//! The secrets of the user and of their projects.

use api_types::users::secret::{Secret, SecretList, SecretRequest};
use axum::Router;
use axum::routing::{get, post};
use maud::{Markup, html};
use serde::Deserialize;

use crate::api::with_query;
use crate::error::Result;
use crate::form::{Form, Query, Redirect};
use crate::page::Page;
use crate::session::Session;
use crate::ui::{self, field};

pub(super) fn routes() -> Router {
    Router::new()
        .route("/secrets", get(list).post(set))
        .route("/secrets/remove", post(remove))
}

async fn list(session: Session) -> Result<Page> {
    let secrets: SecretList = session.api.get(&["secrets"]).json().await?;
    let rows = html! { @for secret in &secrets.items { (row(secret)) } };
    let columns = ["Secret", "Project", "Use", "Changed", "Action"];
    let body = html! {
        p .muted {
            "Jobs read secrets as files. They are stored encrypted and cannot be shown again. See "
            a href="/docs/user/containers.md" { "the handbook" } "."
        }
        (ui::table("Secrets", &columns, &rows, "You have no secrets."))
    };
    let page = Page::new("Secrets", body).command(["secret", "list"]);
    Ok(page.actions(ui::dialog("set", "Set secret", "Set a secret", form())))
}

fn row(secret: &Secret) -> Markup {
    let query = [
        ("name", Some(&secret.name)),
        ("project", secret.project.as_ref()),
    ];
    let action = with_query("/secrets/remove", &query);
    html! {
        tr {
            td { (secret.name) }
            td { (secret.project.as_deref().unwrap_or_default()) }
            td .wrap {
                @if let Some(registry) = &secret.registry { "password for " (registry) }
                @else if let Some(url) = &secret.webhook { "signing key for " (url) }
                @else { "file" }
            }
            td { (ui::ago(&secret.changed_at)) " by " (secret.changed_by) }
            td { (ui::confirmation(&action, "Remove", &secret.name, html! {
                p { "Jobs that need it can no longer start." }
            })) }
        }
    }
}

fn form() -> Markup {
    let fields = html! {
        (field::text("Name", "name").required().hint("A secret of this name is replaced."))
        (field::text("Value", "value").rows(3).autocomplete("off").required())
        details {
            summary { "For a project, a registry or a webhook" }
            div .stack {
                (field::text("Project", "project").hint("One that you manage."))
                div .fields {
                    (field::text("Registry", "registry").placeholder("docker.io"))
                    (field::text("User at the registry", "login"))
                }
                (field::text("URL of the webhook", "webhook"))
            }
        }
    };
    ui::form("/secrets", "Save", fields)
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SecretForm {
    name: String,
    project: Option<String>,
    value: String,
    registry: Option<String>,
    login: Option<String>,
    webhook: Option<String>,
}

impl SecretForm {
    fn api_path(&self) -> Vec<&str> {
        match &self.project {
            Some(project) => vec!["projects", project, "secrets", &self.name],
            None => vec!["secrets", &self.name],
        }
    }
}

async fn set(session: Session, Form(form): Form<SecretForm>) -> Result<Redirect> {
    let call = session.api.put(&form.api_path());
    let request = SecretRequest {
        // Browsers send each line break as CR LF.
        value: Some(form.value.replace("\r\n", "\n")),
        value_base64: None,
        registry: form.registry,
        login: form.login,
        webhook: form.webhook,
    };
    call.body(&request).send().await?;
    Ok(Redirect::to("/secrets").notice(format!("Secret {} has been saved.", form.name)))
}

async fn remove(session: Session, Query(form): Query<SecretForm>) -> Result<Redirect> {
    session.api.delete(&form.api_path()).send().await?;
    Ok(Redirect::to("/secrets").notice(format!("Secret {} has been removed.", form.name)))
}
