//! Checks that the checkpoints of a job fit the rerun that is to take them over (ADR 68).

use std::sync::Arc;

use model::JobId;
use model::jobs::spec::JobSpec;

use crate::corrections::provenance::changed_inputs;
use crate::files::uploads::job_rows::Rows;
use crate::service::caller::Caller;
use crate::service::error::Error;

impl Caller {
    /// Lets a new job resume an earlier one. Returns warnings. Only `apply` refuses a job for the
    /// lack of checkpoints, because a repeated request has taken them itself.
    pub(crate) async fn resume(
        &self,
        spec: &mut JobSpec,
        earlier: Option<JobId>,
    ) -> Result<Vec<String>, Error> {
        let id = earlier
            .ok_or_else(|| Error::invalid("resume", "needs `rerun_of`", "name the earlier job"))?;
        let snapshot = self.service.linearizable_snapshot().await?;
        let state = &snapshot.data;
        let record = self.find_job(&snapshot, id.into()).await?;
        if record.owner() != self.name() || record.shows_only_status {
            return Err(refusal(id, "it is not yours"));
        }
        let old = record.spec();
        if let Some(cause) = mismatch(old, spec) {
            return Err(refusal(id, cause));
        }
        let mut tasks = Vec::new();
        for (task, own) in state.job_checkpoints(self.name(), id) {
            if spec.has_task(task.index)
                && state.stored_checkpoints(self.name(), own).current.is_some()
            {
                tasks.push(task.index);
            }
        }
        let resumed = tasks.len() as u64;
        self.compare_rows(id, old, spec).await?;
        // The new job would count as computed from the current results.
        let is_repaired = |job| state.result_sources(job, None).iter().any(|one| *one > id);
        if resumed > 0 && old.attachments().lineage().producers().any(is_repaired) {
            let compared = changed_inputs(self, &snapshot, id, tasks.into_iter().collect());
            if let Some(cause) = Box::pin(compared).await? {
                if resumed == 1 {
                    return Err(refusal(id, &cause));
                }
                let hint = "resume any tasks whose inputs are unchanged, as in 'JOB_[0-3]', and \
                            rerun the others without --resume";
                return Err(Error::conflict(
                    format!("job {id} cannot be resumed: {cause}"),
                    hint,
                ));
            }
        }

        let mut warnings = Vec::new();
        let without = spec.task_count().saturating_sub(resumed);
        if without > 0 && resumed > 0 {
            warnings.push(format!(
                "job {id} has no checkpoint for {without} of these tasks, which start from the \
                 beginning"
            ));
        }
        let changes = changes(old, spec).join(", ");
        if !changes.is_empty() {
            warnings.push(format!(
                "the checkpoints of job {id} were computed before a change of its {changes}"
            ));
        }
        if let Some(staging) = &mut spec.staging
            && let Some(checkpoint) = &mut Arc::make_mut(staging).checkpoint
        {
            checkpoint.resumes = Some(id);
        }
        Ok(warnings)
    }

    /// Fails unless each task has the row that it had. Any may get a checkpoint before the commit.
    async fn compare_rows(&self, id: JobId, old: &JobSpec, new: &JobSpec) -> Result<(), Error> {
        let rows = |job, spec| Rows {
            service: &self.service,
            owner: self.name(),
            job,
            spec,
        };
        let before = rows(Some(id), old).index().await?;
        let after = rows(None, new).index().await?;
        let (before, after) = before
            .zip(after)
            .ok_or_else(|| refusal(id, "its sheet has expired"))?;
        for index in (0..).take(before.row_count().max(after.row_count())) {
            if old.has_task(index) && new.has_task(index) && !before.has_same_row(index, &after) {
                return Err(refusal(id, &format!("task {index} would get another row")));
            }
        }
        Ok(())
    }
}

fn mismatch(old: &JobSpec, new: &JobSpec) -> Option<&'static str> {
    let Some(checkpoint) = old.checkpoint() else {
        return Some("it was submitted without --checkpoint");
    };
    // The directory of a volume can depend on the project.
    let destination = |spec: &JobSpec| spec.keep_on().map(|keep_on| keep_on.destination());
    let has_moved = destination(old) != destination(new) || old.project != new.project;
    if new
        .checkpoint()
        .is_none_or(|own| own.path != checkpoint.path)
    {
        Some("the new job has another --checkpoint")
    } else if old.array.is_some() != new.array.is_some() {
        Some("only one of the two jobs is an array")
    } else if old.attachments().lineage().inputs != new.attachments().lineage().inputs {
        Some("the new job takes other results")
    } else if old.keep_on().is_some() && has_moved {
        Some("its checkpoints are on a volume, so --keep-on and the project must stay")
    } else {
        None
    }
}

/// What differs, of all that decides what a task computes.
fn changes(old: &JobSpec, new: &JobSpec) -> Vec<&'static str> {
    let inputs = |spec: &JobSpec| spec.staging.as_ref().map(|staging| staging.inputs.clone());
    let steps = |spec: &JobSpec| {
        let steps = spec.execution().init_steps.iter();
        Vec::from_iter(steps.map(|step| (step.argv.clone(), step.env.clone())))
    };
    let before = old.attachments();
    let after = new.attachments();
    let subjects = [
        ("script", old.program != new.program),
        ("variables", old.env != new.env),
        ("volumes", old.volumes != new.volumes),
        ("init steps", steps(old) != steps(new)),
        ("files", before.files != after.files),
        ("packages", before.environment != after.environment),
        (
            "image",
            old.image != model::jobs::image::normalize(&new.image),
        ),
        ("inputs", inputs(old) != inputs(new)),
    ];
    let changed = subjects.into_iter().filter(|(_, differs)| *differs);
    changed.map(|(subject, _)| subject).collect()
}

fn refusal(job: JobId, cause: &str) -> Error {
    let hint = "to start from the beginning, rerun it without --resume";
    Error::conflict(format!("job {job} cannot be resumed: {cause}"), hint)
}
