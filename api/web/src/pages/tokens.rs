//! The user's API tokens and logins.

use api_types::users::token::{Scope, Token, TokenList, TokenRequest, TokenResponse};
use axum::Router;
use axum::extract::Path;
use axum::routing::{get, post};
use maud::{Markup, html};
use notation::{format, parse};
use serde::Deserialize;

use crate::api::path;
use crate::error::Result;
use crate::form::{Form, Redirect, parse_field};
use crate::page::Page;
use crate::session::Session;
use crate::ui::{self, Tone, field};

pub(super) fn routes() -> Router {
    Router::new()
        .route("/tokens", get(list).post(create))
        .route("/tokens/{id}/revoke", post(revoke))
}

async fn list(session: Session) -> Result<Page> {
    let tokens: TokenList = session.api.get(&["tokens"]).json().await?;
    let body = html! {
        p .muted { "A token lets a program use the cluster as you. Each login is a token too." }
        (table(&tokens.items, |token| {
            let action = path(&["tokens", &token.id, "revoke"]);
            ui::confirmation(&action, "Revoke", &format!("token {}", token.id), html! {
                p { "Programs and browsers that use it lose their access at once." }
            })
        }))
    };
    let create = ui::dialog("create", "Create token", "Create a token", form(&session));
    let page = Page::new("Tokens", body).actions(create);
    Ok(page.command(["token", "list"]))
}

/// Lists tokens, with `action` in the last column.
pub(super) fn table(tokens: &[Token], action: impl Fn(&Token) -> Markup) -> Markup {
    let rows = html! {
        @for token in tokens.iter().rev() {
            @let scopes: Vec<_> = token.scopes.iter().map(|scope| scope.as_str()).collect();
            tr {
                td { code { (token.id) } }
                td .wrap { (token.label) }
                td { (scopes.join(", ")) }
                td { (ui::ago(&token.created_at)) }
                td { (ui::ago(&token.expires_at)) }
                td {
                    @if token.current { (ui::badge(Tone::Active, "this browser")) }
                    @else { (action(token)) }
                }
            }
        }
    };
    let columns = ["Token", "Label", "Scopes", "Created", "Expires", "Action"];
    ui::table("Tokens", &columns, &rows, "No tokens.")
}

fn form(session: &Session) -> Markup {
    let fields = html! {
        (field::text("Label", "label").placeholder("nightly pipeline"))
        fieldset {
            legend { "Scopes" }
            div .row {
                @for scope in &session.me.scopes {
                    @let is_default = matches!(scope, Scope::Read | Scope::Jobs);
                    (field::checkbox(scope.as_str(), "scope", scope.as_str(), is_default))
                }
            }
        }
        (field::text("Lifetime", "lifetime").placeholder("90d")
            .hint("If empty, it expires with this login."))
        (field::password("Your password", "password", "current-password")
            .hint("Only needed for a token that outlasts this login."))
    };
    ui::form("/tokens", "Create", fields)
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct TokenForm {
    label: String,
    scope: Vec<Scope>,
    lifetime: Option<String>,
    password: Option<String>,
}

async fn create(session: Session, Form(form): Form<TokenForm>) -> Result<Page> {
    let scopes = Vec::from_iter(form.scope.iter().map(|scope| scope.as_str())).join(",");
    let request = TokenRequest {
        label: form.label,
        ttl_seconds: parse_field(
            "lifetime",
            form.lifetime.as_deref(),
            parse::seconds_with_unit,
        )?,
        password: form.password,
        scopes: Some(form.scope),
    };
    let created: TokenResponse = session.api.post(&["tokens"]).body(&request).json().await?;
    let about = html! {
        "It expires " (ui::ago(&created.expires_at)) ". Give it to goctl in "
        code { "GOCTL_TOKEN" } ", or to the REST API as a bearer token."
    };
    let page = Page::new(
        "New token",
        ui::shown_once(&created.token, &about, "/tokens"),
    );
    let ttl = request.ttl_seconds.map(format::span);
    let mut command = vec![
        "token",
        "create",
        "--label",
        &request.label,
        "--scope",
        &scopes,
    ];
    command.extend(ttl.iter().flat_map(|ttl| ["--ttl", ttl]));
    Ok(page.command(command))
}

async fn revoke(session: Session, Path(id): Path<String>) -> Result<Redirect> {
    session.api.delete(&["tokens", &id]).send().await?;
    Ok(Redirect::to("/tokens").notice(format!("Token {id} has been revoked.")))
}
