//! A job that has run again as a whole has several runs, each with its own corrections and
//! consumers. A plan covers one run. It must not undo another one, or pass over its consumers,
//! unless the user knows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::JobId;
use model::files::lineage::ResultInput;
use model::jobs::dependency::Parent;
use notation::rerun::as_argument;

use super::{Kind, Order, Planner, Refusal};
use crate::study::options::changes_between;
use crate::study::scope::Scope;
use crate::study::{Study, StudyJob};

/// The consumers of other runs that one plan names.
const NAMED_CONSUMERS_MAX: usize = 5;
/// The earlier runs with which each run is compared: the first, and the last ones with new values.
const COMPARED_RUNS_MAX: usize = 10;

impl Study {
    /// Fails if an order would return to an earlier state of the study, unless the user has left
    /// out the later one.
    pub(super) fn require_choice_of_run(&self, step: JobId, order: &Order) -> Result<(), Refusal> {
        let named = order.job;
        let (later, message) = match order.kind {
            Kind::Correction { .. } => {
                let Some(rerun) = self.separate_rerun(step) else {
                    return Ok(());
                };
                let message = format!(
                    "job {named} has run again as job {rerun}, so its correction would bring back \
                     the earlier results"
                );
                (rerun, message)
            }
            Kind::Rerun { is_repair, .. } if is_repair || !order.with_consumers => return Ok(()),
            Kind::Rerun { .. } => {
                let Some(later) = self.later_corrected_run(step) else {
                    return Ok(());
                };
                let message = format!(
                    "the study of job {named} has since been corrected, so this rerun would bring \
                     back the uncorrected sheet and files"
                );
                (later, message)
            }
        };
        let newest = self.newest(later);
        let is_left_out = order.without.iter().any(|job| self.newest(*job) == newest);
        if newest < step || is_left_out {
            return Ok(());
        }
        let hint = format!(
            "name job {later} in place of job {named}; to go on from the earlier job, add \
             --without {later}"
        );
        Err(Refusal::new(message, hint))
    }

    /// The user's last rerun of the whole step, unless the step is that rerun or its correction.
    pub(super) fn separate_rerun(&self, step: JobId) -> Option<JobId> {
        let rerun = self.own_runs(step).pop()?;
        let is_separate = rerun != self.family(step) && self.newest(rerun) != step;
        is_separate.then_some(rerun)
    }

    /// If any run has been corrected after this step, the newest job with the corrected sheet and
    /// files.
    fn later_corrected_run(&self, step: JobId) -> Option<JobId> {
        let runs = self.own_runs(step);
        let corrected = runs.iter().filter(|run| self.newest(**run) != **run);
        let last = corrected.map(|run| self.newest(*run)).max()?;
        if last <= step {
            return None;
        }
        let correction = self.other_runs.get(&last)?;
        let has_corrections = |job: &&Arc<StudyJob>| {
            job.sheet.is_copy_of(&correction.sheet)
                && job.options.uploads == correction.options.uploads
        };
        let jobs = runs
            .iter()
            .filter_map(|run| self.other_runs.get(&self.newest(*run)));
        jobs.filter(has_corrections).map(|job| job.id).max()
    }

    /// Names the changes of the user's other runs that a rerun of the job `named` does not have.
    pub fn warnings_of_other_runs(&self, named: JobId, new: &StudyJob) -> Vec<String> {
        let Some(old) = self.job(named) else {
            return Vec::new();
        };
        let step = self.step_of(named);
        let mut runs = BTreeMap::from([(named, old)]);
        for run in self.own_runs(step) {
            for id in [run, self.newest(run)] {
                runs.extend(self.other_runs.get(&id).map(|job| (id, &**job)));
            }
        }
        runs.remove(&new.id);
        let changed_now = changes_between(old, new);
        let mut lacking = BTreeMap::<JobId, Vec<String>>::new();
        for (subject, run) in last_changes(&Vec::from_iter(runs.into_values())) {
            let newest = self.newest(run.id);
            // The corrections of the step itself have their own warning.
            if newest != self.newest(step)
                && !changed_now.contains(&subject)
                && changes_between(old, run).contains(&subject)
            {
                lacking.entry(newest).or_default().push(subject);
            }
        }
        let warning = |(run, subjects): (JobId, Vec<String>)| {
            format!(
                "this rerun lacks the newer {:.200} of job {run}, another run of job {named}; to \
                 go on from that run, name job {run} instead",
                subjects.join(" and ")
            )
        };
        lacking.into_iter().map(warning).collect()
    }

