//! Join tokens, for administrators.

use api_types::nodes::NodeRole;
use api_types::nodes::join_token::{JoinTokenList, JoinTokenRequest, JoinTokenResponse};
use axum::Router;
use axum::extract::Path;
use axum::routing::{get, post};
use maud::html;
use notation::{format, parse};
use serde::Deserialize;

use crate::api::path;
use crate::error::Result;
use crate::form::{Form, Redirect, parse_field};
use crate::page::Page;
use crate::session::Session;
use crate::ui::{self, Tone, field};

const URL: &str = "/admin/join-tokens";

pub(super) fn routes() -> Router {
    Router::new()
        .route(URL, get(list).post(create))
        .route("/admin/join-tokens/{id}/revoke", post(revoke))
}

async fn list(session: Session) -> Result<Page> {
    let tokens: JoinTokenList = session.api.get(&["join-tokens"]).json().await?;
    let rows = html! {
        @for token in &tokens.items {
            @let action = path(&["admin", "join-tokens", &token.id, "revoke"]);
            tr {
                td { code { (token.id) } }
                td { (format::node_role(token.role)) }
                td { (token.created_by) }
                td { (ui::ago(&token.expires_at)) }
                td {
                    @if token.used_by.is_some() { (ui::badge(Tone::Neutral, "used")) }
                    @else { (ui::confirmation(&action, "Revoke", "this join token", html! {})) }
                }
            }
        }
    };
    let columns = ["Token", "Role", "Created by", "Expires", "Action"];
    let body = html! {
        p .muted { "Each token lets one node join the cluster." }
        (ui::table("Join tokens", &columns, &rows, "No join tokens."))
    };
    let fields = html! {
        div .fields {
            (field::select("Role", "role", [("worker", "worker"), ("head", "head")], "worker"))
            (field::text("Lifetime", "lifetime").value("1h"))
        }
    };
    let form = ui::form(URL, "Create", fields);
    let page = Page::new("Join tokens", body).command(["admin", "join-token", "list"]);
    Ok(page.actions(ui::dialog(
        "create",
        "Add a node",
        "Create a join token",
        form,
    )))
}

#[derive(Deserialize)]
struct JoinTokenForm {
    role: NodeRole,
    lifetime: Option<String>,
}

async fn create(session: Session, Form(form): Form<JoinTokenForm>) -> Result<Page> {
    let request = JoinTokenRequest {
        role: form.role,
        ttl_seconds: parse_field(
            "lifetime",
            form.lifetime.as_deref(),
            parse::seconds_with_unit,
        )?,
    };
    let call = session.api.post(&["join-tokens"]).body(&request);
    let created: JoinTokenResponse = call.json().await?;
    let about = html! {
        "Run this as root on the new node. It expires " (ui::ago(&created.expires_at)) "."
    };
    let body = ui::shown_once(&format!("goagent join {}", created.token), &about, URL);
    let ttl = request.ttl_seconds.map(format::span);
    let mut command = vec!["admin", "join-token", "create"];
    command.extend(["--role", format::node_role(form.role)]);
    command.extend(ttl.iter().flat_map(|ttl| ["--ttl", ttl]));
    Ok(Page::new("New join token", body).command(command))
}

async fn revoke(session: Session, Path(id): Path<String>) -> Result<Redirect> {
    session.api.delete(&["join-tokens", &id]).send().await?;
    Ok(Redirect::to(URL).notice("The join token has been revoked."))
}
