//! Schedules: templates that the leader submits at the times of a cron expression.

mod cron;
pub(crate) mod runner;

use api_types::jobs::request::JobRequest;
use api_types::jobs::schedule::{
    self as api, ScheduleList, ScheduleListQuery, ScheduleOwnerQuery, ScheduleRequest, ScheduleRun,
};
use axum::http::StatusCode;
use model::command::{ChangeSchedule, Command, Rejection, Reply, ScheduleChange};
use model::jobs::schedule::{Run, RunResult, Schedule, ScheduleSpec};
use model::jobs::spec::JobSpec;
use model::users::{Role, Scope, UserName};
use model::{EntryMeta, LogIndex, RecordKey, State};

use super::submit::{ErrorFields, no_prefix};
use super::view::{active_state, job_state};
use crate::convert::time;
use crate::front_end::extract::{Json, PathName, Query};
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};
use crate::service::{Service, Snapshot, Stored};

/// List the caller's schedules, with their last runs.
#[utoipa::path(
    get, path = "/schedules", tag = "jobs", params(ScheduleListQuery),
    responses((status = 200, body = ScheduleList)),
)]
pub(crate) async fn list_schedules(
    caller: Caller,
    Query(query): Query<ScheduleListQuery>,
) -> Result<Json<ScheduleList>, Error> {
    let state = caller.read()?;
    let convert = |schedule| to_api(&state, schedule);
    let items = if query.all_users == Some(true) {
        caller.require(Scope::Admin, Role::Admin)?;
        state.schedules().map(convert).collect()
    } else {
        state.schedules_of(caller.name()).map(convert).collect()
    };
    Ok(Json(ScheduleList { items }))
}

/// Show a schedule.
#[utoipa::path(
    get, path = "/schedules/{name}", tag = "jobs",
    params(("name" = String, Path, description = "Schedule name"), ScheduleOwnerQuery),
    responses((status = 200, body = api::Schedule)),
)]
pub(crate) async fn show_schedule(
    caller: Caller,
    PathName(name): PathName,
    Query(query): Query<ScheduleOwnerQuery>,
) -> Result<Snapshot<api::Schedule>, Error> {
    caller.require_reading()?;
    let owner = owner(&caller, query)?;
    let snapshot = caller.service.linearizable_snapshot().await?;
    Ok(snapshot.with(to_api(&snapshot.data, find(&owner, &snapshot.data, &name)?)))
}

/// Create or update a schedule of the caller.
///
/// Fails if the caller could not submit the template. A paused schedule stays paused. A user can
/// have 20 schedules.
#[utoipa::path(
    put, path = "/schedules/{name}", tag = "jobs",
    params(("name" = String, Path, description = "Schedule name")),
    request_body = ScheduleRequest,
    responses((status = 200, body = api::Schedule), (status = 201, body = api::Schedule)),
)]
pub(crate) async fn put_schedule(
    caller: Caller,
    PathName(name): PathName,
    Json(request): Json<ScheduleRequest>,
) -> Result<Stored<api::Schedule>, Error> {
    let spec = ScheduleSpec {
        template: request.template,
        cron: Vec::from_iter(request.cron.split_whitespace()).join(" "),
        time_zone: request.time_zone,
        overlap: request.overlap,
    };
    let turn = caller.simulation_turn().await?;
    let snapshot = caller.service.linearizable_snapshot().await?;
    let old = snapshot.data.schedule(caller.name(), &name);
    let is_new = old.is_none();
    if old.is_none_or(|old| old.spec.cron != spec.cron)
        && let Some(difference) = notation::cron::difference(&spec.cron)
    {
        let hint = "to run it if either matches, write a range for the `*`, as in `1-31/2`";
        return Err(Error::invalid("cron", difference, hint));
    }
    let owner = caller.clone();
    let check = move || {
        let next = cron::next_run(&spec, owner.service.now())?;
        check_submission(&owner, &snapshot, &spec.template)?;
        Ok::<_, Error>(ScheduleChange::Put(spec, next))
    };
    let object = apply(&caller, caller.name(), &name, turn.run(check).await??).await?;
    Ok(Stored { is_new, object })
}

/// Pause a schedule. Its jobs continue.
#[utoipa::path(
    put, path = "/schedules/{name}/pause", tag = "jobs",
    params(("name" = String, Path, description = "Schedule name"), ScheduleOwnerQuery),
    responses((status = 200, body = api::Schedule)),
)]
pub(crate) async fn pause_schedule(
    caller: Caller,
    PathName(name): PathName,
    Query(query): Query<ScheduleOwnerQuery>,
) -> Result<Json<api::Schedule>, Error> {
    let owner = owner(&caller, query)?;
    Ok(Json(
        apply(&caller, &owner, &name, ScheduleChange::Pause).await?,
    ))
}

/// Resume a schedule of the caller. The times of its pause get no run.
#[utoipa::path(
    delete, path = "/schedules/{name}/pause", tag = "jobs",
    params(("name" = String, Path, description = "Schedule name")),
    responses((status = 200, body = api::Schedule)),
)]
pub(crate) async fn resume_schedule(
    mut caller: Caller,
    PathName(name): PathName,
) -> Result<Json<api::Schedule>, Error> {
    let turn = caller.simulation_turn().await?;
    let key = RecordKey::Schedule(caller.name().clone(), name.clone());
    caller.require_unchanged(key).await?;
    let spec = find(caller.name(), &caller.service.state(), &name)?
        .spec
        .clone();
    let now = caller.service.now();
    let next = turn.run(move || cron::next_run(&spec, now)).await??;
    Ok(Json(
        apply(&caller, caller.name(), &name, ScheduleChange::Resume(next)).await?,
    ))
}

