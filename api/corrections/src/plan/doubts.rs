//! Refuses the orders that have two readings. With `accept`, all that the order does not name
//! stays as it is.

use std::collections::{BTreeMap, BTreeSet};

use api_types::jobs::request::JobRequest;
use model::{JobId, TaskId};
use notation::sheet::formats;

use super::{Kind, Order, Planner, Refusal};
use crate::options::changes_between;
use crate::provenance::Outdated;
use crate::scope::Scope;
use crate::{Sheet, Study, StudyJob};

impl Study {
    /// The newest versions of the user's later runs of a step as a whole, the last one first.
    fn later_runs(&self, step: JobId) -> Vec<&StudyJob> {
        let runs = self.runs_of_family(step).into_iter();
        let newest = runs.map(|run| self.newest(run)).filter(|id| *id > step);
        let mut jobs = Vec::from_iter(newest.filter_map(|id| self.other_runs.get(&id)));
        jobs.retain(|job| job.is_own && !job.is_cancelled && !self.is_partial_rerun(job));
        jobs.sort_by_key(|job| std::cmp::Reverse(job.id));
        jobs.into_iter().map(AsRef::as_ref).collect()
    }

    /// Refuses an order that would go back behind a later run, unless the user has left that out.
    pub(super) fn require_newest_runs(
        &self,
        order: &Order,
        steps: &[JobId],
    ) -> Result<(), Refusal> {
        let root = self.known(steps[0])?;
        let newest = self.newest(root.id);
        let is_repair = matches!(
            order.kind,
            Kind::Rerun {
                is_repair: true,
                ..
            }
        );
        if newest != root.id && (is_repair || order.with_consumers) {
            let message = format!("job {newest} has corrected job {}", root.id);
            return Err(Refusal::new(message, format!("name job {newest} instead")));
        }
        let is_left_out =
            |job: &StudyJob| order.without.iter().any(|it| self.newest(*it) == job.id);
        let has_chosen = self.later_runs(root.id).into_iter().any(is_left_out);
        if has_chosen || is_repair || !order.is_correction() && !order.with_consumers {
            return Ok(());
        }
        for step in steps.iter().filter_map(|step| self.job(*step)) {
            let lacks_changes = |later: &&StudyJob| match &order.kind {
                _ if step.id != root.id => !changes_between(step, later).is_empty(),
                Kind::Correction { .. } => true,
                Kind::Rerun { job, .. } => {
                    !changes_between(step, later).is_subset(&changes_between(step, job))
                }
            };
            let mut runs = self.later_runs(step.id).into_iter();
            let is_rival = |job: &&StudyJob| !steps.contains(&job.id) && !is_left_out(job);
            if let Some(later) = runs.find(|job| is_rival(job) && lacks_changes(job)) {
                let later = later.id;
                let message = format!(
                    "{} has run again as job {later}, and this plan would go back to the earlier \
                     run",
                    step.title()
                );
                let hint = format!(
                    "go on from job {later} or its producers, or add --without {later}; goctl \
                     study adopt ends such questions"
                );
                return Err(Refusal::new(message, hint));
            }
        }
        Ok(())
    }

    /// Refuses a job in `without` that the plan would not have anyway.
    pub(super) fn check_without(
        &self,
        order: &Order,
        root: JobId,
        scope: &Scope,
    ) -> Result<(), Refusal> {
        let covered = scope.steps.iter().chain([&root]);
        let runs = covered.flat_map(|step| self.runs_of_family(*step));
        let mut known = BTreeSet::from_iter(runs.map(|run| self.newest(run)));
        known.extend(scope.left_out.keys());
        known.remove(&root);
        match order
            .without
            .iter()
            .find(|job| !known.contains(&self.newest(**job)))
        {
            Some(job) => Err(Refusal::new(
                format!("job {job} is none of your jobs that take results of job {root}"),
                "a dry run lists these",
            )),
            None => Ok(()),
        }
    }

