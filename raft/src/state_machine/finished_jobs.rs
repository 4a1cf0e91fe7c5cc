//! Queries for finished jobs: one by id, and pages of matching jobs.
//!
//! Every filter except a part of the name has an index, and all indexes have the same order: latest
//! first. A page is the intersection of the indexes of its filters, found by a leapfrog join: each
//! cursor seeks to the position of the most advanced one, so the cost depends on the shortest
//! index. Steps and bytes per page are limited ([`limits::FINISHED_STEPS_MAX`],
//! [`limits::FINISHED_PAGE_BYTES_MAX`]): a page may therefore have a next cursor although it is not
//! full (`docs/adr/0017-indexes-of-finished-jobs.md`).
//!
//! The jobs of the open segment are in memory and have no index. A query fails with
//! [`MissingSegment`] if a segment that this head lacks could change its result.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::io;

use model::history::PurgedJob;
use model::jobs::FinishedJob;
use model::jobs::attempt::Outcome;
use model::jobs::task::FinishedTask;
use model::store::{FinishedJobPage, FinishedJobQuery};
use model::{JobId, State, TaskId, Timestamp};

use super::keys::{self, IndexedField, SortKey};
use super::segment::{MissingSegment, Record};
use super::{StateView, large_jobs, segment_layout};
use crate::database::{Cursor, Reader};
use crate::error::io_error;
use crate::limits;

/// Cursor steps before a seek.
const SCAN_STEPS: usize = 4;
/// Cost of a seek, in steps.
const SEEK_STEPS: usize = 8;
/// Cost of reading a job's record, in steps.
const RECORD_STEPS: usize = 8;

/// Reads a finished job; `None` if it is purged.
pub(crate) fn job(view: &StateView, id: JobId) -> io::Result<Option<FinishedJob>> {
    if let Some(job) = open_jobs(view).find(|job| job.id == id) {
        return Ok(Some(job.clone()));
    }
    let (db, missing) = view.segments.database(view.catalog.open().number);
    db.read(|reader| {
        let key = keys::finished_job(id);
        let job = reader
            .get(&key)?
            .map(|bytes| large_jobs::decode(&key, bytes))
            .transpose()?;
        match missing {
            Some(number) if job.is_none() && reader.get(&keys::purged_job(id))?.is_none() => {
                Err(MissingSegment(number).into())
            }
            Some(_) | None => Ok(job),
        }
    })
}

/// Reads what remains of a job for which [`job`] returned `None`.
pub(crate) fn purged_job(view: &StateView, id: JobId) -> io::Result<Option<PurgedJob>> {
    let (db, missing) = view.segments.database(view.catalog.open().number);
    let job = db.read(|reader| segment_layout::get(reader, &keys::purged_job(id)))?;
    match missing {
        Some(number) if job.is_none() && number < view.catalog.first_retained().number => {
            Err(MissingSegment(number).into())
        }
        Some(_) | None => Ok(job),
    }
}

/// Reads a finished task of an array; `None` if it had no attempt or is purged.
pub(crate) fn task(view: &StateView, id: TaskId) -> io::Result<Option<FinishedTask>> {
    Ok(tasks(view, &[id])?.pop().flatten())
}

/// Reads finished tasks, with one pass over each segment that has any.
pub(crate) fn tasks(view: &StateView, ids: &[TaskId]) -> io::Result<Vec<Option<FinishedTask>>> {
    let wanted = BTreeSet::from_iter(ids);
    let open = view
        .catalog
        .open_records()
        .filter_map(Record::as_task)
        .filter(|task| wanted.contains(&task.id));
    let open: BTreeMap<_, _> = open.map(|task| (task.id, task)).collect();
    let (db, missing) = view.segments.database(view.catalog.open().number);
    let others = ids
        .iter()
        .filter(|id| !open.contains_key(id))
        .copied()
        .collect();
    let sealed = db.read(|reader| segment_layout::tasks(reader, others))?;
    let tasks = Vec::from_iter(
        ids.iter()
            .map(|id| open.get(id).copied().or(sealed.get(id)).cloned()),
    );
    match missing {
        Some(number) if tasks.contains(&None) && number >= view.catalog.first_retained().number => {
            Err(MissingSegment(number).into())
        }
        Some(_) | None => Ok(tasks),
    }
}

fn open_jobs(view: &StateView) -> impl Iterator<Item = &FinishedJob> {
    view.catalog.open_records().filter_map(Record::as_job)
}

/// Decodes the record of an indexed job, which must exist.
pub(super) fn parse(id: JobId, bytes: Option<&[u8]>) -> io::Result<FinishedJob> {
    let bytes = bytes.ok_or_else(|| io_error(format!("finished job {id} has no record")))?;
    model::format::decode(bytes).map_err(|reason| {
        io_error(format!(
            "cannot decode the record of finished job {id}: {reason}"
        ))
    })
}

