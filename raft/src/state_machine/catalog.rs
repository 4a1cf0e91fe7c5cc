//! Catalog of the history: a summary of each segment that is not purged by age, and the records
//! of the open one.
//!
//! The catalog is in the state machine's database, so it is written with the applied index and sent
//! with snapshots. Segments end at records that depend only on the log: all heads have the same
//! segments, and can copy them from each other.

use std::io;
use std::ops::ControlFlow;

use model::history::{PurgePoint, PurgePoints, Retention};
use model::{LogIndex, Millis, State, Timestamp};
use rpds::{RedBlackTreeMapSync, VectorSync};

use super::keys;
use super::segment::{self, Record, SegmentInfo, Stage};
use crate::database::{Database, WriteBatch};
use crate::limits;

/// The catalog after some log entry. Clones are cheap.
#[derive(Clone, Default)]
pub(crate) struct Catalog {
    /// The closed segments that are not purged by age, by number.
    closed: RedBlackTreeMapSync<u64, SegmentInfo>,
    /// The number of the oldest segment that has its jobs and tasks.
    first_retained: u64,
    open: SegmentInfo,
    /// The records of the open segment.
    records: VectorSync<Record>,
    /// How many of them are in the database.
    saved: usize,
}

/// Reading.
impl Catalog {
    /// Loads the catalog. A record that does not decode is an error.
    pub(crate) fn load(db: &Database) -> io::Result<Catalog> {
        let mut closed = Vec::new();
        let end = keys::prefix_end(&keys::CATALOG);
        db.scan(&keys::CATALOG, &end, |key, value| {
            closed.push(segment::decode::<SegmentInfo>(key, value)?);
            Ok(ControlFlow::Continue(()))
        })?;
        let open = closed.pop().unwrap_or_default();
        let mut records: VectorSync<Record> = VectorSync::new_sync();
        let from = keys::open_records(open.number, 0);
        let to = keys::open_records(open.number + 1, 0);
        db.scan(&from, &to, |key, value| {
            records.extend(segment::decode::<Vec<Record>>(key, value)?);
            Ok(ControlFlow::Continue(()))
        })?;
        let first_retained = closed.iter().find(|info| !info.are_jobs_purged);
        Ok(Catalog {
            first_retained: first_retained.unwrap_or(&open).number,
            closed: closed.into_iter().map(|info| (info.number, info)).collect(),
            open,
            saved: records.len(),
            records,
        })
    }

    /// The segment that new records are added to.
    pub(crate) fn open(&self) -> &SegmentInfo {
        &self.open
    }

    /// The records of the open segment, in log order.
    pub(crate) fn open_records(&self) -> impl Iterator<Item = &Record> {
        self.records.iter()
    }

    /// The oldest segment that has its jobs and tasks.
    pub(crate) fn first_retained(&self) -> &SegmentInfo {
        self.closed.get(&self.first_retained).unwrap_or(&self.open)
    }

    /// How much of a segment is purged.
    pub(crate) fn stage(&self, number: u64) -> Stage {
        if number >= self.first_retained {
            Stage::Complete
        } else if self.closed.contains_key(&number) {
            Stage::JobsPurged
        } else {
            Stage::AllPurged
        }
    }

    /// The checksum after a closed segment; `None` if the one that follows it is purged by age.
    pub(crate) fn checksum(&self, number: u64) -> Option<u64> {
        let next = number.checked_add(1)?;
        let open = Some(&self.open).filter(|open| open.number == next);
        Some(self.closed.get(&next).or(open)?.checksums.before)
    }

    /// The segments that have records and are not purged by age, oldest first.
    pub(crate) fn segments(&self) -> impl DoubleEndedIterator<Item = &SegmentInfo> {
        self.segments_from(0)
    }

    /// Those of [`Catalog::segments`] that have their jobs and tasks.
    pub(crate) fn retained(&self) -> impl Iterator<Item = &SegmentInfo> {
        self.segments_from(self.first_retained)
    }

    /// Bytes of [`Catalog::retained`].
    pub(crate) fn bytes(&self) -> u64 {
        self.open.end() - self.first_retained().offset
    }