    /// Refuses two consumers of which one may have replaced the other: runs of one job, or jobs
    /// with the same name for the same results.
    pub(crate) fn require_no_rivals(&self, steps: &[JobId]) -> Result<(), Refusal> {
        let mut by_family = BTreeMap::new();
        let mut by_name = BTreeMap::new();
        for job in steps.iter().filter_map(|step| self.job(*step)) {
            let producers = BTreeSet::from_iter(job.lineage.producers().map(|id| self.family(id)));
            let namesake = by_name.insert((job.name(), producers), job);
            if let Some(other) = by_family.insert(job.family(), job).or(namesake) {
                let message = format!("{} and {} may be the same step", other.title(), job.title());
                let hint = format!(
                    "leave one out with --without {} or --without {}; --accept has both, but then \
                     another script or option repeats no finished row",
                    other.id, job.id
                );
                return Err(Refusal::new(message, hint));
            }
        }
        Ok(())
    }
}

impl Planner {
    pub(super) fn doubt(&self, message: String, remedy: &str) -> Result<(), Refusal> {
        if self.accepts {
            return Ok(());
        }
        let hint = format!("{remedy}; --accept leaves it, and all finished rows, as they are");
        Err(Refusal::new(message, hint))
    }

    /// Fails unless `sheet` can replace that of `job`.
    pub(super) fn check_sheet(&self, job: &StudyJob, sheet: &Sheet) -> Result<(), Refusal> {
        if let Some(mismatch) = formats::mismatch(job.id.0, job.sheet.file(), sheet.file()) {
            return Err(Refusal::new(mismatch.cause, mismatch.remedy));
        }
        let lacking = job.sheet.columns_not_in(sheet).join(", $");
        if lacking.is_empty() {
            return Ok(());
        }
        let message = format!(
            "the corrected sheet lacks ${lacking:.200} of {}",
            job.title()
        );
        self.doubt(message, "restore the column")
    }

    /// Refuses a consumer that has the old value of a variable which changes for the first step.
    pub(super) fn check_variables(
        &self,
        old: &JobRequest,
        new: &JobRequest,
        consumer: &StudyJob,
    ) -> Result<(), Refusal> {
        let is_kept = |(name, value): &(&String, &String)| {
            new.env.get(*name) != Some(value) && consumer.options.env.get(*name) == Some(value)
        };
        let Some((name, _)) = old.env.iter().find(is_kept) else {
            return Ok(());
        };
        let message = format!("{} has the old value of {name:.80} too", consumer.title());
        let remedy =
            "give it to each step in turn without --with-consumers, or use goctl study adopt";
        self.doubt(message, remedy)
    }

    /// Refuses a plan unless it repeats each task whose input has changed.
    pub(super) fn check_inputs(
        &self,
        study: &Study,
        steps: &[JobId],
        is_repeated: impl Fn(&TaskId) -> bool,
    ) -> Result<(), Refusal> {
        let compared = study.steps_with_raw_inputs(steps);
        let is_left = |task: &&TaskId| compared.contains(&task.job) && !is_repeated(task);
        let Some(task) = study.changed_inputs.iter().find(is_left) else {
            return Ok(());
        };
        let job = task.job;
        let message = format!("an input of job {job} has changed, and its task would not run");
        let remedy = format!("use goctl rerun --changed --with-consumers {job}");
        self.doubt(message, &remedy)
    }

    /// Refuses a plan that takes outdated results of steps which it does not repeat.
    pub(super) fn check_producers(&self, before: &Study, steps: &[JobId]) -> Result<(), Refusal> {
        if before.is_first_run() {
            return Ok(());
        }
        let outdated = Outdated::new(before);
        let jobs = steps.iter().filter_map(|step| before.job(*step));
        for job in jobs.filter(|job| !job.lineage.allows_outdated) {
            for mut producer in job.lineage.producers() {
                if steps
                    .iter()
                    .any(|step| before.is_version_of(producer, *step))
                {
                    continue;
                }
                if self.is_correction {
                    producer = before.newest(producer);
                }
                if let Some(cause) = outdated.findings(producer, None).certain.into_iter().next() {
                    let message = format!("{} takes results of job {producer}", job.title());
                    self.doubt(message, &cause)?;
                }
            }
        }
        Ok(())
    }
}
