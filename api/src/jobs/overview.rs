//! A summary of the cluster: its load, the jobs that wait, and the last day.
//!
//! Open web pages request it often. So it contacts no node, explains few jobs, and reads each
//! accounting record once per head.

use std::cmp::Reverse;

use api_types::history::usage::UsageRow;
use api_types::jobs::overview::{Overview, WaitingJobs};
use api_types::jobs::top::TopSort;
use model::history::accounting::UsageBy;
use model::jobs::query::JobFilter;
use model::store::StoreError;
use model::{State, Timestamp};

use super::top;
use super::view::{View, from_active};
use crate::admission::pool::run_to_completion;
use crate::convert;
use crate::front_end::extract::Json;
use crate::history::hourly_usage::HOUR;
use crate::history::usage;
use crate::limits::{OVERVIEW_HOURS, OVERVIEW_ROWS_MAX};
use crate::service::caller::Caller;
use crate::service::error::Error;
use crate::service::{Service, blocking};

/// Show the load of the cluster, the jobs that wait, and the attempts of the last 24 hours.
///
/// The state of the responding head may be slightly stale.
#[utoipa::path(
    get, path = "/overview", tag = "cluster",
    responses((status = 200, body = Overview)),
)]
pub(crate) async fn show_overview(caller: Caller) -> Result<Json<Overview>, Error> {
    let state = caller.read()?;
    let service = caller.service.clone();
    let hours = run_to_completion((), async move { service.recent_hours().await }).await?;
    let overview = move || {
        let usages = top::queue_usages(&state);
        Overview {
            cluster: top::totals(&state, usages.values()),
            queues: caller.queues(&state, &usages, TopSort::Cpu, OVERVIEW_ROWS_MAX),
            waiting: waiting_jobs(&caller, &state),
            hours: hours.unwrap_or_default(),
            notices: Vec::from_iter(crate::nodes::full::notice(&state, caller.name())),
        }
    };
    Ok(Json(blocking::run_if(true, overview).await?))
}

impl Service {
    async fn recent_hours(&self) -> Result<Vec<UsageRow>, StoreError> {
        let mut cache = self.hourly_usage.lock().await;
        let last = self.now().max(self.state().now()).0 / HOUR;
        let first = last.saturating_sub(OVERVIEW_HOURS - 1);
        cache.update(&*self.store(), first).await?;
        let row = |hour: u64| {
            let began = convert::time(Timestamp(hour * HOUR));
            usage::row(UsageBy::State, &began, &cache.of_hour(hour))
        };
        Ok((first..=last).map(row).collect())
    }
}

fn waiting_jobs(caller: &Caller, state: &State) -> Vec<WaitingJobs> {
    let filter = JobFilter {
        owner: (!caller.can_view_all()).then(|| caller.name().clone()),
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
    let now = caller.service.now();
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
