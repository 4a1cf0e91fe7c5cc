//! Queries for events, the audit log and usage records. Finished jobs are in `finished_jobs`.
//!
//! A query that needs a segment that this head lacks fails with [`super::segment::MissingSegment`].

use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;

use model::history::accounting::{UsageQuery, UsageRecord, UsageTotals};
use model::store::{AuditPage, AuditQuery};
use model::{EventBatch, LogIndex, Timestamp};

use super::keys::{self, Block};
use super::segment::{Record, SegmentInfo};
use super::{StateView, segment_layout};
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
    let before = query.before.unwrap_or(LogIndex(u64::MAX));
    let limit = query.limit.clamp(1, limits::AUDIT_PAGE_MAX);
    let (mut page, mut scanned, mut last) = (AuditPage::default(), 0, None);
    let is_full =
        |page: &AuditPage, scanned| page.events.len() >= limit || scanned >= limits::AUDIT_SCAN_MAX;
    let segments = view.catalog.segments().rev().filter(|info| {
        query.since.is_none_or(|since| since <= info.latest)
            && query.until.is_none_or(|until| info.earliest < until)
    });
    for info in segments.filter(|info| info.audit_events > 0 && info.first_index < before) {
        if is_full(&page, scanned) && last != Some(info.last_index) {
            page.next = last;
            break;
        }
        with_records(view, info, Block::Audit, |records| {
            for record in records.iter().rev() {
                let Record::Audit(index, event) = record else {
                    continue;
                };
                if *index >= before {
                    continue;
                }
                if is_full(&page, scanned) && last != Some(*index) {
                    page.next = last;
                    return;
                }
                (scanned, last) = (scanned + 1, Some(*index));
                if query.matches(event) {
                    page.events.push((*index, event.clone()));
                }
            }
        })?;
        if page.next.is_some() {
            break;
        }
    }
    Ok(page)
}

/// A position among the usage records, which are ordered as they were written.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UsageCursor {
    /// Earlier records are skipped.
    since: Timestamp,
    /// The number of a segment, and how many of its usage records are before the position.
    position: (u64, usize),
}

impl From<Timestamp> for UsageCursor {
    /// The position before all records written at this cluster time or later.
    fn from(since: Timestamp) -> UsageCursor {
        let position = (0, 0);
        UsageCursor { since, position }
    }
}

/// Up to `limit` usage records from a position on, and the position after the last one. Those of
/// purged jobs are skipped.
pub(crate) fn usage_records(
    view: &StateView,
    cursor: &UsageCursor,
    limit: usize,
) -> io::Result<(Vec<UsageRecord>, UsageCursor)> {
    let limit = limit.clamp(1, limits::ACCOUNTING_PAGE_MAX);
    let (mut page, mut next) = (Vec::new(), cursor.clone());
    let is_ahead =
        |info: &&SegmentInfo| info.number >= cursor.position.0 && info.latest >= cursor.since;
    for info in view.catalog.retained().filter(is_ahead) {
        with_records(view, info, Block::Usage, |records| {
            for (count, (at, record)) in (1..).zip(usage_of(records)) {
                let position = (info.number, count);
                if position > cursor.position && at >= cursor.since && page.len() < limit {
                    page.push(record.clone());
                    next.position = position;
                }
            }
        })?;
        if page.len() == limit {
            break;
        }
        // Segments without usage records are not read again.
        next.position = next.position.max((info.number, 0));
    }
    Ok((page, next))
}

/// Totals over usage records, grouped as the query says.
pub(crate) fn usage(
    view: &StateView,
    query: &UsageQuery,
) -> io::Result<BTreeMap<String, UsageTotals>> {
    let mut totals = BTreeMap::new();
    let overlaps =
        |info: &&SegmentInfo| info.latest >= query.since && info.earliest_usage < query.until;
    for info in view.catalog.segments().filter(overlaps) {
        with_records(view, info, Block::Usage, |records| {
            for (at, record) in usage_of(records) {
                if (query.since..query.until).contains(&at) {
                    query.add(&mut totals, record);
                }
            }
            for record in records {
                if let Record::UsageSum(sum) = record
                    && (query.since..query.until).contains(&sum.at)
                {
                    query.add_sum(&mut totals, sum);
                }
            }
        })?;
    }
    Ok(totals)
}

fn usage_of<'a>(records: &[&'a Record]) -> impl Iterator<Item = (Timestamp, &'a UsageRecord)> {
    records.iter().copied().filter_map(Record::as_usage)
}

/// Calls `visit` with the records of a block, or with all records of the open segment.
fn with_records(
    view: &StateView,
    info: &SegmentInfo,
    block: Block,
    visit: impl FnOnce(&[&Record]),
) -> io::Result<()> {
    if info.number == view.catalog.open().number {
        visit(&view.catalog.open_records().collect::<Vec<_>>());
    } else {
        let (db, _) = view.segments.database(0);
        let records: Vec<Record> =
            db.read(|reader| segment_layout::block(reader, info.number, block))?;
        visit(&records.iter().collect::<Vec<_>>());
    }
    Ok(())
}
