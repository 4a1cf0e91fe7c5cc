//! SSH public keys of users.

use api_types::users::key::{SshKey, SshKeyList, SshKeyRequest};
use model::command::{Command, RemoveSshKey};
use model::name::is_printable_name;
use model::users::{self, Role, Scope};
use ssh_key::{HashAlg, PublicKey};

use super::caller::Caller;
use super::convert;
use super::error::Error;
use super::users::find_visible;

/// Minimum size of RSA keys in bits.
const RSA_BITS_MIN: usize = 2048;

impl Caller {
    /// Lists the caller's SSH public keys.
    pub(crate) fn list_keys(&self) -> Result<SshKeyList, Error> {
        let state = self.read()?;
        let keys = state.ssh_keys_of(self.name()).map(key_to_api);
        Ok(SshKeyList {
            items: keys.collect(),
        })
    }

    /// Lists the SSH public keys of a user.
    pub(crate) fn list_user_keys(&self, name: &str) -> Result<SshKeyList, Error> {
        let state = self.read()?;
        let keys = state.ssh_keys_of(&find_visible(&state, self, name)?.name);
        Ok(SshKeyList {
            items: keys.map(key_to_api).collect(),
        })
    }

    /// Removes all SSH public keys of a user.
    pub(crate) async fn remove_user_keys(&self, name: &str) -> Result<(), Error> {
        self.require(Scope::Account, Role::User)?;
        let state = self.service.linearizable_snapshot().await?.data;
        let keys = state.ssh_keys_of(&find_visible(&state, self, name)?.name);
        let removals = Vec::from_iter(keys.map(|key| RemoveSshKey {
            user: key.user.clone(),
            fingerprint: key.fingerprint.clone(),
        }));
        for removal in removals {
            self.apply(Command::RemoveSshKey(removal)).await?;
        }
        Ok(())
    }

    /// Adds an SSH public key for the caller.
    pub(crate) async fn add_key(&self, request: SshKeyRequest) -> Result<SshKey, Error> {
        // The key must not be able to do more than the token that adds it.
        self.require(Scope::Jobs, Role::User)?;
        let parsed = parse(&request.key)?;
        let label = request
            .label
            .unwrap_or_else(|| parsed.comment().to_string());
        if !label.is_empty() && !is_printable_name(&label) {
            let message = "must be at most 128 printable bytes";
            return Err(Error::invalid("label", message, "choose a short label"));
        }
        let mut without_comment = parsed.clone();
        without_comment.set_comment("");
        let key = without_comment
            .to_openssh()
            .map_err(|error| Error::internal(error.to_string()))?;
        let fingerprint = parsed.fingerprint(HashAlg::Sha256).to_string();
        let command = Command::PutSshKey(users::SshKey {
            user: self.name().clone(),
            fingerprint: fingerprint.clone(),
            key: key.trim().to_owned(),
            label,
            ..users::SshKey::default()
        });
        let state = self.apply_and_read(command).await?;
        let stored = state
            .ssh_keys_of(self.name())
            .find(|key| key.fingerprint == fingerprint);
        let stored = stored.ok_or_else(|| Error::not_found(format!("key {fingerprint}")))?;
        Ok(key_to_api(stored))
    }

    /// Removes one of the caller's SSH public keys.
    pub(crate) async fn remove_key(&self, fingerprint: String) -> Result<(), Error> {
        let user = self.name().clone();
        self.apply(Command::RemoveSshKey(RemoveSshKey { user, fingerprint }))
            .await
    }
}

fn key_to_api(key: &users::SshKey) -> SshKey {
    SshKey {
        fingerprint: key.fingerprint.clone(),
        key: key.key.clone(),
        label: key.label.clone(),
        created_at: convert::time(key.created_at),
    }
}

fn parse(text: &str) -> Result<PublicKey, Error> {
    let hint = "use one line of a .pub file, without options";
    let invalid_key = |message: String| Error::invalid("key", message, hint);
    let parsed = PublicKey::from_openssh(text.trim())
        .map_err(|error| invalid_key(format!("is not a public key: {error}")))?;
    if parsed.algorithm().is_dsa() {
        return Err(invalid_key(
            "DSA keys are not supported: they are insecure".into(),
        ));
    }
    if let Some(rsa) = parsed.key_data().rsa() {
        let bits = rsa.key_size() as usize;
        if bits < RSA_BITS_MIN {
            return Err(invalid_key(format!(
                "RSA key has {bits} bits, must have at least {RSA_BITS_MIN}"
            )));
        }
    }
    Ok(parsed)
}
