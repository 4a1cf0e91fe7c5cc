//! Lists of jobs, filtered and paginated.

use std::sync::Arc;

use api_types::files::results::unread::UnreadResults;
use api_types::files::results::{ResultFilter, fields};
use api_types::jobs::{Job, JobPage, JobState};
use api_types::query::{IDS_MAX, JobQuery};
use model::jobs::image;
use model::jobs::query::JobFilter;
use model::jobs::spec::JobSpec;
use model::name::is_valid_name;
use model::store::{FinishedJobQuery, StoreError};
use model::users::{Role, Scope, UserName};
use model::{JobId, JobRef};

use super::pagination::{self, Cursor, JobSearch, Row};
use super::record::StoredJob;
use super::view::{View, from_active, from_finished, state_from_api};
use crate::convert;
use crate::front_end::extract::Query;
use crate::limits::{EXPLAIN_MAX, PAGE_MAX};
use crate::nodes::find_node;
use crate::service::Snapshot;
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};

/// Maximum size of the indices of all arrays in a list.
const INDICES_BYTES_MAX: usize = 8 << 20;

/// Pages of jobs that one search reads.
const READS_MAX: usize = 8;
/// Jobs that a search requests in each of them.
const READ_JOBS_MIN: usize = 128;
/// Bytes of the specs that one search examines.
const EXAMINED_BYTES_MAX: usize = 32 << 20;

/// A job as it appears in lists, and its spec.
pub(crate) struct JobWithSpec {
    pub(crate) job: Job,
    pub(crate) spec: Arc<JobSpec>,
}

/// The size at which a page of a search is full.
#[derive(Clone, Copy)]
pub(crate) struct PageSize {
    pub(crate) jobs: usize,
    /// Bytes of their specs.
    pub(crate) bytes: usize,
}

/// List jobs: active jobs, newest first, then on request finished jobs, the last to end first.
#[utoipa::path(
    get, path = "/jobs", tag = "jobs", params(JobQuery),
    responses((status = 200, body = JobPage, headers(
        ("GoDocker-Index" = u64), ("GoDocker-Stale" = bool),
    ))),
)]
pub(crate) async fn list_jobs(
    caller: Caller,
    Query(query): Query<JobQuery>,
) -> Result<Snapshot<JobPage>, Error> {
    caller.require(Scope::Read, Role::User)?;
    if query.ids.is_some() {
        return list_jobs_by_id(&caller, query).await;
    }
    let snapshot = Snapshot {
        stale: caller.service.is_stale().await,
        ..caller.service.local_snapshot()
    };
    let limit = pagination::job_limit(query.limit)?;
    let start = pagination::position(&query, &caller.name().0)?;
    let search = job_query(&snapshot, &caller, &query)?;
    let filter = result_filter(&query)?;
    let page = pagination::page(
        &*caller.service.store(),
        &snapshot.data,
        &search,
        start,
        limit,
    )
    .await?;
    let now = caller.service.now();
    let mut explained_count = 0;
    let items = page.rows.iter().map(|row| match row {
        Row::Active(job) => {
            explained_count += 1;
            let view = if explained_count <= EXPLAIN_MAX {
                View::Basic
            } else {
                View::Minimal
            };
            let converted = from_active(&snapshot.data, job, None, now, view);
            caller.visible_part(converted, &job.spec)
        }
        Row::Finished(job) => {
            caller.visible_part(from_finished(job, None, View::Minimal), &job.spec)
        }
    });
    let mut items = Vec::from_iter(items);
    let mut unread = UnreadResults::default();
    if let Some(filter) = &filter {
        for job in items.iter().filter(|job| filter.is_undecided(job)) {
            unread.add(job);
        }
        items.retain(|job| filter.matches(job));
    }
    if query.merge_repairs == Some(true) {
        items = Box::pin(caller.merge_repairs(&snapshot, items)).await;
    }
    let page = JobPage {
        items,
        warnings: Vec::from_iter(unread.message()),
        next_cursor: page
            .next
            .map(|next| pagination::cursor(next, &query, &caller.name().0)),
        active_total: count_active(&snapshot, &search),
        ..JobPage::default()
    };
    Ok(snapshot.with(page))
}

