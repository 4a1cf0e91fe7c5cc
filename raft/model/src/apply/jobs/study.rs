//! Gives a study a new version, or removes it, in the command that submits its jobs.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::apply::{ApplyContext, check_name, invalid, limit_exceeded};
use crate::command::{Rejection, SubmitJobs};
use crate::id::JobId;
use crate::jobs::dependency::Parent;
use crate::jobs::study::{
    ALL_STEPS_MAX, SOURCES_MAX, STEPS_MAX, STUDIES_PER_USER_MAX, StepName, Study, StudyChange,
    UPLOADS_MAX,
};
use crate::limits::NAME_BYTES_MAX;
use crate::table::RecordKey;
use crate::users::UserName;

impl ApplyContext<'_> {
    /// Rejects a plan that was made from another version, or while that one runs.
    pub(super) fn check_study(&self, submit: &SubmitJobs) -> Result<(), Rejection> {
        let Some(change) = &submit.study else {
            return Ok(());
        };
        let name = &change.name;
        check_name(name)?;
        let old = self.state.study(&submit.by, name);
        let is_running = old.is_some_and(|old| self.state.active_step(old).is_some());
        if is_running || old.map(|old| old.keys) != change.replaces {
            let what = format!("another run of study {name} has begun meanwhile");
            return Err(Rejection::Changed { what });
        }
        let Some(keys) = change.keys else {
            return Ok(());
        };
        if old.is_none() && self.state.studies_of(&submit.by).count() >= STUDIES_PER_USER_MAX {
            let what = format!("studies of {}", submit.by);
            return Err(limit_exceeded(&what, STUDIES_PER_USER_MAX));
        }
        self.check_steps(change, submit.specs.len())?;
        for id in change.uploads.iter().chain([&keys]) {
            self.upload("uploads", &submit.by, *id)?;
        }
        Ok(())
    }

    fn check_steps(&self, change: &StudyChange, new_jobs: usize) -> Result<(), Rejection> {
        if change.steps.len() > STEPS_MAX || change.uploads.len() > UPLOADS_MAX {
            return Err(limit_exceeded("steps of a study", STEPS_MAX));
        }
        if change.sources.len() > SOURCES_MAX {
            return Err(limit_exceeded("earlier jobs of a study", SOURCES_MAX));
        }
        let all = self.state.studies.values().flat_map(Study::jobs).count();
        if all + change.steps.len() + change.sources.len() > ALL_STEPS_MAX {
            return Err(limit_exceeded("steps of all studies", ALL_STEPS_MAX));
        }
        let is_valid = |(name, job): &(String, Parent)| {
            let exists = match *job {
                Parent::Job(id) => self.state.was_issued(id),
                Parent::BatchIndex(position) => (position as usize) < new_jobs,
            };
            exists && name.len() <= NAME_BYTES_MAX
        };
        match change.steps.iter().all(is_valid) {
            true => Ok(()),
            false => Err(invalid("steps", "each needs a job, and a short name")),
        }
    }

    /// Call it before the jobs of the submission are created.
    pub(super) fn change_study(&mut self, user: &UserName, change: StudyChange) {
        let key = (user.clone(), change.name);
        self.mark_dirty(RecordKey::Study(key.0.clone(), key.1.clone()));
        let Some(keys) = change.keys else {
            self.state.studies.remove_mut(&key);
            return;
        };
        let first = self.state.meta.next_job;
        let steps = change.steps.into_iter().map(|(name, job)| match job {
            Parent::Job(id) => (name, id),
            Parent::BatchIndex(position) => (name, JobId(first + u64::from(position))),
        });
        let steps = Vec::from_iter(steps);
        let old = self.state.studies.get(&key);
        let earlier = steps
            .iter()
            .map(|(_, job)| *job)
            .filter(|job| job.0 < first);
        let study = Study {
            version: old.map_or(1, |old| old.version.saturating_add(1)),
            changed_at: self.now(),
            adopted: old.map_or_else(|| earlier.collect(), |old| old.adopted.clone()),
            steps,
            keys,
            uploads: change.uploads,
            sources: change.sources,
        };
        let old = old.cloned();
        for (name, job) in &study.steps {
            let earlier = old.as_ref().and_then(|old| old.job_of(name));
            if let Some(earlier) = earlier.filter(|earlier| earlier != job) {
                let step = StepName {
                    study: key.1.clone(),
                    step: name.clone(),
                };
                self.share_version(user, &step, earlier, *job);
            }
        }
        self.state.studies.insert_mut(key, study);
    }
}
