//! The lists in which users find their results again, and the titles of these.

mod search;

use api_types::analyses::run::ResultState;
use api_types::results::{ListedResult, ResultKind, ResultPage, ResultQuery, TitleRequest};
use axum::http::StatusCode;
use model::command::ResultsChange;
use model::store::FinishedJobQuery;
use model::users::{Role, UserName};
use model::{JobId, Millis, State, Timestamp};
use tokio::time::{Duration, Instant};

use self::search::{Found, Search};
use crate::analyses::status::{lacks_report, listed_job};
use crate::convert;
use crate::files::kept;
use crate::front_end::extract::{JobIdPath, Json, Query};
use crate::jobs::joint_tasks::{JointTasks, state_of};
use crate::jobs::kept_status;
use crate::service::Snapshot;
use crate::service::caller::Caller;
use crate::service::error::Error;

const DEFAULT_LIMIT: u32 = 50;
const LIMIT_MAX: u32 = 200;
/// How long one request searches.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(3);
/// The finished jobs that are read at once.
const READ_JOBS_MAX: usize = 128;
/// For how long a job is recent if no node deletes any.
const DEFAULT_RECENT_DAYS: u64 = 30;

/// A job, with the time by which its list is ordered before the IDs.
type Position = (Timestamp, JobId);

/// Fills one page.
struct Listing<'a> {
    caller: &'a Caller,
    snapshot: &'a Snapshot,
    search: Search<'a>,
    kind: ResultKind,
    limit: usize,
    deadline: Instant,
    /// The last job that was examined.
    position: Option<Position>,
    page: ResultPage,
}

/// List or search the caller's kept, recent or shared results.
///
/// A job stands for its repairs, a correction for what it has corrected, and a run of an analysis
/// for its steps. A search also covers the samples whose results a job has taken.
#[utoipa::path(
    get, path = "/results", tag = "files", params(ResultQuery),
    responses((status = 200, body = ResultPage)),
)]
pub(crate) async fn list_results(
    caller: Caller,
    Query(query): Query<ResultQuery>,
) -> Result<Json<ResultPage>, Error> {
    let limit = query.limit.unwrap_or(DEFAULT_LIMIT);
    if !(1..=LIMIT_MAX).contains(&limit) {
        let message = format!("must be 1 to {LIMIT_MAX}");
        return Err(Error::invalid("limit", message, "use `cursor` for more"));
    }
    let _permit = caller.permit(&caller.service.admission.task_reads)?;
    let snapshot = caller.service.linearizable_snapshot().await?;
    let mut listing = Listing {
        caller: &caller,
        snapshot: &snapshot,
        search: Search::new(&caller, &snapshot, &query.search.unwrap_or_default())?,
        kind: query.kind.unwrap_or_default(),
        limit: limit as usize,
        deadline: Instant::now() + SEARCH_TIME_MAX,
        position: query.cursor.as_deref().map(parse_cursor).transpose()?,
        page: ResultPage::default(),
    };
    match listing.kind {
        ResultKind::Kept | ResultKind::Shared => Box::pin(listing.list_from_state()).await,
        ResultKind::Recent => Box::pin(listing.list_recent()).await?,
    }
    listing.page.unreadable = listing.search.unreadable;
    Ok(Json(listing.page))
}

/// Set the title under which a job and its later corrections are listed among the results.
///
/// Its owner and administrators may. Its name stays. The ID of a run stands for that run.
#[utoipa::path(
    put, path = "/jobs/{id}/title", tag = "files",
    params(("id" = String, Path, description = "Job (`42`)")),
    request_body = TitleRequest,
    responses((status = 204)),
)]
pub(crate) async fn put_title(
    caller: Caller,
    JobIdPath(id): JobIdPath,
    Json(request): Json<TitleRequest>,
) -> Result<StatusCode, Error> {
    let title = kept::checked_title(&request.title)?;
    let snapshot = caller.service.linearizable_snapshot().await?;
    let record = caller.find_results(&snapshot, id.job.into()).await?;
    let owner = record.owner();
    let holder = snapshot.data.holder_of(owner, id.job);
    if holder != caller.name() && !caller.has_role(Role::Admin) {
        let detail = format!("only {holder} can change the title of job {}", id.job);
        return Err(Error::forbidden(detail, "ask its owner"));
    }
    let job = listed_job(&caller, &snapshot, id.job).await;
    kept::change(&caller, owner, job, ResultsChange::SetTitle(title)).await?;
    Ok(StatusCode::NO_CONTENT)
}