impl Caller {
    /// Returns a job, as of a linearizable read. With `explain`, it says why it is pending.
    pub(crate) async fn job_with_spec(
        &self,
        id: JobId,
        explain: bool,
    ) -> Result<JobWithSpec, Error> {
        self.require(Scope::Read, Role::User)?;
        let mut snapshot = self.service.local_snapshot();
        // A finished job no longer changes.
        if snapshot.data.job(id).is_some() || !snapshot.data.was_issued(id) {
            snapshot = self.service.linearizable_snapshot().await?;
        }
        let record = self.find_job(&snapshot, JobRef::from(id)).await?;
        let view = if explain { View::Basic } else { View::Minimal };
        Ok(JobWithSpec {
            job: record.to_api_as(&snapshot.data, self.service.now(), view),
            spec: match &record.job {
                StoredJob::Active(job) => job.spec.clone(),
                StoredJob::Finished(job) => job.spec.clone(),
            },
        })
    }

    /// Like [`list_jobs`], with a further filter. Returns the jobs and the next cursor. The
    /// work is limited, so a page that is not full can have a cursor.
    pub(crate) async fn search_jobs(
        &self,
        query: &JobQuery,
        size: PageSize,
        filter: impl Fn(&JobWithSpec) -> bool,
    ) -> Result<(Vec<JobWithSpec>, Option<String>), Error> {
        self.require(Scope::Read, Role::User)?;
        let mut position = pagination::position(query, &self.name().0)?;
        let snapshot = self.service.linearizable_snapshot().await?;
        let state = &snapshot.data;
        let store = self.service.store();
        let now = self.service.now();
        let search = job_query(&snapshot, self, query)?;
        // One more job shows whether there is a next page.
        let limit = (size.jobs + 1).clamp(READ_JOBS_MIN, PAGE_MAX as usize);
        let mut found = Vec::new();
        let mut found_bytes = 0;
        let mut examined_bytes = 0;
        'search: for _ in 0..READS_MAX {
            let page = pagination::page(&*store, state, &search, position, limit).await?;
            for row in page.rows {
                let (job, spec, after) = match row {
                    Row::Active(job) => (
                        from_active(state, &job, None, now, View::Minimal),
                        job.spec,
                        Cursor::Active(Some(job.id)),
                    ),
                    Row::Finished(job) => (
                        from_finished(&job, None, View::Minimal),
                        job.spec,
                        Cursor::Finished(Some((job.finished_at, job.id))),
                    ),
                };
                let bytes = spec.heap_bytes();
                let job = JobWithSpec { job, spec };
                if filter(&job) {
                    if found.len() >= size.jobs || found_bytes >= size.bytes {
                        break 'search;
                    }
                    found.push(job);
                    found_bytes += bytes;
                }
                position = after;
                examined_bytes += bytes;
                if examined_bytes >= EXAMINED_BYTES_MAX {
                    break 'search;
                }
            }
            let Some(next) = page.next else {
                return Ok((found, None));
            };
            position = next;
        }
        let cursor = pagination::cursor(position, query, &self.name().0);
        Ok((found, Some(cursor)))
    }

    /// Calls `visit` for a page of [`list_jobs`], without the reasons of pending jobs, and
    /// returns the next cursor. This is a linearizable read.
    pub(crate) async fn visit_jobs(
        &self,
        query: &JobQuery,
        mut visit: impl FnMut(&Job, &JobSpec),
    ) -> Result<Option<String>, Error> {
        self.require(Scope::Read, Role::User)?;
        let snapshot = self.service.linearizable_snapshot().await?;
        let limit = pagination::job_limit(query.limit)?;
        let start = pagination::position(query, &self.name().0)?;
        let search = job_query(&snapshot, self, query)?;
        let store = self.service.store();
        let page = pagination::page(&*store, &snapshot.data, &search, start, limit).await?;
        let state = &snapshot.data;
        let now = self.service.now();
        for row in &page.rows {
            match row {
                Row::Active(job) => {
                    visit(
                        &from_active(state, job, None, now, View::Minimal),
                        &job.spec,
                    );
                }
                Row::Finished(job) => visit(&from_finished(job, None, View::Minimal), &job.spec),
            }
        }
        let cursor = |next| pagination::cursor(next, query, &self.name().0);
        Ok(page.next.map(cursor))
    }
}

