//! Authentication with bearer tokens and passwords.
//!
//! Errors do not reveal whether a user or token exists: all failures look the same. Without
//! identity providers, unknown users also take as much time as known ones.

use std::sync::{MutexGuard, PoisonError};
use std::time::Instant;

use model::users::{Token, User};
use model::{Credential, State, Timestamp};
use tokio::sync::OwnedSemaphorePermit;

use super::caller::{Caller, RequestInfo};
use super::error::{Code, Error};
use super::pool::Client;
use super::throttle::{LoginSource, LoginThrottle};
use super::{Service, blocking};
use crate::credentials;
use crate::limits::{BARRIER_TIMEOUT, PASSWORD_BYTES_MAX, PASSWORD_BYTES_MIN};

impl Service {
    /// Authenticates the caller of a request by a bearer token.
    pub(crate) async fn authenticate(
        &self,
        token: &str,
        request: RequestInfo,
    ) -> Result<Caller, Error> {
        let invalid = || Error::unauthenticated("the token is invalid");
        let (id, secret) = credentials::split_token(token).ok_or_else(invalid)?;
        let mut state = self.state();
        if state.token(&id).is_none() {
            // The token may be newer than the state that this head has applied.
            let client = Client::at(request.source_ip);
            let _permit = self.concurrency.token_lookup(&client)?;
            self.barrier(BARRIER_TIMEOUT).await?;
            state = self.state();
        }
        let token = state.token(&id).ok_or_else(invalid)?;
        if !credentials::constant_time_eq(&token.hash, &credentials::digest(secret)) {
            return Err(invalid());
        }
        self.token_caller(&state, token, request).await
    }

    /// The caller who has proven to hold this token.
    pub(super) async fn token_caller(
        &self,
        state: &State,
        token: &Token,
        request: RequestInfo,
    ) -> Result<Caller, Error> {
        let user = token_user(state, token, self.now())?;
        Ok(Caller {
            service: self.clone(),
            user: self.sync_user(state, user).await?,
            credential: Credential::Token(token.id.clone()),
            scopes: token.scopes.clone(),
            expires_at: token.expires_at,
            request,
            precondition: None,
        })
    }

    /// Checks a password and returns its user. Failed logins are throttled.
    pub(super) async fn check_password(
        &self,
        name: &str,
        password: &str,
        source: LoginSource,
    ) -> Result<User, Error> {
        if password.len() > PASSWORD_BYTES_MAX || name.len() > model::limits::NAME_BYTES_MAX {
            return Err(wrong_credentials());
        }
        let _permit = self.concurrency.password(&source.client(name)).await?;
        // The account or password may be newer than the state that this head has applied.
        self.barrier(BARRIER_TIMEOUT).await?;
        // Count the attempt only after a permit was granted: an unchecked password is not a
        // failure.
        let permit = self.concurrency.hash().await?;
        let login_key = (name.to_owned(), source);
        self.lock_throttle()
            .begin(login_key.clone(), Instant::now())
            .map_err(|wait| {
                let seconds = wait.as_secs() + 1;
                Error::slow_down(format!("too many failed logins; wait {seconds} s"), seconds)
            })?;
        let state = self.state();
        let account = state.user(name);
        let is_local = account.is_some_and(|user| user.external.is_none());
        let user = if is_local || state.identity_providers().next().is_none() {
            check_local_password(account.cloned(), permit, password).await?
        } else {
            drop(permit);
            let result = self.authenticate_external(&state, account, name, password);
            let result = result.await;
            // Of several providers, an earlier one may have rejected the password.
            let one_provider = account.is_some() || state.identity_providers().count() == 1;
            if one_provider
                && result
                    .as_ref()
                    .is_err_and(|error| error.code.is_server_error())
            {
                // The provider did not respond, so the password was not checked.
                self.lock_throttle().withdraw(&login_key);
            }
            result?
        };
        let user = user.ok_or_else(wrong_credentials)?;
        self.lock_throttle().succeeded(&login_key);
        if user.disabled {
            let hint = "ask an administrator";
            return Err(Error::forbidden("the account is disabled", hint));
        }
        Ok(user)
    }

    fn lock_throttle(&self) -> MutexGuard<'_, LoginThrottle> {
        self.throttle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Checks the length of a new password and hashes it.
    pub(super) async fn hash_new_password(
        &self,
        field: &str,
        password: &str,
    ) -> Result<String, Error> {
        let (min, max) = (PASSWORD_BYTES_MIN, PASSWORD_BYTES_MAX);
        if !(min..=max).contains(&password.len()) {
            let message = format!("must have {min} to {max} bytes");
            return Err(Error::invalid(field, message, "choose another password"));
        }
        let password = password.to_owned();
        let permit = self.concurrency.hash().await?;
        let hashed = hash_on_thread(permit, move || credentials::hash_password(&password)).await?;
        hashed.map_err(|error| Error::internal(error.to_string()))
    }
}

/// The user of an authenticated token. Rejects expired tokens and disabled accounts.
fn token_user(state: &State, token: &Token, now: Timestamp) -> Result<User, Error> {
    if token.expires_at <= now.max(state.now()) {
        return Err(Error::unauthenticated("the token has expired"));
    }
    let user = state.user(&token.user.0).filter(|user| !user.disabled);
    let disabled = || Error::unauthenticated("the account is disabled");
    user.cloned().ok_or_else(disabled)
}

/// Returns the local account if the password is correct.
async fn check_local_password(
    user: Option<User>,
    permit: OwnedSemaphorePermit,
    password: &str,
) -> Result<Option<User>, Error> {
    let hash = user.as_ref().map(|user| user.password.clone());
    let password = password.to_owned();
    // Also for unknown users, so that they take the same time.
    let is_correct = hash_on_thread(permit, move || {
        credentials::verify_password(&password, hash.as_deref())
    });
    let is_correct = is_correct.await?;
    Ok(user.filter(|_| is_correct))
}

fn wrong_credentials() -> Error {
    let hint = "check the user name and password; an administrator can reset the password";
    Error::new(Code::BadCredentials, "wrong user name or password", hint)
}

/// Runs a CPU-bound function on a blocking thread. The permit is released when it returns.
async fn hash_on_thread<T: Send + 'static>(
    permit: OwnedSemaphorePermit,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    blocking::run_if(true, move || {
        let _permit = permit;
        work()
    })
    .await
}
