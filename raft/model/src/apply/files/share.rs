//! Adds and removes the guests of jobs.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use crate::apply::{ApplyContext, limit_exceeded};
use crate::command::Rejection;
use crate::files::share::{GUESTS_MAX, SHARED_JOBS_PER_USER_MAX, SHARED_VERSIONS_MAX};
use crate::id::JobId;
use crate::jobs::study::StepName;
use crate::since;
use crate::table::RecordKey;
use crate::users::UserName;

impl ApplyContext<'_> {
    pub(super) fn share(
        &mut self,
        owner: &UserName,
        job: JobId,
        guest: &UserName,
        name: &str,
        step: Option<StepName>,
    ) -> Result<(), Rejection> {
        self.user(guest)?;
        let step = self.state.step_of(owner, job).or(step);
        let mut jobs = match self.state.has(since::SHARED_CORRECTIONS) {
            true => self.state.versions_of(job),
            false => BTreeSet::from([self.state.original_of(job)]),
        };
        // A keeper decides only about the versions that were given.
        jobs.retain(|version| self.state.keeper_of(*version) == self.state.keeper_of(job));
        jobs.insert(self.state.original_of(job));
        let shares = Vec::from_iter(jobs.into_iter().map(|job| {
            let share = self.state.share_of(owner, job);
            (job, share.cloned().unwrap_or_default())
        }));
        let new = shares.iter().filter(|(_, share)| share.guests.is_empty());
        if !self.may_share_more(owner, new.count()) {
            let what = "shared jobs of one user";
            return Err(limit_exceeded(what, SHARED_JOBS_PER_USER_MAX));
        }
        let mut guests = shares.iter().map(|(_, share)| &share.guests);
        if guests.any(|own| own.len() >= GUESTS_MAX && !own.contains(guest)) {
            let what = "users with whom one job is shared";
            return Err(limit_exceeded(what, GUESTS_MAX));
        }
        for (job, mut share) in shares {
            share.name = String::from(name);
            share.step.clone_from(&step);
            share.guests.insert(guest.clone());
            self.state.shares.insert_mut((owner.clone(), job), share);
            self.mark_dirty(RecordKey::Share(owner.clone(), job));
        }
        Ok(())
    }

    pub(super) fn unshare(&mut self, owner: &UserName, job: JobId, guest: &UserName) {
        let jobs = match self.state.has(since::SHARED_CORRECTIONS) {
            true => {
                let shares = self.state.shared_versions(owner, job);
                Vec::from_iter(shares.into_iter().map(|(job, _)| job))
            }
            false => Vec::from([self.state.original_of(job)]),
        };
        for job in jobs {
            let key = (owner.clone(), job);
            if let Some(share) = self.state.shares.get_mut(&key) {
                share.guests.remove(guest);
                if share.guests.is_empty() {
                    self.state.shares.remove_mut(&key);
                }
                self.mark_dirty(RecordKey::Share(key.0, key.1));
            }
        }
    }

    /// Gives the next job of a step the guests of the last, and ends the shares of its oldest.
    pub(in crate::apply) fn share_version(
        &mut self,
        owner: &UserName,
        step: &StepName,
        earlier: JobId,
        job: JobId,
    ) {
        let Some(share) = self.state.shares.get_mut(&(owner.clone(), earlier)) else {
            return;
        };
        // An adopted job may have been shared before it became a step.
        share.step = Some(step.clone());
        self.mark_dirty(RecordKey::Share(owner.clone(), earlier));
        let shares = self.state.shares_of(owner);
        let versions =
            shares.filter(|(other, share)| *other != earlier && share.step.as_ref() == Some(step));
        let versions = Vec::from_iter(versions.map(|(other, _)| other));
        for oldest in versions.into_iter().rev().skip(SHARED_VERSIONS_MAX - 2) {
            self.state.shares.remove_mut(&(owner.clone(), oldest));
            self.mark_dirty(RecordKey::Share(owner.clone(), oldest));
        }
        self.share_correction(owner, earlier, job);
    }

    /// Gives a correction the guests of the job that it corrects.
    pub(super) fn share_correction(&mut self, owner: &UserName, earlier: JobId, job: JobId) {
        if self.state.has(since::SHARED_CORRECTIONS)
            && let Some(share) = self.state.share_of(owner, earlier).cloned()
            && self.may_share_more(owner, 1)
        {
            self.state.shares.insert_mut((owner.clone(), job), share);
            self.mark_dirty(RecordKey::Share(owner.clone(), job));
        }
    }

    fn may_share_more(&self, owner: &UserName, more: usize) -> bool {
        more == 0 || self.state.shares_of(owner).count() + more <= SHARED_JOBS_PER_USER_MAX
    }
}