/// Lists the jobs and tasks of `query.ids` that the caller may see.
async fn list_jobs_by_id(caller: &Caller, query: JobQuery) -> Result<Snapshot<JobPage>, Error> {
    let ids = parse_ids(query)?;
    let snapshot = caller.service.linearizable_snapshot().await?;
    let mut page = JobPage::default();
    let mut indices_bytes = 0;
    for id in ids {
        // Clients take a job that is missing for one that has ended.
        if snapshot.stale && !snapshot.data.was_issued(id.job) {
            return Err(StoreError::NoLeader.into());
        }
        let record = match caller.find_job(&snapshot, id).await {
            Err(error) if matches!(error.code, Code::NotFound | Code::Purged) => continue,
            found => found?,
        };
        let is_array = id.task.is_none() && record.spec().array.is_some();
        let view = if is_array || page.items.len() < EXPLAIN_MAX {
            View::Tasks
        } else {
            View::Minimal
        };
        let job = record.to_api_as(&snapshot.data, caller.service.now(), view);
        let groups = job.array.iter().flat_map(|array| &array.states);
        let indices = groups.filter_map(|group| group.indices.as_ref());
        indices_bytes += indices.map(String::len).sum::<usize>();
        if indices_bytes > INDICES_BYTES_MAX {
            let message = format!("the indices of the tasks exceed {INDICES_BYTES_MAX} bytes");
            return Err(Error::invalid("ids", message, "select fewer arrays"));
        }
        page.items.push(job);
    }
    Ok(snapshot.with(page))
}

fn parse_ids(mut query: JobQuery) -> Result<Vec<JobRef>, Error> {
    let text = query.ids.take().unwrap_or_default();
    if query != JobQuery::default() {
        let message = "excludes all other parameters";
        return Err(Error::invalid("ids", message, "omit them"));
    }
    let ids: Option<Vec<JobRef>> = text.split(',').map(|id| id.parse().ok()).collect();
    ids.filter(|ids| ids.len() <= IDS_MAX).ok_or_else(|| {
        let message = format!("must be 1 to {IDS_MAX} IDs of jobs or tasks");
        Error::invalid("ids", message, "separate them by commas, as in 12,13_4")
    })
}

/// Parses the conditions on results.
pub(crate) fn result_filter(query: &JobQuery) -> Result<Option<ResultFilter>, Error> {
    let filter = query.conditions.as_deref().map(str::parse::<ResultFilter>);
    let hint = "compare a field with =, !=, <, <=, > or >=";
    let filter = filter.transpose();
    let filter = filter.map_err(|message| Error::invalid("where", message, hint))?;
    let has_row = |filter: &ResultFilter| filter.names().any(fields::is_of_row);
    if filter.as_ref().is_some_and(has_row) {
        let message = "only the tasks of an array have a row";
        let hint = "name the array, as in goctl ps 42 --where 'row.lr<0.1'";
        return Err(Error::invalid("where", message, hint));
    }
    Ok(filter)
}

/// Converts query parameters to a search for jobs that the caller may see.
pub(crate) fn job_query(
    snapshot: &Snapshot,
    caller: &Caller,
    query: &JobQuery,
) -> Result<JobSearch, Error> {
    if query.ids.is_some() {
        let message = "is only allowed for lists of jobs";
        return Err(Error::invalid("ids", message, "omit it"));
    }
    let owner = owner(snapshot, caller, query)?;
    let states = states(query.state.as_deref())?;
    let mut active_states = Vec::new();
    let mut outcomes = Vec::new();
    for state in &states {
        match state_from_api(*state) {
            Ok(state) => active_states.push(state),
            Err(outcome) => outcomes.push(outcome),
        }
    }
    let parse = |field, text: &Option<String>| {
        let text = text.as_deref();
        text.map(|text| convert::parse_time(field, text))
            .transpose()
    };
    let since = parse("since", &query.since)?;
    let until = parse("until", &query.until)?;
    let find_node = |name: &String| find_node(&snapshot.data, name).map(|node| node.id);
    let node = query.node.as_ref().map(find_node).transpose();
    let node = node.map_err(|error| error.with_field("node"))?;
    // Only finished jobs have a result.
    let by_result = query.conditions.is_some();
    let wants_active = !by_result && (states.is_empty() || !active_states.is_empty());
    let include_finished = by_result || query.include_finished == Some(true);
    let wants_finished = !outcomes.is_empty() || (states.is_empty() && include_finished);
    // Only owners may see jobs of an earlier project of the same name.
    let shared_project = query.project.as_ref();
    let shared_project = shared_project.and_then(|name| snapshot.data.project(name));
    let shared_project =
        shared_project.filter(|_| owner.as_ref() != Some(caller.name()) && !caller.can_view_all());
    let since = since.max(shared_project.map(|project| project.created_at));
    let filter = JobFilter {
        owner: owner.clone(),
        project: query.project.clone(),
        queue: query.queue.clone(),
        image: query.image.as_deref().map(image::normalize),
        states: active_states,
        node,
        tag: query.tag.clone(),
        name: query.name.clone(),
        since,
        until,
    };
    let finished_query = FinishedJobQuery {
        owner,
        project: query.project.clone(),
        queue: query.queue.clone(),
        image: query.image.as_deref().map(image::normalize),
        outcomes,
        tag: query.tag.clone(),
        name: query.name.clone(),
        since,
        until,
        skips_kept: false,
        after: None,
        limit: 0,
    };
    Ok(JobSearch {
        active: wants_active.then_some(filter),
        finished: (wants_finished && node.is_none()).then_some(finished_query),
    })
}

