//! Creates, updates and removes secrets.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::apply::{ApplyContext, check_name, invalid, limit_exceeded, not_found};
use crate::command::{ObjectKind, Rejection, RemoveSecret, Reply};
use crate::jobs::image::normalize_domain;
use crate::limits;
use crate::name::is_printable_name;
use crate::notifications::webhook_url_error;
use crate::projects::quota::QuotaSubject;
use crate::table::RecordKey;
use crate::users::secret::{Secret, SecretKind};
use crate::users::{Role, UserName};

impl ApplyContext<'_> {
    pub(in crate::apply) fn put_secret(&mut self, mut secret: Secret) -> Result<Reply, Rejection> {
        self.check_access(&secret.owner, &secret.changed_by)?;
        check_name(&secret.name)?;
        let max = limits::SECRET_BYTES_MAX + limits::CIPHERTEXT_OVERHEAD_MAX;
        if secret.ciphertext.is_empty() || secret.ciphertext.len() > max {
            let message = format!("1 to {} bytes", limits::SECRET_BYTES_MAX);
            return Err(invalid("value", message));
        }
        if let SecretKind::Registry { host, login } = &mut secret.kind {
            // The form that image references use.
            let normalized = normalize_domain(host);
            let Some(normalized) = normalized.filter(|host| host.len() <= limits::NAME_BYTES_MAX)
            else {
                return Err(invalid(
                    "registry",
                    "must be a host with an optional port, such as `registry.lab:5000`",
                ));
            };
            *host = normalized;
            if !is_printable_name(login) {
                return Err(invalid("login", "1 to 128 printable bytes"));
            }
            let conflicts =
                |other: &&Secret| other.name != secret.name && is_credential_for(other, host);
            if let Some(other) = self.state.secrets_of(&secret.owner).find(conflicts) {
                let what = format!(
                    "secret {} already has the credentials for {host}",
                    other.name
                );
                return Err(Rejection::Conflict { what });
            }
        }
        if let SecretKind::Webhook { url } = &secret.kind
            && let Some(message) = webhook_url_error(url)
        {
            return Err(invalid("webhook", message));
        }
        let current = self.state.secret(&secret.owner, &secret.name);
        let created_at = current.map_or(self.now(), |current| current.created_at);
        if current.is_none() {
            if self.state.secrets_of(&secret.owner).count() >= limits::SECRETS_PER_OWNER_MAX {
                let name = format!("secrets of {}", secret.owner);
                return Err(limit_exceeded(&name, limits::SECRETS_PER_OWNER_MAX));
            }
            if self.state.secrets.size() >= limits::SECRETS_MAX {
                return Err(limit_exceeded("secrets", limits::SECRETS_MAX));
            }
        }
        let key = (secret.owner.clone(), secret.name.clone());
        self.mark_dirty(RecordKey::Secret(key.0.clone(), key.1.clone()));
        let secret = Secret {
            created_at,
            changed_at: self.now(),
            ..secret
        };
        self.state.secrets.insert_mut(key, secret);
        Ok(Reply::Done)
    }

    /// Removes a secret even if unfinished jobs request it, so that a leaked one can be revoked at
    /// once. Attempts that start later fail with a message.
    pub(in crate::apply) fn remove_secret(
        &mut self,
        remove: &RemoveSecret,
    ) -> Result<Reply, Rejection> {
        self.check_access(&remove.owner, &remove.by)?;
        if self.state.secret(&remove.owner, &remove.name).is_none() {
            return Err(not_found(ObjectKind::Secret, &remove.name));
        }
        self.delete_secret(remove.owner.clone(), remove.name.clone());
        Ok(Reply::Done)
    }

    /// Removes all secrets of a removed owner.
    pub(in crate::apply) fn remove_secrets(&mut self, owner: &QuotaSubject) {
        let names = self
            .state
            .secrets_of(owner)
            .map(|secret| secret.name.clone());
        for name in names.collect::<Vec<_>>() {
            self.delete_secret(owner.clone(), name);
        }
    }

    fn delete_secret(&mut self, owner: QuotaSubject, name: String) {
        let key = (owner, name);
        self.state.secrets.remove_mut(&key);
        self.mark_dirty(RecordKey::Secret(key.0, key.1));
    }

    /// Users may change their own secrets, and those of projects that they manage. Administrators
    /// may change the secrets of all projects, but not those of other users.
    fn check_access(&self, owner: &QuotaSubject, by: &UserName) -> Result<(), Rejection> {
        let is_admin = self.has_role(self.user(by)?, Role::Admin);
        match owner {
            QuotaSubject::User(name) if name == by => Ok(()),
            QuotaSubject::User(name) => Err(not_found(ObjectKind::User, name)),
            QuotaSubject::Project(name) => {
                let current = self.state.project(name);
                let visible = current.filter(|project| is_admin || project.can_submit(by));
                let project = visible.ok_or_else(|| not_found(ObjectKind::Project, name))?;
                if is_admin || project.managers.contains(by) {
                    return Ok(());
                }
                let what = format!("{by} does not manage project {name}");
                Err(Rejection::Forbidden { what })
            }
        }
    }
}

fn is_credential_for(secret: &Secret, registry: &str) -> bool {
    match &secret.kind {
        SecretKind::Registry { host, .. } => host == registry,
        SecretKind::File | SecretKind::Webhook { .. } => false,
    }
}
