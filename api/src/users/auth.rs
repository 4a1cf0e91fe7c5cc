//! Authentication with bearer tokens and passwords.
//!
//! Errors do not reveal whether a user or token exists: all failures look the same. Without
//! identity providers, unknown users also take as much time as known ones.
//!
//! If a provider cannot be reached, access is denied. A provider can never take over a local
//! account, or an account of another provider.

use std::time::Instant;

use identity::{Account, IdentityError};
use model::command::{Command, SyncUser};
use model::users::{SignOnProof, Token, UnixIds, User, UserName};
use model::{Credential, State, Timestamp};
use tokio::sync::OwnedSemaphorePermit;

use super::identity_clients::{is_directory, lookup_error};
use crate::admission::logins::LoginSource;
use crate::admission::pool::Client;
use crate::credentials;
use crate::limits::{BARRIER_TIMEOUT, PASSWORD_BYTES_MAX, PASSWORD_BYTES_MIN};
use crate::service::caller::{Caller, RequestInfo};
use crate::service::error::{Code, Error};
use crate::service::{Service, blocking};

/// What a password is checked for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PasswordUse {
    /// As the only proof, which the policy may deny.
    Alone,
    /// To bind an account to a person who has just signed on.
    AfterSignOn,
}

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
            let _permit = self.admission.token_lookup(&client)?;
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
    pub(crate) async fn token_caller(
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
            revision: 1,
        })
    }

    /// Checks a password and returns its user. Failed logins are throttled.
    pub(crate) async fn check_password(
        &self,
        name: &str,
        password: &str,
        source: LoginSource,
    ) -> Result<User, Error> {
        self.check_password_for(PasswordUse::Alone, name, password, source)
            .await
    }

    pub(super) async fn check_password_for(
        &self,
        usage: PasswordUse,
        name: &str,
        password: &str,
        source: LoginSource,
    ) -> Result<User, Error> {
        if password.len() > PASSWORD_BYTES_MAX || name.len() > model::limits::NAME_BYTES_MAX {
            return Err(wrong_credentials());
        }
        let _permit = self.admission.password(&source.client(name)).await?;
        // The account or password may be newer than the state that this head has applied.
        self.barrier(BARRIER_TIMEOUT).await?;
        // Count the attempt only after a permit was granted: an unchecked password is not a
        // failure.
        let permit = self.admission.hash().await?;
        let login_key = (name.to_owned(), source);
        self.admission
            .failed_logins()
            .begin(login_key.clone(), Instant::now())
            .map_err(|wait| {
                let seconds = wait.as_secs() + 1;
                Error::slow_down(format!("too many failed logins; wait {seconds} s"), seconds)
            })?;
        let state = self.state();
        let account = state.user(name);
        let is_local = account.is_some_and(|user| user.external.is_none());
        let directories = state
            .identity_providers()
            .filter(|record| is_directory(record))
            .count();
        let user = if usage == PasswordUse::Alone && state.policy().web.deny_passwords {
            let admin = account.filter(|user| user.is_local_admin()).cloned();
            Some(
                check_local_password(admin, permit, password)
                    .await?
                    .ok_or_else(passwords_denied)?,
            )
        } else if is_local || directories == 0 {
            check_local_password(account.cloned(), permit, password).await?
        } else {
            drop(permit);
            let result = self.authenticate_external(&state, account, name, password);
            let result = result.await;
            // Of several providers, an earlier one may have rejected the password.
            let one_provider = account.is_some() || directories == 1;
            if one_provider
                && result
                    .as_ref()
                    .is_err_and(|error| error.code.is_server_error())
            {
                // The provider did not respond, so the password was not checked.
                self.admission.failed_logins().withdraw(&login_key);
            }
            result?
        };
        let user = user.ok_or_else(wrong_credentials)?;
        self.admission.failed_logins().succeeded(&login_key);
        if user.disabled {
            let hint = "ask an administrator";
            return Err(Error::forbidden("the account is disabled", hint));
        }
        Ok(user)
    }

    /// Checks the length of a new password and hashes it.
    pub(crate) async fn hash_new_password(
        &self,
        field: &str,
        password: &str,
    ) -> Result<String, Error> {
        let min = PASSWORD_BYTES_MIN;
        let max = PASSWORD_BYTES_MAX;
        if !(min..=max).contains(&password.len()) {
            let message = format!("must have {min} to {max} bytes");
            return Err(Error::invalid(field, message, "choose another password"));
        }
        let password = password.to_owned();
        let permit = self.admission.hash().await?;
        let hashed = hash_on_thread(permit, move || credentials::hash_password(&password)).await?;
        hashed.map_err(|error| Error::internal(error.to_string()))
    }

    /// Authenticates a user with the identity providers. `None` if none of them accepts the
    /// password. `known` is the existing account.
    async fn authenticate_external(
        &self,
        state: &State,
        known: Option<&User>,
        login: &str,
        password: &str,
    ) -> Result<Option<User>, Error> {
        let source = known.and_then(|user| user.external.as_ref());
        for provider in state.identity_providers() {
            if !is_directory(provider)
                || source.is_some_and(|source| source.provider != provider.name)
            {
                continue;
            }
            let client = self.identity_clients.open(self.backend(), provider)?;
            match client.authenticate(login, password).await {
                Ok(account) => {
                    let sync = sync_command(&provider.name, account);
                    return self.apply_sync(sync).await.map(Some);
                }
                Err(IdentityError::InvalidCredentials) => {}
                Err(error) => return Err(lookup_error(&provider.name, &error)),
            }
        }
        Ok(None)
    }

    /// Updates an account from its identity provider. The response of the provider is cached on
    /// this head; only changes are written to the log.
    pub(crate) async fn sync_user(&self, state: &State, user: User) -> Result<User, Error> {
        let Some(source) = &user.external else {
            return Ok(user);
        };
        let not_found =
            || Error::unauthenticated("the identity provider no longer has the account");
        let provider = state
            .identity_provider(&source.provider)
            .ok_or_else(not_found)?;
        if !is_directory(provider) {
            return Ok(user);
        }
        let clients = &self.identity_clients;
        let account = clients.lookup(self.backend(), provider, &user.name.0);
        let account = account.await?.ok_or_else(not_found)?;
        let sync = sync_command(&provider.name, account);
        if sync.is_synced_by(&user) {
            return Ok(user);
        }
        self.apply_sync(sync).await
    }

    /// Creates or updates an account from an identity provider, without a password.
    pub(crate) async fn create_external(&self, provider: &str, name: &str) -> Result<User, Error> {
        let state = self.state();
        let invalid = |message: &str| {
            let hint = "check it with `goctl admin identity-provider test`";
            Error::invalid("identity_provider", message, hint)
        };
        let provider = state.identity_provider(provider);
        let provider = provider.ok_or_else(|| invalid("does not exist"))?;
        if !is_directory(provider) {
            return Err(invalid("creates an account only when its user signs on"));
        }
        let account = self.identity_clients.lookup(self.backend(), provider, name);
        let account = account.await?.filter(|account| account.login == name);
        let account = account.ok_or_else(|| invalid("has no account of this name"))?;
        self.apply_sync(sync_command(&provider.name, account)).await
    }

    /// True if the identity provider of an account still has it. Providers that do not respond do
    /// not end streams that are open.
    pub(crate) async fn account_exists(&self, user: &User) -> bool {
        let Some(source) = &user.external else {
            return true;
        };
        let state = self.state();
        let Some(provider) = state.identity_provider(&source.provider) else {
            return false;
        };
        let clients = &self.identity_clients;
        let found = clients.lookup(self.backend(), provider, &user.name.0);
        !is_directory(provider) || !matches!(found.await, Ok(None))
    }

    pub(super) async fn apply_sync(&self, sync: SyncUser) -> Result<User, Error> {
        let name = sync.name.clone();
        let committed = self.propose_internal(Command::SyncUser(sync)).await?;
        let state = self.read_applied(committed).await?;
        let user = state.user(&name.0).cloned();
        user.ok_or_else(|| Error::internal("the synced account does not exist"))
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

fn passwords_denied() -> Error {
    let detail = "this cluster accepts only the right password of a local administrator";
    let hint = "use single sign-on: in the web UI, or with `goctl login URL --browser`";
    Error::new(Code::BadCredentials, detail, hint)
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

pub(super) fn sync_command(provider: &str, account: Account) -> SyncUser {
    SyncUser {
        name: UserName(account.login),
        provider: provider.into(),
        subject: None,
        proof: SignOnProof::None,
        ids: UnixIds {
            uid: account.uid,
            gid: account.gid,
            groups: account.groups,
        },
        home: account.home.unwrap_or_default(),
        mail: account.mail.unwrap_or_default(),
    }
}
