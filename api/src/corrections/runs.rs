//! Plans and submits the correction of all steps of a run.

use api_types::jobs::request::JobRequest;
use api_types::jobs::rerun::RerunPlan;
use corrections::plan::StepCorrection;
use model::JobId;
use model::command::IdempotencyKey;
use notation::rerun::changes;
use serde_json::json;

use super::records::Records;
use super::reruns::Planning;
use super::submission;
pub(crate) use super::submission::replayed;
use crate::service::Snapshot;
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};

/// The last correction of a step, with its request so far and from now on.
pub(crate) struct StepChange {
    pub(crate) step: JobId,
    pub(crate) old: JobRequest,
    pub(crate) new: JobRequest,
    /// A request with nothing but its rows.
    pub(crate) sheet: Option<JobRequest>,
}

/// `steps` are the caller's, in their order.
pub(crate) async fn correct(
    caller: &Caller,
    snapshot: &Snapshot,
    steps: Vec<StepChange>,
    key: Option<IdempotencyKey>,
    is_dry_run: bool,
) -> Result<RerunPlan, Error> {
    let ids = Vec::from_iter(steps.iter().map(|change| change.step));
    let first = ids.first().copied().unwrap_or_default();
    let turn = caller.simulation_turn().await?;
    let mut planning = Box::pin(Planning::new(caller, snapshot, first)).await?;
    let timer = turn.timer();
    planning.records.add_with_producers(ids.clone()).await?;
    planning.records.add_sheets().await?;
    let mut corrections = Vec::new();
    for change in steps {
        let mut sheet = None;
        if let Some(mut rows) = change.sheet {
            // Only its rows are converted.
            rows.argv = vec!["true".into()];
            sheet = Some(Box::pin(planning.describe(rows)).await?.sheet);
        }
        let old = json!(change.old);
        let new = json!(change.new);
        corrections.push(StepCorrection {
            step: change.step,
            uploads: change.new.uploads,
            inputs: change.new.inputs,
            // A repair by hand may have other variables.
            changes: changes::between(&old, &new, &json!({ "env": new["env"] })),
            sheet,
        });
    }
    drop(timer);
    Box::pin(planning.find_missing(move |_| ids)).await?;
    let Records { study, stored, .. } = planning.records;
    let planned = turn.run(move || study.plan_run(corrections)).await?;
    let plan = planned.map_err(|it| Error::new(Code::Conflict, it.message, it.hint))?;
    let submitted = submission::submit(caller, snapshot, &stored, plan, key, is_dry_run, None);
    Box::pin(submitted).await
}
