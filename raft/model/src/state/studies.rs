//! Finds the studies of a user.

use alloc::collections::BTreeSet;
use alloc::string::String;

use super::State;
use crate::id::JobId;
use crate::jobs::study::Study;
use crate::users::UserName;

impl State {
    /// Returns a study.
    pub fn study(&self, user: &UserName, name: &str) -> Option<&Study> {
        self.studies.get(&(user.clone(), String::from(name)))
    }

    /// All studies of one user by name.
    pub fn studies_of(&self, user: &UserName) -> impl Iterator<Item = (&str, &Study)> + use<'_> {
        let user = user.clone();
        (self.studies.range((user.clone(), String::new())..))
            .take_while(move |((owner, _), _)| *owner == user)
            .map(|((_, name), study)| (name.as_str(), study))
    }

    /// The study of a user in whose newest version a job is a step.
    pub fn study_with_step(&self, user: &UserName, job: JobId) -> Option<&str> {
        let has_step = |study: &Study| study.steps.iter().any(|(_, own)| *own == job);
        let (name, _) = self.studies_of(user).find(|(_, study)| has_step(study))?;
        Some(name)
    }

    /// The study of a user that has taken over a job, in any version.
    pub fn study_that_adopted(&self, user: &UserName, job: JobId) -> Option<&str> {
        let mut studies = self.studies_of(user);
        let (name, _) = studies.find(|(_, study)| study.adopted.contains(&job))?;
        Some(name)
    }

    /// The jobs whose records survive a purge of the history, because a study has them.
    pub fn jobs_of_studies(&self) -> BTreeSet<JobId> {
        self.studies.values().flat_map(Study::jobs).collect()
    }

    /// An unfinished job of a study.
    pub fn active_step(&self, study: &Study) -> Option<JobId> {
        let mut jobs = study.steps.iter().map(|(_, job)| *job);
        jobs.find(|job| self.job(*job).is_some())
    }
}
