//! A cache of the resource usage in recent hours.

use std::collections::BTreeMap;

use model::history::accounting::{UsageBy, UsageQuery, UsageTotals};
use model::store::{ReplicatedStore, StoreError};
use model::{LogIndex, Millis, Timestamp};

/// Milliseconds per hour.
pub(crate) const HOUR: u64 = 3_600_000;

/// Sums of the accounting records of recent hours.
#[derive(Default)]
pub(crate) struct HourlyUsage {
    /// The records before `until`, by hours since 1970.
    hours: BTreeMap<u64, UsageTotals>,
    /// A cluster time that has been reached, so that no record is written before it any more.
    until: Timestamp,
    /// The records at `until`, as of the log entry `index`.
    latest: UsageTotals,
    index: LogIndex,
}

impl HourlyUsage {
    /// The sum of the records of an hour since 1970.
    pub(crate) fn of_hour(&self, hour: u64) -> UsageTotals {
        let sum = self.hours.get(&hour).cloned().unwrap_or_default();
        if hour == self.until.0 / HOUR {
            sum.plus(&self.latest)
        } else {
            sum
        }
    }

    /// Adds the new records, and forgets the hours before `first`.
    pub(crate) async fn update(
        &mut self,
        store: &dyn ReplicatedStore,
        first: u64,
    ) -> Result<(), StoreError> {
        let index = store.applied();
        if index == self.index {
            return Ok(());
        }
        let now = store.read().now();
        self.hours.retain(|hour, _| *hour >= first);
        self.until = self.until.max(Timestamp(first * HOUR).min(now));
        while self.until < now {
            let hour = self.until.0 / HOUR;
            let end = Timestamp((hour + 1) * HOUR).min(now);
            let added = sum(store, self.until, end).await?;
            let total = self.hours.entry(hour).or_default();
            *total = total.plus(&added);
            self.until = end;
        }
        self.latest = sum(store, self.until, self.until.plus(Millis(1))).await?;
        self.index = index;
        Ok(())
    }
}

async fn sum(
    store: &dyn ReplicatedStore,
    since: Timestamp,
    until: Timestamp,
) -> Result<UsageTotals, StoreError> {
    let query = UsageQuery {
        by: UsageBy::State,
        since,
        until,
        owner: None,
        project: None,
    };
    let sums = store.usage(query).await?.into_values();
    Ok(sums.fold(UsageTotals::default(), |total, sum| total.plus(&sum)))
}
