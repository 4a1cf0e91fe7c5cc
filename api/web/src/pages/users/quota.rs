//! The quota on the page of a user.

use api_types::projects::QuotaStatus;
use api_types::users::Role;
use axum::Router;
use axum::extract::Path;
use axum::routing::post;
use maud::{Markup, html};
use notation::declaration::Table;
use notation::settings::QuotaTable;
use serde_json::json;

use super::url;
use crate::error::Result;
use crate::form::{Form, Redirect};
use crate::session::Session;
use crate::settings::{self, Fields};
use crate::ui::{self, quota};

pub(super) fn routes() -> Router {
    Router::new()
        .route("/admin/users/{name}/quota", post(save))
        .route("/admin/users/{name}/quota/remove", post(remove))
        .route("/admin/users/{name}/quota/reset-usage", post(reset_usage))
}

pub(super) async fn card(session: &Session, name: &str) -> Result<Markup> {
    let (status, version) =
        settings::load::<QuotaStatus>(session, &["users", name, "quota"]).await?;
    let action = format!("{}/quota", url(name));
    let command =
        |args: &[&str]| ui::copyable(&ui::command_line([&["admin", "quota"], args].concat()));
    let inputs = settings::inputs(
        QuotaTable::declarations(),
        &json!(status.quota),
        &session.zone,
    );
    let form = html! {
        (ui::form(&action, "Save", html! { (version) (inputs) }))
        (command(&["set", name, "--cpu", "16"]))
    };
    let removal = html! { p { "The default quota applies again." } (command(&["clear", name])) };
    let content = html! {
        @if status.is_default { p .muted { "The default quota of the policy applies." } }
        (quota::bars(&status))
        div .row {
            (ui::dialog("quota", "Set quota", &format!("Quota of {name}"), form))
            @if !status.is_default {
                (ui::confirmation(&format!("{action}/remove"), "Remove quota",
                    &format!("of {name}"), removal))
            }
            (quota::reset_button(&format!("{action}/reset-usage"), "quota", name))
        }
    };
    Ok(ui::card("Quota", content))
}

async fn save(
    session: Session,
    Path(name): Path<String>,
    Form(fields): Form<Fields>,
) -> Result<Redirect> {
    session.require(Role::Admin)?;
    let path = ["users", &name, "quota"];
    let status: QuotaStatus = session.api.get(&path).json().await?;
    let mut quota = json!(status.quota);
    settings::apply(
        QuotaTable::declarations(),
        &fields,
        &mut quota,
        &session.zone,
    )?;
    settings::save(&session, &path, &fields, &quota).await?;
    Ok(Redirect::to(url(&name)).notice("The quota has been saved."))
}

async fn remove(session: Session, Path(name): Path<String>) -> Result<Redirect> {
    let call = session.api.delete(&["users", &name, "quota"]);
    call.send().await?;
    Ok(Redirect::to(url(&name)).notice("The quota has been removed."))
}

async fn reset_usage(session: Session, Path(name): Path<String>) -> Result<Redirect> {
    let call = session.api.delete(&["users", &name, "quota", "usage"]);
    call.send().await?;
    Ok(Redirect::to(url(&name)).notice("The usage has been reset."))
}