pub(super) fn malformed(key: &[u8]) -> io::Error {
    let key = key.escape_ascii();
    io_error(format!(
        "malformed key in the index of finished jobs: {key}"
    ))
}

/// Matching finished jobs, latest first.
pub(crate) fn page(view: &StateView, query: &FinishedJobQuery) -> io::Result<FinishedJobPage> {
    page_with_steps(view, query).map(|(page, _)| page)
}

/// Like [`page`], with the number of steps.
pub(crate) fn page_with_steps(
    view: &StateView,
    query: &FinishedJobQuery,
) -> io::Result<(FinishedJobPage, usize)> {
    let Some(first) = first(query) else {
        return Ok((FinishedJobPage::default(), 0));
    };
    // The oldest possible match ended at `since` and has the lowest id.
    let last = query
        .since
        .map_or(SortKey::LAST, |since| SortKey::new(since, JobId(0)));
    let (db, missing) = view.segments.database(view.catalog.open().number);
    let (mut page, steps) = db.read(|reader| {
        let mut lists = lists(reader, query, first)?;
        let mut intersection = Intersection { last, steps: 0 };
        let page = intersection.page(reader, &view.state, &mut lists, query, first)?;
        Ok((page, intersection.steps))
    })?;
    add_open_jobs(view, query, &mut page);
    // The page covers the time from `oldest` on.
    let oldest = page.next.map(|(at, _)| at).max(query.since);
    let segments = view.catalog.retained();
    let mut uncertain = segments.take_while(|info| Some(info.number) <= missing);
    match missing {
        Some(number) if uncertain.any(|info| Some(info.latest) >= oldest) => {
            Err(MissingSegment(number).into())
        }
        Some(_) | None => Ok((page, steps)),
    }
}

/// Merges the matching jobs of the open segment into a page of the closed ones. The store may have
/// them too, if the segment was closed after the view.
fn add_open_jobs(view: &StateView, query: &FinishedJobQuery, page: &mut FinishedJobPage) {
    let position = |job: &FinishedJob| (job.finished_at, job.id);
    let belongs = |job: &&FinishedJob| {
        query.after.is_none_or(|after| position(job) < after)
            && page.next.is_none_or(|next| position(job) >= next)
            && query.matches(job)
    };
    let mut jobs: Vec<&FinishedJob> = open_jobs(view).filter(belongs).collect();
    if jobs.is_empty() {
        return;
    }
    jobs.extend(&page.jobs);
    jobs.sort_by_key(|job| Reverse(position(job)));
    jobs.dedup_by_key(|job| job.id);
    let limit = query.limit.clamp(1, limits::FINISHED_PAGE_MAX);
    let mut bytes = 0;
    let fits = |job: &&&FinishedJob| {
        let has_room = bytes < limits::FINISHED_PAGE_BYTES_MAX;
        bytes += job.spec.heap_bytes();
        has_room
    };
    let kept = jobs.iter().take(limit).take_while(fits);
    let kept: Vec<FinishedJob> = kept.map(|job| FinishedJob::clone(job)).collect();
    if kept.len() < jobs.len() {
        page.next = kept.last().map(position);
    }
    page.jobs = kept;
}

/// The sort key where the page begins; `None` if nothing can match.
fn first(query: &FinishedJobQuery) -> Option<SortKey> {
    let until = match query.until {
        // `until` is exclusive: the latest possible match ended a millisecond earlier.
        Some(until) => SortKey::new(Timestamp(until.0.checked_sub(1)?), JobId(u64::MAX)),
        None => SortKey::FIRST,
    };
    let after = query.after;
    let after = after.map_or(SortKey::FIRST, |(ended, id)| SortKey::new(ended, id).next());
    Some(until.max(after))
}

/// Opens the indexes to intersect; the index of all jobs if there is no other filter.
fn lists<'a>(
    reader: &'a Reader<'_>,
    query: &FinishedJobQuery,
    first: SortKey,
) -> io::Result<Vec<Merge<'a>>> {
    let prefix =
        |field, value: &Option<String>| value.as_ref().map(|value| keys::index_value(field, value));
    let single = [
        query.owner.as_ref().map(keys::owner),
        prefix(IndexedField::Project, &query.project),
        prefix(IndexedField::Queue, &query.queue),
        prefix(IndexedField::Image, &query.image),
        prefix(IndexedField::Tag, &query.tag),
    ];
    let mut filters: Vec<Vec<Vec<u8>>> =
        single.into_iter().flatten().map(|key| vec![key]).collect();
    if !query.outcomes.is_empty() {
        let mut states: Vec<&str> = query
            .outcomes
            .iter()
            .copied()
            .map(Outcome::as_str)
            .collect();
        states.sort_unstable();
        states.dedup();
        let keys = states
            .iter()
            .map(|state| keys::index_value(IndexedField::State, state));
        filters.push(keys.collect());
    }
    if filters.is_empty() {
        filters.push(vec![keys::BY_TIME.to_vec()]);
    }
    let open = |prefixes: Vec<Vec<u8>>| {
        let lists = prefixes
            .into_iter()
            .map(|prefix| KeyRange::open(reader, prefix, first));
        lists.collect::<io::Result<Vec<_>>>().map(Merge)
    };
    filters.into_iter().map(open).collect()
}

