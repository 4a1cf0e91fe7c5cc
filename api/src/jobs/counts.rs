//! Numbers of jobs, by group and state.
//!
//! Active jobs are counted from an index if it covers the filters and the grouping. Otherwise, and
//! for finished jobs, a limited number of jobs is read.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use api_types::files::results::unread::UnreadResults;
use api_types::jobs::JobState;
use api_types::jobs::overview::{CountBy, JobCount, JobCounts, StateCount};
use api_types::query::JobQuery;
use model::State;
use model::jobs::query::JobFilter;
use model::jobs::spec::JobSpec;
use model::store::FinishedJobQuery;
use model::users::{Role, Scope, UserName};

use super::list::{job_query, result_filter};
use super::pagination;
use super::view::{View, active_state, from_finished, job_state};
use crate::front_end::extract::{Json, PathName, Query};
use crate::limits::{COUNT_GROUPS_MAX, COUNT_SCAN_MAX, PAGE_MAX};
use crate::service::blocking;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Numbers of jobs by group and state.
#[derive(Default)]
struct Tally(BTreeMap<String, BTreeMap<JobState, u64>>);

/// Count the jobs that `GET /jobs` would list, by group and state.
///
/// All active jobs are counted if only user, project, queue and state are used to filter and to
/// group; otherwise the newest 20,000 are examined. Of the finished jobs, those that ended last are
/// counted: `limit` of them, by default 1,000. The response says if there are more.
#[utoipa::path(
    get, path = "/job-counts/{by}", tag = "jobs",
    params(("by" = inline(CountBy), Path, description = "Grouping"), JobQuery),
    responses((status = 200, body = JobCounts)),
)]
pub(crate) async fn count_jobs(
    caller: Caller,
    PathName(by): PathName,
    Query(query): Query<JobQuery>,
) -> Result<Json<JobCounts>, Error> {
    caller.require(Scope::Read, Role::User)?;
    let by = grouping(&by)?;
    if query.cursor.is_some() {
        return Err(Error::invalid("cursor", "counts have no pages", "omit it"));
    }
    let limit = pagination::limit(query.limit, PAGE_MAX)?;
    let snapshot = caller.service.local_snapshot();
    let search = job_query(&snapshot, &caller, &query)?;
    let results = result_filter(&query)?;
    let mut tally = Tally::default();
    let mut counts = JobCounts::default();
    match search.active {
        Some(filter) if is_indexed(&filter, by) => tally.add_groups(&snapshot.data, filter, by),
        Some(filter) => {
            let scan = move || scan(&snapshot.data, &filter, by);
            (tally, counts.partial_active) = blocking::run_if(true, scan).await?;
        }
        None => {}
    }
    if let Some(search) = search.finished {
        let store = caller.service.store();
        let search = FinishedJobQuery { limit, ..search };
        let page = store.finished_jobs(search).await?;
        counts.partial_finished = page.next.is_some();
        let mut unread = UnreadResults::default();
        for job in &page.jobs {
            if let Some(filter) = &results {
                let shown = caller.visible_part(from_finished(job, None, View::Minimal), &job.spec);
                if filter.is_undecided(&shown) {
                    unread.add(&shown);
                }
                if !filter.matches(&shown) {
                    continue;
                }
            }
            tally.add_job(by, &job.owner, &job.spec, job_state(job.outcome));
        }
        counts.unread = unread.message();
    }
    counts.items = tally.largest_first();
    counts.omitted_groups = counts.items.len().saturating_sub(COUNT_GROUPS_MAX) as u64;
    counts.items.truncate(COUNT_GROUPS_MAX);
    Ok(Json(counts))
}

fn grouping(name: &str) -> Result<CountBy, Error> {
    let by = CountBy::ALL.into_iter().find(|by| by.as_str() == name);
    by.ok_or_else(|| {
        let names = CountBy::ALL.map(CountBy::as_str).join(", ");
        Error::invalid("by", "is not a grouping", format!("use one of {names}"))
    })
}

fn is_indexed(filter: &JobFilter, by: CountBy) -> bool {
    let indexed = JobFilter {
        owner: filter.owner.clone(),
        project: filter.project.clone(),
        queue: filter.queue.clone(),
        states: filter.states.clone(),
        ..JobFilter::default()
    };
    *filter == indexed && !matches!(by, CountBy::Name | CountBy::Tag)
}

/// Counts among the newest active jobs. Also returns whether there are more.
fn scan(state: &State, filter: &JobFilter, by: CountBy) -> (Tally, bool) {
    let mut tally = Tally::default();
    let mut jobs = state.candidates(filter, None);
    let newest = jobs.by_ref().take(COUNT_SCAN_MAX);
    for job in newest.filter(|job| state.matches(filter, job)) {
        let active = active_state(state.active_state(job));
        tally.add_job(by, &job.owner, &job.spec, active);
    }
    (tally, jobs.next().is_some())
}

/// The name of the group, if the index has it.
fn indexed_name<'a>(
    by: CountBy,
    owner: &'a UserName,
    project: &'a str,
    queue: &'a str,
    state: JobState,
) -> Option<&'a str> {
    match by {
        CountBy::State => Some(state.as_str()),
        CountBy::User => Some(&owner.0),
        CountBy::Project => Some(project),
        CountBy::Queue => Some(queue),
        CountBy::Name | CountBy::Tag => None,
    }
}

impl Tally {
    fn count(&mut self, group: &str, state: JobState) -> &mut u64 {
        let states = self.0.entry(group.to_owned()).or_default();
        states.entry(state).or_default()
    }

    fn add_job(&mut self, by: CountBy, owner: &UserName, spec: &JobSpec, state: JobState) {
        match indexed_name(by, owner, &spec.project, &spec.queue, state) {
            Some(name) => *self.count(name, state) += 1,
            None if by == CountBy::Name => *self.count(&spec.name, state) += 1,
            None => (spec.tags.iter()).for_each(|tag| *self.count(tag, state) += 1),
        }
    }

    /// Counts active jobs from the index.
    fn add_groups(&mut self, state: &State, mut filter: JobFilter, by: CountBy) {
        let states = std::mem::take(&mut filter.states);
        let is_selected = |it| states.is_empty() || states.contains(&it);
        for (owner, group, jobs) in state.job_groups(&filter) {
            let active = active_state(group.status.state);
            let name = indexed_name(by, owner, &group.project, &group.queue, active);
            if let Some(name) = name.filter(|_| is_selected(group.status.state)) {
                *self.count(name, active) += jobs.len() as u64;
            }
        }
        // The index has these in their last known state.
        for job in state.unknown_jobs().filter(|it| state.matches(&filter, it)) {
            let spec = &job.spec;
            let known = active_state(job.state());
            if let Some(name) = indexed_name(by, &job.owner, &spec.project, &spec.queue, known) {
                let count = self.count(name, known);
                *count = count.saturating_sub(1);
            }
            if is_selected(state.active_state(job)) {
                self.add_job(by, &job.owner, spec, JobState::Unknown);
            }
        }
    }

    fn largest_first(self) -> Vec<JobCount> {
        let groups = self.0.into_iter().map(|(group, states)| JobCount {
            group,
            jobs: states.values().sum(),
            states: (states.into_iter().filter(|(_, jobs)| *jobs > 0))
                .map(|(state, jobs)| StateCount { state, jobs })
                .collect(),
        });
        let mut groups: Vec<_> = groups.filter(|group| group.jobs > 0).collect();
        groups.sort_by_key(|group| Reverse(group.jobs));
        groups
    }
}
