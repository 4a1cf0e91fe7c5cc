//! Warnings about what a correction leaves as it was, although its user may have changed it.

use std::collections::BTreeSet;

use model::JobId;
use model::files::lineage::CONSUMERS_MAX;

use super::Planner;
use super::draft::Variant;
use super::shared_inputs::Versions;
use crate::study::{Study, StudyJob};

impl Planner {
    /// Names the later runs of the study from which a correction of this step inherits nothing.
    pub(super) fn warn_of_later_runs(&mut self, study: &Study, step: JobId) {
        if let Some(rerun) = study.separate_rerun(step) {
            self.warn(format!(
                "job {rerun} is a later rerun of this study, whose changes and results do not \
                 count here; to correct that one, use goctl rerun --changed {rerun}"
            ));
        }
        if let Some(earlier) = study.relatives.get(&step).and_then(|own| own.corrects)
            && let Some(repair) = study.members(earlier).find(|id| *id > step)
        {
            self.warn(format!(
                "job {repair} has repaired job {earlier} after its correction, and does not count \
                 here; repeat that repair with the tasks of the newest job"
            ));
        }
    }

    /// Names a step whose rows a producer had before its correction.
    pub(super) fn warn_of_earlier_sheet(&mut self, study: &Study, job: &StudyJob) {
        let has_others = |producer: &StudyJob| {
            Versions::of(study, producer.id).had_rows_of(job)
                && !producer.sheet.has_rows_of(&job.sheet)
        };
        let Some(producer) = corrected_producer(study, job, has_others) else {
            return;
        };
        // A correction of the job itself would run all rows.
        let keeps_selection = job.has_selected_rows() && job.sheet.is_read_like(&producer.sheet);
        let named = if keeps_selection { producer } else { job };
        let arguments = format!("{} {}", named.id, named.sheet.option());
        self.warn_of_replaced(job, "sheet", producer, &arguments);
    }

    /// The same for its uploaded files.
    pub(super) fn warn_of_earlier_files(&mut self, study: &Study, job: &StudyJob) {
        let has_others = |producer: &StudyJob| {
            Versions::of(study, producer.id).had_files_of(job)
                && producer.options.uploads != job.options.uploads
        };
        if let Some(producer) = corrected_producer(study, job, has_others) {
            let arguments = format!("{} --upload PATH", job.id);
            self.warn_of_replaced(job, "files", producer, &arguments);
        }
    }

    fn warn_of_replaced(&mut self, job: &StudyJob, what: &str, by: &StudyJob, arguments: &str) {
        self.warn(format!(
            "{} keeps the uncorrected {what} that job {} has replaced; use goctl rerun --changed \
             {arguments} --with-consumers",
            job.title(),
            by.id
        ));
    }

    /// The state forgets the oldest consumers of a job.
    pub(super) fn warn_of_forgotten_consumers(&mut self, study: &Study, steps: &[JobId]) {
        for (job, own) in &study.relatives {
            if own.consumers.len() >= CONSUMERS_MAX && steps.contains(&study.newest(*job)) {
                self.warn(format!(
                    "the cluster knows only the last {CONSUMERS_MAX} jobs that take results of job \
                     {job}; repeat any earlier ones with goctl rerun --changed"
                ));
            }
        }
    }

    /// An uploaded sheet is only a file. The rows of a job are part of its request.
    pub(super) fn warn_of_old_rows<'a>(
        &mut self,
        study: &Study,
        steps: impl Iterator<Item = &'a JobId>,
    ) {
        let mut jobs = steps.filter_map(|step| study.job(*step));
        if let Some(job) = jobs.find(|job| job.sheet.has_rows()) {
            self.warn(format!(
                "the rows of {} stay as they were; if you have edited them, use goctl rerun \
                 --changed {} {} --with-consumers",
                job.title(),
                job.id,
                job.sheet.option()
            ));
        }
    }

    /// Names a consumer that has the old value of an option which changes for the first step.
    pub(super) fn warn_of_old_options(&mut self, first: &Variant<'_>, consumer: &StudyJob) {
        let old = &first.job.options;
        let new = &first.options;
        let own = &consumer.options;
        let mut kept = Vec::new();
        if old.image != new.image && own.image == old.image {
            kept.push("image");
        }
        if old.environment != new.environment && own.environment == old.environment {
            kept.push("packages");
        }
        for (name, value) in &old.env {
            if new.env.get(name) != Some(value) && own.env.get(name) == Some(value) {
                kept.push(name);
            }
        }
        if !kept.is_empty() {
            self.warn(format!(
                "{} keeps its earlier {:.200}; to change that too, give the option to goctl rerun \
                 --changed {} --with-consumers",
                consumer.title(),
                kept.join(" and "),
                consumer.id
            ));
        }
    }
}

/// The newest version of a step before a job, if a plan has made it, and it fulfils a condition.
fn corrected_producer<'a>(
    study: &'a Study,
    job: &StudyJob,
    has_others: impl Fn(&StudyJob) -> bool,
) -> Option<&'a StudyJob> {
    let mut visited = BTreeSet::from([job.id]);
    let mut unvisited = Vec::from_iter(job.lineage.producers());
    while let Some(id) = unvisited.pop() {
        let newest = study.newest(id);
        if !visited.insert(newest) {
            continue;
        }
        let Some(producer) = study.job(newest) else {
            continue;
        };
        if producer.lineage.planned.is_some() && has_others(producer) {
            return Some(producer);
        }
        unvisited.extend(producer.lineage.producers());
    }
    None
}
