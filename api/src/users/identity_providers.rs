//! Identity providers: list, configure, test and remove them. For administrators.

use api_types::users::identity_provider::{
    IdentityProvider, IdentityProviderList, IdentityProviderRequest, IdentityProviderTestRequest,
    IdentityProviderTestResponse,
};
use axum::http::StatusCode;
use identity::oidc::{Oidc, OidcSettings};
use identity::{IdentityError, ProviderConfig};
use model::command::Command;
use model::users::{self, Role, Scope};
use model::{RecordKey, State};

use super::{identity_clients, sign_on};
use crate::front_end::extract::{Json, PathName};
use crate::service::Stored;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// List the identity providers. For administrators.
#[utoipa::path(
    get, path = "/identity-providers", tag = "identity-providers",
    responses((status = 200, body = IdentityProviderList)),
)]
pub(crate) async fn list_identity_providers(
    caller: Caller,
) -> Result<Json<IdentityProviderList>, Error> {
    caller.require(Scope::Admin, Role::Admin)?;
    let state = caller.service.state();
    Ok(Json(IdentityProviderList {
        items: state.identity_providers().map(provider_to_api).collect(),
    }))
}

/// Create or update an identity provider. For administrators.
///
/// This does not connect to the provider; use `POST /identity-providers/{name}/test` for that.
#[utoipa::path(
    put, path = "/identity-providers/{name}", tag = "identity-providers",
    params(("name" = String, Path, description = "Name of the identity provider")),
    request_body = IdentityProviderRequest,
    responses((status = 200, body = IdentityProvider), (status = 201, body = IdentityProvider)),
)]
pub(crate) async fn put_identity_provider(
    mut caller: Caller,
    PathName(name): PathName,
    Json(mut request): Json<IdentityProviderRequest>,
) -> Result<Stored<IdentityProvider>, Error> {
    let state = caller.service.state();
    verify_accounts_by_default(&state, &name, &mut request.settings);
    let text = request.settings.to_string();
    let hint = "see the chapter on identity providers in the administrators' guide";
    let invalid_settings = |message: String| Error::invalid("settings", message, hint);
    let settings = identity_clients::parse(&text, caller.service.backend().identity_programs())
        .map_err(invalid_settings)?;
    settings
        .validate()
        .map_err(|error| invalid_settings(error.to_string()))?;
    let cache_ttl = identity_clients::cache_ttl(&settings);
    let existing = state.identity_provider(&name).cloned();
    if request.secret.is_none() {
        // The secret comes from the local state: reject the change if it changes meanwhile.
        caller.require_as_in(&state, RecordKey::IdentityProvider(name.clone()));
    }
    let is_new = existing.is_none();
    let ciphertext = match &request.secret {
        None => existing
            .map(|existing| existing.ciphertext)
            .unwrap_or_default(),
        Some(secret) if secret.is_empty() => Vec::new(),
        Some(secret) => {
            let ciphertext = caller.service.backend().encrypt(secret.as_bytes());
            ciphertext.ok_or_else(|| Error::internal("encrypting the secret failed"))?
        }
    };
    let secret = (!ciphertext.is_empty()).then(|| identity::Secret::new("for the check only"));
    // Reports an inconsistent configuration now, not at the next login.
    let opened = match settings {
        ProviderConfig::Oidc(settings) => {
            check_sign_on(&state, &name, &settings)?;
            Oidc::open(*settings, secret).map(drop)
        }
        settings => {
            check_other_sign_on(&state, &name)?;
            identity::open(settings, secret).map(drop)
        }
    };
    if let Err(error @ IdentityError::Misconfigured { .. }) = opened {
        return Err(invalid_settings(error.to_string()));
    }
    let provider = users::IdentityProvider {
        name: name.clone(),
        settings: text,
        ciphertext,
        cache_ttl,
    };
    let state = caller
        .apply_and_read(Command::PutIdentityProvider(provider))
        .await?;
    let provider = state
        .identity_provider(&name)
        .ok_or_else(|| Error::unknown("identity provider", &name))?;
    Ok(Stored {
        is_new,
        object: provider_to_api(provider),
    })
}

/// Gives `verify_accounts` to a sign-on that gets a directory. One that has a directory already
/// keeps its value. The stored settings name it, because their default must stay `false`.
fn verify_accounts_by_default(state: &State, name: &str, settings: &mut serde_json::Value) {
    let stored = state.identity_provider(name);
    let stored = stored.and_then(identity_clients::oidc_settings);
    let verifies = stored.is_none_or(|old| old.directory.is_none() || old.verify_accounts);
    if verifies
        && settings["directory"].is_string()
        && let Some(settings) = settings.as_object_mut()
    {
        settings.entry("verify_accounts").or_insert(true.into());
    }
}

