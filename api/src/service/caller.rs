//! The caller of an operation, and their permissions.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use api_types::projects as api;
use model::command::{AuditedCommand, Command, Precondition, Rejection, Reply};
use model::jobs::FinishedJob;
use model::projects::AccessList;
use model::store::CommitResult;
use model::users::{Role, Scope, User, UserName};
use model::{Credential, JobId, NodeId, RecordKey, State, Timestamp};
use tokio::time::Instant;

use super::Service;
use super::error::{Code, Error};
use crate::admission::Turn;
use crate::admission::commands::{Kind, audit_cost, rewrite_cost, size_cost};
use crate::admission::pool::{Client, Permit, Pool};
use crate::request_id::{ACTIVITY, request_id};

/// An authenticated user, and the request that they make. Operations that several handlers or
/// front ends share are its methods, in the modules of their subjects.
#[derive(Clone)]
pub(crate) struct Caller {
    pub(crate) service: Service,
    pub(crate) user: User,
    /// The credential that was used.
    pub(crate) credential: Credential,
    /// The scopes of the credential.
    pub(crate) scopes: BTreeSet<Scope>,
    /// Expiry time of the credential.
    pub(crate) expires_at: Timestamp,
    pub(crate) request: RequestInfo,
    /// The record that a change must find as the client has read it.
    pub(crate) precondition: Option<Precondition>,
    /// See [`api_types::header::REVISION`].
    pub(crate) revision: u32,
}

/// What the audit log records of a request.
#[derive(Clone, Debug)]
pub(crate) struct RequestInfo {
    /// IP address of the client.
    pub(crate) source_ip: IpAddr,
    /// The request, for example `POST /jobs`. Must not contain confidential data.
    pub(crate) text: String,
}

impl Caller {
    /// A caller who sent their password with this request.
    pub(crate) fn with_password(service: Service, user: User, request: RequestInfo) -> Caller {
        Caller {
            service,
            user,
            credential: Credential::Password,
            scopes: Scope::ALL.into(),
            expires_at: Timestamp(u64::MAX),
            request,
            precondition: None,
            revision: 1,
        }
    }

    /// The owner of a job, for what a head reads for that job.
    pub(crate) fn on_behalf_of(service: &Service, owner: &UserName) -> Result<Caller, Error> {
        let user = service
            .state()
            .user(&owner.0)
            .cloned()
            .ok_or_else(|| Error::unknown("user", &owner.0))?;
        let request = RequestInfo {
            source_ip: std::net::Ipv4Addr::UNSPECIFIED.into(),
            text: "results".into(),
        };
        Ok(Caller::with_password(service.clone(), user, request))
    }

    pub(crate) fn name(&self) -> &UserName {
        &self.user.name
    }

    /// Public ID of the token, or fingerprint of the SSH key. Empty for the others.
    pub(crate) fn token_id(&self) -> &str {
        match &self.credential {
            Credential::Token(id) => &id.0,
            Credential::SshKey(fingerprint) => fingerprint,
            Credential::Password | Credential::Attempt(_) => "",
        }
    }

    /// Fails without the scope `read`.
    pub(crate) fn require_reading(&self) -> Result<(), Error> {
        self.read().map(drop)
    }

    /// The local state of this head, which may be stale. Requires the scope `read`.
    pub(crate) fn read(&self) -> Result<Arc<State>, Error> {
        self.require(Scope::Read, Role::User)?;
        Ok(self.service.state())
    }

