//! Login, logout, and the current user.

use api_types::problem::{MEDIA_TYPE, Problem};
use api_types::users::login::{LoginRequest, LoginResponse, WhoAmI};
use axum::extract::State;
use axum::http::StatusCode;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::command::{Command, Rejection, Reply, RevokeToken, SetPassword};
use model::users::{Token, TokenId, UserName};
use model::{Millis, State as ClusterState, Timestamp};

use super::user_to_api;
use crate::admission::logins::LoginSource;
use crate::admission::pool::Client;
use crate::front_end::extract::Json;
use crate::limits::{LOGIN_TOKEN_SECONDS, PASSWORD_REQUEST_BYTES_MAX};
use crate::service::Service;
use crate::service::caller::{Caller, RequestInfo};
use crate::service::error::{Code, Error};
use crate::{convert, credentials};

/// Length of a device ID in bytes.
const DEVICE_BYTES: usize = 16;
/// Label of tokens that are created by a login.
pub(crate) const LABEL: &str = "login";

/// Log in with a password and create a bearer token.
///
/// If the password must be changed, the request needs a new one in `new_password`.
#[utoipa::path(
    post, path = "/login", tag = "login", request_body = LoginRequest,
    responses(
        (status = 200, body = LoginResponse),
        (status = 401, body = Problem, content_type = MEDIA_TYPE,
            description = "Wrong user name or password"),
        (status = 403, body = Problem, content_type = MEDIA_TYPE,
            description = "The password must be changed, or the account is disabled"),
        (status = 429, body = Problem, content_type = MEDIA_TYPE,
            description = "Too many failed logins; retry after the time in `Retry-After`"),
    ),
)]
pub(crate) async fn log_in(
    State(service): State<Service>,
    info: RequestInfo,
    Json(request): Json<LoginRequest, PASSWORD_REQUEST_BYTES_MAX>,
) -> Result<Json<LoginResponse>, Error> {
    let source = match service.device(&request) {
        Some(device) => LoginSource::Device(device),
        None => LoginSource::Address(Client::at(info.source_ip)),
    };
    let user = service
        .check_password(&request.user, &request.password, source)
        .await?;
    let caller = Caller::with_password(service.clone(), user, info);
    check_password_change(&caller, &request).await?;
    let expiry = service.token_expiry(LOGIN_TOKEN_SECONDS);
    let (text, token) = credentials::new_token(caller.name().clone(), LABEL, expiry);
    Ok(Json(LoginResponse {
        device: service.new_device_proof(&caller.name().0),
        ..caller.complete_login(text, token).await?
    }))
}

