//! Sets the retention of the history, and records how far it is purged.

pub(super) mod audit;
pub(super) mod import;

use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{ApplyContext, invalid};
use crate::command::{Rejection, Reply};
use crate::history::{PurgePoint, PurgePoints, Retention, SetAside};
use crate::limits::{RETAINED_SEGMENTS_MIN, RETENTION_AGE_MIN, SEGMENT_SIZE_MAX, SEGMENT_SIZE_MIN};
use crate::table::RecordKey;
use crate::unit::Bytes;

/// Records that one entry of the log drops.
const DROPPED_RECORDS_MAX: usize = 10_000;

impl ApplyContext<'_> {
    pub(super) fn set_retention(&mut self, retention: Retention) -> Result<Reply, Rejection> {
        if retention.max_age.is_some_and(|age| age < RETENTION_AGE_MIN) {
            let message = format!("at least {} seconds", RETENTION_AGE_MIN.0 / 1000);
            return Err(invalid("history.max_age_seconds", message));
        }
        if !(SEGMENT_SIZE_MIN..=SEGMENT_SIZE_MAX).contains(&retention.segment_size) {
            let message = format!("{SEGMENT_SIZE_MIN} to {SEGMENT_SIZE_MAX}");
            return Err(invalid("history.segment_bytes", message));
        }
        let size_min = Bytes(retention.segment_size.0 * RETAINED_SEGMENTS_MIN);
        if retention.max_size.is_some_and(|size| size < size_min) {
            let message = format!("at least {size_min}, which is {RETAINED_SEGMENTS_MIN} segments");
            return Err(invalid("history.max_bytes", message));
        }
        Arc::make_mut(&mut self.state.policy).retention = retention;
        self.mark_dirty(RecordKey::Policy);
        Ok(Reply::Done)
    }

    /// Ignores the records of users who have reached their limit.
    pub(super) fn set_aside(&mut self, records: Vec<SetAside>) -> Reply {
        for aside in records {
            if self.state.set_aside.has_room_for(&aside.owner) {
                self.mark_dirty(aside.record.key());
                self.state.set_aside.put(aside);
            }
        }
        Reply::Done
    }

    pub(super) fn drop_set_aside(&mut self) -> Reply {
        let jobs = self.state.unneeded_set_aside();
        let keys = jobs.flat_map(|job| self.state.set_aside.keys_of(job, DROPPED_RECORDS_MAX));
        for key in Vec::from_iter(keys.take(DROPPED_RECORDS_MAX)) {
            self.state.set_aside.remove(&key);
            self.mark_dirty(key);
        }
        Reply::Done
    }

    /// A point never moves back, and never beyond this entry.
    pub(super) fn purge_history(&mut self, points: PurgePoints) -> Reply {
        let (now, index) = (self.now(), self.at.index);
        let advance = |current: &mut PurgePoint, to: PurgePoint| {
            current.index = current.index.max(to.index.min(index));
            current.time = current.time.max(to.time).min(now);
        };
        let purged = &mut self.state.meta.purged;
        advance(&mut purged.accounting, points.accounting);
        advance(&mut purged.jobs, points.accounting);
        advance(&mut purged.jobs, points.jobs);
        self.mark_dirty(RecordKey::Meta);
        Reply::Done
    }
}
