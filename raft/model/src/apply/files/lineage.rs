//! Links a new job to the job that it repairs, and to those whose results it takes.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::apply::{ApplyContext, invalid, limit_exceeded};
use crate::command::Rejection;
use crate::files::kept::KeptJob;
use crate::files::lineage::{
    CONSUMERS_MAX, RELATED_JOBS_MAX, REPAIRS_MAX, RERUNS_MAX, Relatives, ResultTasks, title_error,
};
use crate::files::repetition::{Reading, add_reading};
use crate::id::JobId;
use crate::jobs::dependency::{After, Condition, Parent};
use crate::jobs::spec::JobSpec;
use crate::limits::{CONDITIONS_MAX, INDEX_RANGES_MAX, SUBMIT_CONDITIONS_MAX};
use crate::since;
use crate::table::RecordKey;
use crate::users::UserName;

const FIELD: &str = "results_of";

impl ApplyContext<'_> {
    /// Replaces repairs by their originals, and lets consumers wait for their unfinished producers.
    pub(in crate::apply) fn resolve_lineages(
        &self,
        by: &UserName,
        specs: &mut [JobSpec],
    ) -> Result<(), Rejection> {
        self.check_images_are_saved(specs)?;
        let mut conditions = 0;
        for (id, spec) in (self.state.meta.next_job..).zip(specs.iter_mut()) {
            if spec.attachments().lineage.is_none() {
                continue;
            }
            self.resolve_lineage(JobId(id), spec)?;
            self.check_planned(spec)?;
            conditions += spec.condition_count();
            if conditions > SUBMIT_CONDITIONS_MAX {
                return Err(limit_exceeded(
                    "conditions in one submission",
                    SUBMIT_CONDITIONS_MAX,
                ));
            }
        }
        if self.state.has(since::RESULTS_ON_VOLUMES) {
            self.state.resolve_result_volumes(by, specs);
        }
        self.check_new_kept(by, specs)?;
        if conditions == 0 {
            return Ok(());
        }
        self.check_spec_bytes_limit(by, specs.iter().map(JobSpec::reserved_bytes).sum())
    }

    fn resolve_lineage(&self, id: JobId, spec: &mut JobSpec) -> Result<(), Rejection> {
        let attachments = spec.attachments.as_mut();
        let Some(lineage) = attachments.and_then(|own| Arc::make_mut(own).lineage.as_mut()) else {
            return Ok(());
        };
        lineage.repairs = lineage.repairs.or(lineage.main_job(id));
        lineage.records_readings = !lineage.inputs.is_empty() && self.state.has(since::PLANS);
        if let Some(job) = &mut lineage.repairs {
            *job = self.state.original_of(*job);
            if self.state.result_sources(*job, None).len() > REPAIRS_MAX {
                return Err(limit_exceeded("partial reruns of one job", REPAIRS_MAX));
            }
        }
        let mut parents = Vec::new();
        for input in &mut lineage.inputs {
            if input.tasks == ResultTasks::Own && spec.array.is_none() {
                return Err(invalid(
                    FIELD,
                    "with {task}, this job needs a sheet or indices too",
                ));
            }
            input.job = Parent::Job(match input.job {
                Parent::Job(job) => {
                    let original = self.known_original(job)?;
                    let sources = self.state.result_sources(job, None).into_iter();
                    parents.extend(
                        sources
                            .filter(|id| self.state.job(*id).is_some())
                            .map(Parent::Job),
                    );
                    original
                }
                Parent::BatchIndex(position) => {
                    parents.push(input.job);
                    JobId(self.state.meta.next_job + u64::from(position))
                }
            });
        }
        if parents.is_empty() {
            return Ok(());
        }
        let dependency = Arc::make_mut(spec.dependency.get_or_insert_default());
        if dependency.any {
            return Err(invalid(
                FIELD,
                "with `?` in its dependency, a job cannot wait for results",
            ));
        }
        let conditions = &mut dependency.conditions;
        conditions.extend(
            parents
                .into_iter()
                .map(|job| Condition::After(job, After::Any)),
        );
        conditions.sort_unstable();
        conditions.dedup();
        if conditions.len() > CONDITIONS_MAX {
            return Err(limit_exceeded(
                "jobs for which one job waits",
                CONDITIONS_MAX,
            ));
        }
        Ok(())
    }

    /// Rejects a job whose plan has missed a repair or a correction.
    fn check_planned(&self, spec: &JobSpec) -> Result<(), Rejection> {
        let lineage = spec.attachments().lineage();
        let Some(planned) = &lineage.planned else {
            return Ok(());
        };
        for job in lineage.producers().chain(planned.corrects) {
            if let Some(known) = self.state.relatives_of(job)
                && known.repairs.last().copied().max(known.corrected_by) >= Some(planned.horizon)
            {
                let what = format!("job {job} was repaired or corrected during the submission");
                return Err(Rejection::Changed { what });
            }
        }
        if planned.inherited_tasks().range_count() > INDEX_RANGES_MAX {
            return Err(limit_exceeded(
                "ranges of inherited tasks",
                INDEX_RANGES_MAX,
            ));
        }
        Ok(())
    }

    /// Records a new job among the relatives of earlier ones.
    pub(in crate::apply) fn record_lineage(&mut self, id: JobId, owner: &UserName, spec: &JobSpec) {
        self.keep_new(id, owner, spec);
        let lineage = spec.attachments().lineage();
        if let Some(original) = lineage.repairs {
            self.change_relatives(original, |own| own.repairs.push(id));
            self.change_relatives(id, |own| own.original = Some(original));
        }
        if let Some(earlier) = lineage.planned.as_ref().and_then(|own| own.corrects) {
            self.change_relatives(earlier, |own| own.corrected_by = Some(id));
            self.change_relatives(id, |own| own.corrects = Some(earlier));
            self.share_correction(owner, earlier, id);
        } else if let Some(first) = lineage.rerun_of
            && lineage.repairs.is_none()
            && self.state.has(since::PLANS)
            && !self.state.has_forgotten_repairs(first)
        {
            self.change_relatives(first, |own| {
                own.reruns.push(id);
                own.reruns
                    .drain(..own.reruns.len().saturating_sub(RERUNS_MAX));
            });
        }
        let mut sources = lineage.source_jobs();
        for source in &sources {
            self.add_heir(*source, id);
        }
        sources.extend(lineage.parts(id).map(|(part, _)| part));
        if !sources.is_empty() {
            self.change_relatives(id, |own| own.inherits_from = sources);
        }
        for producer in lineage.producers() {
            self.change_relatives(producer, |own| {
                own.consumers.push(id);
                own.consumers.dedup();
                own.consumers
                    .drain(..own.consumers.len().saturating_sub(CONSUMERS_MAX));
            });
        }
    }

    /// Of too many heirs, the oldest that is not kept is forgotten.
    fn add_heir(&mut self, source: JobId, heir: JobId) {
        let mut heirs = Vec::from_iter(self.state.heirs_of(source));
        if heirs.len() >= CONSUMERS_MAX
            && let Some(at) = heirs
                .iter()
                .position(|job| self.state.kept_job(*job).is_none())
        {
            heirs.remove(at);
        }
        heirs.push(heir);
        self.change_relatives(source, |own| own.heirs = heirs);
    }

    pub(super) fn record_reading(&mut self, job: JobId, reading: Reading) {
        self.change_relatives(job, |own| {
            if own.has_lost_readings || !add_reading(&mut own.readings, reading) {
                own.has_lost_readings = true;
                own.readings.clear();
            }
        });
    }

    pub(super) fn set_title(&mut self, job: JobId, title: String) -> Result<(), Rejection> {
        if let Some(message) = title_error(&title) {
            return Err(invalid("title", message));
        }
        self.change_relatives(self.state.original_of(job), |own| own.title = Some(title));
        Ok(())
    }

    fn known_original(&self, job: JobId) -> Result<JobId, Rejection> {
        if !self.state.was_issued(job) {
            return Err(invalid(FIELD, format!("there is no job {job}")));
        }
        if self.state.has_forgotten_repairs(job) {
            return Err(invalid(
                FIELD,
                format!("job {job} is so old that its repairs are forgotten"),
            ));
        }
        Ok(self.state.original_of(job))
    }

    pub(super) fn change_relatives(&mut self, job: JobId, change: impl FnOnce(&mut Relatives)) {
        let mut own = self.state.own_relatives(job).cloned().unwrap_or_default();
        let all = &mut self.state.relatives;
        change(&mut own);
        all.insert_mut(job, own);
        if all.size() > RELATED_JOBS_MAX
            && let Some((&oldest, relatives)) = all.first()
        {
            let relatives = Some(relatives.clone());
            all.remove_mut(&oldest);
            if let Some(kept) = self.state.kept_job(oldest).cloned() {
                self.put_kept(oldest, KeptJob { relatives, ..kept });
            }
            self.mark_dirty(RecordKey::Relatives(oldest));
        }
        self.mark_dirty(RecordKey::Relatives(job));
    }
}
