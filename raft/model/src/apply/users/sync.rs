//! Creates and updates the accounts of identity providers, and binds them to those who sign on.

use alloc::format;

use crate::apply::cluster::policy::check_unix_account;
use crate::apply::{ApplyContext, check_name, limit_exceeded, not_found};
use crate::command::{ObjectKind, Rejection, Reply, SyncUser};
use crate::limits;
use crate::since;
use crate::state::State;
use crate::table::RecordKey;
use crate::users::{ExternalIdentity, SignOnProof, SignOnSubject, User};

impl State {
    /// Checks that a sign-on gets neither the account nor the user ID of somebody else. A name and
    /// an ID in the claims of a person prove neither.
    ///
    /// # Errors
    /// [`Rejection::Conflict`] with the reason.
    pub fn check_sign_on(&self, sync: &SyncUser) -> Result<(), Rejection> {
        self.check_account_source(sync)?;
        let Some(subject) = &sync.subject else {
            return Ok(());
        };
        match sync.proof {
            SignOnProof::None => self.check_is_awaited(sync, subject)?,
            SignOnProof::OwnProvider => {}
            SignOnProof::Password => return Ok(()),
        }
        self.check_uid(sync)
    }

    /// Checks that the account is new or bound, or that an administrator has given it away.
    fn check_is_awaited(&self, sync: &SyncUser, subject: &SignOnSubject) -> Result<(), Rejection> {
        let account = self.users.get(&sync.name);
        if let Some(identity) = account.and_then(|user| user.external.as_ref())
            && identity.subject.is_none()
            && identity.awaited_issuer.as_ref() != Some(&subject.issuer)
        {
            let what = format!(
                "account {} exists, and is not bound to your identity",
                sync.name
            );
            return Err(Rejection::Conflict { what });
        }
        Ok(())
    }

    /// Checks that an account gets no user ID that another one has. It keeps its own even then.
    fn check_uid(&self, sync: &SyncUser) -> Result<(), Rejection> {
        let uid = sync.ids.uid;
        let has_uid = |user: &User| user.ids.as_ref().is_some_and(|ids| ids.uid == uid);
        if self.users.get(&sync.name).is_some_and(has_uid) || !self.users().any(has_uid) {
            return Ok(());
        }
        let what = format!(
            "user ID {uid} of {} is in use by another account",
            sync.name
        );
        Err(Rejection::Conflict { what })
    }

    /// Checks that the account is neither local, nor that of another provider or subject.
    fn check_account_source(&self, sync: &SyncUser) -> Result<(), Rejection> {
        let account = self.users.get(&sync.name);
        let is_managed = |user: &User| {
            user.external
                .as_ref()
                .is_some_and(|identity| identity.provider == sync.provider)
        };
        if !account.is_none_or(is_managed) {
            let what = format!(
                "account {} is not managed by this identity provider",
                sync.name
            );
            return Err(Rejection::Conflict { what });
        }
        let bound = account.and_then(User::subject);
        if let Some(subject) = &sync.subject
            && bound != Some(subject)
            && (bound.is_some() || self.users().any(|user| user.subject() == Some(subject)))
        {
            let what = format!("account {} is bound to another identity", sync.name);
            return Err(Rejection::Conflict { what });
        }
        Ok(())
    }
}

impl ApplyContext<'_> {
    pub(in crate::apply) fn sync_user(&mut self, sync: SyncUser) -> Result<Reply, Rejection> {
        if !self.state.identity_providers.contains_key(&sync.provider) {
            return Err(not_found(ObjectKind::IdentityProvider, &sync.provider));
        }
        check_name(&sync.name.0)?;
        check_unix_account(&sync.ids, &sync.home, &sync.mail)?;
        let current = self.state.users.get(&sync.name).cloned();
        if current.is_none() && self.state.users.size() >= limits::USERS_MAX {
            return Err(limit_exceeded("users", limits::USERS_MAX));
        }
        if self.state.has(since::ACCOUNT_CHECKS) {
            self.state.check_sign_on(&sync)?;
        } else {
            self.state.check_account_source(&sync)?;
        }
        let now = self.now();
        let previous = current.unwrap_or_else(|| User {
            name: sync.name.clone(),
            created_at: now,
            ..User::default()
        });
        let identity = previous.external.clone().unwrap_or_default();
        let user = User {
            ids: Some(sync.ids),
            home: sync.home,
            mail: sync.mail,
            external: Some(ExternalIdentity {
                provider: sync.provider,
                synced_at: now,
                awaited_issuer: identity.awaited_issuer.filter(|_| sync.subject.is_none()),
                subject: sync.subject.or(identity.subject),
            }),
            ..previous
        };
        self.state.users.insert_mut(sync.name.clone(), user);
        self.mark_dirty(RecordKey::User(sync.name));
        Ok(Reply::Done)
    }
}