/// Delete an identity provider. Its users keep their accounts and jobs, but can no longer log in.
/// For administrators.
#[utoipa::path(
    delete, path = "/identity-providers/{name}", tag = "identity-providers",
    params(("name" = String, Path, description = "Name of the identity provider")),
    responses((status = 204)),
)]
pub(crate) async fn remove_identity_provider(
    caller: Caller,
    PathName(name): PathName,
) -> Result<StatusCode, Error> {
    if caller.has_role(Role::Admin) {
        check_other_sign_on(&caller.service.state(), &name)?;
    }
    caller.apply(Command::RemoveIdentityProvider(name)).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Look up a user at an identity provider, from this head. For administrators.
#[utoipa::path(
    post, path = "/identity-providers/{name}/test", tag = "identity-providers",
    params(("name" = String, Path, description = "Name of the identity provider")),
    request_body = IdentityProviderTestRequest,
    responses((status = 200, body = IdentityProviderTestResponse)),
)]
pub(crate) async fn test_identity_provider(
    caller: Caller,
    PathName(name): PathName,
    Json(request): Json<IdentityProviderTestRequest>,
) -> Result<Json<IdentityProviderTestResponse>, Error> {
    caller.require(Scope::Admin, Role::Admin)?;
    let state = caller.service.state();
    let provider = state
        .identity_provider(&name)
        .ok_or_else(|| Error::unknown("identity provider", &name))?;
    let backend = caller.service.backend();
    let mut directory = Some(provider);
    let mut redirect_url = None;
    if !identity_clients::is_directory(provider) {
        let oidc = identity_clients::open_oidc(backend, &state, &name).await?;
        let url = redirect_url.insert(sign_on::redirect_url(&state, &name)?);
        oidc.test(url.clone()).await.map_err(|error| {
            Error::conflict(
                error.to_string(),
                "check `issuer`, `client_id`, the secret, `ca_file` and the network of this head",
            )
        })?;
        directory = oidc
            .settings
            .directory
            .and_then(|name| state.identity_provider(&name));
    }
    let account = match directory {
        Some(directory) => identity_clients::lookup_now(backend, directory, &request.login).await?,
        None => None,
    };
    let found = account.map(|account| IdentityProviderTestResponse {
        found: true,
        uid: Some(account.uid),
        gid: Some(account.gid),
        groups: account.groups,
        home: account.home,
        mail: account.mail,
        redirect_url: None,
    });
    Ok(Json(IdentityProviderTestResponse {
        redirect_url,
        ..found.unwrap_or_default()
    }))
}

/// Checks what a provider for single sign-on needs of the cluster.
fn check_sign_on(state: &State, name: &str, settings: &OidcSettings) -> Result<(), Error> {
    sign_on::redirect_url(state, name)?;
    check_no_account_is_given_away(state, name)?;
    let is_usable = |directory: &String| {
        directory != name
            && state
                .identity_provider(directory)
                .is_some_and(identity_clients::is_directory)
    };
    if settings.directory.as_ref().is_none_or(is_usable) {
        return Ok(());
    }
    Err(Error::invalid(
        "settings",
        "directory: must name a provider of the kind ldap, pam or exec",
        "add that provider first",
    ))
}

/// An OpenID provider gives its unbound accounts to whoever has their names. So it must not inherit
/// those of a directory whose name it takes.
fn check_no_account_is_given_away(state: &State, name: &str) -> Result<(), Error> {
    let is_inherited = |user: &&users::User| {
        user.external.as_ref().is_some_and(|identity| {
            identity.provider == name
                && identity.subject.is_none()
                && identity.awaited_issuer.is_none()
        })
    };
    let is_new = state
        .identity_provider(name)
        .is_none_or(identity_clients::is_directory);
    match state.users().find(is_inherited).filter(|_| is_new) {
        Some(user) => Err(Error::conflict(
            format!(
                "accounts of an earlier provider {name}, such as {}, would go to whoever \
                 signs on with their names",
                user.name
            ),
            "choose another name; then set `directory`, or use `goctl admin user rebind`",
        )),
        None => Ok(()),
    }
}

/// Fails if passwords are off, and no provider but this one offers single sign-on.
fn check_other_sign_on(state: &State, name: &str) -> Result<(), Error> {
    let is_last = state
        .identity_providers()
        .all(|provider| provider.name == name || identity_clients::is_directory(provider));
    if is_last && state.policy().web.deny_passwords {
        return Err(Error::conflict(
            "passwords are off, so users could no longer log in",
            "first run `goctl admin policy set --deny-passwords no`",
        ));
    }
    Ok(())
}

fn provider_to_api(provider: &users::IdentityProvider) -> IdentityProvider {
    IdentityProvider {
        name: provider.name.clone(),
        // The settings were validated before they were stored.
        settings: serde_json::from_str(&provider.settings).unwrap_or_default(),
        has_secret: !provider.ciphertext.is_empty(),
        cache_ttl_seconds: provider.cache_ttl.0.div_ceil(1000),
    }
}
