//! Explains why a job is pending, or would be if it were submitted.
//!
//! An explanation simulates the scheduler, which takes up to about a second of CPU time.

use api_types::jobs::JobState;
use api_types::jobs::request::JobRequest;
use api_types::scheduling::why::Explanation;
use model::command::Command;
use model::jobs::Job;
use model::users::{Role, Scope};
use model::{EntryMeta, JobId, JobRef, LogIndex, State, Timestamp};

use super::Snapshot;
use super::caller::Caller;
use super::convert::job::View;
use super::convert::{self, why};
use super::error::Error;
use super::submit::{ErrorFields, no_prefix};

/// Why the start is unknown although waiting may be enough.
const NOT_IN_SIMULATION: &str =
    "it is too far ahead to tell, or depends on a job, node or quota that someone must change";

impl Caller {
    /// Explains why a job or task is pending. This is a linearizable read.
    pub(crate) async fn explain_job(&self, id: JobRef) -> Result<Snapshot<Explanation>, Error> {
        self.require(Scope::Read, Role::User)?;
        let turn = self.simulation_turn().await?;
        let snapshot = self.service.linearizable_snapshot().await?;
        let (record, now) = (self.find_job(&snapshot, id).await?, self.service.now());
        if record.is_finished() {
            let job = record.to_api_as(&snapshot.data, now, View::Minimal);
            return Ok(snapshot.with(why::not_pending(job.state, now)));
        }
        let state = snapshot.data.clone();
        let work = move || Some(explain(&state, state.job(id.job)?, id.task, now));
        let explanation = turn.run(work).await?;
        Ok(snapshot.with(explanation.ok_or_else(|| self.job_not_found(id.job))?))
    }

    /// Explains a job as if it were submitted now, by submitting it to a copy of the state.
    pub(crate) async fn check_job(
        &self,
        request: JobRequest,
    ) -> Result<Snapshot<Explanation>, Error> {
        self.require(Scope::Jobs, Role::User)?;
        let turn = self.simulation_turn().await?;
        let mut submit = self.submission(None, vec![self.single_spec(request)?]);
        if submit.specs.iter().any(|it| it.parents().next().is_some()) {
            submit.finished_parents = self.finished_parents(&submit.specs).await?;
        }
        let snapshot = self.service.linearizable_snapshot().await?;
        let fields = ErrorFields::new(&snapshot.data, &submit.specs, no_prefix);
        let command = self.audited(Command::SubmitJobs(submit));
        let at = EntryMeta {
            index: LogIndex(snapshot.index.0 + 1),
            time: self.service.now(),
        };
        let mut state = State::clone(&snapshot.data);
        let work = move || {
            let (reply, _) = state.apply(at, command);
            let id = JobId(fields.response(reply)?.first);
            // Only a failed dependency finishes a job when it is submitted.
            let failed = || why::not_pending(JobState::DependencyFailed, at.time);
            let job = state.job(id);
            Ok::<_, Error>(job.map_or_else(failed, |job| explain(&state, job, None, at.time)))
        };
        Ok(snapshot.with(turn.run(work).await??))
    }
}

fn explain(state: &State, job: &Job, index: Option<u32>, now: Timestamp) -> Explanation {
    // The clock of this head may be behind that of the leader.
    let now = now.max(state.now());
    let shown = convert::job::from_active(state, job, index, now, View::Minimal);
    let base = why::not_pending(shown.state, now);
    let Some(found) = scheduler::why::explain(state, job, index, now) else {
        return base;
    };
    let task = found.task;
    let mut explanation = why::with_explanation(base, (state, job), found);
    let mut codes = explanation.blockers.iter().map(|it| it.reason_code);
    let start = match codes.find_map(why::required_action) {
        Some(action) => Err(action),
        None => scheduler::estimate::start(state, task, now).ok_or(NOT_IN_SIMULATION),
    };
    explanation.start = start.ok().map(why::start);
    explanation.start_unknown = start.err().map(String::from);
    explanation
}
