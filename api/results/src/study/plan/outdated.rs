//! Names the results that are still outdated when a plan has run.

use std::collections::BTreeSet;

use model::JobId;

use super::{FIRST_PLANNED, Planner, position_of};
use crate::study::Study;
use crate::study::provenance::{Outdated, remedy_for_samples};
use crate::study::samples::{FollowedInput, Samples};

impl Planner {
    /// Names the steps before the plan whose results do not reach it in their current form, and
    /// the planned ones that go on lacking samples.
    pub(super) fn warn_of_outdated_inputs(&mut self, before: &Study, steps: &[JobId], root: JobId) {
        if before.is_first_run() {
            return;
        }
        let completed = self.compare_samples(before);
        let mut producers = BTreeSet::new();
        for (_, job) in self.study.jobs.range(JobId(FIRST_PLANNED)..) {
            producers.extend(
                job.lineage
                    .producers()
                    .filter(|id| position_of(*id).is_none()),
            );
        }
        for step in steps.iter().chain([&root]) {
            if !self.successors.contains_key(step) {
                producers.insert(*step);
            }
        }
        if !self.is_correction {
            producers.extend(self.plan.jobs.iter().skip(1).filter_map(|job| job.repairs));
        }
        if producers.is_empty() {
            return;
        }
        let outdated = Outdated::with_samples_for(before, &completed);
        for step in producers {
            for warning in outdated.warnings(step, None) {
                self.warn(warning);
            }
        }
    }

    /// Of the repeated steps that have lacked samples, returns those that get them, and warns of
    /// the others.
    fn compare_samples(&mut self, before: &Study) -> Vec<JobId> {
        let mut earlier = incomplete_inputs(before);
        earlier.retain(|input| self.successors.contains_key(&input.step));
        if earlier.is_empty() {
            return Vec::new();
        }
        let remaining = incomplete_inputs(&self.study);
        let mut completed = Vec::new();
        for step in BTreeSet::from_iter(earlier.iter().map(|input| input.step)) {
            let new = self.study.step_of(self.successors[&step][0]);
            match remaining.iter().find(|input| input.step == new) {
                Some(input) => self.warn_of_samples(before, step, input),
                None => completed.push(step),
            }
        }
        completed
    }

    /// `input` is of the job that repeats `step`.
    fn warn_of_samples(&mut self, before: &Study, step: JobId, input: &FollowedInput) {
        let Some(job) = before.job(step) else {
            return;
        };
        let producer = match position_of(input.producer) {
            Some(position) => self.plan.jobs[position as usize].repeats,
            None => input.producer,
        };
        // A correction continues from the earlier ones, but is refused after a whole rerun.
        let is_whole_rerun = !self.is_correction && input.step != step;
        let remedy = if is_whole_rerun {
            remedy_for_samples(before, step, "NEW_JOB")
        } else {
            remedy_for_samples(before, step, step)
        };
        let title = job.title();
        self.warn(if input.samples == Samples::Lacking {
            format!("{title} still lacks samples of job {producer}, and stays outdated; {remedy}")
        } else {
            format!("{title} may lack samples of job {producer}; if they belong to it, {remedy}")
        });
    }
}

fn incomplete_inputs(study: &Study) -> Vec<FollowedInput> {
    let mut inputs = study.followed_inputs();
    inputs.retain(|input| input.samples != Samples::Complete);
    inputs
}
