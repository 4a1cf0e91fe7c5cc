//! Plans a rerun whose tasks the user has selected. Its consumers keep their sheets and files.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::JobId;
use model::files::lineage::ResultInput;
use notation::sheet::formats;

use super::draft::{Draft, Fate, NewTask, Relation, holders, usual_first};
use super::shared_inputs::Versions;
use super::{Order, Planner, Refusal};
use crate::study::{Study, StudyJob};

impl Planner {
    pub(super) fn rerun_named(
        &mut self,
        study: &Study,
        order: &Order,
        new: &StudyJob,
        is_repair: bool,
    ) -> Result<(), Refusal> {
        let named = study.known(order.job)?;
        let step = study.step_of(named.id);
        let tasks = new.tasks.iter().map(|index| NewTask {
            index,
            variant: 0,
            sheet: 0,
            fate: Fate::Run("selected"),
        });
        let mut sheet = new.sheet.clone();
        if sheet.format.is_none() && sheet.is_copy_of(&named.sheet) {
            Arc::make_mut(&mut sheet)
                .format
                .clone_from(&named.sheet.format);
        }
        let draft = Draft {
            variants: vec![self.connect(named, new.options.clone())?],
            sheets: vec![sheet],
            tasks: tasks.collect(),
            files: order.files.clone(),
            ..Draft::default()
        };
        if let Some(repair) = study.members(step).next().filter(|id| *id > named.id) {
            self.warn(notation::rerun::lacks_repair(named.id.0, repair.0));
        }
        if study.newest(step) != step {
            self.warn(notation::rerun::lacks_correction(
                step.0,
                study.newest(step).0,
            ));
        }
        let mismatch = formats::mismatch(named.id.0, named.sheet.file(), new.sheet.file());
        if named.sheet.has_rows()
            && let Some(mismatch) = mismatch
        {
            self.warn(mismatch.to_string());
        }
        if !is_repair || new.sheet.indices.is_none() {
            let warnings = study.warnings_of_other_runs(named.id, new);
            self.plan.warnings.extend(warnings);
        }
        let has_others = step != named.id || !named.succeeded.difference(&new.tasks).is_empty();
        if is_repair && has_others && new.sheet.indices.is_some() {
            let warning = notation::rerun::older_results(&named.options, &new.options, step.0);
            self.plan.warnings.extend(warning);
            if study.moved_images.contains(&step) && new.options.image == named.options.image {
                self.warn(format!(
                    "the other results of job {step} stay those of its earlier image"
                ));
            }
        }
        let relation = if is_repair {
            Relation::Repair
        } else {
            Relation::Rerun
        };
        self.add(step, &draft, relation)?;
        self.compare_script(study, step, &draft);
        Ok(())
    }

    /// With `only_adds`, a task that has succeeded with all its inputs need not run again.
    pub(super) fn rerun_consumers(
        &mut self,
        study: &Study,
        named: JobId,
        new: &StudyJob,
        only_adds: bool,
        steps: &[JobId],
    ) -> Result<(), Refusal> {
        let root = study.step_of(named);
        let named = study.known(named)?;
        // A task that another job of the step has mended gets another result.
        let mut earlier = study.tasks(root).unwrap_or_default();
        earlier.retain(|task| new.tasks.contains(task.index) && task.result.is_some());
        let replaces = earlier
            .iter()
            .any(|task| !named.succeeded.contains(task.index));
        let mut changed = BTreeSet::new();
        if replaces || !only_adds {
            changed.insert(root);
        }
        // A task with another row can join a group whose consumer has succeeded without it.
        let mut members = study.members(root).filter_map(|id| study.job(id));
        let has_other_rows = members.any(|job| {
            let repeated = job.tasks.intersection(&new.tasks);
            repeated
                .iter()
                .any(|index| !job.sheet.agrees(&new.sheet, index))
        });
        let takes_other_groups = |input: &ResultInput| {
            has_other_rows && input.column().is_some() && input.producer() == Some(root)
        };
        for &step in steps {
            let mut tasks = study.finished_tasks(step)?;
            let jobs = holders(&tasks);
            self.warn_of_uncorrected(study, named, new, &jobs);
            let has_changed = |id| {
                changed.contains(&id)
                    || changed.contains(&study.newest(id))
                    || self.replaced.contains(&id)
            };
            let is_outdated = jobs.iter().any(|job| {
                job.lineage.allows_missing
                    || job.lineage.allows_failed
                    || job.lineage.producers().any(has_changed)
                    || job.lineage.inputs.iter().any(takes_other_groups)
            });
            let mut fate = Fate::Run("failed");
            let mut relation = Relation::Repair;
            if is_outdated {
                changed.insert(step);
                fate = Fate::Run("outdated");
                relation = Relation::Rerun;
            } else {
                tasks.retain(|task| task.result.is_none());
            }
            let mut draft = Draft::default();
            for job in usual_first(study.known(step)?, &tasks) {
                draft.add_variant(self.connect(job, job.options.clone())?);
            }
            draft.choose_sheet(study.known(step)?, &tasks);
            draft.tasks = tasks.iter().map(|task| draft.repeat(*task, fate)).collect();
            draft.run_gang_together();
            self.add(step, &draft, relation)?;
            self.compare_script(study, step, &draft);
        }
        Ok(())
    }

    /// Names a consumer that keeps the sheet or the files which this or an earlier repair corrects.
    fn warn_of_uncorrected(
        &mut self,
        study: &Study,
        named: &StudyJob,
        new: &StudyJob,
        consumers: &[&StudyJob],
    ) {
        let root = study.step_of(named.id);
        let versions = Versions::of(study, root);
        let first = study.job(root).unwrap_or(named);
        // After a rerun as a whole, it is the new job that has to be corrected.
        let is_repair = self
            .plan
            .jobs
            .first()
            .is_some_and(|job| job.repairs.is_some());
        let corrected = if is_repair {
            root.to_string()
        } else {
            "NEW_JOB".into()
        };
        for job in consumers {
            let mut warn = |what: &str, option: &str, effect: &str| {
                self.warn(format!(
                    "{} keeps the uncorrected {what}; use goctl rerun --changed {corrected} \
                     {option} --with-consumers{effect}",
                    job.title()
                ));
            };
            let may_share = versions.share_sheet_with(job) || versions.have_sheet_name_of(job);
            if may_share && !job.sheet.has_rows_of(&new.sheet) {
                let sheet = if new.sheet.format.is_some() {
                    &new.sheet
                } else {
                    &named.sheet
                };
                let effect = if first.has_selected_rows() {
                    ", which runs all rows"
                } else {
                    ""
                };
                warn("sheet", &sheet.option(), effect);
            }
            let uploads = &new.options.uploads;
            let is_corrected = *uploads != first.options.uploads;
            if is_corrected && !job.options.uploads.is_empty() && job.options.uploads != *uploads {
                warn("files", "--upload PATH", "");
            }
        }
    }
}
