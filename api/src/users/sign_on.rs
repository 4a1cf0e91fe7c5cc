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
use model::command::{Command, RebindUser, Rejection, SyncUser};
use model::users::{SignOnProof, SignOnSubject, TokenId, User, UserName};
use model::{Millis, State as ClusterState, Timestamp};
use serde::{Deserialize, Serialize};

use super::auth::{PasswordUse, sync_command};
use super::identity_clients::{lookup_error, oidc_settings, open_oidc};
use super::login;
use crate::admission::logins::LoginSource;
use crate::admission::pool::Client;
use crate::credentials;
use crate::front_end::extract::{Json, PathName};
use crate::limits::{
    BARRIER_TIMEOUT, LOGIN_TOKEN_SECONDS, PASSWORD_REQUEST_BYTES_MAX, SIGN_ON_SECONDS,
};
use crate::service::Service;
use crate::service::caller::{Caller, RequestInfo};
use crate::service::error::{Code, Error};

/// A person whom the provider has identified, and who must still send the password of the account.
#[derive(Serialize, Deserialize)]
struct PendingBinding {
    name: UserName,
    /// The identity provider that has the account.
    directory: String,
    subject: Option<SignOnSubject>,
    /// The ID of the token to create.
    token: TokenId,
    expires_at: Timestamp,
}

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
///
/// The first sign-on to an existing account of a directory fails with `PASSWORD_REQUIRED`. Repeat
/// the request with the `flow` of that problem and the password of the account.
#[utoipa::path(
    post, path = "/login:finish", tag = "login",
    request_body = SignOnFinish,
    responses(
        (status = 200, body = LoginResponse),
        (status = 401, body = Problem, content_type = MEDIA_TYPE,
            description = "The sign-on is invalid, has expired, or has been used"),
        (status = 403, body = Problem, content_type = MEDIA_TYPE,
            description = "The person has no usable account, or must send its password"),
    ),
)]
pub(crate) async fn finish_sign_on(
    State(service): State<Service>,
    info: RequestInfo,
    Json(request): Json<SignOnFinish, PASSWORD_REQUEST_BYTES_MAX>,
) -> Result<Json<LoginResponse>, Error> {
    let client = Client::at(info.source_ip);
    let (user, id) = match &request.password {
        Some(password) => service.bind(&request, password, client).await?,
        None => service.identify(request, &client).await?,
    };
    let expiry = service.token_expiry(LOGIN_TOKEN_SECONDS);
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
    if state.user(&name).is_none() {
        return Err(Error::unknown("user", &name).with_hint(
            "check the name; if only the directory has it, first run \
             `goctl admin user create --no-password NAME`",
        ));
    }
    let settings = oidc_settings(record);
    let issuer = settings
        .as_ref()
        .map(|settings| settings.issuer.to_string());
    let provider = settings
        .and_then(|settings| settings.directory)
        .unwrap_or(provider);
    caller
        .apply(Command::RebindUser(RebindUser {
            name: UserName(name),
            provider,
            issuer,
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
    /// Exchanges the code at the provider. Returns the account, and the ID of the token to create.
    async fn identify(
        &self,
        request: SignOnFinish,
        client: &Client,
    ) -> Result<(User, TokenId), Error> {
        let provider = &request.provider;
        let flow = self
            .unseal(&purpose(provider), &request.flow)
            .ok_or_else(invalid)?;
        let (expires_at, flow): (Timestamp, Flow) =
            serde_json::from_str(&flow).map_err(|_| invalid())?;
        let token = credentials::token_id_for(&flow.state);
        if expires_at <= self.now()
            || flow.state != request.state
            || self.state().token(&token).is_some()
        {
            return Err(invalid());
        }
        let _permit = self.admission.sign_ons.acquire(client)?;
        let oidc = open_oidc(self.backend(), &self.state(), provider).await?;
        let person = Box::pin(oidc.finish(flow, request.code))
            .await
            .map_err(|error| provider_error(provider, &error))?;
        let sync = self.account_of(&person, provider, &oidc.settings).await?;
        let state = self.state();
        let with_password = SyncUser {
            proof: SignOnProof::Password,
            ..sync.clone()
        };
        let without_password = state
            .check_sign_on(&sync)
            .and_then(|()| check_new_account(&state, &oidc.settings, &person, &sync));
        if oidc.settings.directory.is_some()
            && let Err(rejection) = without_password
        {
            state
                .check_sign_on(&with_password)
                .map_err(|rejection| refusal(rejection.into()))?;
            let pending = PendingBinding {
                name: sync.name,
                directory: sync.provider,
                subject: sync.subject,
                token,
                expires_at,
            };
            let flow = self.seal(
                &binding_purpose(provider),
                &serde_json::json!(pending).to_string(),
            )?;
            return Err(Error::from(rejection)
                .with_code(Code::PasswordRequired)
                .with_hint(
                    "if the account is yours, enter its password once, or ask an administrator \
                     for `goctl admin user rebind`",
                )
                .with_flow(flow));
        }
        Ok((self.store_sign_on(sync).await?, token))
    }

    /// Binds an account to the person of a [`PendingBinding`], if the password is right.
    async fn bind(
        &self,
        request: &SignOnFinish,
        password: &str,
        client: Client,
    ) -> Result<(User, TokenId), Error> {
        let pending = self
            .unseal(&binding_purpose(&request.provider), &request.flow)
            .and_then(|text| serde_json::from_str::<PendingBinding>(&text).ok())
            .filter(|pending| pending.expires_at > self.now())
            .ok_or_else(invalid)?;
        let source = LoginSource::Address(client);
        let user = self
            .check_password_for(PasswordUse::AfterSignOn, &pending.name.0, password, source)
            .await?;
        // Otherwise it could be used again, without the provider.
        if user.subject() == pending.subject.as_ref() {
            return Err(invalid());
        }
        let sync = SyncUser {
            name: pending.name,
            provider: pending.directory,
            ids: user.ids.unwrap_or_default(),
            home: user.home,
            mail: user.mail,
            subject: pending.subject,
            proof: SignOnProof::Password,
        };
        Ok((self.store_sign_on(sync).await?, pending.token))
    }

    /// Creates or updates the account of a person who has signed on.
    async fn store_sign_on(&self, sync: SyncUser) -> Result<User, Error> {
        // `apply` repeats this check. A sign-on that fails here leaves no entry in the log.
        let checked = self.state().check_sign_on(&sync);
        checked.map_err(|rejection| refusal(rejection.into()))?;
        self.apply_sync(sync).await.map_err(refusal)
    }

    /// The account that a person asks for. Their claims name it only the first time.
    async fn account_of(
        &self,
        person: &Person<'_>,
        provider: &str,
        settings: &OidcSettings,
    ) -> Result<SyncUser, Error> {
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
            None => SyncUser {
                proof: SignOnProof::OwnProvider,
                ..sync_command(provider, person.account(&name).map_err(denied)?)
            },
        };
        Ok(SyncUser {
            subject: Some(subject),
            ..sync
        })
    }
}

/// Checks that an account which only the directory has is that of the person, if the site wants
/// more proof than its name.
fn check_new_account(
    state: &ClusterState,
    settings: &OidcSettings,
    person: &Person<'_>,
    sync: &SyncUser,
) -> Result<(), Rejection> {
    let is_new = state.user(&sync.name.0).is_none();
    if is_new && settings.verify_accounts && !person.has_verified_mail(&sync.mail) {
        let what = format!(
            "account {} exists in the directory, and does not have your verified mail address",
            sync.name
        );
        return Err(Rejection::Conflict { what });
    }
    Ok(())
}

/// Turns a conflict with another account into a refusal of the sign-on.
fn refusal(error: Error) -> Error {
    if error.code != Code::Conflict {
        return error;
    }
    error
        .with_code(Code::Forbidden)
        .with_hint("if that account is yours, ask an administrator for `goctl admin user rebind`")
}

fn binding_purpose(provider: &str) -> String {
    format!("binding of an account at {provider}")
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
