//! Identity providers: list, configure, test and remove them. For administrators.

use api_types::users::identity_provider::{
    IdentityProvider, IdentityProviderList, IdentityProviderRequest, IdentityProviderTestRequest,
    IdentityProviderTestResponse,
};
use identity::IdentityError;
use model::RecordKey;
use model::command::{Command, Precondition};
use model::users::{self, Role, Scope};

use super::caller::Caller;
use super::error::Error;
use super::{Stored, identity_clients};

impl Caller {
    /// Lists the identity providers. For administrators.
    pub(crate) fn list_identity_providers(&self) -> Result<IdentityProviderList, Error> {
        self.require(Scope::Admin, Role::Admin)?;
        let state = self.service.state();
        Ok(IdentityProviderList {
            items: state.identity_providers().map(provider_to_api).collect(),
        })
    }

    /// Creates or updates an identity provider. For administrators.
    pub(crate) async fn put_identity_provider(
        &self,
        name: String,
        request: IdentityProviderRequest,
    ) -> Result<Stored<IdentityProvider>, Error> {
        let text = request.settings.to_string();
        let hint = "see the chapter on identity providers in the administrators' guide";
        let invalid_settings = |message: String| Error::invalid("settings", message, hint);
        let settings = identity_clients::parse(&text, self.service.backend().identity_programs())
            .map_err(invalid_settings)?;
        settings
            .validate()
            .map_err(|error| invalid_settings(error.to_string()))?;
        let cache_ttl = identity_clients::cache_ttl(&settings);
        let (mut caller, state) = (self.clone(), self.service.state());
        let existing = state.identity_provider(&name).cloned();
        if request.secret.is_none() {
            // The secret comes from the local state: reject the change if it changes meanwhile.
            let key = RecordKey::IdentityProvider(name.clone());
            let record = state.record(&key);
            caller
                .precondition
                .get_or_insert(Precondition { key, record });
        }
        let is_new = existing.is_none();
        let ciphertext = match &request.secret {
            None => existing
                .map(|existing| existing.ciphertext)
                .unwrap_or_default(),
            Some(secret) if secret.is_empty() => Vec::new(),
            Some(secret) => {
                let ciphertext = self.service.backend().encrypt(secret.as_bytes());
                ciphertext.ok_or_else(|| Error::internal("encrypting the secret failed"))?
            }
        };
        let secret = (!ciphertext.is_empty()).then(|| identity::Secret::new("for the check only"));
        // Reports an inconsistent configuration now, not at the next login.
        if let Err(error @ IdentityError::Misconfigured { .. }) = identity::open(settings, secret) {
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

    /// Deletes an identity provider. Its users keep their accounts and jobs, but can no longer log
    /// in. For administrators.
    pub(crate) async fn remove_identity_provider(&self, name: String) -> Result<(), Error> {
        self.apply(Command::RemoveIdentityProvider(name)).await
    }

    /// Looks up a user at an identity provider, from this head. For administrators.
    pub(crate) async fn test_identity_provider(
        &self,
        name: String,
        request: IdentityProviderTestRequest,
    ) -> Result<IdentityProviderTestResponse, Error> {
        self.require(Scope::Admin, Role::Admin)?;
        let state = self.service.state();
        let provider = state
            .identity_provider(&name)
            .ok_or_else(|| Error::unknown("identity provider", &name))?;
        let account =
            identity_clients::lookup_now(self.service.backend(), provider, &request.login).await?;
        let found = account.map(|account| IdentityProviderTestResponse {
            found: true,
            uid: Some(account.uid),
            gid: Some(account.gid),
            groups: account.groups,
            home: account.home,
            mail: account.mail,
        });
        Ok(found.unwrap_or_default())
    }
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
