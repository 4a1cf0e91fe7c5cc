//! The audit log.
//!
//! It contains all commands of callers. Requests that have no command, above all those that change
//! job files, are recorded through a buffer.

use std::mem;
use std::time::Duration;

use api_types::history::audit::{AuditChange, AuditEvent, AuditPage, CanIQuery, CanIResponse};
use model::LogIndex;
use model::command::Command;
use model::history::accounting::{self, AuditResult};
use model::store::AuditQuery;
use model::users::{Role, Scope};
use tokio::time::{Instant, sleep};

use super::audit_buffer::{Kind, Outcome, to_action};
use crate::convert;
use crate::front_end::extract::{Json, Query};
use crate::jobs::pagination;
use crate::limits::{AUDIT_FLUSH_INTERVAL, AUDIT_PAGE_DEFAULT, PATH_CHARS_MAX};
use crate::service::Service;
use crate::service::caller::Caller;
use crate::service::error::Error;
use crate::v1::authz::{self, Ownership};

/// How long a request looks for its first event.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(2);
/// Reason recorded for requests that did not finish.
pub(crate) const ABORTED: &str = "aborted";

/// The audit event of a change of job files, or of a session. Recorded when dropped.
pub(crate) struct PendingEvent {
    service: Service,
    kind: Kind,
    /// File path in the request.
    path: String,
}

/// List the events of the audit log, newest first. For administrators.
#[utoipa::path(
    get, path = "/audit", tag = "audit", params(api_types::history::audit::AuditQuery),
    responses((status = 200, body = AuditPage)),
)]
pub(crate) async fn read_audit(
    caller: Caller,
    Query(query): Query<api_types::history::audit::AuditQuery>,
) -> Result<Json<AuditPage>, Error> {
    caller.require(Scope::Admin, Role::Admin)?;
    let time = |field, text: Option<String>| {
        let parsed = text.map(|text| convert::parse_time(field, &text));
        parsed.transpose()
    };
    let limit = pagination::limit(query.limit, AUDIT_PAGE_DEFAULT)?;
    let mut audit_query = AuditQuery {
        user: query.user,
        about: query.about,
        since: time("since", query.since)?,
        until: time("until", query.until)?,
        before: query.cursor.as_deref().map(position).transpose()?,
        limit,
    };
    let deadline = Instant::now() + SEARCH_TIME_MAX;
    let mut page = caller.service.store().audit(audit_query.clone()).await?;
    // One read examines a limited number of events, of which a filter may leave none.
    while page.next.is_some() && page.events.is_empty() && Instant::now() < deadline {
        audit_query.before = page.next;
        page = caller.service.store().audit(audit_query.clone()).await?;
    }
    let events = page.events.iter();
    Ok(Json(AuditPage {
        items: events
            .map(|(index, event)| event_to_api(*index, event))
            .collect(),
        next_cursor: page.next.map(|index| index.0.to_string()),
    }))
}

/// Check whether the caller is authorized to send a request.
#[utoipa::path(
    get, path = "/can-i", tag = "audit", params(CanIQuery),
    responses((status = 200, body = CanIResponse)),
)]
pub(crate) async fn can_i(
    caller: Caller,
    Query(query): Query<CanIQuery>,
) -> Result<Json<CanIResponse>, Error> {
    let method = query.method.to_ascii_uppercase();
    let Some(permission) = authz::match_path(&method, &query.path) else {
        let shown: String = query.path.chars().take(80).collect();
        let message = format!("{method} {shown} is not an API operation");
        let hint = "use a method and path from /api/v1/openapi.json";
        return Err(Error::invalid("path", message, hint));
    };
    Ok(Json(match permission.check(&caller) {
        Err(error) => CanIResponse {
            allowed: false,
            reason: Some(error.detail.clone()),
        },
        Ok(()) => CanIResponse {
            allowed: true,
            reason: ownership_text(permission.ownership).map(Into::into),
        },
    }))
}

impl Caller {
    /// Starts the event of a request that changes a job file.
    pub(crate) fn start_event(&self, path: &str) -> PendingEvent {
        self.start_event_of(self.request.text.clone(), path)
    }

    /// Starts an event with this text. Events that differ only in `path` are aggregated.
    pub(crate) fn start_event_of(&self, request: String, path: &str) -> PendingEvent {
        let outcome = Outcome::Failed(ABORTED.into());
        PendingEvent {
            service: self.service.clone(),
            kind: event_kind(self, request, outcome),
            path: path.chars().take(PATH_CHARS_MAX).collect(),
        }
    }

