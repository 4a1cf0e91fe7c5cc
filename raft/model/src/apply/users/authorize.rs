//! Authorization of API clients by role and scope, when the command is committed. The API makes the
//! same checks before it proposes the command, but the token may have been revoked or the account
//! disabled since.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;

use crate::apply::{ApplyContext, forbidden};
use crate::command::{Command, Precondition, Rejection, ResultsChange};
use crate::id::{AttemptRef, JobId};
use crate::jobs::Job;
use crate::jobs::confinement::refusal;
use crate::since;
use crate::state::State;
use crate::users::caller::{Caller, Credential};
use crate::users::permission::Subject;
use crate::users::{Role, Scope, User};

impl State {
    /// The job of an attempt that has not finished and may call the API.
    pub fn calling_job(&self, attempt: AttemptRef) -> Option<&Job> {
        let (job, _) = self.placed_attempt(attempt)?;
        (job.spec.may_call_api() && !self.policy.jobs.deny_job_api).then_some(job)
    }

    /// The scopes of a caller's credential; `None` if it is expired, revoked or another user's.
    pub fn scopes_of(&self, caller: &Caller) -> Option<BTreeSet<Scope>> {
        match &caller.credential {
            Credential::Password => Some(Scope::ALL.into()),
            Credential::SshKey(fingerprint) => {
                let key = self.ssh_key(&caller.user, fingerprint);
                key.map(|_| [Scope::Read, Scope::Jobs].into())
            }
            Credential::Attempt(attempt) => {
                let job = self
                    .calling_job(*attempt)
                    .filter(|job| job.owner == caller.user);
                job.map(|job| job.spec.scopes())
            }
            Credential::Token(id) => {
                let token = self.token(id)?;
                let valid = token.user == caller.user && token.expires_at > self.now();
                valid.then(|| token.scopes.clone())
            }
        }
    }
}

