//! The loop of the leader that submits the jobs of schedules.
//!
//! It has no state. A proposal names the revision of its schedule, so a repeated one, or that of a
//! former leader, is rejected.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use model::command::{AdvanceSchedule, Command, RunAction};
use model::jobs::schedule::{NextRun, Schedule};
use model::jobs::spec::JobSpec;
use model::limits::CLOCK_SKEW_MAX;
use model::{Millis, State, Timestamp};
use tokio_util::sync::CancellationToken;

use super::{cron, job_spec, template_request};
use crate::backend::{Backend, RaftRole};
use crate::service::error::Error;
use crate::service::{Service, blocking};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a run is postponed after a failure that is not its owner's.
const RETRY_INTERVAL: Millis = Millis::seconds(60);
const CONCURRENT_RUNS_MAX: usize = 16;

/// Runs the schedules that are due now, as [`serve`](crate::serve) does every second.
pub async fn run_due_schedules(backend: Arc<dyn Backend>) {
    run_due(&Service::new(backend, CancellationToken::new())).await;
}

/// Runs schedules whenever this head is the leader. Never returns.
pub(crate) async fn run_periodically(service: &Service) {
    loop {
        // An idle head without schedules needs no timer.
        let applied = service.store().applied();
        if service.state().schedules().next().is_none() {
            service.store().wait_applied(applied).await;
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
        Box::pin(run_due(service)).await;
    }
}

async fn run_due(service: &Service) {
    if service.backend().raft_status().role != RaftRole::Leader {
        return;
    }
    let now = service.now();
    let due = Vec::from_iter(
        service
            .state()
            .schedules()
            .filter(|schedule| schedule.needs_advance(now))
            .cloned(),
    );
    if due.is_empty() || !service.backend().check_clock().await {
        return;
    }
    stream::iter(due)
        .for_each_concurrent(CONCURRENT_RUNS_MAX, |schedule| advance(service, schedule))
        .await;
}

async fn advance(service: &Service, schedule: Schedule) {
    // The comparison of the clocks may have corrected the time.
    let now = service.now();
    if !schedule.needs_advance(now) {
        return;
    }
    let (action, next) = decide(service, &schedule, now)
        .await
        .unwrap_or_else(|error| {
            let retry = NextRun {
                due_at: now.plus(RETRY_INTERVAL),
                computed_at: now,
            };
            (RunAction::Postpone(error.detail.clone()), retry)
        });
    let command = Command::AdvanceSchedule(Box::new(AdvanceSchedule {
        user: schedule.user,
        name: schedule.name,
        revision: schedule.revision,
        action,
        next,
    }));
    if let Err(error) = service.propose_internal(command).await {
        tracing::debug!(error = error.detail, "cannot advance a schedule");
    }
}

/// What to do about a schedule, and its next run. An error postpones the run.
async fn decide(
    service: &Service,
    schedule: &Schedule,
    now: Timestamp,
) -> Result<(RunAction, NextRun), Error> {
    let first_after = |time| {
        let spec = schedule.spec.clone();
        blocking::run_if(true, move || cron::next_run(&spec, time))
    };
    let next = first_after(now).await??;
    let Some(due) = schedule.next.filter(|due| due.due_at <= now) else {
        return Ok((RunAction::Discard, next));
    };
    // A clock that was behind has made a time due again that has had its run.
    let last = schedule.runs.iter().find(|run| !run.is_postponed());
    if let Some(last) = last
        && (due.due_at..=now.plus(CLOCK_SKEW_MAX)).contains(&last.at)
        && first_after(last.at).await??.due_at > now
    {
        return Ok((RunAction::Discard, next));
    }
    let state = service.state();
    if let Some(recovery) = state.meta().recoveries.last()
        && schedule.revision < recovery.fence.index
        && due.due_at <= recovery.at
    {
        let reason = "it may have run before the cluster was restored";
        return Ok((RunAction::Skip(reason.into()), next));
    }
    match prepare_job(service, &state, schedule).await {
        Ok(spec) => Ok((RunAction::Submit(Box::new(spec)), next)),
        Err(error) if error.code.is_server_error() => Err(error),
        Err(error) => Ok((RunAction::Skip(error.detail.clone()), next)),
    }
}

/// Checks the account of the owner as a request with a token would, and converts the template.
async fn prepare_job(
    service: &Service,
    state: &State,
    schedule: &Schedule,
) -> Result<JobSpec, Error> {
    let owner = state.user(&schedule.user.0).filter(|user| !user.disabled);
    let owner = owner.ok_or_else(|| Error::unauthenticated("the account is disabled"))?;
    service.sync_user(state, owner.clone()).await?;
    let mut request = template_request(state, &schedule.user, &schedule.spec.template)?;
    request.name.get_or_insert_with(|| schedule.name.clone());
    job_spec(service, &schedule.user, request)
}