/// A cursor over one index prefix.
struct KeyRange<'a> {
    prefix: Vec<u8>,
    cursor: Cursor<'a>,
    /// The current position; [`SortKey::LAST`] at the end.
    at: SortKey,
}

/// The union of disjoint index prefixes.
struct Merge<'a>(Vec<KeyRange<'a>>);

/// The intersection of several indexes.
struct Intersection {
    /// The last position that can match.
    last: SortKey,
    steps: usize,
}

impl<'a> KeyRange<'a> {
    fn open(reader: &'a Reader<'_>, prefix: Vec<u8>, first: SortKey) -> io::Result<KeyRange<'a>> {
        let cursor = reader.cursor(&keys::prefix_end(&prefix));
        let at = SortKey::FIRST;
        let mut list = KeyRange { prefix, cursor, at };
        list.seek(first)?;
        Ok(list)
    }

    fn seek(&mut self, to: SortKey) -> io::Result<()> {
        let key = [self.prefix.as_slice(), &to.bytes()].concat();
        self.cursor.seek(&key)?;
        self.read_position()
    }

    fn read_position(&mut self) -> io::Result<()> {
        self.at = match self.cursor.key() {
            Some(key) => SortKey::parse(key).ok_or_else(|| malformed(key))?,
            None => SortKey::LAST,
        };
        Ok(())
    }

    /// Moves to the first position at or after `to`.
    fn advance_to(&mut self, to: SortKey, steps: &mut usize) -> io::Result<()> {
        for _ in 0..SCAN_STEPS {
            if self.at >= to {
                return Ok(());
            }
            *steps += 1;
            self.cursor.next()?;
            self.read_position()?;
        }
        if self.at < to {
            *steps += SEEK_STEPS;
            self.seek(to)?;
        }
        Ok(())
    }
}

impl Merge<'_> {
    fn advance_to(&mut self, to: SortKey, steps: &mut usize) -> io::Result<SortKey> {
        let mut next = SortKey::LAST;
        for list in &mut self.0 {
            list.advance_to(to, steps)?;
            next = next.min(list.at);
        }
        Ok(next)
    }
}

impl Intersection {
    fn page(
        &mut self,
        reader: &Reader<'_>,
        state: &State,
        lists: &mut [Merge<'_>],
        query: &FinishedJobQuery,
        first: SortKey,
    ) -> io::Result<FinishedJobPage> {
        let limit = query.limit.clamp(1, limits::FINISHED_PAGE_MAX);
        let count: usize = lists.iter().map(|index| index.0.len()).sum();
        // The steps of a full page without mismatches are not counted against the limit.
        let max_steps =
            limits::FINISHED_STEPS_MAX + limit * (RECORD_STEPS + count * (SCAN_STEPS + SEEK_STEPS));
        let (mut page, mut at, mut bytes) = (FinishedJobPage::default(), first, 0);
        while let Some(found) = self.intersect(lists, &mut at, max_steps)? {
            let is_full = page.jobs.len() == limit || bytes >= limits::FINISHED_PAGE_BYTES_MAX;
            if !found || is_full || self.steps >= max_steps {
                page.next = Some(at.previous().job());
                break;
            }
            let (_, id) = at.job();
            if query.skips_kept && state.kept_job(id).is_some() {
                at = at.next();
                continue;
            }
            self.steps += RECORD_STEPS;
            let record = reader.get(&keys::finished_job(id))?;
            let job = parse(id, record.as_deref())?;
            // Many short strings take more memory than their encoding.
            bytes += record.map_or(0, |record| record.len().max(job.spec.heap_bytes()));
            if query.matches(&job) {
                page.jobs.push(job);
            }
            at = at.next();
        }
        Ok(page)
    }

    /// Moves `at` to the next position that is in all indexes. Returns false if the steps ran out
    /// before, and `None` at the end.
    fn intersect(
        &mut self,
        lists: &mut [Merge<'_>],
        at: &mut SortKey,
        max_steps: usize,
    ) -> io::Result<Option<bool>> {
        let (mut matching, all) = (0, lists.len());
        while matching < all {
            for index in &mut *lists {
                let found = index.advance_to(*at, &mut self.steps)?;
                if found > self.last || found == SortKey::LAST {
                    return Ok(None);
                }
                matching = if found > *at { 1 } else { matching + 1 };
                *at = found;
                if matching == all {
                    break;
                }
            }
            if matching < all && self.steps >= max_steps {
                return Ok(Some(false));
            }
        }
        Ok(Some(true))
    }
}
