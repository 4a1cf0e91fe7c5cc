//! Identity providers, for administrators.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use api_types::users::identity_provider::{
    IdentityProvider, IdentityProviderList, IdentityProviderRequest, IdentityProviderTestRequest,
    IdentityProviderTestResponse,
};
use axum::Router;
use axum::extract::Path;
use axum::routing::{get, post};
use maud::{Markup, html};
use notation::{format, parse};
use serde::Deserialize;

use crate::api::path;
use crate::error::{Error, Result};
use crate::form::{Form, Redirect};
use crate::page::{Fragment, Page};
use crate::session::Session;
use crate::ui::{self, field};

const URL: &str = "/admin/identity-providers";

pub(super) fn routes() -> Router {
    Router::new()
        .route(URL, get(list).post(save))
        .route("/admin/identity-providers/{name}/test", post(test))
        .route("/admin/identity-providers/{name}/remove", post(remove))
}

async fn list(session: Session) -> Result<Page> {
    let providers: IdentityProviderList = session.api.get(&["identity-providers"]).json().await?;
    let body = html! {
        p .muted {
            "An identity provider checks the passwords of users that your site already has. "
            a href="/docs/admin/identity-providers.md" { "The handbook" } " lists its settings."
        }
        @for provider in &providers.items { (card(provider)) }
        @if providers.items.is_empty() { p .empty { "There are none: all accounts are local." } }
    };
    let add = ui::dialog(
        "add",
        "Add provider",
        "Add an identity provider",
        form(None),
    );
    let page = Page::new("Identity providers", body).actions(add);
    Ok(page.command(["admin", "identity-provider", "list"]))
}

fn settings(provider: &IdentityProvider) -> String {
    let settings = toml::to_string(&provider.settings);
    // TOML has no null.
    settings.unwrap_or_else(|_| format!("{:#}", provider.settings))
}

/// Changes with what the form shows. The API only lists providers, and so returns no `ETag`.
fn version(provider: &IdentityProvider) -> String {
    let shown = (provider.settings.to_string(), provider.has_secret);
    let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(shown);
    hash.to_string()
}

fn card(provider: &IdentityProvider) -> Markup {
    let name = &provider.name;
    let action = |action| path(&["admin", "identity-providers", name, action]);
    let login = field::text("User name", "login").required();
    let content = html! {
        pre { (settings(provider)) }
        div .row {
            (ui::dialog(&format!("test-{name}"), "Test", &format!("Look up a user in {name}"),
                ui::form(&action("test"), "Look up", login)))
            (ui::dialog(&format!("edit-{name}"), "Edit", &format!("Edit {name}"),
                form(Some(provider))))
            (ui::confirmation(&action("remove"), "Remove", name, html! {
                p { "Its users can no longer log in." }
            }))
        }
    };
    ui::card(name, content)
}

fn form(provider: Option<&IdentityProvider>) -> Markup {
    let has_secret = provider.is_some_and(|provider| provider.has_secret);
    let fields = html! {
        @if let Some(provider) = provider {
            (field::hidden("name", &provider.name)) (field::hidden("version", &version(provider)))
        } @else {
            (field::text("Name", "name").required())
        }
        (field::text("Settings", "settings").rows(10).required().placeholder("kind = \"ldap\"")
            .value(provider.map(settings).unwrap_or_default()).hint("TOML or JSON."))
        (field::password("Password for the server", "secret", "off").hint("Unchanged if empty."))
        @if has_secret { (field::checkbox("Remove the password", "no_secret", "true", false)) }
    };
    ui::form(URL, "Save", fields)
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ProviderForm {
    name: String,
    /// `None` for a new provider.
    version: Option<String>,
    settings: String,
    secret: Option<String>,
    no_secret: bool,
}

async fn save(session: Session, Form(form): Form<ProviderForm>) -> Result<Redirect> {
    let settings = parse::identity_provider_settings(&form.settings);
    let request = IdentityProviderRequest {
        settings: settings.map_err(|message| Error::invalid("settings", message))?,
        secret: form.secret.or(form.no_secret.then(String::new)),
    };
    let name = form.name.trim();
    let call = session
        .api
        .put(&["identity-providers", name])
        .body(&request);
    if let Some(shown) = form.version {
        let all: IdentityProviderList = session.api.get(&["identity-providers"]).json().await?;
        if !(all.items.iter()).any(|it| it.name == name && version(it) == shown) {
            return Err(Error::changed());
        }
        call.send_if_unchanged("*").await?;
    } else {
        call.send_if_absent(name).await?;
    }
    Ok(Redirect::to(URL).notice(format!("{name} has been saved. Test it with a user name.")))
}

/// The result appears in the form, where errors do.
async fn test(
    session: Session,
    Path(name): Path<String>,
    Form(request): Form<IdentityProviderTestRequest>,
) -> Result<Fragment> {
    let call = session.api.post(&["identity-providers", &name, "test"]);
    let account: IdentityProviderTestResponse = call.body(&request).json().await?;
    if !account.found {
        return Err(Error::not_found(format!("{name} does not know this user")));
    }
    let groups: Vec<_> = account.groups.iter().map(u32::to_string).collect();
    let facts = ui::facts([
        ("User ID", html! { (format::or_empty(account.uid)) }),
        ("Group ID", html! { (format::or_empty(account.gid)) }),
        ("Groups", html! { (groups.join(",")) }),
        ("Home directory", html! { (format::or_empty(account.home)) }),
        ("Mail", html! { (format::or_empty(account.mail)) }),
    ]);
    Ok(Fragment(
        html! { div .alert.good role="status" { (facts) } },
    ))
}

async fn remove(session: Session, Path(name): Path<String>) -> Result<Redirect> {
    let call = session.api.delete(&["identity-providers", &name]);
    call.send().await?;
    Ok(Redirect::to(URL).notice(format!("{name} has been removed.")))
}
