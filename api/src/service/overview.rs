//! A summary of the cluster: its load, the jobs that wait, and the last day.
//!
//! Open web pages request it often. So it contacts no node, explains few jobs, and reads each
//! accounting record once per head.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use api_types::history::usage::{self, UsageRow};
use api_types::jobs::overview::{Overview, WaitingJobs};
use api_types::jobs::top::TopSort;
use model::history::accounting::{UsageBy, UsageQuery, UsageTotals};
use model::jobs::query::JobFilter;
use model::store::{ReplicatedStore, StoreError};
use model::{LogIndex, Millis, State, Timestamp};

use super::caller::Caller;
use super::convert::job::{View, from_active};
use super::error::Error;
use super::pool::run_to_completion;
use super::{Service, blocking, convert, top};
use crate::limits::{OVERVIEW_HOURS, OVERVIEW_ROWS_MAX};

/// Milliseconds per hour.
const HOUR: u64 = 3_600_000;

/// Sums of the accounting records of recent hours.
#[derive(Default)]
pub(super) struct HourlyUsage {
    /// The records before `until`, by hours since 1970.
    hours: BTreeMap<u64, UsageTotals>,
    /// A cluster time that has been reached, so that no record is written before it any more.
    until: Timestamp,
    /// The records at `until`, as of the log entry `index`.
    latest: UsageTotals,
    index: LogIndex,
}

impl Caller {
    /// Returns the summary, from the local state of this head.
    pub(crate) async fn overview(&self) -> Result<Overview, Error> {
        let (state, service) = (self.read()?, self.service.clone());
        let hours = run_to_completion((), async move { service.recent_hours().await }).await?;
        let caller = self.clone();
        let overview = move || {
            let usages = top::queue_usages(&state);
            Overview {
                cluster: top::totals(&state, usages.values()),
                queues: caller.queues(&state, &usages, TopSort::Cpu, OVERVIEW_ROWS_MAX),
                waiting: caller.waiting_jobs(&state),
                hours: hours.unwrap_or_default(),
            }
        };
        blocking::run_if(true, overview).await
    }

    fn waiting_jobs(&self, state: &State) -> Vec<WaitingJobs> {
        let filter = JobFilter {
            owner: (!self.can_view_all()).then(|| self.name().clone()),
            ..JobFilter::default()
        };
        let classes = state.pending_classes();
        let classes =
            classes.filter(|(class, _)| filter.owner.as_ref().is_none_or(|it| *it == class.owner));
        let deferred = state.job_groups(&filter);
        let deferred = deferred.filter(|(_, group, _)| group.status.is_deferred);
        let mut sets: Vec<_> = classes.map(|(_, jobs)| jobs).collect();
        sets.extend(deferred.map(|(_, _, jobs)| jobs));
        sets.sort_by_key(|jobs| Reverse(jobs.len()));
        let now = self.service.now();
        let rows = sets.into_iter().take(OVERVIEW_ROWS_MAX).filter_map(|jobs| {
            let first = from_active(state, state.job(jobs.first()?)?, None, now, View::Basic);
            Some(WaitingJobs {
                owner: first.owner,
                queue: first.queue,
                jobs: jobs.len() as u64,
                first: first.id,
                submitted_at: first.submitted_at,
                reason: first.reason?,
                reason_code: first.reason_code?,
            })
        });
        rows.collect()
    }
}

impl Service {
    async fn recent_hours(&self) -> Result<Vec<UsageRow>, StoreError> {
        let mut cache = self.hourly_usage.lock().await;
        let last = self.now().max(self.state().now()).0 / HOUR;
        let first = last.saturating_sub(OVERVIEW_HOURS - 1);
        cache.update(&*self.store(), first).await?;
        let row = |hour: u64| {
            let mut sum = cache.hours.get(&hour).cloned().unwrap_or_default();
            if hour == cache.until.0 / HOUR {
                sum = sum.plus(&cache.latest);
            }
            let began = convert::time(Timestamp(hour * HOUR));
            super::usage::row(usage::UsageBy::State, &began, &sum)
        };
        Ok((first..=last).map(row).collect())
    }
}

impl HourlyUsage {
    /// Adds the new records, and forgets the hours before `first`.
    async fn update(&mut self, store: &dyn ReplicatedStore, first: u64) -> Result<(), StoreError> {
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
            (*total, self.until) = (total.plus(&added), end);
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
