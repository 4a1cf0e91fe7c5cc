//! Shares the results of a job with named users. [`Caller::find_results`] admits these guests.

use api_types::files::kept::KeptQuery;
use api_types::files::share::{GuestsRequest, Share, ShareList};
use model::command::ResultsChange;
use model::files::share::{self, GUESTS_MAX};
use model::jobs::study::StepName;
use model::since;
use model::users::{Role, UserName};
use model::{JobId, State};

use crate::files::kept;
use crate::front_end::extract::{JobIdPath, Json, Query};
use crate::service::caller::Caller;
use crate::service::error::Error;

/// List the jobs that the caller shares, and those that others share with the caller.
#[utoipa::path(
    get, path = "/shares", tag = "files", params(KeptQuery),
    responses((status = 200, body = ShareList)),
)]
pub(crate) async fn list_shares(
    caller: Caller,
    Query(query): Query<KeptQuery>,
) -> Result<Json<ShareList>, Error> {
    let user = kept::listed_user(&caller, query)?;
    let _permit = caller.permit(&caller.service.admission.overviews)?;
    let state = caller.service.linearizable_snapshot().await?.data;
    let items = shares_for(&state, &user);
    Ok(Json(ShareList { items }))
}

/// The shares of a user, and those with that user, the newest first.
pub(crate) fn shares_for(state: &State, user: &UserName) -> Vec<Share> {
    let mut items = Vec::new();
    for (owner, job, share) in state.shares() {
        let holder = state.holder_of(owner, job);
        if (holder == user || share.guests.contains(user)) && !is_superseded(state, owner, job) {
            items.push(to_api(user, holder, job, share));
        }
    }
    items.sort_by_key(|share| std::cmp::Reverse(share.job));
    items
}

/// Share a job, its repairs and all its versions with users, or take that back.
///
/// Its owner and administrators may. Guests see its state, its logs and the files that it has
/// written. They see neither its request, nor its script, nor its uploads, and they can change
/// nothing.
#[utoipa::path(
    post, path = "/jobs/{id}/guests", tag = "files",
    params(("id" = String, Path, description = "Job (`42`)")),
    request_body = GuestsRequest,
    responses((status = 200, body = Share)),
)]
pub(crate) async fn change_guests(
    caller: Caller,
    JobIdPath(id): JobIdPath,
    Json(request): Json<GuestsRequest>,
) -> Result<Json<Share>, Error> {
    if request.add.len() + request.remove.len() > GUESTS_MAX {
        return Err(Error::invalid(
            "add",
            format!("at most {GUESTS_MAX} users"),
            "use a project that shares its jobs",
        ));
    }
    let snapshot = caller.service.linearizable_snapshot().await?;
    let mut state = snapshot.data.clone();
    let job = state.original_of(id.job);
    let versions = state.versions_of(job);
    let mut owner = caller.name().clone();
    if (caller.has_role(Role::Admin) || state.keeper_of(job) == Some(caller.name()))
        && let Some(user) = state.users().find(|user| {
            versions
                .iter()
                .any(|job| state.share_of(&user.name, *job).is_some())
        })
    {
        owner = user.name.clone();
    }
    let mut share = joint_share(&state, &owner, job);
    // Guests can also be removed from a job that the history no longer has.
    if !request.add.is_empty() || share.guests.is_empty() {
        let records = caller.own_results(&snapshot, id, "share").await?;
        let record = records.get(&job).ok_or_else(|| caller.job_not_found(job))?;
        owner = record.owner().clone();
        let spec = record.spec();
        let mut all = records.iter();
        if let Some((job, _)) = all.find(|(id, job)| !state.tells_uploads_apart(**id, job.spec())) {
            return Err(Error::conflict(
                format!(
                    "job {job} is from an earlier release, which did not tell uploads from results"
                ),
                "run it again, and share the new job",
            ));
        }
        share.name.clone_from(&spec.name);
        share.step = spec
            .attachments()
            .lineage()
            .step
            .as_ref()
            .map(|own| StepName {
                study: own.study.clone(),
                step: spec.name.clone(),
            });
    }
    if let Some(name) = request.add.iter().find(|name| state.user(name).is_none()) {
        return Err(Error::unknown("user", name)
            .with_hint("check the name; a user must have logged in once"));
    }
    // A mistyped name must not look like access that was taken back.
    if let Some(name) = request
        .remove
        .iter()
        .find(|name| !share.guests.contains(&UserName((*name).clone())))
    {
        return Err(Error::conflict(
            format!("job {job} is not shared with `{name:.80}`"),
            "`goctl share` lists its guests",
        ));
    }
    let added = request.add.into_iter().map(|guest| ResultsChange::Share {
        guest: UserName(guest),
        name: share.name.clone(),
        step: share.step.clone(),
    });
    for change in Vec::from_iter(added) {
        state = kept::change(&caller, &owner, job, change).await?;
    }
    for guest in request.remove.into_iter().map(UserName) {
        let mut jobs = vec![job];
        if !state.has(since::SHARED_CORRECTIONS) {
            let shares = state.shared_versions(&owner, job).into_iter();
            jobs = shares.map(|(version, _)| version).collect();
        }
        for job in jobs {
            let change = ResultsChange::Unshare(guest.clone());
            state = kept::change(&caller, &owner, job, change).await?;
        }
    }
    share.guests = joint_share(&state, &owner, job).guests;
    let holder = state.holder_of(&owner, job);
    Ok(Json(to_api(holder, holder, job, &share)))
}

/// One share with the guests of all versions of a job.
fn joint_share(state: &State, owner: &UserName, job: JobId) -> share::Share {
    let mut joint = share::Share::default();
    for (_, share) in state.shared_versions(owner, job) {
        joint.name.clone_from(&share.name);
        joint.guests.extend(share.guests.iter().cloned());
    }
    joint
}

/// True if the correction of a job, or the newest job of its step, is shared with all its guests,
/// and so stands for it.
pub(crate) fn is_superseded(state: &State, owner: &UserName, job: JobId) -> bool {
    let correction = state.own_relatives(job).and_then(|own| own.corrected_by);
    let step = state.share_of(owner, job).and_then(|own| own.step.as_ref());
    let newest = step.and_then(|name| state.study(owner, &name.study)?.job_of(&name.step));
    let newer = correction.or(newest).filter(|newer| *newer != job);
    let newer = newer.and_then(|job| state.share_of(owner, job));
    let shares = state.share_of(owner, job).zip(newer);
    shares.is_some_and(|(own, newer)| own.guests.is_subset(&newer.guests))
}

/// A guest learns of no other guest.
fn to_api(user: &UserName, owner: &UserName, job: JobId, share: &share::Share) -> Share {
    let guests = share
        .guests
        .iter()
        .filter(|guest| owner == user || *guest == user);
    Share {
        job: job.0,
        name: share.name.clone(),
        owner: owner.0.clone(),
        guests: guests.map(|guest| guest.0.clone()).collect(),
    }
}
