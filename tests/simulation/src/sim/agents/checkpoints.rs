//! Saves checkpoints, and compares what an attempt gets with what has really happened.
//!
//! Clusters whose heads copy blobs store them there, and the others on a volume.

use std::collections::{BTreeMap, BTreeSet};

use agent_core::checkpoint::reason_to_skip;
use anyhow::{Context, Result, ensure};
use model::command::{ChangeUpload, UploadChange};
use model::files::checkpoint::{
    Archive, Saved, Standing, WriterEnd, file_name, is_replaced, upload_id,
};
use model::files::upload::{Blob, Digest, Part};
use model::history::accounting::UsageRecord;
use model::jobs::assignment::{Assignment, AttemptRef};
use model::jobs::attempt::Outcome;
use model::jobs::retry::Cause;
use model::jobs::spec::JobSpec;
use model::{AttemptId, Command};

use super::super::World;
use super::super::heads::Waiter;

/// What has really happened to the checkpoints.
#[derive(Default)]
pub(in crate::sim) struct SavedCheckpoints {
    /// The attempts whose last try to save has succeeded.
    saved: BTreeSet<AttemptId>,
    /// Those whose own report has ended them, and whether they have exited cleanly.
    accepted: BTreeMap<AttemptId, bool>,
    /// The archives on the volume.
    volume: BTreeSet<AttemptRef>,
}

impl World {
    pub(super) fn save_checkpoint(
        &mut self,
        agent: usize,
        attempt: AttemptId,
        outcome: Outcome,
    ) -> Result<()> {
        let assignment = self.assignment(agent, attempt)?;
        let runs = self.agents[agent].engine.runs(self.now, attempt);
        ensure!(!runs, "checkpoint: {attempt} still runs");
        // Without a response, even a fenced attempt makes its copy.
        let standing = (!self.has_fault(200)).then(|| self.standing(&assignment));
        let saved = match reason_to_skip(outcome, standing.as_ref()) {
            Some(reason) => Some(Err(reason.into())),
            None if self.has_fault(50) => Some(Err("too late".into())),
            None => self.copy_checkpoint(&assignment),
        };
        let Some(saved) = saved else {
            return Ok(());
        };
        let truth = &mut self.ground_truth.checkpoints;
        truth.saved.remove(&attempt);
        truth.saved.extend(saved.is_ok().then_some(attempt));
        self.run(agent, attempt)
            .context("no runner")?
            .state
            .on_checkpoint(saved);
        self.crashes(agent);
        Ok(())
    }

    /// Removes the replaced archives of an ended attempt from the volume.
    pub(super) fn settle_checkpoints(&mut self, agent: usize, attempt: AttemptId) -> Result<()> {
        let assignment = self.assignment(agent, attempt)?;
        if let Standing::Ended(staying) = self.standing(&assignment) {
            self.ground_truth.checkpoints.volume.retain(|file| {
                let name = file_name(file.fencing_token);
                file.attempt.task != attempt.task
                    || !is_replaced(&name, assignment.fencing_token, &staying)
            });
        }
        Ok(())
    }

    pub(in crate::sim) fn accept_checkpoint(&mut self, command: &Command, record: &UsageRecord) {
        let truth = &mut self.ground_truth.checkpoints;
        if matches!(command, Command::UpdateAttempts(_)) && truth.saved.contains(&record.attempt) {
            // The spec of an assignment may lack the retries.
            let job = self.log.state().job(record.attempt.task.job);
            let exit = record.result.exit;
            let was_killed = exit.oom_killed || exit.signal.is_some();
            let is_clean =
                !was_killed && job.is_some_and(|job| is_clean_exit(&job.spec, exit.code));
            truth.accepted.insert(record.attempt, is_clean);
        }
    }

    /// An attempt gets the newest accepted checkpoint, and is told of all work that this lacks.
    pub(super) fn check_handover(&mut self, assignment: &Assignment) -> Result<()> {
        if assignment.spec.checkpoint().is_none() {
            return Ok(());
        }
        let own = assignment.attempt;
        let handover = assignment.handover().context("checkpoint: no handover")?;
        let uses_volume = !self.users.has_saved;
        let earlier = own.task.attempt(0)..own;
        let writer = handover.current.map(|current| current.writer.attempt);
        let last_run = self
            .ground_truth
            .exit_codes
            .range(earlier.clone())
            .next_back();
        ensure!(
            handover.loss.is_some() || writer >= last_run.map(|(attempt, _)| *attempt),
            "checkpoint: {own} silently lacks the work of an earlier attempt"
        );
        let truth = &self.ground_truth.checkpoints;
        let newest = truth
            .accepted
            .range(earlier)
            .next_back()
            .map(|(attempt, _)| *attempt);
        let may_be_lost = !uses_volume && handover.loss.is_some();
        ensure!(
            writer == newest || may_be_lost,
            "checkpoint: {own} gets that of {writer:?}, not {newest:?}"
        );
        let is_current = matches!(self.standing(assignment), Standing::Current { .. });
        for given in handover.current.iter().chain(&handover.clean) {
            let is_clean = given.end == WriterEnd::Clean;
            ensure!(
                truth.accepted.get(&given.writer.attempt) == Some(&is_clean),
                "checkpoint: {own} is misled about {given:?}"
            );
            ensure!(
                !is_current || !uses_volume || truth.volume.contains(&given.writer),
                "checkpoint: that of {own} was removed"
            );
        }
        if handover.loss.is_some() {
            self.cover("an attempt was told of a missing checkpoint");
        }
        if writer.is_some() && uses_volume {
            self.cover("a checkpoint came from a volume");
        } else if writer.is_some() {
            self.cover("a checkpoint came from the heads");
        }
        Ok(())
    }

    /// Takes one step; `None` if more must follow.
    fn copy_checkpoint(&mut self, assignment: &Assignment) -> Option<Saved> {
        let writer = assignment.attempt_ref();
        // Each attempt writes something else.
        let digest = upload_id(writer, Digest([0; 32]));
        let archive = Archive {
            digest,
            bytes: 1,
            is_on_volume: !self.users.has_saved,
        };
        if archive.is_on_volume {
            self.ground_truth.checkpoints.volume.insert(writer);
            return Some(Ok(archive));
        }
        let user = assignment.owner.clone();
        let id = upload_id(writer, digest);
        let blob = Blob { digest, size: 1 };
        let head = self.rng.index(self.heads.len());
        let upload = self.log.state().uploads().get(&user, id);
        let change = match upload.map(|upload| upload.is_complete) {
            None => UploadChange::OfferCheckpoint(writer, vec![Part { blob, entries: 0 }]),
            Some(true) => return Some(Ok(archive)),
            Some(false) if self.write_blobs(head, &[(user.clone(), blob)].into()) => {
                UploadChange::Complete
            }
            Some(false) => return None,
        };
        let command = Command::ChangeUpload(Box::new(ChangeUpload { user, id, change }));
        self.call(&command, Waiter::None);
        None
    }

    fn standing(&self, assignment: &Assignment) -> Standing {
        self.log
            .state()
            .checkpoint_standing(&assignment.owner, assignment.attempt_ref())
    }
}

/// From version 5, a code that the retries name is as good as 0.
fn is_clean_exit(spec: &JobSpec, code: Option<i32>) -> bool {
    let is_named = |code: u8| {
        let mut retries = spec.retry.iter();
        spec.version >= 5 && retries.any(|retry| retry.causes.contains(&Cause::ExitCode(code)))
    };
    let code = code.and_then(|code| u8::try_from(code).ok());
    code.is_some_and(|code| code == 0 || is_named(code))
}
