//! Disk usage of finished attempts, by node and by user or project.
//!
//! Nodes measure it and report changes. It counts against [`crate::projects::quota::Quota::disk`].

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::cmp::Reverse;
use serde::{Deserialize, Serialize};

use crate::limits;
use crate::projects::quota::QuotaSubject;
use crate::unit::Bytes;

/// Disk usage on one node. Every file counts once for its user and once for its project.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct DiskUsage {
    /// Bytes by user and project. A node's report omits those without any. The state has an entry
    /// for every user and project with a finished attempt on the node, because the node cannot
    /// store anything for others.
    pub by_subject: BTreeMap<QuotaSubject, Bytes>,
}

/// What a disk quota leaves for more files on one node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RemainingQuota {
    /// The user or project with the quota.
    pub subject: QuotaSubject,
    /// The quota minus the usage in the state.
    pub bytes: Bytes,
    /// The node's part of that usage. The node subtracts what it has stored since its report.
    pub reported: Bytes,
}

impl DiskUsage {
    /// Limits the report: drops empty entries, caps sizes so that sums cannot overflow, and keeps
    /// the largest entries if there are too many.
    #[must_use]
    pub fn bounded(mut self) -> DiskUsage {
        self.by_subject.retain(|_, bytes| bytes.0 > 0);
        for bytes in self.by_subject.values_mut() {
            *bytes = (*bytes).min(limits::DISK_USAGE_BYTES_MAX);
        }
        if self.by_subject.len() > limits::DISK_USAGE_SUBJECTS_MAX {
            let mut entries: Vec<(QuotaSubject, Bytes)> = self.by_subject.into_iter().collect();
            entries.sort_by_key(|(_, bytes)| Reverse(*bytes));
            entries.truncate(limits::DISK_USAGE_SUBJECTS_MAX);
            self.by_subject = entries.into_iter().collect();
        }
        self
    }
}
