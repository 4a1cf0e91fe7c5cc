//! Writes the audit log, in log order.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::apply::{ApplyContext, limit_exceeded};
use crate::command::{AuditedAction, AuditedCommand, Rejection, Reply};
use crate::history::accounting::{Actor, AuditChange, AuditDetails, AuditEvent, AuditResult};
use crate::id::JobId;
use crate::limits;
use crate::since;
use crate::text::truncated_to;
use crate::users::caller::Credential;

impl ApplyContext<'_> {
    pub(in crate::apply) fn audited(
        &mut self,
        audited: AuditedCommand,
    ) -> Result<Reply, Rejection> {
        let AuditedCommand {
            caller,
            source_ip,
            request,
            precondition,
            command,
            mut details,
        } = audited;
        self.caller = Some(caller.clone());
        let authorized = self.authorize(&caller, &command);
        let authorized = authorized.and_then(|()| self.check_precondition(precondition.as_ref()));
        let reply = authorized.and_then(|()| self.dispatch(*command));
        self.caller = None;
        let result = match &reply {
            Ok(_) => AuditResult::Done,
            Err(rejection) => AuditResult::Rejected(rejection_message(rejection)),
        };
        match reply {
            Err(_) => (details.changes, details.omitted) = (Vec::new(), 0),
            Ok(Reply::Submitted {
                first,
                count,
                replayed: false,
            }) if self.state.has(since::AUDIT_DETAILS) => {
                details.changes.push(submission(first, count));
            }
            Ok(_) => {}
        }
        let token = match caller.credential {
            Credential::Token(id) => id.0,
            Credential::SshKey(fingerprint) => fingerprint,
            Credential::Attempt(own) => alloc::format!("job {}", own.attempt),
            Credential::Password => String::new(),
        };
        let user = caller.user.0;
        self.push_event(
            Actor {
                user,
                token,
                source_ip,
            },
            request,
            result,
            details,
        );
        reply
    }

    pub(in crate::apply) fn record_actions(
        &mut self,
        actions: Vec<AuditedAction>,
    ) -> Result<Reply, Rejection> {
        if actions.len() > limits::AUDITED_ACTIONS_MAX {
            return Err(limit_exceeded(
                "actions in one entry",
                limits::AUDITED_ACTIONS_MAX,
            ));
        }
        for action in actions {
            let details = AuditDetails::default();
            self.push_event(action.actor, action.request, action.result, details);
        }
        Ok(Reply::Done)
    }

    /// Truncates every text, because users choose parts of them and only age purges events.
    fn push_event(
        &mut self,
        actor: Actor,
        request: String,
        mut result: AuditResult,
        details: AuditDetails,
    ) {
        let truncated = |text: String| truncated_to(text, limits::AUDIT_TEXT_BYTES_MAX);
        match &mut result {
            AuditResult::Rejected(reason)
            | AuditResult::Denied { reason, .. }
            | AuditResult::Failed { reason, .. } => *reason = truncated(core::mem::take(reason)),
            AuditResult::Done | AuditResult::Repeated { .. } => {}
        }
        let actor = Actor {
            user: truncated(actor.user),
            token: truncated(actor.token),
            source_ip: truncated(actor.source_ip),
        };
        self.changes.audit_events.push(AuditEvent {
            time: self.now(),
            actor,
            request: truncated(request),
            result,
            details,
        });
    }
}

/// Only `apply` knows the IDs of new jobs.
fn submission(first: JobId, count: u32) -> AuditChange {
    let object = match count {
        0 | 1 => format!("job {first}"),
        2.. => format!("jobs {first}-{}", first.0 + u64::from(count - 1)),
    };
    AuditChange {
        object,
        new: Some("submitted".into()),
        ..AuditChange::default()
    }
}

/// Formats a rejection for the audit log.
pub fn rejection_message(reason: &Rejection) -> String {
    match reason {
        Rejection::NotFound { kind, name } => format!("not found: {kind} {name}"),
        Rejection::Conflict { what } => format!("conflict: {what}"),
        Rejection::Changed { what } => format!("changed: {what}"),
        Rejection::LimitExceeded { name, limit } => format!("limit: {name}, {limit}"),
        Rejection::Forbidden { what } => format!("forbidden: {what}"),
        Rejection::InvalidToken => "invalid token".into(),
        Rejection::Invalid { field, message } => format!("invalid {field}: {message}"),
        Rejection::QuotaExceeded { field, message } => format!("quota: {field}: {message}"),
        Rejection::FailedPrecondition { what } => format!("failed precondition: {what}"),
    }
}