impl ApplyContext<'_> {
    /// Checks that a caller may send a command.
    pub(in crate::apply) fn authorize(
        &self,
        caller: &Caller,
        command: &Command,
    ) -> Result<(), Rejection> {
        let is_enabled = |user: &&User| !user.disabled;
        let account = self.state.users.get(&caller.user).filter(is_enabled);
        let account = account.ok_or(Rejection::InvalidToken)?;
        let scopes = self
            .state
            .scopes_of(caller)
            .ok_or(Rejection::InvalidToken)?;
        if revokes_own_token(caller, command) {
            return Ok(());
        }
        let permission = command
            .permission()
            .ok_or_else(|| forbidden("clients may not send this command".into()))?;
        if !scopes.contains(&permission.scope) {
            let scope = permission.scope.as_str();
            return Err(forbidden(format!("the token lacks the scope `{scope}`")));
        }
        if account.role < permission.role {
            let (name, role) = (&caller.user, permission.role.as_str());
            return Err(forbidden(format!("{name} lacks the role `{role}`")));
        }
        if let Some(job) = self
            .submitting_job()
            .filter(|job| self.state.is_confined(&job.spec))
        {
            self.authorize_confined(job.id, command)?;
        }
        let is_admin = account.role >= Role::Admin && scopes.contains(&Scope::Admin);
        if let Command::RemoveSshKey(remove) = command
            && remove.user != caller.user
            && is_admin
            && !self.state.has(since::REMOVAL_OF_FOREIGN_KEYS)
        {
            return Err(forbidden(
                "removing the key of another user needs cluster version 2".into(),
            ));
        }
        let is_about_results = match command {
            Command::ChangeImage(image) => {
                matches!(image.change, crate::command::ImageChange::Share(..))
            }
            Command::RemoveTemplate(remove) => {
                let template = self.state.template(&remove.user, &remove.name);
                template.is_some_and(|template| template.offer.is_some())
            }
            other => matches!(other, Command::ChangeResults(_)),
        };
        // Results, images and analyses outlive the account of their owner.
        if is_about_results && is_admin && self.state.has(since::RESULTS_OF_FORMER_USERS) {
            return Ok(());
        }
        if let Command::ChangeResults(results) = command
            && results.change.is_for_holder()
            && let Some(keeper) = self.state.keeper_of(results.job)
        {
            let what = format!("the results of job {} were given to {keeper}", results.job);
            return (*keeper == caller.user).ok_or_else(|| forbidden(what));
        }
        match permission.subject {
            Subject::Any => Ok(()),
            Subject::Caller(user) | Subject::Managed(user) if *user == caller.user => Ok(()),
            Subject::Managed(_) if is_admin => Ok(()),
            Subject::Caller(user) | Subject::Managed(user) => {
                let name = &caller.user;
                Err(forbidden(format!("{name} may not act for {user}")))
            }
        }
    }

    /// The commands of a confined job. All others are denied.
    fn authorize_confined(&self, own: JobId, command: &Command) -> Result<(), Rejection> {
        let changed = match command {
            Command::SubmitJobs(_) | Command::CancelJobs(_) | Command::ChangeUpload(_) => {
                return Ok(());
            }
            // Only the history knows whether a finished job is related, so the head checks that.
            Command::ChangeResults(results) if matches!(results.change, ResultsChange::Keep(_)) => {
                return Ok(());
            }
            Command::UpdateJobs(update) => &update.jobs,
            Command::ControlJobs(control) => &control.jobs,
            _unlisted => return Err(forbidden(refusal(own, "this operation"))),
        };
        let mut jobs = changed.iter().filter_map(|id| self.state.job(*id));
        jobs.find(|job| !job.spec.is_or_descends_from(job.id, own))
            .map_or(Ok(()), |job| {
                let what = format!("control of job {}, which it has not submitted", job.id);
                Err(forbidden(refusal(own, &what)))
            })
    }

    /// The job that has sent the command, from the cluster version that records it.
    pub(in crate::apply) fn submitting_job(&self) -> Option<&Job> {
        let Credential::Attempt(attempt) = self.caller.as_ref()?.credential else {
            return None;
        };
        let job = self.state.calling_job(attempt);
        job.filter(|_| self.state.has(since::SUBMITTERS))
    }

    /// True if the caller lacks the scope `read`, from the cluster version that records it.
    pub(in crate::apply) fn caller_lacks_read(&self) -> bool {
        self.state.has(since::SUBMITTERS) && !self.has_scope(Scope::Read)
    }

    /// True if an account may act with a role: it has the role, and the caller's credential has the
    /// scope for it.
    pub(in crate::apply) fn has_role(&self, user: &User, role: Role) -> bool {
        user.role >= role && (role == Role::User || self.has_scope(Scope::Admin))
    }

    fn has_scope(&self, scope: Scope) -> bool {
        let Some(caller) = &self.caller else {
            return true;
        };
        let scopes = self.state.scopes_of(caller);
        scopes.is_some_and(|scopes| scopes.contains(&scope))
    }

    /// Checks that a record is unchanged since the client read it.
    pub(in crate::apply) fn check_precondition(
        &self,
        precondition: Option<&Precondition>,
    ) -> Result<(), Rejection> {
        match precondition {
            Some(precondition)
                if self.state.compared_record(&precondition.key) != precondition.record =>
            {
                let (table, name) = (precondition.key.table().name(), precondition.key.bytes());
                let what = format!("{table} {}", String::from_utf8_lossy(&name));
                let what = format!("{} was modified concurrently", what.trim_end());
                Err(Rejection::Changed { what })
            }
            Some(_) | None => Ok(()),
        }
    }
}

/// True if the command revokes the token that it is sent with. A logout requires no scope.
fn revokes_own_token(caller: &Caller, command: &Command) -> bool {
    let (Credential::Token(own), Command::RevokeToken(revoke)) = (&caller.credential, command)
    else {
        return false;
    };
    *own == revoke.id
}
