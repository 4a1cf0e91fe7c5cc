//! Changes the scheduler's policy, reservations, associations and alarms.

pub(super) mod plan;
pub(super) mod preempt;

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{ApplyContext, check_name, invalid, limit_exceeded, not_found};
use crate::cluster::alarm::Alarm;
use crate::command::{ObjectKind, Rejection, Reply, SetAlarm};
use crate::id::JobId;
use crate::jobs::Job;
use crate::limits;
use crate::projects::quota::QuotaSubject;
use crate::resource::Resources;
use crate::scheduling::association::Association;
use crate::scheduling::class::JobClass;
use crate::scheduling::policy::SchedulerPolicy;
use crate::scheduling::reservation::Reservation;
use crate::state::entry;
use crate::table::RecordKey;
use crate::text::truncated;
use crate::users::UserName;

/// A user and a project.
pub(super) type AssociationKey = (UserName, String);

impl ApplyContext<'_> {
    pub(super) fn set_scheduler_policy(
        &mut self,
        policy: SchedulerPolicy,
    ) -> Result<Reply, Rejection> {
        if let Some((field, message)) = policy.invalid_field() {
            return Err(invalid(&format!("scheduler.{field}"), message));
        }
        let mut users = policy.user_priorities.keys();
        if let Some(unknown) = users.find(|user| !self.state.users.contains_key(*user)) {
            return Err(not_found(ObjectKind::User, unknown));
        }
        // Usage until now decays with the old half-life.
        if policy.half_life != self.state.policy.scheduler.half_life {
            for key in self.association_keys(|_, _| true) {
                self.update_allocated(key, |allocated| allocated);
            }
        }
        Arc::make_mut(&mut self.state.policy).scheduler = policy;
        self.state.node_changes.record_all();
        self.mark_dirty(RecordKey::Policy);
        Ok(Reply::Done)
    }

    pub(super) fn put_reservation(&mut self, mut new: Reservation) -> Result<Reply, Rejection> {
        check_name(&new.name)?;
        self.check_access_list(&new.access)?;
        if new.ends_at <= new.starts_at.max(self.now()) {
            return Err(invalid(
                "ends_at",
                "must be after the start, and in the future",
            ));
        }
        if new.nodes.as_ref().is_some_and(|nodes| nodes.is_empty()) {
            return Err(invalid("nodes", "name at least one, or omit them for all"));
        }
        let mut nodes = new.nodes.iter().flatten();
        if let Some(unknown) = nodes.find(|node| self.state.node(**node).is_none()) {
            return Err(not_found(ObjectKind::Node, unknown));
        }
        let is_new = self.state.reservation(&new.name).is_none();
        if is_new && self.state.reservations.size() >= limits::RESERVATIONS_MAX {
            return Err(limit_exceeded("reservations", limits::RESERVATIONS_MAX));
        }
        new.description = truncated(new.description);
        self.store_reservation(new);
        Ok(Reply::Done)
    }

    fn store_reservation(&mut self, reservation: Reservation) {
        let name = reservation.name.clone();
        self.mark_dirty(RecordKey::Reservation(name.clone()));
        self.state.reservations.insert_mut(name, reservation);
        self.state.node_changes.record_all();
    }

    pub(super) fn remove_reservation(&mut self, name: &str) -> Result<Reply, Rejection> {
        match self.remove_reservations(|reservation| reservation.name == name) {
            0 => Err(not_found(ObjectKind::Reservation, name)),
            1.. => Ok(Reply::Done),
        }
    }

    /// Returns how many were removed.
    pub(super) fn remove_reservations(&mut self, filter: impl Fn(&Reservation) -> bool) -> usize {
        let selected = self.state.reservations().filter(|it| filter(it));
        let names: Vec<String> = selected.map(|it| it.name.clone()).collect();
        for name in &names {
            self.state.reservations.remove_mut(name);
            self.state.node_changes.record_all();
            self.mark_dirty(RecordKey::Reservation(name.clone()));
        }
        names.len()
    }

    /// Changes every reservation for which `change` returns true.
    pub(super) fn update_reservations(&mut self, change: impl Fn(&mut Reservation) -> bool) {
        for mut reservation in self.state.reservations().cloned().collect::<Vec<_>>() {
            if change(&mut reservation) {
                self.store_reservation(reservation);
            }
        }
    }

    pub(super) fn set_alarm(&mut self, set: SetAlarm) -> Result<Reply, Rejection> {
        check_name(&set.name)?;
        self.mark_dirty(RecordKey::Alarm(set.name.clone()));
        let Some(message) = set.message else {
            self.state.alarms.remove_mut(&set.name);
            return Ok(Reply::Done);
        };
        let since = self.state.alarms.get(&set.name).map(|alarm| alarm.since);
        let alarm = Alarm {
            name: set.name.clone(),
            since: since.unwrap_or(self.now()),
            message: truncated(message),
        };
        self.state.alarms.insert_mut(set.name, alarm);
        Ok(Reply::Done)
    }

    /// Binds the owner's promotion to this job, so that no other job gets it, whatever happens.
    pub(super) fn record_promotion(&mut self, id: JobId) {
        if let Some(job) = self.state.job(id) {
            let (key, now) = ((job.owner.clone(), job.spec.project.clone()), self.now());
            let association = self.association_mut(key);
            (association.promoted_at, association.promoted_job) = (Some(now), Some(id));
        }
    }

    /// Uses up the owner's promotion if a job that may have it is cancelled or changed. Each of
    /// their other old jobs could otherwise keep nodes idle in turn.
    pub(super) fn forfeit_promotion(&mut self, job: &Job) {
        if self.is_overdue(job) {
            let key = (job.owner.clone(), job.spec.project.clone());
            let now = self.now();
            let association = self.association_mut(key);
            (association.promoted_at, association.promoted_job) = (Some(now), None);
        }
    }

    /// Does the same if a change of this job has put an overdue job behind an equal one that is
    /// not. Only the first job of a class is promoted, so its owner could otherwise step aside.
    pub(super) fn forfeit_blocked_promotion(&mut self, id: JobId) {
        let state = &*self.state;
        let blocked = || {
            let job = state.job(id).filter(|job| job.is_schedulable())?;
            let jobs = state.jobs_of_class(&JobClass::of(job))?;
            let first = state.job(jobs.first()?).filter(|it| !self.is_overdue(it))?;
            state.job(if first.id == id { jobs.after(id)? } else { id })
        };
        if let Some(job) = blocked().filter(|job| self.is_overdue(job)).cloned() {
            self.forfeit_promotion(&job);
        }
    }

    fn is_overdue(&self, job: &Job) -> bool {
        let (policy, waited) = (
            &self.state.policy.scheduler,
            self.now().since(job.eligible_at),
        );
        job.is_schedulable() && policy.is_overdue(job.spec.nice, waited)
    }

    /// Changes what an association has from now on, and returns it for further changes.
    pub(super) fn update_allocated(
        &mut self,
        key: AssociationKey,
        change: impl FnOnce(Resources) -> Resources,
    ) -> &mut Association {
        let (now, half_life) = (self.now(), self.state.policy.scheduler.half_life);
        let association = self.association_mut(key);
        let allocated = change(association.usage.allocated());
        association.usage.set_allocated(allocated, now, half_life);
        association
    }

    /// Creates the association if it does not exist.
    pub(super) fn association_mut(&mut self, (user, project): AssociationKey) -> &mut Association {
        let association = entry(entry(&mut self.state.associations, &user), &project);
        let key = RecordKey::Association(user, project);
        self.changes.dirty.push(key);
        association
    }

    /// Forgets the past usage of a user or project.
    pub(super) fn reset_associations(&mut self, subject: &QuotaSubject) {
        let keys = self.association_keys(|user, project| match subject {
            QuotaSubject::User(name) => name == user,
            QuotaSubject::Project(name) => name == project,
        });
        let now = self.now();
        for key in keys {
            self.association_mut(key).usage.reset(now);
        }
    }

    /// Removes the associations of a project without attempts.
    pub(super) fn remove_associations(&mut self, name: &str) {
        for (user, project) in self.association_keys(|_, project| project == name) {
            let projects = entry(&mut self.state.associations, &user);
            projects.remove_mut(&project);
            if projects.is_empty() {
                self.state.associations.remove_mut(&user);
            }
            self.mark_dirty(RecordKey::Association(user, project));
        }
    }

    fn association_keys(&self, filter: impl Fn(&UserName, &str) -> bool) -> Vec<AssociationKey> {
        let users = self.state.associations.iter();
        let keys = users.flat_map(|(user, projects)| projects.keys().map(move |it| (user, it)));
        let keys = keys.filter(|(user, project)| filter(user, project));
        keys.map(|(user, project)| (user.clone(), project.clone()))
            .collect()
    }
}
