//! Login to a running task with a registered SSH key.
//!
//! A client without the private key learns only whether a key is registered. One with the private
//! key cannot tell the jobs of others from jobs that have ended or never existed.

use std::net::IpAddr;

use model::{AttemptId, Credential, JobRef, Timestamp};
use tokio::time::sleep;

use crate::admission::pool::Client;
use crate::history::audit_buffer::Outcome;
use crate::limits::BARRIER_TIMEOUT;
use crate::limits::ssh::ACCESS_CHECK_INTERVAL;
use crate::service::Service;
use crate::service::caller::{Caller, RequestInfo};
use crate::service::error::Error;

/// A caller who may open sessions in an attempt.
#[derive(Clone)]
pub(crate) struct KeyLogin {
    pub(crate) caller: Caller,
    pub(crate) attempt: AttemptId,
}

/// Why a [`KeyLogin`] is no longer valid.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LoginEnd {
    AttemptEnded,
    /// The key was removed, or the account has changed.
    Revoked,
    HeadStopping,
}

impl Service {
    /// Waits until this head knows all keys and jobs, so that a login can follow their creation at
    /// once. Without a quorum, or under load, logins use the local state.
    pub(crate) async fn prepare_key_login(&self, address: IpAddr) {
        if let Ok(_permit) = self.admission.token_lookup(&Client::at(address)) {
            let _ = self.barrier(BARRIER_TIMEOUT).await;
        }
    }

    /// True if any user has registered the key with this fingerprint.
    pub(crate) fn is_registered_key(&self, fingerprint: &str) -> bool {
        self.state().ssh_key_user(fingerprint).is_some()
    }

    /// Logs in a client that has proved to have the private key. The audit log records the result.
    /// Front ends must not pass the error on to the client.
    pub(crate) async fn login_with_key(
        &self,
        id: JobRef,
        fingerprint: String,
        request: RequestInfo,
    ) -> Result<KeyLogin, Error> {
        let state = self.state();
        let name = state.ssh_key_user(&fingerprint);
        let user = name.and_then(|name| state.user(&name.0));
        let invalid = || Error::unauthenticated("the key or the account is invalid");
        let user = user.filter(|user| !user.disabled).ok_or_else(invalid)?;
        let identity = model::Caller {
            user: user.name.clone(),
            credential: Credential::SshKey(fingerprint),
        };
        let caller = Caller {
            service: self.clone(),
            user: self.sync_user(&state, user.clone()).await?,
            scopes: state.scopes_of(&identity).ok_or_else(invalid)?,
            credential: identity.credential,
            expires_at: Timestamp(u64::MAX),
            request,
            precondition: None,
            revision: 1,
        };
        let attempt = caller.check_session(id, None).await;
        let attempt = attempt.inspect_err(|error| caller.record_denied(error.detail.clone()))?;
        caller.start_event("login").finish(Outcome::Done);
        Ok(KeyLogin { caller, attempt })
    }
}

impl KeyLogin {
    /// Resolves when the login is no longer valid.
    pub(crate) async fn ended(&self) -> LoginEnd {
        let caller = &self.caller;
        let service = &self.caller.service;
        loop {
            tokio::select! {
                () = service.stopping.cancelled() => return LoginEnd::HeadStopping,
                () = sleep(ACCESS_CHECK_INTERVAL) => {}
            }
            let exists = service.account_exists(&caller.user).await;
            let state = service.state();
            if !exists || !caller.is_valid(&state, service.now()) {
                return LoginEnd::Revoked;
            }
            let task = state.task(self.attempt.task);
            if task.and_then(|(_, task)| task.attempt_id()) != Some(self.attempt) {
                return LoginEnd::AttemptEnded;
            }
        }
    }
}
