//! Catalog of the history: a summary of each retained segment, and the records of the open one.
//!
//! The catalog is in the state machine's database, so it is written with the applied index and sent
//! with snapshots. Segments end at records that depend only on the log: all heads have the same
//! segments, and can copy them from each other.

use std::collections::VecDeque;
use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;

use model::history::{PurgePoint, Retention};
use model::{LogIndex, Millis, State, Timestamp};
use rpds::VectorSync;

use super::keys;
use super::segment::{self, Record, SegmentInfo};
use super::segment_store::SegmentStore;
use crate::database::{Database, WriteBatch};
use crate::limits;

/// The catalog after some log entry. Clones are cheap.
#[derive(Clone, Default)]
pub(crate) struct Catalog {
    /// The closed segments that are not purged, oldest first.
    closed: Arc<VecDeque<SegmentInfo>>,
    open: SegmentInfo,
    /// The records of the open segment.
    records: VectorSync<Record>,
    /// How many of them are in the database.
    saved: usize,
}

/// Reading.
impl Catalog {
    /// Loads the catalog. Records of the open segment that do not decode are skipped: all heads
    /// have the same ones, so an error would keep the cluster from starting.
    pub(crate) fn load(db: &Database) -> io::Result<Catalog> {
        let mut closed = VecDeque::new();
        let end = keys::prefix_end(&keys::CATALOG);
        db.scan(&keys::CATALOG, &end, |key, value| {
            closed.push_back(segment::decode::<SegmentInfo>(key, value)?);
            Ok(ControlFlow::Continue(()))
        })?;
        let open = closed.pop_back().unwrap_or_default();
        let mut records = VectorSync::new_sync();
        let from = keys::open_records(open.number, 0);
        let to = keys::open_records(open.number + 1, 0);
        db.scan(&from, &to, |key, value| {
            match segment::decode::<Vec<Record>>(key, value) {
                Ok(decoded) => records.extend(decoded),
                Err(error) => tracing::error!(%error, "records are lost, please report this bug"),
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(Catalog {
            closed: Arc::new(closed),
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

    /// The oldest segment that is not purged.
    pub(crate) fn first(&self) -> &SegmentInfo {
        self.closed.front().unwrap_or(&self.open)
    }

    /// The segments that have records and are not purged, oldest first.
    pub(crate) fn segments(&self) -> impl DoubleEndedIterator<Item = &SegmentInfo> {
        let open = Some(&self.open).filter(|open| open.records > 0);
        self.closed.iter().chain(open)
    }

    /// Bytes of the segments that are not purged.
    pub(crate) fn bytes(&self) -> u64 {
        self.open.end() - self.first().offset
    }

    /// The point up to which the history exceeds the retention; `None` if nothing does. Age is
    /// ignored without `now`.
    pub(crate) fn excess(&self, policy: &Retention, now: Option<Timestamp>) -> Option<PurgePoint> {
        let exceeds = |info: &&SegmentInfo| {
            let age = now.map(|now| now.since(info.latest));
            let size = self.open.end() - info.offset;
            let is_too_old = age.zip(policy.max_age).is_some_and(|(age, max)| age >= max);
            let is_too_large = policy.max_size.is_some_and(|max| size > max.0);
            is_too_old || is_too_large && info.number != self.open.number
        };
        let excess = self.segments().take_while(exceeds);
        let last = excess.take(limits::PURGE_SEGMENTS_MAX).last()?;
        Some(PurgePoint {
            index: LogIndex(last.last_index.0 + 1),
            time: last.latest.plus(Millis(1)),
        })
    }
}

/// Writing. A closed segment is durable in the store before the batch removes its records from the
/// database. If the batch is lost, the log yields the same segment again.
impl Catalog {
    /// Adds the records of a log entry, and drops the segments that it purged. `state` is the state
    /// after the entry.
    pub(crate) fn apply(
        &mut self,
        (index, state): (LogIndex, &State),
        records: impl Iterator<Item = Record>,
        store: &SegmentStore,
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
        let is_purged = |info: &SegmentInfo| info.last_index < state.meta().purged.index;
        if self.open.records > 0 && is_purged(&self.open) {
            self.close(store, batch)?;
        }
        while let Some(info) = self.closed.front().filter(|info| is_purged(info)) {
            batch.delete(keys::segment_info(info.number));
            Arc::make_mut(&mut self.closed).pop_front();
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

    fn close(&mut self, store: &SegmentStore, batch: &mut WriteBatch) -> io::Result<()> {
        let (closed, next) = (self.open, self.open.next());
        store.put_records(closed.number, &self.records.iter().collect::<Vec<_>>())?;
        if self.saved > 0 {
            let first_key = |info: SegmentInfo| keys::open_records(info.number, 0);
            batch.delete_range(first_key(closed), first_key(next));
        }
        put_info(batch, &closed);
        put_info(batch, &next);
        Arc::make_mut(&mut self.closed).push_back(closed);
        (self.open, self.records, self.saved) = (next, VectorSync::new_sync(), 0);
        Ok(())
    }
}

fn put_info(batch: &mut WriteBatch, info: &SegmentInfo) {
    batch.put(keys::segment_info(info.number), model::format::encode(info));
}
