//! Read access to what only the scheduler needs: allocations, reservations and associations.

use alloc::collections::BTreeMap;
use alloc::string::String;

use super::{Journal, State};
use crate::cluster::alarm::Alarm;
use crate::id::{NodeId, TaskId};
use crate::jobs::Job;
use crate::jobs::attempt::Attempt;
use crate::jobs::task::Task;
use crate::nodes::allocation::Allocation;
use crate::projects::quota::{QuotaSubject, UsageHistory};
use crate::resource::Resources;
use crate::scheduling::association::Association;
use crate::scheduling::reservation::Reservation;
use crate::unit::{Millis, Timestamp};
use crate::users::UserName;

impl State {
    /// The journal of the nodes whose record or allocations have changed.
    pub fn node_changes(&self) -> &Journal<NodeId> {
        &self.node_changes
    }

    /// The allocations of a node, by task.
    pub fn allocations_on(&self, node: NodeId) -> impl Iterator<Item = (TaskId, &Allocation)> {
        let allocations = self.allocations.get(&node).into_iter();
        let allocations = allocations.flat_map(|node| &node.tasks);
        allocations.map(|(task, allocation)| (*task, allocation))
    }

    /// Drained nodes whose deadline has passed.
    pub fn nodes_past_deadline(&self, now: Timestamp) -> impl Iterator<Item = NodeId> {
        let passed = self.drain_deadlines.iter();
        let passed = passed.take_while(move |(deadline, _)| *deadline <= now);
        passed.map(|(_, node)| *node)
    }

    /// The first time after `now` at which a wait, a backoff, a drain or a reservation ends.
    pub fn next_timer(&self, now: Timestamp) -> Option<Timestamp> {
        let waits = self.wait_timers.iter().map(|(until, _)| *until);
        let waits = waits.filter(|until| *until > now).take(1);
        let backoffs = self.requeued_tasks().filter_map(Task::not_before);
        let drains = self.drain_deadlines.iter().map(|(deadline, _)| *deadline);
        let reservations = self.reservations().map(|reservation| reservation.ends_at);
        let timers = waits.chain(backoffs).chain(drains).chain(reservations);
        timers.filter(|time| *time > now).min()
    }

    /// Returns a reservation.
    pub fn reservation(&self, name: &str) -> Option<&Reservation> {
        self.reservations.get(name)
    }

    /// All reservations by name. One that has ended stays until the leader removes it.
    pub fn reservations(&self) -> impl Iterator<Item = &Reservation> {
        self.reservations.values()
    }

    /// The reservations that keep a job from running on a node from `start` until `end`.
    pub fn reservations_against<'a>(
        &'a self,
        job: &'a Job,
        node: NodeId,
        (start, end): (Timestamp, Timestamp),
    ) -> impl Iterator<Item = &'a Reservation> {
        self.reservations().filter(move |reservation| {
            reservation.excludes(job.association(), start, end) && reservation.covers(node)
        })
    }

    /// By how much an attempt may end later before its deadline or a reservation; `None` without
    /// both, or without a time limit. A suspension counts for as long as it may last.
    pub(crate) fn time_until_node_is_needed(&self, job: &Job, attempt: &Attempt) -> Option<Millis> {
        let allowed = attempt.suspension().and_then(|it| it.max_length);
        let used = attempt.frozen_at().map(|at| self.now().since(at));
        let rest = allowed.unwrap_or_default().minus(used.unwrap_or_default());
        let end = attempt.latest_end(&job.spec, self.now())?.plus(rest);
        let future = (self.now(), Timestamp::MAX);
        let reservations = self.reservations_against(job, attempt.node, future);
        let starts = reservations.map(|reservation| reservation.starts_at);
        Some(starts.chain(attempt.deadline).min()?.since(end))
    }

    /// Returns the association of a user with a project.
    pub fn association(&self, user: &UserName, project: &str) -> Option<&Association> {
        self.associations.get(user)?.get(project)
    }

    /// The associations of a user, by project.
    pub fn associations_of<'a>(
        &'a self,
        user: &UserName,
    ) -> impl Iterator<Item = (&'a str, &'a Association)> + use<'a> {
        let associations = self.associations.get(user).into_iter().flatten();
        associations.map(|(project, association)| (project.as_str(), association))
    }

    /// Users who have an association.
    pub fn users_with_usage(&self) -> impl Iterator<Item = &UserName> {
        self.associations.keys()
    }

    /// Users who have unfinished jobs.
    pub fn users_with_jobs(&self) -> impl Iterator<Item = &UserName> {
        self.user_indexes.keys()
    }

    /// The daily usage of a user or project, if there is any.
    pub fn daily_usage(&self, subject: &QuotaSubject) -> Option<&UsageHistory> {
        self.usage_histories.get(subject)
    }

    /// The active alarms by name.
    pub fn alarms(&self) -> impl Iterator<Item = &Alarm> {
        self.alarms.values()
    }

    /// The associations have what the attempts have, and the index of drain deadlines is right.
    pub(super) fn check_scheduling(&self) -> Result<(), String> {
        let mut expected: BTreeMap<_, Resources> = BTreeMap::new();
        for (job, task) in self.tasks().filter(|(_, task)| task.attempt().is_some()) {
            let sum = expected.entry(job.association()).or_default();
            *sum = sum.plus(&job.share_of(task));
        }
        let stored = self.users_with_usage().flat_map(|user| {
            let associations = self.associations_of(user);
            associations.map(move |(project, it)| ((user, project), it.usage.allocated()))
        });
        let stored = stored.filter(|(_, allocated)| *allocated != Resources::default());
        if !stored.eq(expected) {
            return Err("the resources of an association differ from its attempts".into());
        }
        let deadlines = self
            .nodes()
            .filter_map(|it| Some((it.drain_deadline?, it.id)));
        let is_indexed = |entry: &_| self.drain_deadlines.contains(entry);
        let indexed = deadlines.map(|entry| is_indexed(&entry).then_some(1));
        match indexed.sum::<Option<usize>>() == Some(self.drain_deadlines.size()) {
            true => Ok(()),
            false => Err("the index of drain deadlines differs from the nodes".into()),
        }
    }
}
