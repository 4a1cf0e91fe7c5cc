//! Accounts from identity providers: authenticates them, and confirms accounts whose cached state
//! has expired.
//!
//! If a provider cannot be reached, access is denied. A provider can never take over a local
//! account, or an account of another provider.

use identity::{Account, IdentityError};
use model::State;
use model::command::{Command, SyncUser};
use model::users::{UnixIds, User, UserName};

use super::Service;
use super::error::Error;
use super::identity_clients::lookup_error;

impl Service {
    /// Authenticates a user with the identity providers. `None` if none of them accepts the
    /// password. `known` is the existing account.
    pub(super) async fn authenticate_external(
        &self,
        state: &State,
        known: Option<&User>,
        login: &str,
        password: &str,
    ) -> Result<Option<User>, Error> {
        let source = known.and_then(|user| user.external.as_ref());
        for provider in state.identity_providers() {
            if source.is_some_and(|source| source.provider != provider.name) {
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
    pub(super) async fn sync_user(&self, state: &State, user: User) -> Result<User, Error> {
        let Some(source) = &user.external else {
            return Ok(user);
        };
        let not_found =
            || Error::unauthenticated("the identity provider no longer has the account");
        let provider = state
            .identity_provider(&source.provider)
            .ok_or_else(not_found)?;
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
    pub(super) async fn create_external(&self, provider: &str, name: &str) -> Result<User, Error> {
        let state = self.state();
        let invalid = |message: &str| {
            let hint = "check it with `goctl admin identity-provider test`";
            Error::invalid("identity_provider", message, hint)
        };
        let provider = state.identity_provider(provider);
        let provider = provider.ok_or_else(|| invalid("does not exist"))?;
        let account = self.identity_clients.lookup(self.backend(), provider, name);
        let account = account.await?.filter(|account| account.login == name);
        let account = account.ok_or_else(|| invalid("has no account of this name"))?;
        self.apply_sync(sync_command(&provider.name, account)).await
    }

    /// True if the identity provider of an account still has it. Providers that do not respond do
    /// not end streams that are open.
    pub(super) async fn account_exists(&self, user: &User) -> bool {
        let Some(source) = &user.external else {
            return true;
        };
        let state = self.state();
        let Some(provider) = state.identity_provider(&source.provider) else {
            return false;
        };
        let clients = &self.identity_clients;
        let found = clients.lookup(self.backend(), provider, &user.name.0);
        !matches!(found.await, Ok(None))
    }

    async fn apply_sync(&self, sync: SyncUser) -> Result<User, Error> {
        let name = sync.name.clone();
        let committed = self.propose_internal(Command::SyncUser(sync)).await?;
        let state = self.read_applied(committed).await?;
        let user = state.user(&name.0).cloned();
        user.ok_or_else(|| Error::internal("the synced account does not exist"))
    }
}

fn sync_command(provider: &str, account: Account) -> SyncUser {
    SyncUser {
        name: UserName(account.login),
        provider: provider.into(),
        ids: UnixIds {
            uid: account.uid,
            gid: account.gid,
            groups: account.groups,
        },
        home: account.home.unwrap_or_default(),
        mail: account.mail.unwrap_or_default(),
    }
}
