//! A job that has run again as a whole has several runs, each with its own corrections and
//! consumers. A plan covers one run. It must not undo another one, or pass over its consumers,
//! unless the user knows.

use std::collections::BTreeSet;

use model::JobId;
use model::files::lineage::ResultInput;
use model::jobs::dependency::Parent;
use notation::rerun::as_argument;

use super::{Kind, Order, Planner, Refusal};
use crate::study::scope::Scope;
use crate::study::{Study, StudyJob};

/// The consumers of earlier runs that one plan names.
const NAMED_CONSUMERS_MAX: usize = 5;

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

    /// The newest version of the study, if any of its runs has been corrected after this step.
    pub(super) fn later_corrected_run(&self, step: JobId) -> Option<JobId> {
        let runs = self.own_runs(step);
        let is_corrected_later = |run: &JobId| self.newest(*run) > step.max(*run);
        if !runs.iter().any(is_corrected_later) {
            return None;
        }
        runs.iter().map(|run| self.newest(*run)).max()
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
            newest.is_some_and(|job| job.is_own)
        });
        runs
    }

    fn takes_earlier_run(&self, input: &ResultInput, step: JobId) -> bool {
        let is_earlier = |job| self.is_other_run(job, step) && self.newest(job) < step;
        input.producer().is_some_and(is_earlier)
    }
}

impl Planner {
    /// Names the consumers that a rerun has left with an earlier run.
    pub(super) fn warn_of_consumers_of_earlier_runs(
        &mut self,
        study: &Study,
        step: JobId,
        scope: &Scope,
    ) {
        let reached = scope.steps.iter().chain(scope.abandoned.keys());
        let mut families = BTreeSet::from_iter(reached.map(|job| study.family(*job)));
        families.insert(study.family(step));
        let stayed = study.other_runs.values().rev().filter(|job| {
            let mut inputs = job.lineage.inputs.iter();
            let is_behind = inputs.any(|input| study.takes_earlier_run(input, step));
            let is_newest = is_behind && families.insert(job.lineage.rerun_of.unwrap_or(job.id));
            is_newest && job.is_own && !job.is_cancelled
        });
        for job in stayed.take(NAMED_CONSUMERS_MAX) {
            let command = self.command_to_move(study, job, step);
            self.warn(format!(
                "{} takes the results of an earlier run than job {step}, and is not repeated; to \
                 give it the new ones, use {command}",
                job.title()
            ));
        }
    }

    /// The correction after which a consumer of an earlier run takes the results of this step.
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
                && study.takes_earlier_run(input, step)
            {
                text = text.replacen(&old.to_string(), &new, 1);
            }
            command += &format!(" --results-of {}", as_argument(&text));
        }
        if consumer.sheet.has_rows() {
            command += " --each-row FILE";
        }
        command + " --with-consumers"
    }
}
