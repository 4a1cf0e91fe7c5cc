//! Applies the change of an administrator to a copy of the state, and says which jobs it affects.

use std::cmp::Reverse;

use api_types::scheduling::preview::{AffectedJob, Preview, PreviewKind, PreviewRequest};
use model::command::{Command, Reply, SetQuota};
use model::users::{Role, Scope, UserName};
use model::{EntryMeta, LogIndex, State, Timestamp};
use scheduler::estimate::preview::{Affected, Start, compare};

use super::reservations::reservation_command;
use crate::convert::time;
use crate::front_end::extract::Json;
use crate::nodes::drain_command;
use crate::projects::project_from_api;
use crate::projects::quota::quota_from_api;
use crate::service::caller::Caller;
use crate::service::error::Error;

const ITEMS_MAX: usize = 1_000;

/// The worst first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Effect {
    Never,
    Preempted,
    Later,
    Sooner,
}

/// Show which jobs a change would delay, without making it.
///
/// It needs the role that the change needs. The rate limit is that of `/jobs/{id}/why`.
#[utoipa::path(
    post, path = "/previews", tag = "jobs",
    request_body = PreviewRequest,
    responses((status = 200, body = Preview)),
)]
pub(crate) async fn preview_change(
    mut caller: Caller,
    Json(request): Json<PreviewRequest>,
) -> Result<Json<Preview>, Error> {
    caller.require(Scope::Admin, Role::Operator)?;
    let turn = caller.simulation_turn().await?;
    let snapshot = caller.service.linearizable_snapshot().await?;
    let current = snapshot.data;
    let command = command(&mut caller, &current, request)?;
    let command = caller.audited(command);
    let at = EntryMeta {
        index: LogIndex(snapshot.index.0 + 1),
        time: caller.service.now().max(current.now()),
    };
    turn.run(move || {
        let mut changed = State::clone(&current);
        if let (Reply::Rejected(rejection), _) = changed.apply(at, command) {
            return Err(Error::from(rejection));
        }
        Ok(Json(preview(&current, &changed, at.time)))
    })
    .await?
}

fn command(caller: &mut Caller, state: &State, request: PreviewRequest) -> Result<Command, Error> {
    let PreviewRequest {
        kind,
        name,
        request,
    } = request;
    Ok(match (kind, request) {
        (PreviewKind::Quota, body) => Command::SetQuota(SetQuota {
            user: UserName(name),
            quota: body
                .map(|body| quota_from_api(&parse(body)?, ""))
                .transpose()?,
        }),
        (PreviewKind::Project, Some(body)) => Command::PutProject(project_from_api(
            name.clone(),
            parse(body)?,
            state.project(&name),
        )?),
        (PreviewKind::Project, None) => Command::RemoveProject(name),
        (PreviewKind::Queue, Some(body)) => caller.queue_command(state, &name, parse(body)?)?,
        (PreviewKind::Queue, None) => Command::RemoveQueue(name),
        (PreviewKind::Drain, body) => {
            Command::DrainNode(drain_command(caller, &name, body.map(parse).transpose()?)?)
        }
        (PreviewKind::Reservation, Some(body)) => reservation_command(caller, name, parse(body)?)?,
        (PreviewKind::Reservation, None) => Command::RemoveReservation(name),
    })
}

fn parse<T: serde::de::DeserializeOwned>(body: serde_json::Value) -> Result<T, Error> {
    serde_json::from_value(body).map_err(|error| {
        Error::invalid(
            "request",
            format!("{:.400}", error.to_string()),
            "send the body that the change would have",
        )
    })
}

fn preview(current: &State, changed: &State, now: Timestamp) -> Preview {
    let mut comparison = compare(current, changed, now);
    comparison.affected.sort_by_key(|affected| {
        (
            effect(affected),
            Reverse(shift_seconds(affected).unwrap_or(u64::MAX)),
        )
    });
    let last = &comparison.last_state;
    let reason = |id| match last.job(id) {
        Some(job) => scheduler::pending_reason::explain(last, job, None, last.now().max(now))
            .map(|reason| reason.to_string()),
        None => Some("it would fail for a quota or a dependency".into()),
    };
    let mut preview = Preview {
        undecided: comparison.undecided,
        ..Preview::default()
    };
    for affected in &comparison.affected {
        let effect = effect(affected);
        let (name, count) = match effect {
            Effect::Never => ("never", &mut preview.never),
            Effect::Preempted => ("preempted", &mut preview.preempted),
            Effect::Later => ("later", &mut preview.later),
            Effect::Sooner => ("sooner", &mut preview.sooner),
        };
        *count += 1;
        if preview.items.len() < ITEMS_MAX
            && let Some(job) = current.job(affected.job)
        {
            preview.items.push(AffectedJob {
                id: job.id.0,
                name: job.spec.name.clone(),
                owner: job.owner.0.clone(),
                effect: name.into(),
                shift_seconds: shift_seconds(affected),
                starts_at: known(affected.after).map(time),
                reason: (effect == Effect::Never).then_some(job.id).and_then(reason),
            });
        }
    }
    preview
}

fn effect(affected: &Affected) -> Effect {
    if affected.after == Some(Start::Never) {
        Effect::Never
    } else if affected.is_preempted {
        Effect::Preempted
    } else if affected.after > affected.before {
        Effect::Later
    } else {
        Effect::Sooner
    }
}

fn shift_seconds(affected: &Affected) -> Option<u64> {
    Some(known(affected.before)?.0.abs_diff(known(affected.after)?.0) / 1000)
}

fn known(start: Option<Start>) -> Option<Timestamp> {
    match start? {
        Start::At(time) => Some(time),
        Start::Unknown | Start::Never => None,
    }
}
