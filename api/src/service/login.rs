//! Login, logout, and the current user.

use api_types::users::login::{LoginRequest, LoginResponse, WhoAmI};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::command::{Command, Rejection, Reply, RevokeToken, SetPassword};
use model::users::{Token, TokenId, UserName};
use model::{Millis, State as ClusterState};

use super::caller::{Caller, RequestInfo};
use super::error::{Code, Error};
use super::pool::Client;
use super::throttle::LoginSource;
use super::{Service, convert};
use crate::credentials;
use crate::limits::LOGIN_TOKEN_SECONDS;

/// Length of a device ID in bytes.
const DEVICE_BYTES: usize = 16;
/// Label of tokens that are created by a login.
pub(super) const LABEL: &str = "login";

impl Caller {
    /// Changes the password if the request has a new one. Fails if a new one is required.
    async fn check_password_change(&self, request: &LoginRequest) -> Result<(), Error> {
        match &request.new_password {
            Some(_) if self.user.external.is_some() => {
                let detail = "an identity provider manages this password";
                Err(Error::forbidden(detail, "change the password there"))
            }
            Some(new) => self.change_password(&request.password, new).await,
            None if self.user.must_change_password => {
                let detail = "the password must be changed";
                let hint = "log in again with new_password (`goctl login` asks for it)";
                let error = Error::new(Code::PasswordChangeRequired, detail, hint);
                Err(error.with_field("new_password"))
            }
            None => Ok(()),
        }
    }

    /// Replaces the current password. Of two concurrent changes, only one succeeds.
    async fn change_password(&self, old: &str, new: &str) -> Result<(), Error> {
        if new == old {
            let message = "is the same as the old password";
            return Err(Error::invalid(
                "new_password",
                message,
                "choose another password",
            ));
        }
        let password = self.service.hash_new_password("new_password", new).await?;
        let set = SetPassword {
            user: self.name().clone(),
            password,
            must_change: false,
            replaces: Some(self.user.password.clone()),
        };
        self.apply(Command::SetPassword(set)).await
    }

    /// Stores the token of a login. If the user has reached the token limit, revokes the oldest
    /// login.
    pub(super) async fn store_login_token(&self, token: Token) -> Result<(), Error> {
        let command = Command::CreateToken(token);
        let result = self.propose(command.clone()).await?;
        let rejection = match result.reply {
            Reply::Rejected(rejection @ Rejection::LimitExceeded { .. }) => rejection,
            Reply::Rejected(rejection) => return Err(rejection.into()),
            Reply::Done
            | Reply::Submitted { .. }
            | Reply::Cancelled(_)
            | Reply::Planned { .. }
            | Reply::Joined(_)
            | Reply::Expired(_)
            | Reply::Updated(_) => {
                self.service.wait_applied(result.index).await;
                return Ok(());
            }
        };
        let Some(id) = oldest_login(&self.service.state(), self.name()) else {
            return Err(rejection.into());
        };
        let user = Some(self.name().clone());
        self.apply(Command::RevokeToken(RevokeToken { id, user }))
            .await?;
        self.apply(command).await
    }

    /// Revokes the token of this request.
    pub(crate) async fn log_out(&self) -> Result<(), Error> {
        let (id, user) = (TokenId(self.token_id().into()), Some(self.name().clone()));
        self.apply(Command::RevokeToken(RevokeToken { id, user }))
            .await
    }

    /// Returns the user and the token of this request.
    pub(crate) fn who_am_i(&self) -> Result<WhoAmI, Error> {
        let state = self.read()?;
        Ok(WhoAmI {
            user: convert::account::user(&self.user),
            scopes: convert::account::scopes(&self.scopes),
            token: self.token_id().into(),
            expires_at: convert::time(self.expires_at),
            cluster: state.meta().name.clone(),
            announcement: self.service.announcement(&state),
        })
    }
}

impl Service {
    /// Logs in with a password and creates a bearer token.
    pub(crate) async fn log_in(
        &self,
        info: RequestInfo,
        request: LoginRequest,
    ) -> Result<LoginResponse, Error> {
        let source = match self.device(&request) {
            Some(device) => LoginSource::Device(device),
            None => LoginSource::Address(Client::at(info.source_ip)),
        };
        let user = self
            .check_password(&request.user, &request.password, source)
            .await?;
        let caller = Caller::with_password(self.clone(), user, info);
        caller.check_password_change(&request).await?;
        let expiry = self.now().plus(Millis::seconds(LOGIN_TOKEN_SECONDS));
        let (text, token) = credentials::new_token(caller.name().clone(), LABEL, expiry);
        caller.store_login_token(token).await?;
        let user = caller.user.name.0;
        Ok(LoginResponse {
            device: self.new_device_proof(&user),
            token: text,
            user,
            expires_at: convert::time(expiry),
        })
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