    /// Proposes a command, whose permissions are checked when it is applied. A rejection by the
    /// state machine is returned as a reply, not as an error, unless it forbids a job something.
    pub(crate) async fn propose(&self, command: Command) -> Result<CommitResult, Error> {
        let limits = &self.service.admission;
        let _permit = limits.bulk_command(self.name(), &command).await?;
        let user = &self.name().0;
        let kind = Kind::of(&command);
        let rate = &limits.command_rate;
        rate.check(user, kind, Instant::now())?;
        let rewritten = rewrite_cost(&command, &self.service.state());
        let size = size_cost(&command).saturating_add(rewritten);
        let command = self.audited_with_details(command).await?;
        let size = size.saturating_add(audit_cost(&command));
        let result = self.service.propose_internal(command).await;
        let reply = match &result {
            Ok(committed) => Some(&committed.reply),
            // The command may still be committed.
            Err(error) if error.code == Code::OutcomeUnknown => Some(&Reply::Done),
            Err(_) => None,
        };
        if let Some(Reply::Submitted { first, count, .. }) = reply {
            let job = first.0;
            let request_id = request_id();
            tracing::info!(target: ACTIVITY, job, count, %user, request_id, "jobs submitted");
        }
        if let Some(reply) = reply.filter(|_| self.user.role < Role::Admin) {
            rate.count(user.clone(), kind, reply, size, Instant::now());
        }
        if let Some(Reply::Rejected(rejection @ Rejection::Forbidden { .. })) = reply
            && matches!(self.credential, Credential::Attempt(_))
        {
            return Err(Error::from(rejection.clone()).with_hint(
                "if the calling job is confined, submit it with what it lacks, or with --full-api; \
                 otherwise ask an administrator",
            ));
        }
        result
    }

    /// The caller, whose audit events say what an administrator does for another user.
    pub(crate) fn acting_for(&self, owner: &UserName, action: &str) -> Caller {
        let mut caller = self.clone();
        if owner != self.name() {
            caller.request.text += &format!(" for {owner}: {action}");
        }
        caller
    }

    /// Adds the caller and the request to a command.
    pub(crate) fn audited(&self, command: Command) -> Command {
        Command::Audited(self.audit_of(command))
    }

    pub(crate) fn audit_of(&self, command: Command) -> AuditedCommand {
        AuditedCommand {
            caller: model::Caller {
                user: self.name().clone(),
                credential: self.credential.clone(),
            },
            source_ip: self.request.source_ip.to_string(),
            request: self.request.text.clone(),
            precondition: self.precondition.clone(),
            command: Box::new(command),
            details: Default::default(),
        }
    }

    /// Proposes a command. Waits for a limited time until this head has applied it.
    pub(crate) async fn apply(&self, command: Command) -> Result<(), Error> {
        let committed = self.propose(command).await?;
        self.service.applied(committed).await.map(drop)
    }

    /// Proposes a command and reads the state that includes it.
    pub(crate) async fn apply_and_read(&self, command: Command) -> Result<Arc<State>, Error> {
        let committed = self.propose(command).await?;
        self.service.read_applied(committed).await
    }

    /// Makes later changes fail if this record changes from now on.
    pub(crate) async fn require_unchanged(&mut self, key: RecordKey) -> Result<(), Error> {
        self.precondition = Some(self.service.precondition(key).await?);
        Ok(())
    }

    /// The client that the requests of the caller count against.
    pub(crate) fn client(&self) -> Client {
        Client::User(self.name().clone())
    }

    /// Takes a permit from a pool. Administrators get one even if the pool is exhausted.
    pub(crate) fn permit(&self, pool: &Pool) -> Result<Permit, Error> {
        pool.acquire_as(&self.client(), 1, self.has_role(Role::Admin))
    }

    /// Takes a permit for a stream or long poll.
    pub(crate) fn stream_permit(&self) -> Result<Permit, Error> {
        self.permit(&self.service.admission.streams)
    }

    /// Takes a permit for a request to a node.
    pub(crate) fn node_permit(&self, node: NodeId) -> Result<Permit, Error> {
        self.permit(&self.service.admission.node(node))
    }

    /// Returns an error if the credential lacks the scope, or the user the role or a higher one.
    pub(crate) fn require(&self, scope: Scope, role: Role) -> Result<(), Error> {
        if !self.scopes.contains(&scope) {
            let scope = scope.as_str();
            let detail = format!("the token lacks the scope `{scope}`");
            let hint = match self.credential {
                Credential::Attempt(_) => "a job cannot do this: run the command outside of jobs",
                _ => "use a token with that scope, or log in",
            };
            return Err(Error::forbidden(detail, hint));
        }
        if self.user.role >= role {
            return Ok(());
        }
        let (role_name, hint) = match role {
            Role::User => ("user", "log in"),
            Role::Operator => ("operator", "ask an operator or administrator to do it"),
            Role::Admin => ("administrator", "ask an administrator to do it"),
        };
        let detail = format!("{} is not an {role_name}", self.user.name);
        Err(Error::forbidden(detail, hint))
    }

