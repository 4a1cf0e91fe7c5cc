//! `admin identity-provider`: manage identity providers.

use std::io::stdin;
use std::path::Path;

use api_types::users::identity_provider::{
    IdentityProvider as ApiProvider, IdentityProviderList, IdentityProviderRequest,
    IdentityProviderTestRequest, IdentityProviderTestResponse,
};
use reqwest::Method;
use serde_json::Value;

use crate::args::admin::IdentityProvider;
use crate::client::{Request, percent_encode};
use crate::error::CliError;
use crate::limits::JOB_FILE_BYTES_MAX;
use crate::output::table::{Column, ColumnPriority};
use crate::output::{fields, format};
use crate::session::Session;
use crate::text;

const SETTINGS_HINT: &str = "the settings are described in docs/src/admin/identity-providers.md";

/// `goctl admin identity-provider …`.
///
/// # Errors
/// Returns the error of the server.
pub async fn run(session: &Session, args: IdentityProvider) -> Result<(), CliError> {
    let client = session.client()?;
    let path = |name: &str| format!("/identity-providers/{}", percent_encode(name));
    match args {
        IdentityProvider::List => {
            let request = Request::get("/identity-providers");
            let list: IdentityProviderList = client.request_json(&request).await?;
            session.output.list(&list.items, &columns())
        }
        IdentityProvider::Set {
            name,
            file,
            secret_file,
            no_secret,
        } => {
            let secret = match secret_file {
                Some(path) => Some(secret(&path)?),
                None => no_secret.then(String::new),
            };
            let settings = settings(&file)?;
            let body = IdentityProviderRequest { settings, secret };
            let request = Request::new(Method::PUT, path(&name)).body(&body)?;
            let saved: ApiProvider = client.request_json(&request).await?;
            let message = format!(
                "identity provider {} saved; to test it: goctl admin idp test {} LOGIN\n",
                format::sanitize(&saved.name),
                format::sanitize(&saved.name)
            );
            session.output.print_one(&saved, |_| message)
        }
        IdentityProvider::Test { name, login } => {
            let path = format!("{}/test", path(&name));
            let request =
                Request::new(Method::POST, path).body(&IdentityProviderTestRequest { login })?;
            let response: IdentityProviderTestResponse = client.request_json(&request).await?;
            session.output.print_one(&response, |_| page(&response))
        }
        IdentityProvider::Remove { name, yes } => {
            let shown = format::sanitize(&name);
            let prompt = format!("Delete identity provider {shown} and lock out its users?");
            session.confirm(&prompt, yes)?;
            let request = Request::new(Method::DELETE, path(&name));
            client.execute(&request).await?;
            let message = format!("identity provider {} deleted\n", format::sanitize(&name));
            session.output.stdout(&message)
        }
    }
}

/// Reads settings from a TOML or JSON file.
fn settings(path: &Path) -> Result<Value, CliError> {
    let text = text::read_limited(path, JOB_FILE_BYTES_MAX, SETTINGS_HINT, &mut stdin())
        .map_err(|cli_error| cli_error.field("--file"))?;
    crate::parse::identity_provider_settings(&text).map_err(|reason| {
        CliError::usage(format!("{}: {reason}", path.display()))
            .field("--file")
            .hint("for examples see docs/src/admin/identity-providers.md")
    })
}

/// Reads the first line of a file.
fn secret(path: &Path) -> Result<String, CliError> {
    let text = text::read_limited(path, JOB_FILE_BYTES_MAX, SETTINGS_HINT, &mut stdin())
        .map_err(|error| error.field("--secret-file"))?;
    match text.lines().next().filter(|line| !line.is_empty()) {
        Some(line) => Ok(line.to_owned()),
        None => Err(CliError::usage("the password is empty")
            .field("--secret-file")
            .hint("put it on the first line, or use --no-secret")),
    }
}

fn page(response: &IdentityProviderTestResponse) -> String {
    if !response.found && response.redirect_url.is_none() {
        return "user not found\n".into();
    }
    let groups: Vec<String> = response.groups.iter().map(u32::to_string).collect();
    fields::format_fields(&[
        (
            "provider",
            response.redirect_url.as_ref().map(|_| "responds".into()),
        ),
        (
            "redirect URL",
            response.redirect_url.as_deref().map(format::sanitize),
        ),
        ("uid", response.uid.map(|uid| uid.to_string())),
        ("gid", response.gid.map(|gid| gid.to_string())),
        ("groups", (!groups.is_empty()).then(|| groups.join(","))),
        ("home", response.home.as_deref().map(format::sanitize)),
        ("mail", response.mail.as_deref().map(format::sanitize)),
    ])
}

fn columns() -> [Column<ApiProvider>; 4] {
    [
        Column::left("provider", ColumnPriority::Always, |provider, _| {
            format::sanitize(&provider.name)
        }),
        Column::left("kind", ColumnPriority::Always, |provider, _| {
            format::sanitize(provider.settings["kind"].as_str().unwrap_or("?"))
        }),
        Column::left(
            "cache ttl",
            ColumnPriority::Normal,
            |provider: &ApiProvider, _| format::duration(provider.cache_ttl_seconds),
        )
        .csv("cache_ttl_seconds", |provider, _| {
            provider.cache_ttl_seconds.to_string()
        }),
        Column::left("password", ColumnPriority::Normal, |provider, _| {
            if provider.has_secret { "set" } else { "none" }.into()
        }),
    ]
}
