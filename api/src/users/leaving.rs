//! Shows what a person has in the cluster, and ends or passes on all of it.

use api_types::jobs::request::BatchCancelRequest;
use api_types::users::leaving::{
    Belongings, KeptResult, LeaveRequest, OfferedAnalysis, UnfinishedJob,
};
use model::command::{PutUser, ScheduleChange};
use model::jobs::Job;
use model::limits::SELECTED_JOBS_MAX;
use model::users::{Role, Scope, User, UserName};
use model::{Command, JobId, RecordKey, State};

use crate::files::kept::shares::shares_for;
use crate::front_end::extract::{Json, PathName};
use crate::jobs::{kept_status, schedules};
use crate::service::caller::Caller;
use crate::service::error::Error;

/// The unfinished jobs that are listed.
const JOBS_MAX: usize = 1_000;

/// List the jobs, schedules, analyses, shares and kept results of a user. For administrators.
#[utoipa::path(
    get, path = "/users/{name}/belongings", tag = "users",
    params(("name" = String, Path, description = "User name")),
    responses((status = 200, body = Belongings)),
)]
pub(crate) async fn show_belongings(
    caller: Caller,
    PathName(name): PathName,
) -> Result<Json<Belongings>, Error> {
    caller.require(Scope::Admin, Role::Admin)?;
    let _permit = caller.permit(&caller.service.admission.overviews)?;
    let state = caller.service.linearizable_snapshot().await?.data;
    Ok(Json(belongings(&state, find(&state, &name)?)))
}

/// Give away the results of a user, disable the account, and cancel its work. For administrators.
///
/// The steps that the request names are taken in this order, and each can be repeated. The response
/// has what remains.
#[utoipa::path(
    post, path = "/users/{name}/leave", tag = "users",
    params(("name" = String, Path, description = "User name")),
    request_body = LeaveRequest,
    responses((status = 200, body = Belongings)),
)]
pub(crate) async fn leave(
    caller: Caller,
    PathName(name): PathName,
    Json(request): Json<LeaveRequest>,
) -> Result<Json<Belongings>, Error> {
    caller.require(Scope::Admin, Role::Admin)?;
    let mut state = caller.service.linearizable_snapshot().await?.data;
    let user = find(&state, &name)?.name.clone();
    if request.disable && user == *caller.name() {
        let hint = "ask another administrator";
        return Err(Error::invalid("disable", "this is your own account", hint));
    }
    // First, because a mistyped name or a full quota must not leave the request half done.
    if let Some(to) = request.give_to {
        if state.user(&to).is_some_and(|user| user.disabled) {
            let hint = "name another user, or enable that account";
            return Err(Error::invalid("give_to", format!("{to} is disabled"), hint));
        }
        let give = Command::GiveResults(user.clone(), UserName(to));
        state = caller.apply_and_read(give).await?;
    }
    if request.disable {
        let mut caller = caller.clone();
        caller.require_as_in(&state, RecordKey::User(user.clone()));
        caller.apply(disabling(find(&state, &name)?)).await?;
    }
    if request.cancel {
        Box::pin(cancel_work(&caller, &user)).await?;
    }
    let state = caller.service.linearizable_snapshot().await?.data;
    Ok(Json(belongings(&state, find(&state, &name)?)))
}

fn find<'a>(state: &'a State, name: &str) -> Result<&'a User, Error> {
    state.user(name).ok_or_else(|| Error::unknown("user", name))
}

fn disabling(user: &User) -> Command {
    Command::PutUser(PutUser {
        name: user.name.clone(),
        role: user.role,
        ids: user.ids.clone(),
        disabled: true,
        home: user.home.clone(),
        mail: user.mail.clone(),
    })
}

/// The schedules come first, so that none submits a job afterwards.
async fn cancel_work(caller: &Caller, user: &UserName) -> Result<(), Error> {
    let state = caller.service.linearizable_snapshot().await?.data;
    let active = state.schedules_of(user).filter(|own| own.next.is_some());
    for name in Vec::from_iter(active.map(|own| &own.name)) {
        let pause = schedules::command(user, name, ScheduleChange::Pause);
        caller.apply(pause).await?;
    }
    let state = caller.service.linearizable_snapshot().await?.data;
    let jobs = Vec::from_iter(jobs_of(&state, user).map(|job| job.id.0));
    for ids in jobs.chunks(SELECTED_JOBS_MAX) {
        let request = BatchCancelRequest {
            ids: ids.into(),
            reason: Some(format!("{user} has left")),
            ..BatchCancelRequest::default()
        };
        caller.cancel_jobs(request).await?;
    }
    Ok(())
}

fn jobs_of<'a>(state: &'a State, user: &'a UserName) -> impl Iterator<Item = &'a Job> {
    state.jobs().filter(move |job| job.owner == *user)
}

fn belongings(state: &State, account: &User) -> Belongings {
    let user = &account.name;
    let jobs = jobs_of(state, user)
        .take(JOBS_MAX)
        .map(|job| UnfinishedJob {
            id: job.id.0,
            name: job.spec.name.clone(),
            activity: String::from(match job.placed_count {
                0 if job.held_by.is_some() => "held",
                0 => "waiting",
                _ if job.cancel.is_some() => "stopping",
                _ => "running",
            }),
        });
    let analyses = state.templates_of(user).filter_map(|template| {
        Some(OfferedAnalysis {
            name: template.name.clone(),
            projects: template.offer.as_ref()?.projects.iter().cloned().collect(),
        })
    });
    let kept = state.kept_jobs_of(user).map(|(job, kept)| KeptResult {
        title: state.title_of(job).unwrap_or(&kept.request.name).into(),
        kept: kept_status::to_api(state, job, kept),
    });
    let all = state.kept_jobs_from(JobId(0));
    let own = all.filter(|(_, kept)| kept.owner == *user && kept.request.on_volume.is_some());
    let folders = own.filter_map(|(job, kept)| kept_status::to_api(state, job, kept).on_volume);
    let mut shares = shares_for(state, user);
    shares.retain(|share| share.owner == user.0);
    let schedules = state.schedules_of(user);
    Belongings {
        disabled: account.disabled,
        jobs: jobs.collect(),
        job_count: state.active_jobs_of(user) as u64,
        schedules: schedules.map(|own| schedules::to_api(state, own)).collect(),
        analyses: analyses.collect(),
        shares,
        kept: kept.collect(),
        folders: folders.collect(),
    }
}