    /// True if the user has this role or a higher one, and the credential has the scope for it.
    pub(crate) fn has_role(&self, role: Role) -> bool {
        let has_scope = role == Role::User || self.scopes.contains(&Scope::Admin);
        self.user.role >= role && has_scope
    }

    /// True if the caller may see and cancel the jobs of all users.
    pub(crate) fn can_view_all(&self) -> bool {
        self.has_role(Role::Operator)
    }

    /// True if the caller may see a job with this owner, project and submission time.
    pub(crate) fn can_view_job(
        &self,
        state: &State,
        owner: &UserName,
        project: &str,
        submitted_at: Timestamp,
    ) -> bool {
        self.can_view_all()
            || self.user.name == *owner
            || state.can_view(self.name(), project, submitted_at)
    }

    /// True if the caller may see a finished job.
    pub(crate) fn can_view_finished(&self, state: &State, job: &FinishedJob) -> bool {
        self.can_view_job(state, &job.owner, &job.spec.project, job.submitted_at)
    }

    /// True if the caller may charge jobs to a project.
    pub(crate) fn can_submit(&self, state: &State, project: &str) -> bool {
        let project = state.project(project);
        project.is_some_and(|project| project.can_submit(self.name()))
    }

    /// True if an access list includes the caller, directly or through one of their projects.
    pub(crate) fn is_listed(&self, state: &State, access: &AccessList) -> bool {
        let mut projects = access.projects.iter();
        access.allows(self.name(), "") || projects.any(|project| self.can_submit(state, project))
    }

    /// The error for a job that does not exist or is not visible. Operators get a hint if their
    /// token lacks the scope `admin`.
    pub(crate) fn job_not_found(&self, id: JobId) -> Error {
        let error = Error::not_found(format!("job {id}"));
        if self.user.role >= Role::Operator && !self.can_view_all() {
            return error.with_hint("jobs of other users require a token with the scope `admin`");
        }
        error
    }

    /// True if the credential is still valid and the account unchanged. Streams check this
    /// regularly.
    pub(crate) fn is_valid(&self, state: &State, now: Timestamp) -> bool {
        let has_credential = match &self.credential {
            // The policy may have shortened the token since.
            Credential::Token(id) => state.token(id).is_some_and(|token| token.expires_at > now),
            Credential::SshKey(fingerprint) => state.ssh_key(self.name(), fingerprint).is_some(),
            Credential::Password => true,
            Credential::Attempt(attempt) => state.calling_job(*attempt).is_some(),
        };
        let user = state.user(&self.user.name.0);
        has_credential
            && self.expires_at > now
            && user.is_some_and(|user| !user.disabled && user.role == self.user.role)
    }

    /// Makes later changes fail if this record differs from that in `state`, from which they copy
    /// values. A precondition of the client takes precedence.
    pub(crate) fn require_as_in(&mut self, state: &State, key: RecordKey) {
        let record = state.compared_record(&key);
        self.precondition
            .get_or_insert(Precondition { key, record });
    }

    /// Removes other users, and projects that are not the caller's, from an access list.
    pub(crate) fn retain_own(&self, state: &State, access: &mut api::AccessList) {
        access.users.retain(|user| *user == self.name().0);
        (access.projects).retain(|project| self.can_submit(state, project));
    }

    /// Waits until the caller's earlier simulations have ended.
    ///
    /// # Errors
    /// If too many wait, or the caller's have taken too much time.
    pub(crate) async fn simulation_turn(&self) -> Result<Turn, Error> {
        let admission = &self.service.admission;
        let permit = self.permit(&admission.simulations)?;
        admission.simulation_turn(self.name(), permit).await
    }
}
