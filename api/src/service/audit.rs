//! The audit log.
//!
//! It contains all commands of callers. Requests that have no command, above all those that change
//! job files, are recorded through a buffer.

use std::mem;

use api_types::history::audit::{AuditEvent, AuditPage};
use model::LogIndex;
use model::command::Command;
use model::history::accounting::{self, AuditResult};
use model::store::AuditQuery;
use model::users::{Role, Scope};
use tokio::time::{Instant, sleep};

use super::audit_buffer::{Kind, to_action};
use super::caller::Caller;
use super::error::Error;
use super::{Service, convert, pagination};
use crate::limits::{AUDIT_FLUSH_INTERVAL, AUDIT_PAGE_DEFAULT, PATH_CHARS_MAX};

pub(crate) use super::audit_buffer::Outcome;

/// Reason recorded for requests that did not finish.
pub(crate) const ABORTED: &str = "aborted";

/// The audit event of a change of job files, or of a session. Recorded when dropped.
pub(crate) struct PendingEvent {
    service: Service,
    kind: Kind,
    /// File path in the request.
    path: String,
}

impl PendingEvent {
    /// Records the event with this result.
    pub(crate) fn finish(mut self, outcome: Outcome) {
        self.kind.outcome = outcome;
    }
}

impl Drop for PendingEvent {
    fn drop(&mut self) {
        let (kind, path) = (self.kind.clone(), mem::take(&mut self.path));
        self.service.audit_buffer.add(Instant::now(), kind, path);
    }
}

impl Caller {
    /// Lists the events of the audit log, newest first. For administrators.
    pub(crate) async fn read_audit(
        &self,
        query: api_types::history::audit::AuditQuery,
    ) -> Result<AuditPage, Error> {
        self.require(Scope::Admin, Role::Admin)?;
        let audit_query = AuditQuery {
            user: query.user,
            before: query.cursor.as_deref().map(position).transpose()?,
            limit: pagination::limit(query.limit, AUDIT_PAGE_DEFAULT)?,
        };
        let page = self.service.store().audit(audit_query).await?;
        let events = page.events.iter();
        Ok(AuditPage {
            items: events
                .map(|(index, event)| event_to_api(*index, event))
                .collect(),
            next_cursor: page.next.map(|index| index.0.to_string()),
        })
    }

    /// Starts the event of a request that changes a job file.
    pub(crate) fn start_event(&self, path: &str) -> PendingEvent {
        self.start_event_of(self.request.text.clone(), path)
    }

    /// Starts an event with this text. Events that differ only in `path` are aggregated.
    pub(super) fn start_event_of(&self, request: String, path: &str) -> PendingEvent {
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

fn event_kind(caller: &Caller, request: String, outcome: Outcome) -> Kind {
    Kind {
        user: caller.name().0.clone(),
        token: caller.token_id().into(),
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
    }
}
