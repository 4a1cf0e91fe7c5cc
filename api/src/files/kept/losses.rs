//! Names what is lost with an image or a kept job, for a refusal or a question.

use std::collections::BTreeSet;
use std::time::Duration;

use api_types::files::storage::{Loss, LossList};
use api_types::files::stored_image::StoredImageQuery;
use model::files::stored_image::{full_name, owner_of};
use model::jobs::image::Reference;
use model::users::{Role, Scope};
use model::{JobId, State};
use notation::format::files_and_size;
use tokio::time::{Instant, timeout_at};

use crate::files::kept::{check_heirs, kept_original, released_with};
use crate::front_end::extract::{JobIdPath, Json, Query};
use crate::service::caller::Caller;
use crate::service::error::Error;

/// How long one request reads the history. The remaining jobs are counted as unchecked.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(8);
/// Jobs that one response names.
pub(crate) const LOSSES_MAX: usize = 5_000;
/// Jobs that one refusal names.
pub(crate) const NAMED_LOSSES_MAX: usize = 5;

/// List the unfinished and the kept jobs of other users that would lose a stored image.
#[utoipa::path(
    get, path = "/stored-images:losses", tag = "files", params(StoredImageQuery),
    responses((status = 200, body = LossList)),
)]
pub(crate) async fn image_losses(
    caller: Caller,
    Query(query): Query<StoredImageQuery>,
) -> Result<Json<LossList>, Error> {
    caller.require_reading()?;
    Ok(Json(of_image(&caller, &query.name).await?))
}

/// See [`image_losses`].
pub(in crate::files) async fn of_image(caller: &Caller, name: &str) -> Result<LossList, Error> {
    let name = full_name(caller.name(), &format!("{name:.1000}"));
    let (Some(owner), Ok(reference)) = (owner_of(&name), Reference::parse(&name)) else {
        return Ok(LossList::default());
    };
    if owner != *caller.name() {
        caller.require(Scope::Admin, Role::Admin)?;
    }
    let _permit = caller.permit(&caller.service.admission.overviews)?;
    let state = caller.service.linearizable_snapshot().await?.data;
    let versions = state.versions_removed_with(&owner, &reference);
    let mut search = Search::new();
    if versions.is_empty() {
        return Ok(search.list);
    }
    for job in BTreeSet::from_iter(
        versions
            .iter()
            .flat_map(|id| state.jobs_with_upload(&owner, *id)),
    ) {
        if state.job(job).is_some_and(|job| job.owner != owner) {
            search.add(
                job,
                true,
                format!(
                    "{} has not finished, and needs this image",
                    name_of(&state, job)
                ),
            );
        }
    }
    let mut users = std::collections::BTreeSet::new();
    for user in state.users() {
        if user.name != owner && state.check_image_access(&user.name, &name).is_ok() {
            users.insert(&user.name);
        }
    }
    let kept = state.kept_jobs_from(JobId(0));
    let kept = kept.filter_map(|(job, kept)| users.contains(&kept.owner).then_some(job));
    for job in Vec::from_iter(kept) {
        let record = search
            .read(caller.service.results.finished_job(job))
            .await
            .flatten();
        let mut images = record
            .iter()
            .flat_map(|record| record.spec.images().stored());
        if images.any(|(user, id)| user == owner && versions.contains(&id)) {
            search.add(
                job,
                false,
                format!(
                    "{} is kept, and cannot be repeated exactly without this image",
                    name_of(&state, job)
                ),
            );
        }
    }
    Ok(search.list)
}

/// List the copies that `DELETE /jobs/{id}/kept` would delete, and the jobs that wait for these
/// results.
#[utoipa::path(
    get, path = "/jobs/{id}/losses", tag = "files",
    params(("id" = String, Path, description = "Job (`42`)")),
    responses((status = 200, body = LossList)),
)]
pub(crate) async fn job_losses(
    caller: Caller,
    JobIdPath(id): JobIdPath,
) -> Result<Json<LossList>, Error> {
    caller.require_reading()?;
    let snapshot = caller.service.linearizable_snapshot().await?;
    let state = &snapshot.data;
    let mut released = released_with(&caller, state, id.job);
    // Single paths can be removed, unless a correction keeps them.
    let has_heirs = released.iter().any(|(job, kept)| {
        let paths = kept.request.all_paths();
        paths
            .iter()
            .all(|path| check_heirs(state, *job, |other| other == path).is_err())
    });
    if has_heirs || kept_original(&caller, state, id.job).is_some() {
        released.clear();
    }
    if released.is_empty() {
        caller.find_job(&snapshot, id).await?;
    }
    let mut search = Search::new();
    for (job, kept) in released {
        let Some(copy) = &kept.copy else {
            continue;
        };
        let kind = if job == id.job { "job" } else { "its repair" };
        let amount = files_and_size(
            usize::try_from(copy.summary.files).unwrap_or(usize::MAX),
            kept.size().0,
        );
        let mut message = format!("{kind} {job} loses its kept results and logs ({amount})");
        if search.read(caller.service.store().finished_job(job)).await == Some(None) {
            message += ", and its only record, as the history has purged it";
        } else if kept.trimmed.files {
            message += ", which were removed from its nodes";
        }
        search.add(job, false, message);
    }
    for job in state.waiting_consumers(id.job) {
        search.add(
            job,
            true,
            format!(
                "job {job} has not finished, and takes results of job {}",
                id.job
            ),
        );
    }
    Ok(Json(search.list))
}

/// The first losses as one text; `None` if there are none.
pub(crate) fn summary(losses: &LossList) -> Option<String> {
    let mut lines = losses.lines();
    if lines.len() > NAMED_LOSSES_MAX {
        lines.truncate(NAMED_LOSSES_MAX);
        lines.push("further jobs are affected too".into());
    }
    (!lines.is_empty()).then(|| lines.join("; "))
}

/// A list of losses within the limits of one request.
pub(crate) struct Search {
    pub(crate) list: LossList,
    deadline: Instant,
}

impl Search {
    pub(crate) fn new() -> Search {
        Search {
            list: LossList::default(),
            deadline: Instant::now() + SEARCH_TIMEOUT,
        }
    }

    /// Reads something about one job, or counts that job as unchecked.
    pub(crate) async fn read<T, E>(
        &mut self,
        read: impl Future<Output = Result<T, E>>,
    ) -> Option<T> {
        if Instant::now() < self.deadline
            && let Ok(Ok(value)) = timeout_at(self.deadline, read).await
        {
            return Some(value);
        }
        self.list.unchecked += 1;
        None
    }

    pub(crate) fn add(&mut self, job: JobId, waiting: bool, message: String) {
        if self.list.items.len() < LOSSES_MAX {
            self.list.items.push(Loss {
                job: job.0,
                waiting,
                message,
            });
        } else {
            self.list.unchecked += 1;
        }
    }
}

/// A job with its owner, if the state knows that.
pub(crate) fn name_of(state: &State, job: JobId) -> String {
    let active = state.job(job).map(|job| &job.owner);
    match active.or(state.kept_job(job).map(|kept| &kept.owner)) {
        Some(owner) => format!("job {job} of {owner}"),
        None => format!("job {job}"),
    }
}