    /// True if the job belongs to the family of the step, and is no earlier version of that step.
    pub(super) fn is_other_run(&self, job: JobId, step: JobId) -> bool {
        let newest = self.newest(job);
        let runs = self.runs_of_family(step);
        newest != step && runs.iter().any(|run| self.newest(*run) == newest)
    }

    fn own_runs(&self, step: JobId) -> Vec<JobId> {
        let mut runs = self.runs_of_family(step);
        runs.retain(|run| {
            let newest = self.other_runs.get(&self.newest(*run));
            newest.is_some_and(|job| job.is_own && !self.is_partial_rerun(job))
        });
        runs
    }

    fn takes_other_run(&self, input: &ResultInput, step: JobId) -> bool {
        input
            .producer()
            .is_some_and(|job| self.is_other_run(job, step))
    }
}

/// For each subject, the last of these runs in which it has a value that it never had before. So a
/// run that has only gone back to an earlier value does not count.
fn last_changes<'a>(runs: &[&'a StudyJob]) -> BTreeMap<String, &'a StudyJob> {
    let mut last = BTreeMap::new();
    let mut known: Vec<&StudyJob> = Vec::new();
    for run in runs {
        let changes = known.iter().map(|earlier| changes_between(earlier, run));
        let new_values = changes.reduce(|all, next| &all & &next).unwrap_or_default();
        if known.is_empty() || !new_values.is_empty() {
            known.push(run);
        }
        if known.len() > COMPARED_RUNS_MAX {
            known.remove(1);
        }
        last.extend(new_values.into_iter().map(|subject| (subject, *run)));
    }
    last
}

impl Planner {
    /// Names the consumers that a rerun has left with another run.
    pub(super) fn warn_of_consumers_of_other_runs(
        &mut self,
        study: &Study,
        step: JobId,
        scope: &Scope,
    ) {
        let reached = scope.steps.iter().chain(scope.abandoned.keys());
        let mut families = BTreeSet::from_iter(reached.map(|job| study.family(*job)));
        families.insert(study.family(step));
        let mut stayed = Vec::new();
        for job in study.other_runs.values().rev().filter(|job| job.is_own) {
            let is_newest_of_family = families.insert(job.lineage.rerun_of.unwrap_or(job.id));
            let mut inputs = job.lineage.inputs.iter();
            if is_newest_of_family
                && !job.is_cancelled
                && inputs.any(|input| study.takes_other_run(input, step))
            {
                stayed.push(job);
            }
        }
        for job in stayed.into_iter().take(NAMED_CONSUMERS_MAX) {
            let command = self.command_to_move(study, job, step);
            self.warn(format!(
                "{} takes the results of another run than job {step}, and is not repeated; to \
                 give it the new ones, use {command}",
                job.title()
            ));
        }
    }

    /// The correction after which a consumer of another run takes the results of this step.
    fn command_to_move(&self, study: &Study, consumer: &StudyJob, step: JobId) -> String {
        // A correction finds the later corrections of the step by itself.
        let mut new = "NEW_JOB".to_owned();
        if self.is_correction {
            new = step.to_string();
        }
        let mut command = format!("goctl rerun --changed {}", consumer.id);
        for input in &consumer.lineage.inputs {
            let mut text = input.to_string();
            if let Parent::Job(old) = input.job
                && study.takes_other_run(input, step)
            {
                text = text.replacen(&old.to_string(), &new, 1);
            }
            command += &format!(" --results-of {}", as_argument(&text));
        }
        if consumer.sheet.has_rows() {
            command += &format!(" {}", consumer.sheet.option());
        }
        command + " --with-consumers"
    }
}
