//! Corrects all steps of a run of an analysis together.

use std::sync::Arc;

use api_types::files::staging::Input;
use model::JobId;

use crate::plan::sharing::Edit;
use crate::plan::{Plan, Planner, Refusal};
use crate::{Changes, Sheet, Study};

/// What one step of a run is to have.
pub struct StepCorrection {
    /// Its last correction.
    pub step: JobId,
    /// Its uploads.
    pub uploads: Vec<String>,
    /// Its inputs.
    pub inputs: Vec<Input>,
    /// Its other changes.
    pub changes: Changes,
    /// Its rows, if it has a task for each sample.
    pub sheet: Option<Arc<Sheet>>,
}

impl Study {
    /// Plans the correction of these steps, which are in their order.
    ///
    /// Their rows and variables identify each file that a task reads. So other uploads and inputs
    /// repeat nothing by themselves, and other variables repeat every task.
    ///
    /// # Errors
    /// As [`Study::plan`].
    pub fn plan_run(mut self, steps: Vec<StepCorrection>) -> Result<Plan, Refusal> {
        for correction in &steps {
            let mut versions = Vec::from_iter(self.jobs.keys().copied());
            versions.retain(|job| self.newest(*job) == correction.step);
            for id in versions {
                if let Some(job) = self.jobs.get_mut(&id) {
                    let options = &mut Arc::make_mut(job).options;
                    options.uploads.clone_from(&correction.uploads);
                    options.inputs.clone_from(&correction.inputs);
                }
            }
        }
        let ids = Vec::from_iter(steps.iter().map(|correction| correction.step));
        let mut planner = Planner::new(&self, true);
        for correction in steps {
            let edit = Edit {
                changes: correction.changes,
                sheet: correction.sheet,
                ..Edit::default()
            };
            planner.correct_step(&self, correction.step, &edit, false)?;
        }
        Ok(planner.finish(&ids))
    }
}