    /// Records that the request of a caller was denied.
    pub(crate) fn record_denied(&self, reason: String) {
        // Requests for different paths are aggregated.
        let (method, path) = self.request.text.split_once(' ').unwrap_or_default();
        let kind = event_kind(self, method.into(), Outcome::Denied(reason));
        self.service
            .audit_buffer
            .add(Instant::now(), kind, path.into());
    }
}

impl Service {
    /// Writes buffered events to the audit log at regular intervals, until cancelled.
    pub(crate) async fn flush_audit_periodically(&self) {
        loop {
            self.audit_buffer.not_empty.notified().await;
            while !self.audit_buffer.is_empty() {
                sleep(AUDIT_FLUSH_INTERVAL).await;
                self.flush_audit(false).await;
            }
        }
    }

    /// Writes the buffered events that are due, or all of them when the server stops.
    pub(crate) async fn flush_audit(&self, all: bool) {
        let taken = self.audit_buffer.take(Instant::now(), all);
        for chunk in taken.chunks(model::limits::AUDITED_ACTIONS_MAX) {
            let actions = chunk.iter().cloned().map(to_action).collect();
            let command = Command::RecordActions(actions);
            if self.propose_internal(command).await.is_err() {
                let count = chunk.len();
                tracing::warn!(count, "writing audit events failed, will retry");
                self.audit_buffer.requeue(chunk.to_vec());
            }
        }
    }
}

impl PendingEvent {
    /// Records the event with this result.
    pub(crate) fn finish(mut self, outcome: Outcome) {
        self.kind.outcome = outcome;
    }
}

impl Drop for PendingEvent {
    fn drop(&mut self) {
        let kind = self.kind.clone();
        let path = mem::take(&mut self.path);
        self.service.audit_buffer.add(Instant::now(), kind, path);
    }
}

fn event_kind(caller: &Caller, request: String, outcome: Outcome) -> Kind {
    Kind {
        user: caller.name().0.clone(),
        token: if let model::Credential::Attempt(own) = caller.credential {
            format!("job {}", own.attempt)
        } else {
            caller.token_id().into()
        },
        source_ip: caller.request.source_ip.to_string(),
        request,
        outcome,
    }
}

/// Parses a cursor: the log index of the last event on the previous page.
fn position(cursor: &str) -> Result<LogIndex, Error> {
    let index = cursor.parse().map(LogIndex);
    index.map_err(|_| {
        let hint = "pass `next_cursor` of the previous page unchanged";
        Error::invalid("cursor", "is not a valid cursor", hint)
    })
}

fn event_to_api(index: LogIndex, event: &accounting::AuditEvent) -> AuditEvent {
    let (result, reason, times) = match &event.result {
        AuditResult::Done => ("done", None, None),
        AuditResult::Rejected(reason) => ("rejected", Some(reason.clone()), None),
        AuditResult::Denied { reason, times } => ("denied", Some(reason.clone()), Some(*times)),
        AuditResult::Repeated { times } => ("done", None, Some(*times)),
        AuditResult::Failed { reason, times } => ("failed", Some(reason.clone()), Some(*times)),
    };
    let changes = event.details.changes.iter().map(|change| AuditChange {
        object: change.object.clone(),
        field: Some(change.field.clone()).filter(|field| !field.is_empty()),
        old: change.old.clone(),
        new: change.new.clone(),
    });
    AuditEvent {
        index: index.0,
        time: convert::time(event.time),
        user: event.actor.user.clone(),
        token: event.actor.token.clone(),
        source_ip: event.actor.source_ip.clone(),
        request: event.request.clone(),
        result: result.into(),
        reason,
        count: times,
        affected_users: event.details.users.clone(),
        changes: changes.collect(),
        omitted_changes: Some(event.details.omitted).filter(|count| *count > 0),
    }
}

/// Which objects the permission applies to.
fn ownership_text(ownership: Ownership) -> Option<&'static str> {
    match ownership {
        Ownership::Any => None,
        Ownership::VisibleJobs => {
            Some("for your own jobs, and those of projects that share them with you")
        }
        Ownership::OwnJobs => Some("for your own jobs"),
        Ownership::Own => Some("for your own objects"),
        Ownership::Accessible => Some("for projects, queues and volumes that you have access to"),
        Ownership::Managed => Some("for projects that you manage"),
    }
}
