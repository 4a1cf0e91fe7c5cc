//! Queries on the state machine's database: events, audit log and usage records. Finished jobs are
//! in `finished_jobs`.

use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;

use model::accounting::{AuditEvent, UsageQuery, UsageRecord, UsageTotals};
use model::store::{AuditPage, AuditQuery};
use model::{EventBatch, LogIndex, Timestamp};

use super::{StateView, keys};
use crate::error::io_error;
use crate::limits;

/// Events after the entry `after`; `None` if some of them were removed already.
pub(crate) fn events(
    view: &StateView,
    after: LogIndex,
    limit: usize,
) -> io::Result<Option<Vec<EventBatch>>> {
    let from = after.0.saturating_add(1);
    if from < view.first_event_index {
        return Ok(None);
    }
    let limit = limit.clamp(1, limits::EVENTS_PAGE_MAX);
    let (mut events, mut count) = (Vec::new(), 0);
    // The database may already contain newer entries than the view.
    let end = keys::event(view.index.0.saturating_add(1));
    view.db.scan(&keys::event(from), &end, |_, value| {
        let event: EventBatch = model::format::decode(value)
            .map_err(|reason| io_error(format!("cannot decode events of a log entry: {reason}")))?;
        count += event.events.len();
        events.push(event);
        let full = events.len() >= limit || count >= model::limits::EVENTS_READ_MAX;
        Ok(if full {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        })
    })?;
    Ok(Some(events))
}

/// Matching audit events, newest first. A page never splits the events of one log entry.
pub(crate) fn audit(view: &StateView, query: &AuditQuery) -> io::Result<AuditPage> {
    // The database may already contain newer entries than the view.
    let newest = view.index.0.saturating_add(1);
    let before = query.before.map_or(newest, |before| before.0.min(newest));
    let Some(first) = before.checked_sub(1) else {
        return Ok(AuditPage::default());
    };
    let limit = query.limit.clamp(1, limits::AUDIT_PAGE_MAX);
    let (mut page, mut scanned) = (AuditPage::default(), 0);
    let mut last = None;
    let from = keys::audit(LogIndex(first), u32::MAX);
    view.db
        .scan(&from, &keys::prefix_end(&keys::AUDIT), |key, value| {
            let index = keys::parse_audit(key);
            let index = index.ok_or_else(|| io_error("malformed key in the audit log"))?;
            let full = page.events.len() >= limit || scanned >= limits::AUDIT_SCAN_MAX;
            if full && last != Some(index) {
                page.next = last;
                return Ok(ControlFlow::Break(()));
            }
            scanned += 1;
            last = Some(index);
            let event: AuditEvent = model::format::decode(value)
                .map_err(|reason| io_error(format!("cannot decode an audit event: {reason}")))?;
            let user = query.user.as_ref();
            if user.is_none_or(|user| *user == event.actor.user) {
                page.events.push((index, event));
            }
            Ok(ControlFlow::Continue(()))
        })?;
    Ok(page)
}

/// A position among the usage records, which are ordered as they were written.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UsageCursor(Vec<u8>);

impl From<Timestamp> for UsageCursor {
    /// The position before all records written at this cluster time or later.
    fn from(at: Timestamp) -> UsageCursor {
        UsageCursor(keys::usage_records_from(at).to_vec())
    }
}

/// Up to `limit` usage records from a position on, and the position after the last one.
pub(crate) fn usage_records(
    view: &StateView,
    position: &UsageCursor,
    limit: usize,
) -> io::Result<(Vec<UsageRecord>, UsageCursor)> {
    let limit = limit.clamp(1, limits::ACCOUNTING_PAGE_MAX);
    let (mut records, mut next) = (Vec::new(), position.clone());
    let until = keys::usage_records_from(Timestamp(u64::MAX));
    view.db.scan(&position.0, &until, |key, value| {
        records.push(decode_usage_record(value)?);
        next = UsageCursor([key, &[0]].concat());
        Ok(if records.len() >= limit {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        })
    })?;
    Ok((records, next))
}

fn decode_usage_record(value: &[u8]) -> io::Result<UsageRecord> {
    let record = model::format::decode(value);
    record.map_err(|reason| io_error(format!("cannot decode a usage record: {reason}")))
}

/// Totals over usage records, grouped as the query says.
pub(crate) fn usage(
    view: &StateView,
    query: &UsageQuery,
) -> io::Result<BTreeMap<String, UsageTotals>> {
    let mut totals = BTreeMap::new();
    let (from, until) = (
        keys::usage_records_from(query.since),
        keys::usage_records_from(query.until),
    );
    view.db.scan(&from, &until, |_, value| {
        query.add(&mut totals, &decode_usage_record(value)?);
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(totals)
}