/// The user whose jobs are selected; `None` for all users.
///
/// For callers who may not see the jobs of a project, the project appears to contain only their own
/// jobs, even if it does not exist.
fn owner(
    snapshot: &Snapshot,
    caller: &Caller,
    query: &JobQuery,
) -> Result<Option<UserName>, Error> {
    let all_users = query.all_users == Some(true);
    let project = query.project.as_ref();
    let can_view_project = project.is_some_and(|name| {
        snapshot
            .data
            .can_view(caller.name(), name, snapshot.data.now())
    });
    let can_view_others = caller.can_view_all() || can_view_project;
    if let Some(name) = query.project.as_ref().filter(|_| caller.can_view_all())
        && snapshot.data.project(name).is_none()
    {
        return Err(Error::unknown("project", name).with_field("project"));
    }
    match &query.user {
        Some(_) if all_users => {
            let message = "user and all_users exclude each other";
            Err(Error::invalid(
                "user",
                message,
                "use either user or all_users",
            ))
        }
        Some(name) if !is_valid_name(name) => {
            let message = "is not a valid user name";
            let hint = "use letters, digits, `.`, `_` and `-`, at most 128 bytes";
            Err(Error::invalid("user", message, hint))
        }
        Some(name) if can_view_others || *name == caller.name().0 => Ok(Some(name.as_str().into())),
        None if can_view_others && (all_users || query.project.is_some()) => Ok(None),
        None if !all_users => Ok(Some(caller.name().clone())),
        Some(_) | None => {
            let field = if all_users { "all_users" } else { "user" };
            let detail = "only operators and members of shared projects see jobs of other users";
            let error = Error::forbidden(detail, "omit it to see your own jobs");
            Err(error.with_field(field))
        }
    }
}

fn states(text: Option<&str>) -> Result<Vec<JobState>, Error> {
    let names = text.into_iter().flat_map(|text| text.split(','));
    let names = names.map(str::trim).filter(|name| !name.is_empty());
    names
        .map(|name| {
            JobState::from_name(name).ok_or_else(|| {
                let shown: String = name.chars().take(40).collect();
                let valid: Vec<_> = JobState::ALL.into_iter().map(JobState::as_str).collect();
                let hint = format!("use one of {}", valid.join(", "));
                Error::invalid("state", format!("`{shown}` is not a job state"), hint)
            })
        })
        .collect()
}

/// Number of matching jobs, if it is known without a scan: only active jobs are selected, and there
/// is no filter except the owner.
fn count_active(snapshot: &Snapshot, search: &JobSearch) -> Option<u64> {
    let filter = search
        .active
        .as_ref()
        .filter(|_| search.finished.is_none())?;
    let count = match &filter.owner {
        Some(owner) => snapshot.data.active_jobs_of(owner),
        None => snapshot.data.active_jobs(),
    };
    let only_owner = JobFilter {
        owner: filter.owner.clone(),
        ..JobFilter::default()
    };
    (*filter == only_owner).then(|| u64::try_from(count).unwrap_or(u64::MAX))
}
