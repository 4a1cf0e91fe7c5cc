//! What can be done with many jobs at once, and how it went for each of them.

use api_types::header::IDEMPOTENCY_KEY;
use api_types::jobs::request::{BatchCancelRequest, CancelResponse, CancelResult, SubmitResponse};
use api_types::jobs::update::{ControlRequest, UpdateRequest, UpdateResponse, UpdatedJob};
use api_types::jobs::{Job, JobState};
use api_types::limits::EDIT_BATCH_MAX;
use notation::outcome::why_unchanged;
use notation::rerun::{self, Refusal, Selection};
use serde::Deserialize;

use crate::error::{Error, Result};
use crate::session::Session;
use crate::ui;

/// Jobs of one action; the limit of a request to the API.
const JOBS_MAX: usize = 10_000;
/// Jobs that run again in one action. Each takes two requests.
const RERUNS_MAX: usize = 200;

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Action {
    Cancel,
    Hold,
    Release,
    Suspend,
    Resume,
    Requeue,
    Rerun,
    Priority,
}

/// The fields that only some actions have.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Options {
    pub(super) reason: Option<String>,
    pub(super) nice: Option<i64>,
    /// Run only the failed jobs and tasks again.
    pub(super) failed: bool,
    /// Identifies the form, so that sending it twice submits no job twice.
    pub(super) key: String,
}

/// What has happened to one job.
pub(super) struct Outcome {
    pub(super) id: u64,
    pub(super) is_done: bool,
    pub(super) text: String,
    /// The job that runs it again.
    pub(super) new_job: Option<u64>,
    pub(super) warnings: Vec<String>,
}

impl Outcome {
    fn new(id: u64, is_done: bool, text: &str) -> Outcome {
        Outcome {
            id,
            is_done,
            text: ui::line(text),
            new_job: None,
            warnings: Vec::new(),
        }
    }
}

impl Action {
    pub(super) const ALL: [Action; 8] = [
        Action::Cancel,
        Action::Hold,
        Action::Release,
        Action::Suspend,
        Action::Resume,
        Action::Requeue,
        Action::Rerun,
        Action::Priority,
    ];

    /// The name in forms, the label of the button, and the past participle.
    pub(super) fn words(self) -> (&'static str, &'static str, &'static str) {
        match self {
            Action::Cancel => ("cancel", "Cancel", "cancelled"),
            Action::Hold => ("hold", "Hold", "held"),
            Action::Release => ("release", "Release", "released"),
            Action::Suspend => ("suspend", "Suspend", "suspended"),
            Action::Resume => ("resume", "Resume", "resumed"),
            Action::Requeue => ("requeue", "Requeue", "requeued"),
            Action::Rerun => ("rerun", "Rerun", "submitted again"),
            Action::Priority => ("priority", "Reprioritize", "changed"),
        }
    }