impl Listing<'_> {
    async fn list_from_state(&mut self) {
        let state = &self.snapshot.data;
        let user = self.caller.name();
        let mut jobs = Vec::new();
        if self.kind == ResultKind::Kept {
            let own = state.kept_jobs_of(user);
            jobs.extend(own.map(|(job, kept)| (job, &kept.owner, &kept.request.name)));
        } else {
            let shares = state
                .shares()
                .filter(|(_, job, share)| {
                    share.guests.contains(user) && state.keeper_of(*job) != Some(user)
                })
                .filter(|(owner, job, _)| !super::shares::is_superseded(state, owner, *job));
            jobs.extend(shares.map(|(owner, job, share)| (job, owner, &share.name)));
            jobs.sort_unstable_by_key(|(job, ..)| *job);
        }
        let start = self.position.map(|(_, job)| job);
        for (job, owner, name) in jobs.into_iter().rev() {
            if start.is_some_and(|start| job >= start) {
                continue;
            }
            if !self.examine((Timestamp(0), job), owner, name).await {
                return;
            }
        }
    }

    async fn list_recent(&mut self) -> Result<(), Error> {
        let days = retention_days(&self.snapshot.data).max();
        let age = Millis::seconds(days.unwrap_or(DEFAULT_RECENT_DAYS).saturating_mul(86_400));
        let since = Timestamp(self.caller.service.now().0.saturating_sub(age.0));
        loop {
            let query = FinishedJobQuery {
                owner: Some(self.caller.name().clone()),
                since: Some(since),
                skips_kept: true,
                after: self.position,
                limit: READ_JOBS_MAX,
                ..FinishedJobQuery::default()
            };
            let page = self.caller.service.store().finished_jobs(query).await?;
            for job in &page.jobs {
                let position = (job.finished_at, job.id);
                if job.spec.attachments().is_build || job.spec.is_app() {
                    continue;
                }
                self.search.remember(job).await;
                if !self.examine(position, &job.owner, &job.spec.name).await {
                    return Ok(());
                }
            }
            self.position = page.next;
            if page.next.is_none() || self.stop_if_late() {
                return Ok(());
            }
        }
    }

    /// Adds a job if it belongs on the page. False once the page is complete.
    async fn examine(&mut self, position: Position, owner: &UserName, name: &str) -> bool {
        tokio::task::consume_budget().await;
        let (_, job) = position;
        if self.is_listed(job)
            && let Some(found) = self.search.find(job, owner, name).await
            && let Some(item) = Box::pin(self.describe(job, owner, found)).await
        {
            if self.page.items.len() == self.limit {
                self.page.next_cursor = self.position.map(cursor);
                return false;
            }
            self.page.items.push(item);
        }
        self.position = Some(position);
        !self.stop_if_late()
    }

    fn stop_if_late(&mut self) -> bool {
        let is_late = Instant::now() > self.deadline;
        if is_late {
            self.page.next_cursor = self.position.map(cursor);
        }
        is_late
    }

    /// False if another job stands for this one, or it belongs in another list.
    fn is_listed(&self, job: JobId) -> bool {
        let state = &self.snapshot.data;
        let relatives = state.own_relatives(job);
        let original = relatives.and_then(|own| own.original);
        let correction = relatives.and_then(|own| own.corrected_by);
        let is_kept = |job: Option<JobId>| job.is_some_and(|job| state.kept_job(job).is_some());
        match self.kind {
            ResultKind::Kept => !is_kept(original) && !is_kept(correction),
            ResultKind::Recent => original.is_none() && correction.is_none() && !is_kept(Some(job)),
            ResultKind::Shared => true,
        }
    }

    /// `None` for a recent job without any success.
    async fn describe(
        &mut self,
        job: JobId,
        owner: &UserName,
        found: Found,
    ) -> Option<ListedResult> {
        let state = &self.snapshot.data;
        let mut tasks = Vec::new();
        for step in &found.steps {
            tasks.extend(
                JointTasks::read(self.caller, self.snapshot, *step)
                    .await
                    .ok(),
            );
        }
        let has_success = tasks.iter().any(|own| !own.succeeded.is_empty());
        if self.kind == ResultKind::Recent && !has_success {
            return None;
        }
        let has_all_steps = tasks.len() == found.steps.len();
        let mut joint_state = has_all_steps.then(|| state_of(&tasks));
        let kept = state.kept_job(job);
        let kept = kept.map(|kept| kept_status::to_api(state, job, kept));
        if let Some((run, kept)) = found.run.zip(kept.as_ref())
            && joint_state == Some(ResultState::Succeeded)
            && lacks_report(self.caller, self.snapshot, run, kept).await
        {
            joint_state = Some(ResultState::Failed);
        }
        let days = if kept.is_some() {
            None
        } else {
            retention_days(state).min()
        };
        let stays_until = found.finished_at.zip(days).map(|(end, days)| {
            convert::time(end.plus(Millis::seconds(days.saturating_mul(86_400))))
        });
        let results = &self.caller.service.results;
        let node_removed = kept.is_none() && results.has_removed_node(job).await == Ok(true);
        let is_running = joint_state == Some(ResultState::Running);
        let finished_at = if is_running { None } else { found.finished_at };
        Some(ListedResult {
            job: job.0,
            run: found.run.map(|run| run.0),
            title: found.title,
            name: found.name,
            owner: state.holder_of(owner, job).0.clone(),
            state: joint_state,
            sample_count: self.search.sample_count(job, owner).await,
            finished_at: finished_at.map(convert::time),
            stays_until: stays_until.filter(|_| !node_removed),
            node_removed,
            kept,
        })
    }
}

/// After how many days each worker deletes the directory of a job.
fn retention_days(state: &State) -> impl Iterator<Item = u64> {
    let infos = state.nodes().map(|node| &node.info);
    infos.filter_map(|info| info.capacity.and(info.retention_days))
}

fn cursor((time, job): Position) -> String {
    format!("{}-{job}", time.0)
}

fn parse_cursor(text: &str) -> Result<Position, Error> {
    let numbers = text.split_once('-');
    let numbers = numbers.and_then(|(time, job)| time.parse().ok().zip(job.parse().ok()));
    let (time, job) =
        numbers.ok_or_else(|| Error::invalid("cursor", "is malformed", "use `next_cursor`"))?;
    Ok((Timestamp(time), JobId(job)))
}
