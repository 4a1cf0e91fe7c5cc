//! Disk usage by node, and its totals by user and project.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Reverse;

use super::State;
use crate::files::disk_usage::{DiskUsage, RemainingQuota};
use crate::id::NodeId;
use crate::limits;
use crate::nodes::Node;
use crate::projects::quota::QuotaSubject;
use crate::unit::Bytes;
use crate::users::UserName;

/// The users that [`State::describe_disk_users`] names.
const NAMED_USERS_MAX: usize = 3;

impl State {
    /// The disk usage on a node.
    pub fn disk_usage_on(&self, node: NodeId) -> Option<&DiskUsage> {
        self.disk_usages.get(&node)
    }

    /// The users whose finished jobs take space on a node, the largest first.
    pub fn disk_users_on(&self, node: NodeId) -> Vec<(&UserName, Bytes)> {
        let usage = self.disk_usage_on(node).into_iter();
        let mut users = Vec::new();
        for (subject, bytes) in usage.flat_map(|usage| &usage.by_subject) {
            if let QuotaSubject::User(user) = subject
                && bytes.0 > 0
            {
                users.push((user, *bytes));
            }
        }
        users.sort_by_key(|(_, bytes)| Reverse(*bytes));
        users
    }

    /// Says who has the space of a node: `results of alice take 1536M, of bob 20M`.
    pub fn describe_disk_users(&self, node: NodeId) -> String {
        let rounded = |bytes: Bytes| Bytes(bytes.0.next_multiple_of(1 << 20));
        let users = self.disk_users_on(node);
        let Some(((user, bytes), others)) = users.split_first() else {
            return "no results of finished jobs take its space".into();
        };
        let mut text = format!("results of {user} take {}", rounded(*bytes));
        for (user, bytes) in others.iter().take(NAMED_USERS_MAX - 1) {
            text += &format!(", of {user} {}", rounded(*bytes));
        }
        text
    }

    /// The users with results on a node who have not been notified that it is full.
    pub fn unnotified_disk_users(&self, node: &Node) -> Vec<UserName> {
        let notified = node.availability.full.as_ref();
        let users = self.disk_users_on(node.id).into_iter();
        users
            .map(|(user, _)| user.clone())
            .filter(|user| notified.is_none_or(|notified| !notified.contains(user)))
            .collect()
    }

    /// The part of a node's report that counts: users and projects with a finished attempt on the
    /// node.
    pub fn countable_disk_usage(&self, node: NodeId, reported: &DiskUsage) -> DiskUsage {
        let subjects = self
            .disk_usage_on(node)
            .into_iter()
            .flat_map(|subjects| subjects.by_subject.keys());
        let bytes = |subject: &QuotaSubject| {
            let bytes = reported
                .by_subject
                .get(subject)
                .copied()
                .unwrap_or_default();
            bytes.min(limits::DISK_USAGE_BYTES_MAX)
        };
        DiskUsage {
            by_subject: subjects
                .map(|subject| (subject.clone(), bytes(subject)))
                .collect(),
        }
    }

    /// The disk usage of a user or project on all nodes that are not drained.
    pub fn disk_usage_by(&self, subject: &QuotaSubject) -> Bytes {
        self.disk_usage_totals
            .get(subject)
            .copied()
            .unwrap_or_default()
    }

    /// What the disk quotas of a user and a project leave for more files on a node.
    pub fn remaining_disk_quotas(
        &self,
        user: &UserName,
        project: &str,
        node: NodeId,
    ) -> Vec<RemainingQuota> {
        let of_user = (
            QuotaSubject::User(user.clone()),
            self.quota_of(user).disk,
            self.user_usage(user).disk,
        );
        let of_project = (
            QuotaSubject::Project(project.into()),
            self.project(project).and_then(|found| found.quota.disk),
            self.project_usage(project).disk,
        );
        let quotas = [of_user, of_project].into_iter();
        let on_node = self
            .disk_usage_on(node)
            .filter(|_| self.counts_disk_usage(node));
        let remaining = quotas.filter_map(|(subject, limit, reserved)| {
            let used = self.disk_usage_by(&subject).0.saturating_add(reserved.0);
            let reported = on_node.and_then(|usage| usage.by_subject.get(&subject));
            Some(RemainingQuota {
                bytes: Bytes(limit?.0.saturating_sub(used)),
                reported: reported.copied().unwrap_or_default(),
                subject,
            })
        });
        remaining.collect()
    }

    /// False for a drained node: an operator can thereby exclude a node that reports too much.
    pub(crate) fn counts_disk_usage(&self, node: NodeId) -> bool {
        let node = self.node(node);
        node.is_none_or(|node| node.drain_reason.is_none())
    }

    /// Replaces the disk usage of a node; an empty one removes the record.
    pub(crate) fn put_disk_usage(&mut self, node: NodeId, usage: DiskUsage) {
        if self.counts_disk_usage(node) {
            let previous = self.disk_usages.get(&node).cloned();
            self.subtract_disk_usage(previous.unwrap_or_default());
            self.add_disk_usage(&usage);
        }
        if usage.by_subject.is_empty() {
            self.disk_usages.remove_mut(&node);
        } else {
            self.disk_usages.insert_mut(node, usage);
        }
    }

    /// Updates the totals after a node was drained or resumed.
    pub(crate) fn recount_disk_usage(&mut self, node: NodeId) {
        let Some(usage) = self.disk_usages.get(&node).cloned() else {
            return;
        };
        if self.counts_disk_usage(node) {
            self.add_disk_usage(&usage);
        } else {
            self.subtract_disk_usage(usage);
        }
    }

    fn add_disk_usage(&mut self, usage: &DiskUsage) {
        for (subject, bytes) in usage.by_subject.iter().filter(|(_, bytes)| bytes.0 > 0) {
            let total = self.disk_usage_by(subject).0.saturating_add(bytes.0);
            self.disk_usage_totals
                .insert_mut(subject.clone(), Bytes(total));
        }
    }

    fn subtract_disk_usage(&mut self, usage: DiskUsage) {
        for (subject, bytes) in usage.by_subject {
            let remaining = self.disk_usage_by(&subject).0.saturating_sub(bytes.0);
            match remaining {
                0 => drop(self.disk_usage_totals.remove_mut(&subject)),
                remaining => self.disk_usage_totals.insert_mut(subject, Bytes(remaining)),
            }
        }
    }
}