/// Revoke the token of this request.
#[utoipa::path(post, path = "/logout", tag = "login", responses((status = 204)))]
pub(crate) async fn log_out(caller: Caller) -> Result<StatusCode, Error> {
    let id = TokenId(caller.token_id().into());
    let user = Some(caller.name().clone());
    caller
        .apply(Command::RevokeToken(RevokeToken { id, user }))
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Show the user and the token of this request.
#[utoipa::path(get, path = "/whoami", tag = "login", responses((status = 200, body = WhoAmI)))]
pub(crate) async fn who_am_i(caller: Caller) -> Result<Json<WhoAmI>, Error> {
    let state = caller.read()?;
    Ok(Json(WhoAmI {
        cluster_version: Some(caller.service.state().meta().version),
        user: user_to_api(&caller.user),
        scopes: caller.scopes.iter().copied().collect(),
        token: caller.token_id().into(),
        expires_at: convert::time(caller.expires_at),
        cluster: state.meta().name.clone(),
        announcement: caller.service.announcement(&state),
    }))
}

impl Caller {
    /// Stores the token of a login, and describes it. Only a password adds the proof of a device.
    pub(super) async fn complete_login(
        &self,
        text: String,
        token: Token,
    ) -> Result<LoginResponse, Error> {
        let expires_at = convert::time(token.expires_at);
        self.store_login_token(token).await?;
        Ok(LoginResponse {
            token: text,
            user: self.name().0.clone(),
            expires_at,
            device: String::new(),
        })
    }

    /// When the caller signed on at an OpenID provider to get their token.
    pub(super) fn signed_on_at(&self) -> Option<Timestamp> {
        self.service
            .state()
            .token(&TokenId(self.token_id().into()))?
            .signed_on_at
    }

    /// Stores the token of a login. If the user has reached the token limit, revokes the oldest
    /// login.
    pub(crate) async fn store_login_token(&self, token: Token) -> Result<(), Error> {
        let command = Command::CreateToken(token);
        let result = self.propose(command.clone()).await?;
        let Reply::Rejected(rejection @ Rejection::LimitExceeded { .. }) = result.reply else {
            return self.service.applied(result).await.map(drop);
        };
        let Some(id) = oldest_login(&self.service.state(), self.name()) else {
            return Err(rejection.into());
        };
        let user = Some(self.name().clone());
        self.apply(Command::RevokeToken(RevokeToken { id, user }))
            .await?;
        self.apply(command).await
    }
}

impl Service {
    /// When a new token expires that is meant to last this long. The policy may shorten that.
    pub(super) fn token_expiry(&self, seconds: u64) -> Timestamp {
        let now = self.now();
        let requested = now.plus(Millis::seconds(seconds));
        self.state().policy().web.token_expiry(now, requested)
    }

    /// The ID of a device that has logged this user in before, from the proof in the request.
    fn device(&self, request: &LoginRequest) -> Option<Vec<u8>> {
        let ciphertext = URL_SAFE_NO_PAD.decode(request.device.as_ref()?).ok()?;
        let associated_data = device_aad(&request.user);
        let id = self.backend().decrypt_for(&associated_data, &ciphertext)?;
        (id.len() == DEVICE_BYTES).then_some(id)
    }

    /// The proof for a device that has logged a user in. Empty if encryption fails.
    fn new_device_proof(&self, user: &str) -> String {
        let ciphertext = self
            .backend()
            .encrypt_for(&device_aad(user), &credentials::random::<DEVICE_BYTES>());
        ciphertext.map_or_else(String::new, |ciphertext| URL_SAFE_NO_PAD.encode(ciphertext))
    }
}

/// Changes the password if the request has a new one. Fails if a new one is required.
async fn check_password_change(caller: &Caller, request: &LoginRequest) -> Result<(), Error> {
    match &request.new_password {
        Some(_) if caller.user.external.is_some() => {
            let detail = "an identity provider manages this password";
            Err(Error::forbidden(detail, "change the password there"))
        }
        Some(new) => change_password(caller, &request.password, new).await,
        None if caller.user.must_change_password => {
            let detail = "the password must be changed";
            let hint = "log in again with new_password (`goctl login` asks for it)";
            let error = Error::new(Code::PasswordChangeRequired, detail, hint);
            Err(error.with_field("new_password"))
        }
        None => Ok(()),
    }
}

/// Replaces the current password. Of two concurrent changes, only one succeeds.
async fn change_password(caller: &Caller, old: &str, new: &str) -> Result<(), Error> {
    if new == old {
        let message = "is the same as the old password";
        return Err(Error::invalid(
            "new_password",
            message,
            "choose another password",
        ));
    }
    let password = caller
        .service
        .hash_new_password("new_password", new)
        .await?;
    let set = SetPassword {
        user: caller.name().clone(),
        password,
        must_change: false,
        replaces: Some(caller.user.password.clone()),
    };
    caller.apply(Command::SetPassword(set)).await
}

/// Associated data with which the proof of a device is encrypted.
fn device_aad(user: &str) -> String {
    format!("login device of {user}")
}

fn oldest_login(state: &ClusterState, user: &UserName) -> Option<TokenId> {
    let logins = state.tokens_of(user).filter(|token| token.label == LABEL);
    logins
        .min_by_key(|token| token.created_at)
        .map(|token| token.id.clone())
}
