//! Records the disk usage of finished attempts.

mod checkpoints;
mod damage;
mod image_pin;
mod kept;
mod lineage;
mod result_volumes;
mod share;
mod stored_image;
mod upload;

use super::ApplyContext;
use crate::command::{Rejection, Reply, ReportDiskUsage};
use crate::files::disk_usage::DiskUsage;
use crate::id::NodeId;
use crate::limits;
use crate::projects::quota::QuotaSubject;
use crate::table::RecordKey;
use crate::unit::Bytes;

impl ApplyContext<'_> {
    pub(super) fn report_disk_usage(
        &mut self,
        report: &ReportDiskUsage,
    ) -> Result<Reply, Rejection> {
        let node = self.node(report.node)?;
        let counted = self.state.countable_disk_usage(node.id, &report.usage);
        self.set_disk_usage(node.id, counted);
        Ok(Reply::Done)
    }

    /// Lets the node report disk usage of a job's owner and project from now on.
    pub(super) fn track_disk_usage(&mut self, node: NodeId, subjects: &[QuotaSubject; 2]) {
        let current = self.state.disk_usage_on(node);
        let is_new = |subject: &QuotaSubject| {
            !current.is_some_and(|current| current.by_subject.contains_key(subject))
        };
        if !subjects.iter().any(is_new) {
            return;
        }
        let mut usage = current.cloned().unwrap_or_default();
        for subject in subjects {
            if usage.by_subject.len() < limits::DISK_USAGE_SUBJECTS_MAX {
                usage.by_subject.entry(subject.clone()).or_insert(Bytes(0));
            }
        }
        self.set_disk_usage(node, usage);
    }

    /// Replaces the disk usage of a node; an empty one removes the record.
    pub(super) fn set_disk_usage(&mut self, node: NodeId, usage: DiskUsage) {
        let current = self.state.disk_usage_on(node).cloned().unwrap_or_default();
        if current != usage {
            self.mark_dirty(RecordKey::DiskUsage(node));
            self.state.put_disk_usage(node, usage);
        }
    }
}
