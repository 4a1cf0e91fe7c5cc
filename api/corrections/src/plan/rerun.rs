//! Plans a rerun whose tasks the user has selected. Its consumers keep their sheets and files.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::JobId;
use model::files::lineage::ResultInput;

use super::draft::{Draft, Fate, NewTask, Relation, holders, usual_first};
use super::sharing::Versions;
use super::{Order, Planner, Refusal};
use crate::{Study, StudyJob};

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
        if named.sheet.has_rows() && new.sheet.format.is_some() {
            self.check_sheet(named, &new.sheet)?;
        }
        let names_sheet = new.sheet.format.is_some() || !new.sheet.is_copy_of(&named.sheet);
        if is_repair && names_sheet {
            self.check_repaired_rows(study, step, new)?;
        } else if order.with_consumers && !names_sheet {
            let newest = study.members(step).find_map(|id| study.job(id));
            self.check_sheet_file(newest.unwrap_or(named))?;
        }
        if order.with_consumers {
            self.check_files(&draft.variants[0], &order.files)?;
        }
        if order.with_consumers && new.options.results_of == named.options.results_of {
            let steps = study.steps_of(order);
            self.check_producers(study, &steps)?;
            self.check_inputs(study, &steps, |task| {
                task.job == step && new.tasks.contains(task.index)
            })?;
        }
        if let Some(repair) = study.members(step).next().filter(|id| *id > named.id) {
            self.note(notation::rerun::lacks_repair(named.id.0, repair.0));
        }
        let has_others = step != named.id || !named.succeeded.difference(&new.tasks).is_empty();
        if is_repair && has_others && new.sheet.indices.is_some() {
            let accepted = notation::rerun::older_results(&named.options, &new.options, step.0);
            self.plan.warnings.extend(accepted);
        }
        let relation = if is_repair {
            Relation::Repair
        } else {
            Relation::Rerun
        };
        self.add(step, &draft, relation)
    }

    /// Refuses a sheet that changes other rows than those that run. Clients know the rows of a job,
    /// and so find that themselves unless it has repairs.
    fn check_repaired_rows(
        &self,
        study: &Study,
        step: JobId,
        new: &StudyJob,
    ) -> Result<(), Refusal> {
        if study.members(step).count() < 2 {
            return Ok(());
        }
        let row = |job: &StudyJob, index| job.sheet.index.as_ref()?.exact_row(index);
        for task in study.tasks(step).unwrap_or_default() {
            let rows = row(task.newest, task.index).zip(row(new, task.index));
            if !new.tasks.contains(task.index) && rows.is_some_and(|(old, new)| old != new) {
                let (index, job) = (task.index, task.newest.id);
                let message =
                    format!("task {index} has another row in job {job}, and would not run");
                return self.doubt(message, "use --changed, which runs all edited rows");
            }
        }
        Ok(())
    }

    /// Refuses a rerun whose corrected rows or variables would not reach its consumers.
    pub(super) fn check_consumers(
        &self,
        study: &Study,
        order: &Order,
        new: &StudyJob,
        consumers: &[JobId],
    ) -> Result<(), Refusal> {
        let named = study.known(order.job)?;
        let versions = Versions::of(study, named.id);
        let is_repair = self.plan.jobs[0].repairs.is_some();
        for job in consumers.iter().filter_map(|step| study.job(*step)) {
            if !is_repair {
                self.check_variables(&named.options, &new.options, job)?;
            }
            if versions.may_lack_rows(job, &new.sheet) {
                let message = format!("{} would keep the old rows", job.title());
                let remedy = format!(
                    "use goctl rerun --changed {} {} --with-consumers",
                    study.step_of(named.id),
                    named.sheet.option()
                );
                self.doubt(message, &remedy)?;
            } else if !named.sheet.equals(&new.sheet) {
                self.check_groups(&versions, job, &new.sheet)?;
            }
        }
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
        // After a whole rerun, the earlier consumers still have the results of the earlier run.
        let is_repair = self.plan.jobs[0].repairs.is_some();
        for &step in steps {
            let mut tasks = study.finished_tasks(step)?;
            let jobs = holders(&tasks);
            let has_changed = |id| changed.contains(&study.newest(id));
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
                relation = if is_repair {
                    Relation::Correction
                } else {
                    Relation::Rerun
                };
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
            if let Some(usual) = draft.variants.first() {
                self.check_files(usual, &draft.files)?;
            }
            self.add(step, &draft, relation)?;
        }
        Ok(())
    }
}
