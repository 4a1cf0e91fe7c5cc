//! Makes the first keys of a study from the tasks of earlier jobs.

use crate::{Declaration, Digest, Form, Keys, Outcome, Place, Recipe, Runs, plan};

/// What a step takes over.
#[derive(Default)]
pub struct Adopted {
    /// What these runs have got.
    pub recipe: Recipe,
    /// For each task of the step, the run that had its row and its present inputs.
    pub places: Vec<Option<Place>>,
    /// True if the earlier job had just these tasks, in folders of the same names.
    pub has_same_tasks: bool,
}

/// Stands for a cluster on which nothing has run.
struct NoRuns;

impl Runs for NoRuns {
    fn outcome(&self, _: Place) -> Outcome {
        Outcome::Forgotten
    }

    fn edits(&self, _: Place) -> u64 {
        0
    }

    fn has_other_folders(&self, _: Place) -> bool {
        false
    }

    fn end(&self, _: u64) -> Option<u64> {
        None
    }
}

/// The keys that a study would have if these runs had been its first version. `steps` has an item
/// for each step of the study.
pub fn adopt(study: &Declaration, steps: &[Adopted]) -> Keys {
    let mut keys = plan(study, &Keys::default(), &NoRuns)
        .keys
        .unwrap_or_default();
    for (step, adopted) in study.steps.iter().zip(steps) {
        let recipe = keys.position_of(&adopted.recipe);
        let records = keys.steps.entry(step.name.clone()).or_default();
        let tasks = std::mem::take(records).into_iter().zip(&step.tasks);
        for ((mut record, task), place) in tasks.zip(&adopted.places) {
            let Some(place) = place else { continue };
            record.place = *place;
            record.recipe = recipe;
            record.is_mixed = false;
            record.accepted_marks = Some(study.output_marks(task));
            for (taken, identity) in task.takes.iter().zip(&mut record.taken) {
                let producer = &study.steps[taken.step];
                let has_its_row = |at: &usize| producer.tasks[*at].row == task.row;
                let is_own_row =
                    taken.form == Form::Single && taken.tasks.iter().flatten().all(has_its_row);
                if !steps[taken.step].has_same_tasks && !is_own_row {
                    *identity = Digest::default();
                }
            }
            records.push(record);
        }
    }
    keys.drop_unused_recipes();
    keys
}
