//! Runs the prolog and the epilog of an attempt. Both run again if `goagent` is restarted before it
//! has recorded what follows them.

use agent_core::outcome::AttemptOutcome;
use model::jobs::assignment::NotStarted;

use super::AttemptRunner;
use crate::state_db::StateDbError;

impl AttemptRunner {
    /// After a failure, the task is placed again elsewhere.
    pub(super) async fn run_prolog(&mut self) -> Result<(), StateDbError> {
        self.run.prolog = false;
        let Some(message) = self.run_hook("prolog", None).await else {
            return Ok(());
        };
        let result = AttemptOutcome::unstarted(NotStarted::PrologFailed, message);
        Box::pin(self.finalize(result)).await
    }

    /// A failure does not change the outcome.
    pub(super) async fn run_epilog(&mut self, result: &AttemptOutcome) {
        self.run.epilog = false;
        self.run_hook("epilog", Some(result)).await;
    }

    async fn run_hook(&self, name: &str, result: Option<&AttemptOutcome>) -> Option<String> {
        let options = &self.shared.options;
        let hooks = options
            .hooks
            .as_ref()
            .filter(|hooks| hooks.has(name) && self.assignment.invalid_reason().is_none())?;
        Box::pin(hooks.run(name, self.hook_variables(result), options.calls.as_deref())).await
    }

    /// None of them has text that a user has chosen.
    fn hook_variables(&self, result: Option<&AttemptOutcome>) -> Vec<(&'static str, String)> {
        let assignment = &self.assignment;
        let ids = assignment.runs_as(self.shared.options.default_ids);
        let mut variables = vec![
            ("GO_JOB_ID", assignment.attempt.task.job.to_string()),
            ("GO_TASK_ID", assignment.attempt.task.index.to_string()),
            ("GO_ATTEMPT", assignment.attempt.number.to_string()),
            ("GO_NODE", assignment.node.clone()),
            ("GO_USER", assignment.owner.0.clone()),
            ("GO_UID", ids.uid.to_string()),
            ("GO_GID", ids.gid.to_string()),
            ("GO_PROJECT", assignment.spec.project.clone()),
            ("GO_QUEUE", assignment.spec.queue.clone()),
            ("GO_GPU_IDS", assignment.gpus.join(",")),
        ];
        // A rank that waits for steps is stopped however the job has ended.
        if let Some(result) = result
            && !assignment.spec.only_waits(assignment.attempt.task.index)
        {
            variables.push(("GO_STATE", result.outcome.as_str().into()));
            variables.extend(
                result
                    .exit
                    .code
                    .map(|code| ("GO_EXIT_CODE", code.to_string())),
            );
        }
        variables
    }
}
