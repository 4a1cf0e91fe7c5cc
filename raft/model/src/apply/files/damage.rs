//! Records the damage of kept copies, and the copies that replace damaged or deleted ones.

use alloc::format;

use crate::apply::ApplyContext;
use crate::command::{Rejection, RepairStep, Reply};
use crate::files::kept::index::CopyRoot;
use crate::files::kept::{CopyLocation, Damage, KeepStatus, KeptJob, Outlook};
use crate::files::upload::Digest;
use crate::id::{JobId, LogIndex};
use crate::text::truncated;

impl ApplyContext<'_> {
    pub(in crate::apply) fn record_repair(
        &mut self,
        job: JobId,
        step: RepairStep,
    ) -> Result<Reply, Rejection> {
        let outdated = || Rejection::Conflict {
            what: format!("the copy of job {job} has changed"),
        };
        let mut kept = self.state.kept_job(job).ok_or_else(outdated)?.clone();
        let copy = kept.copy.as_ref().map(|copy| copy.location.id);
        let current = kept.draft;
        let draft = |id: LogIndex| current.filter(|draft| draft.id == id).ok_or_else(outdated);
        match step {
            RepairStep::Damaged(id, reason) if Some(id) == copy => {
                kept.damage.get_or_insert(Damage::new(truncated(reason)));
            }
            RepairStep::Intact(id) if Some(id) == copy => {
                kept.damage = None;
                if !kept.awaits_copy() {
                    self.discard_draft(job, &mut kept);
                }
            }
            RepairStep::Begin { is_in_bucket } if kept.damage.is_some() => {
                self.begin_draft(job, &mut kept, is_in_bucket);
            }
            RepairStep::Finish(id, summary) => {
                self.finish_draft(job, &mut kept, draft(id)?, summary)
            }
            RepairStep::Fail(id, mut damage) => {
                draft(id)?;
                self.discard_draft(job, &mut kept);
                damage.reason = truncated(damage.reason);
                kept.damage = Some(damage);
            }
            RepairStep::Adopt(root) if self.state.may_adopt(job, root.copy.location.id) => {
                self.adopt(job, &mut kept, *root);
            }
            RepairStep::Damaged(..)
            | RepairStep::Intact(_)
            | RepairStep::Begin { .. }
            | RepairStep::Adopt(_) => return Err(outdated()),
        }
        self.put_kept(job, kept);
        Ok(Reply::Done)
    }

    /// Lets the leader look at a copy, if this upload, which is lost or found again, is its batch.
    pub(super) fn note_lost_batch(&mut self, upload: Digest, is_lost: bool) {
        let job = CopyLocation::job_of_batch(upload);
        let Some(kept) = self.state.kept_job(job) else {
            return;
        };
        let mut kept = kept.clone();
        if let Some(damage) = &mut kept.damage {
            if !is_lost {
                damage.outlook = Outlook::Repairing;
            }
        } else if self.state.is_copy_lost(job) {
            kept.damage = Some(Damage::new("the heads have lost a part of it".into()));
        }
        self.put_kept(job, kept);
    }

    fn adopt(&mut self, job: JobId, kept: &mut KeptJob, root: CopyRoot) {
        let id = root.copy.location.id;
        self.discard_draft(job, kept);
        kept.discarded.retain(|other| *other != id);
        if !kept.awaits_copy() {
            kept.request.paths.clear();
        }
        kept.request.paths.extend(root.paths.iter().cloned());
        kept.request.paths.sort_unstable();
        kept.request.paths.dedup();
        let is_complete = kept.request.paths == root.paths && root.copy.summary.gap.is_none();
        kept.status = if is_complete {
            KeepStatus::Done
        } else {
            KeepStatus::Pending
        };
        self.replace_copy(job, kept, root.copy);
    }
}
