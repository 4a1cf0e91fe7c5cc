//! Single sign-on. The browser carries the encrypted state between its two steps (ADR 51).

use api_types::problem::{MEDIA_TYPE, Problem};
use api_types::users::login::LoginResponse;
use api_types::users::sign_on::{
    LoginMethods, ProviderChoice, SignOnFinish, SignOnProvider, SignOnStart,
};
use axum::extract::State;
use axum::http::StatusCode;
use identity::IdentityError;
use identity::oidc::{Flow, OidcSettings, Person};
use model::command::{Command, RebindUser, SyncUser};
use model::users::{SignOnSubject, User, UserName};
use model::{Millis, State as ClusterState, Timestamp};

use super::auth::sync_command;
use super::identity_clients::{lookup_error, oidc_settings, open_oidc};
use super::login;
use crate::admission::pool::Client;
use crate::credentials;
use crate::front_end::extract::{Json, PathName};
use crate::limits::{
    BARRIER_TIMEOUT, LOGIN_TOKEN_SECONDS, PASSWORD_REQUEST_BYTES_MAX, SIGN_ON_SECONDS,
};
use crate::service::Service;
use crate::service::caller::{Caller, RequestInfo};
use crate::service::error::{Code, Error};

/// Show the ways to log in. Needs no token.
#[utoipa::path(
    get, path = "/login-methods", tag = "login",
    responses((status = 200, body = LoginMethods)),
)]
pub(crate) async fn login_methods(State(service): State<Service>) -> Json<LoginMethods> {
    let state = service.state();
    let providers = state.identity_providers().filter_map(|record| {
        Some(SignOnProvider {
            label: oidc_settings(record)?
                .label
                .unwrap_or_else(|| record.name.clone()),
            name: record.name.clone(),
        })
    });
    let policy = &state.policy().web;
    Json(LoginMethods {
        url: policy.url.clone(),
        providers: providers.collect(),
        deny_passwords: policy.deny_passwords,
    })
}

/// Begin a single sign-on, for the web UI. Programs use `POST /login:device`.
#[utoipa::path(
    post, path = "/login:begin", tag = "login",
    request_body = ProviderChoice,
    responses(
        (status = 200, body = SignOnStart),
        (status = 404, body = Problem, content_type = MEDIA_TYPE,
            description = "There is no such provider"),
    ),
)]
pub(crate) async fn begin_sign_on(
    State(service): State<Service>,
    info: RequestInfo,
    Json(ProviderChoice { provider }): Json<ProviderChoice, PASSWORD_REQUEST_BYTES_MAX>,
) -> Result<Json<SignOnStart>, Error> {
    let _permit = service
        .admission
        .sign_ons
        .acquire(&Client::at(info.source_ip))?;
    let state = service.state();
    let oidc = open_oidc(service.backend(), &state, &provider).await?;
    let (url, flow) = oidc
        .begin(redirect_url(&state, &provider)?)
        .await
        .map_err(|error| provider_error(&provider, &error))?;
    let expires_at = service.now().plus(Millis::seconds(SIGN_ON_SECONDS));
    let flow = service.seal(
        &purpose(&provider),
        &serde_json::json!((expires_at, flow)).to_string(),
    )?;
    Ok(Json(SignOnStart { url, flow }))
}

/// Finish a single sign-on and create a bearer token, for the web UI.
#[utoipa::path(
    post, path = "/login:finish", tag = "login",
    request_body = SignOnFinish,
    responses(
        (status = 200, body = LoginResponse),
        (status = 401, body = Problem, content_type = MEDIA_TYPE,
            description = "The sign-on is invalid, has expired, or has been used"),
        (status = 403, body = Problem, content_type = MEDIA_TYPE,
            description = "The person has no usable account"),
    ),
)]
pub(crate) async fn finish_sign_on(
    State(service): State<Service>,
    info: RequestInfo,
    Json(request): Json<SignOnFinish, PASSWORD_REQUEST_BYTES_MAX>,
) -> Result<Json<LoginResponse>, Error> {
    let provider = &request.provider;
    let flow = service
        .unseal(&purpose(provider), &request.flow)
        .ok_or_else(invalid)?;
    let (expires_at, flow): (Timestamp, Flow) =
        serde_json::from_str(&flow).map_err(|_| invalid())?;
    let id = credentials::token_id_for(&flow.state);
    if expires_at <= service.now()
        || flow.state != request.state
        || service.state().token(&id).is_some()
    {
        return Err(invalid());
    }
    let _permit = service
        .admission
        .sign_ons
        .acquire(&Client::at(info.source_ip))?;
    let oidc = open_oidc(service.backend(), &service.state(), provider).await?;
    let person = Box::pin(oidc.finish(flow, request.code))
        .await
        .map_err(|error| provider_error(provider, &error))?;
    let user = service
        .account_of(&person, provider, &oidc.settings)
        .await?;
    let expiry = service.now().plus(Millis::seconds(LOGIN_TOKEN_SECONDS));
    let (text, mut token) =
        credentials::new_token_with_id(id, user.name.clone(), login::LABEL, expiry);
    token.signed_on_at = Some(service.now());
    let caller = Caller::with_password(service.clone(), user, info);
    Ok(Json(caller.complete_login(text, token).await?))
}