    /// The points up to which the history exceeds the retention; `None` if nothing does. Age is
    /// ignored without `now`. Size never purges accounting or the audit log, because users
    /// control the size.
    pub(crate) fn excess(&self, policy: &Retention, now: Option<Timestamp>) -> Option<PurgePoints> {
        let is_too_old = |info: &&SegmentInfo| {
            let age = now.map(|now| now.since(info.latest));
            age.zip(policy.max_age).is_some_and(|(age, max)| age >= max)
        };
        let is_too_large = |info: &&SegmentInfo| {
            let size = self.open.end() - info.offset;
            policy.max_size.is_some_and(|max| size > max.0) && info.number != self.open.number
        };
        let points = PurgePoints {
            jobs: point_after(self.retained().take_while(is_too_large)),
            accounting: point_after(self.segments().take_while(is_too_old)),
        };
        (points != PurgePoints::default()).then_some(points)
    }

    fn segments_from(&self, number: u64) -> impl DoubleEndedIterator<Item = &SegmentInfo> {
        let open = Some(&self.open).filter(|open| open.records > 0);
        let closed = self.closed.range(number..).map(|(_, info)| info);
        closed.chain(open)
    }
}

/// The point after as many of the segments as one log entry may purge.
fn point_after<'a>(segments: impl Iterator<Item = &'a SegmentInfo>) -> PurgePoint {
    let last = segments.take(limits::PURGE_SEGMENTS_MAX).last();
    last.map_or_else(PurgePoint::default, |last| PurgePoint {
        index: LogIndex(last.last_index.0 + 1),
        time: last.latest.plus(Millis(1)),
    })
}

/// Stores the records of a closed segment durably.
type StoreSegment<'a> = dyn Fn(&SegmentInfo, &[&Record]) -> io::Result<()> + 'a;

/// Writing. A closed segment is durable in the store before the batch removes its records from the
/// database. If the batch is lost, the log yields the same segment again.
impl Catalog {
    /// Adds the records of a log entry, and drops the segments that it purged. `state` is the state
    /// after the entry.
    pub(crate) fn apply(
        &mut self,
        (index, state): (LogIndex, &State),
        records: impl Iterator<Item = Record>,
        store: &StoreSegment<'_>,
        batch: &mut WriteBatch,
    ) -> io::Result<()> {
        let (policy, now) = (&state.policy().retention, state.now());
        for record in records {
            if self.is_full(policy, now) {
                self.close(store, batch)?;
            }
            self.open.add(&record, index, now);
            self.records.push_back_mut(record);
        }
        let PurgePoints { jobs, accounting } = state.meta().purged;
        if self.open.records > 0 && self.open.last_index < jobs.index {
            self.close(store, batch)?;
        }
        while let Some(mut info) = self.closed.get(&self.first_retained).copied()
            && info.last_index < jobs.index
        {
            info.are_jobs_purged = true;
            put_info(batch, &info);
            self.closed.insert_mut(info.number, info);
            self.first_retained += 1;
        }
        while let Some((&number, info)) = self.closed.first()
            && info.last_index < accounting.index
        {
            batch.delete(keys::segment_info(number));
            self.closed.remove_mut(&number);
        }
        Ok(())
    }

    /// Writes the records that were added since the last call, as one value.
    pub(crate) fn save(&mut self, batch: &mut WriteBatch) {
        let unsaved = (self.saved..self.records.len()).filter_map(|at| self.records.get(at));
        let unsaved: Vec<&Record> = unsaved.collect();
        if unsaved.is_empty() {
            return;
        }
        let key = keys::open_records(self.open.number, self.open.records);
        batch.put(key, model::format::encode(&unsaved));
        put_info(batch, &self.open);
        self.saved = self.records.len();
    }

    fn is_full(&self, policy: &Retention, now: Timestamp) -> bool {
        let span = policy
            .max_age
            .map(|age| age.0 / limits::SEGMENTS_PER_AGE_MIN);
        self.open.records > 0
            && (self.open.bytes >= policy.segment_size.0
                || self.open.jobs >= limits::SEGMENT_JOBS_MAX
                || span.is_some_and(|span| now.since(self.open.earliest).0 >= span))
    }

    fn close(&mut self, store: &StoreSegment<'_>, batch: &mut WriteBatch) -> io::Result<()> {
        let (closed, next) = (self.open, self.open.next());
        let records: Vec<_> = self.records.iter().collect();
        store(&closed, &records)?;
        if self.saved > 0 {
            let first_key = |info: SegmentInfo| keys::open_records(info.number, 0);
            batch.delete_range(first_key(closed), first_key(next));
        }
        put_info(batch, &closed);
        put_info(batch, &next);
        self.closed.insert_mut(closed.number, closed);
        (self.open, self.records, self.saved) = (next, VectorSync::new_sync(), 0);
        Ok(())
    }
}

fn put_info(batch: &mut WriteBatch, info: &SegmentInfo) {
    batch.put(keys::segment_info(info.number), model::format::encode(info));
}