    pub(super) fn explanation(self) -> &'static str {
        match self {
            Action::Cancel => "Running jobs are stopped, and waiting jobs will not start.",
            Action::Hold => "They do not start until you release them. Running tasks continue.",
            Action::Release => "Held jobs may start again.",
            Action::Suspend => "They are paused, and keep their memory until you resume them.",
            Action::Resume => "Suspended jobs continue as soon as their CPUs are free.",
            Action::Requeue => "They are stopped, and later start again from the beginning.",
            Action::Rerun => {
                "Each finished job is submitted again as a new job, by itself. For the steps of a \
                 pipeline, use Correct and run again on the page of the first."
            }
            Action::Priority => "A higher nice value lets other jobs start first.",
        }
    }

    /// Whether it can change a job in this state. An array runs while it has pending tasks.
    pub(super) fn applies_to(self, state: JobState) -> bool {
        use JobState::{Held, Pending, Running, Starting, Stopping, Suspended};
        match self {
            Action::Cancel | Action::Priority => !state.is_finished() && state != Stopping,
            Action::Hold => matches!(state, Pending | Running),
            Action::Release => matches!(state, Held | Running),
            Action::Suspend => matches!(state, Starting | Running),
            Action::Resume => state == Suspended,
            Action::Requeue => matches!(state, Starting | Running | Suspended),
            Action::Rerun => state.is_finished(),
        }
    }

    pub(super) fn jobs_max(self) -> usize {
        match self {
            Action::Rerun => RERUNS_MAX,
            _ => JOBS_MAX,
        }
    }

    /// Performs the action. Fails only if its first request does, so that nothing has changed.
    pub(super) async fn perform(
        self,
        session: &Session,
        ids: &[u64],
        options: &Options,
    ) -> Result<Vec<Outcome>> {
        let batch_size = match self {
            Action::Rerun => 1,
            Action::Priority => EDIT_BATCH_MAX,
            _ => JOBS_MAX,
        };
        let mut outcomes = Vec::new();
        for batch in ids.chunks(batch_size) {
            match self.send(session, batch.to_vec(), options).await {
                Ok(more) => outcomes.extend(more),
                Err(error) if outcomes.is_empty() && self != Action::Rerun => return Err(error),
                Err(error) => {
                    let failed = |id: &u64| Outcome::new(*id, false, &error.0.detail);
                    outcomes.extend(batch.iter().map(failed));
                }
            }
        }
        Ok(outcomes)
    }

    async fn send(
        self,
        session: &Session,
        ids: Vec<u64>,
        options: &Options,
    ) -> Result<Vec<Outcome>> {
        let (name, _, done) = self.words();
        let update = |ids, hold, nice| {
            let request = UpdateRequest {
                ids,
                hold,
                nice,
                ..UpdateRequest::default()
            };
            session.api.post(&["jobs:update"]).body(&request)
        };
        let call = match self {
            Action::Cancel => return cancel(session, ids, options).await,
            Action::Rerun => {
                let mut outcomes = Vec::new();
                for id in ids {
                    outcomes.push(run_again(session, id, options).await?);
                }
                return Ok(outcomes);
            }
            Action::Hold | Action::Release => update(ids, Some(self == Action::Hold), None),
            Action::Priority => {
                let missing = || Error::invalid("nice", "is missing");
                update(ids, None, Some(options.nice.ok_or_else(missing)?))
            }
            Action::Suspend | Action::Resume | Action::Requeue => {
                let request = ControlRequest { ids, tasks: None };
                session.api.post(&[&format!("jobs:{name}")]).body(&request)
            }
        };
        let response: UpdateResponse = call.json().await?;
        let outcomes = response.items.iter().map(|job| updated(job, done));
        Ok(outcomes.collect())
    }
}

fn updated(job: &UpdatedJob, done: &str) -> Outcome {
    let reason = why_unchanged(job);
    Outcome::new(job.id, reason.is_none(), reason.unwrap_or(done))
}

async fn cancel(session: &Session, ids: Vec<u64>, options: &Options) -> Result<Vec<Outcome>> {
    let request = BatchCancelRequest {
        ids,
        reason: options.reason.clone(),
        grace_period_seconds: None,
        signal: None,
    };
    let call = session.api.post(&["jobs:cancel"]).body(&request);
    let response: CancelResponse = call.json().await?;
    let outcomes = response.items.iter().map(|job| match job.result {
        CancelResult::Cancelled => Outcome::new(job.id, true, "cancelled"),
        CancelResult::Stopping => Outcome::new(job.id, true, "is being stopped"),
        CancelResult::AlreadyFinished => Outcome::new(job.id, false, "it has already finished"),
        CancelResult::NotFound => Outcome::new(job.id, false, "not found, or not yours"),
    });
    Ok(outcomes.collect())
}

async fn run_again(session: &Session, id: u64, options: &Options) -> Result<Outcome> {
    let job: Job = session.api.get(&["jobs", &id.to_string()]).json().await?;
    // The new job would run a program that the user has not seen, with the user's permissions.
    if job.owner != session.name() {
        return Ok(Outcome::new(id, false, "it belongs to another user"));
    }
    let selection = Selection {
        failed: options.failed,
        ..Selection::default()
    };
    let refused = |refusal: Refusal| Error::bad_request(refusal.message(id.into()));
    let request = rerun::request(&job, &selection).map_err(refused)?;
    rerun::check_dependency(&job, &request).map_err(refused)?;
    if let Some(id) = &request.environment {
        let environment = session.api.get(&["uploads", id]).json().await?;
        rerun::check_environment(&job, &environment).map_err(refused)?;
    }
    let call = session
        .api
        .post(&["jobs"])
        .query(&rerun::link(&job, &selection))
        .body(&request);
    let call = call.header(IDEMPOTENCY_KEY, format!("rerun-{id}-{}", options.key));
    let submitted: SubmitResponse = call.json().await?;
    Ok(Outcome {
        new_job: Some(submitted.id),
        warnings: [rerun::caveats(&job), submitted.warnings].concat(),
        ..Outcome::new(id, true, Action::Rerun.words().2)
    })
}