/// Delete a schedule. Its jobs continue.
///
/// Also deletes its template if that is named `schedule.` and the name of the schedule, and no
/// other schedule uses it.
#[utoipa::path(
    delete, path = "/schedules/{name}", tag = "jobs",
    params(("name" = String, Path, description = "Schedule name"), ScheduleOwnerQuery),
    responses((status = 204)),
)]
pub(crate) async fn remove_schedule(
    caller: Caller,
    PathName(name): PathName,
    Query(query): Query<ScheduleOwnerQuery>,
) -> Result<StatusCode, Error> {
    let owner = owner(&caller, query)?;
    let template = api::own_template(&name);
    caller
        .apply(command(&owner, &name, ScheduleChange::Remove { template }))
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

/// The owner of the schedule that a request names.
fn owner(caller: &Caller, query: ScheduleOwnerQuery) -> Result<UserName, Error> {
    let owner = query.user.map_or_else(|| caller.name().clone(), UserName);
    if owner != *caller.name() {
        caller.require(Scope::Admin, Role::Admin)?;
    }
    Ok(owner)
}

async fn apply(
    caller: &Caller,
    owner: &UserName,
    name: &str,
    change: ScheduleChange,
) -> Result<api::Schedule, Error> {
    let state = caller.apply_and_read(command(owner, name, change)).await?;
    Ok(to_api(&state, find(owner, &state, name)?))
}

pub(crate) fn command(owner: &UserName, name: &str, change: ScheduleChange) -> Command {
    Command::ChangeSchedule(Box::new(ChangeSchedule {
        user: owner.clone(),
        name: name.into(),
        change,
    }))
}

fn find<'a>(owner: &UserName, state: &'a State, name: &str) -> Result<&'a Schedule, Error> {
    state.schedule(owner, name).ok_or_else(|| {
        Error::unknown("schedule", name)
            .with_hint("`goctl schedule list` shows yours, and with --all-users those of others")
    })
}

/// Submits a template to a copy of the state, so that a mistake shows before the first run.
fn check_submission(caller: &Caller, snapshot: &Snapshot, template: &str) -> Result<(), Error> {
    let request = template_request(&snapshot.data, caller.name(), template)?;
    let specs = vec![job_spec(&caller.service, caller.name(), request)?];
    super::image_checks::check(&snapshot.data, caller.name(), &specs, no_prefix)?;
    let fields = ErrorFields::new(&snapshot.data, &specs, no_prefix);
    let at = EntryMeta {
        index: LogIndex(snapshot.index.0 + 1),
        time: caller.service.now(),
    };
    let command = Command::SubmitJobs(caller.submission(None, specs));
    match State::clone(&snapshot.data).apply(at, command).0 {
        // Today's jobs may have finished by then.
        Reply::Rejected(Rejection::LimitExceeded { .. }) => Ok(()),
        reply => fields.response(reply).map(drop),
    }
}

fn template_request(state: &State, user: &UserName, name: &str) -> Result<JobRequest, Error> {
    let template = state.template(user, name).filter(|it| it.offer.is_none());
    let template = template.ok_or_else(|| {
        Error::unknown("template", name)
            .with_code(Code::ReferenceNotFound)
            .with_field("template")
            .with_hint("`goctl template list` shows yours")
    })?;
    serde_json::from_str(&template.request).map_err(|error| Error::internal(error.to_string()))
}

/// Converts the request of a template as a submission does.
fn job_spec(service: &Service, user: &UserName, request: JobRequest) -> Result<JobSpec, Error> {
    if !request.results_of.is_empty() {
        return Err(Error::invalid(
            "results_of",
            "a schedule would outlive these results",
            "let it read them from a volume",
        ));
    }
    let mut spec = service.single_spec(user, request)?;
    if spec.parents().next().is_some() {
        return Err(Error::invalid(
            "dependency",
            "the jobs of a schedule cannot depend on a particular job",
            "save the template without it",
        ));
    }
    service.encrypt_env(user, &mut spec)?;
    Ok(spec)
}

pub(crate) fn to_api(state: &State, schedule: &Schedule) -> api::Schedule {
    api::Schedule {
        name: schedule.name.clone(),
        owner: schedule.user.0.clone(),
        template: schedule.spec.template.clone(),
        cron: schedule.spec.cron.clone(),
        time_zone: schedule.spec.time_zone.clone(),
        overlap: schedule.spec.overlap,
        paused: schedule.next.is_none(),
        next_run_at: schedule.next.map(|next| time(next.due_at)),
        runs: schedule
            .runs
            .iter()
            .map(|run| run_to_api(state, run))
            .collect(),
    }
}

fn run_to_api(state: &State, run: &Run) -> ScheduleRun {
    let mut converted = ScheduleRun {
        due_at: time(run.due_at),
        ..ScheduleRun::default()
    };
    match &run.result {
        RunResult::Submitted(id, outcome) => {
            let active = state
                .job(*id)
                .map(|job| active_state(state.active_state(job)));
            converted.job = Some(id.0);
            converted.state = outcome.map(job_state).or(active);
        }
        RunResult::Skipped(reason) => converted.reason = Some(format!("skipped: {reason}")),
        RunResult::Postponed(reason) => converted.reason = Some(format!("postponed: {reason}")),
    }
    converted
}