/// Give an account to an identity provider. For administrators.
///
/// The account loses its local password, and is bound to the next person who signs on with its
/// name. It keeps its role, jobs and tokens.
#[utoipa::path(
    post, path = "/users/{name}/rebind", tag = "users",
    params(("name" = String, Path, description = "User name")),
    request_body = ProviderChoice,
    responses((status = 204)),
)]
pub(crate) async fn rebind_user(
    caller: Caller,
    PathName(name): PathName,
    Json(ProviderChoice { provider }): Json<ProviderChoice>,
) -> Result<StatusCode, Error> {
    let state = caller.service.linearizable_snapshot().await?.data;
    let record = state
        .identity_provider(&provider)
        .ok_or_else(|| Error::unknown("identity provider", &provider))?;
    let provider = oidc_settings(record)
        .and_then(|settings| settings.directory)
        .unwrap_or(provider);
    caller
        .apply(Command::RebindUser(RebindUser {
            name: UserName(name),
            provider,
        }))
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Where a provider sends the browser back. Each has its own path, so that none can have the code
/// of another sent to itself.
pub(super) fn redirect_url(state: &ClusterState, provider: &str) -> Result<String, Error> {
    let url = state.policy().web.url.as_ref().ok_or_else(|| {
        Error::conflict(
            "single sign-on needs the URL of the cluster",
            "an administrator sets it with `goctl admin policy set --url URL`",
        )
    })?;
    Ok(format!("{url}/login/sso/{provider}/callback"))
}

impl Service {
    /// Creates or updates the account of a person. Their claims name it only the first time.
    async fn account_of(
        &self,
        person: &Person<'_>,
        provider: &str,
        settings: &OidcSettings,
    ) -> Result<User, Error> {
        let denied = |error| provider_error(provider, &error);
        self.barrier(BARRIER_TIMEOUT).await?;
        let state = self.state();
        let subject = SignOnSubject {
            issuer: settings.issuer.to_string(),
            subject: person.subject.clone(),
        };
        let bound = state.users().find(|user| user.subject() == Some(&subject));
        let name = bound
            .map_or_else(|| person.login(), |user| Ok(user.name.0.clone()))
            .map_err(denied)?;
        if state.user(&name).is_some_and(|user| user.disabled) {
            return Err(Error::forbidden(
                "the account is disabled",
                "ask an administrator",
            ));
        }
        let sync = match &settings.directory {
            Some(directory) => {
                let missing = || {
                    Error::forbidden(
                        format!("identity provider {directory} has no account {name}"),
                        "ask an administrator",
                    )
                };
                let record = state.identity_provider(directory).ok_or_else(missing)?;
                let account = self
                    .identity_clients
                    .lookup(self.backend(), record, &name)
                    .await?;
                sync_command(directory, account.ok_or_else(missing)?)
            }
            None => sync_command(provider, person.account(&name).map_err(denied)?),
        };
        self.apply_sync(SyncUser {
            subject: Some(subject),
            ..sync
        })
        .await
        .map_err(|error| {
            if error.code != Code::Conflict {
                return error;
            }
            error
                .with_code(Code::Forbidden)
                .with_hint("if it is yours, ask an administrator for `goctl admin user rebind`")
        })
    }
}

fn purpose(provider: &str) -> String {
    format!("sign-on at {provider}")
}

fn provider_error(provider: &str, error: &IdentityError) -> Error {
    let converted = lookup_error(provider, error);
    match error {
        IdentityError::InvalidCredentials => invalid(),
        IdentityError::Unavailable { .. } => converted
            .with_hint("try again later; administrators find the cause in the log of the head"),
        _ => converted,
    }
}

fn invalid() -> Error {
    let detail = "this sign-on has expired, has been used, or was begun in another browser";
    Error::new(Code::BadCredentials, detail, "log in again")
}
