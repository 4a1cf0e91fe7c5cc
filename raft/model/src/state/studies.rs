//! Finds the studies of a user.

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

    /// An unfinished job of a study.
    pub fn active_step(&self, study: &Study) -> Option<JobId> {
        let mut jobs = study.steps.iter().map(|(_, job)| *job);
        jobs.find(|job| self.job(*job).is_some())
    }
}
