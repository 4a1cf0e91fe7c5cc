//! The blobs of uploads, on heads that are replaced and on disks that are full or lose files.
//!
//! Checked: the removal of a head loses no blob; an upload is marked as lost only if it is; in the
//! end, every upload is on all voters or marked as lost.

use anyhow::{Result, ensure};
use model::command::{ChangeUpload, UploadChange};
use model::files::census::{Blobs, Census, needed_blobs};
use model::files::upload::{Digest, Upload};
use model::{Command, NodeId};

use super::World;
use super::heads::Waiter;
use crate::samples;

const OWNER: &str = "ada";

impl World {
    pub(super) fn move_blobs(&mut self) -> Result<()> {
        let head = self.rng.index(self.heads.len());
        match self.rng.below(40) {
            0..6 => self.fetch_blobs(head),
            6..14 => return self.mark_losses(head),
            _ if self.healed => {}
            14..18 => self.heads[head].full_until = self.now + self.rng.below(20_000),
            18 => self.heads[head].blobs.clear(),
            19..21 => return self.change_members(),
            _ => self.upload(head),
        }
        Ok(())
    }

    /// Takes the next step of an upload through a head, which writes to a majority of the voters.
    fn upload(&mut self, head: usize) {
        let number = self.rng.choose([1, 2, 4, 6]);
        let (user, id) = (OWNER.into(), Digest([number; 32]));
        let change = match self.log.state().uploads().get(&user, id) {
            None => samples::create_upload(number),
            Some(upload) if upload.is_complete => return,
            Some(upload) => {
                if !self.write_blobs(head, &blobs_of(&user, upload)) {
                    return;
                }
                UploadChange::Complete
            }
        };
        self.call(
            &Command::ChangeUpload(Box::new(ChangeUpload { user, id, change })),
            Waiter::None,
        );
    }

    /// Returns false unless a majority of the voters has taken them.
    pub(super) fn write_blobs(&mut self, head: usize, blobs: &Blobs) -> bool {
        let mut voters = self.log.voters.clone();
        voters.retain(|voter| {
            self.responds(head, *voter) && self.heads[*voter].full_until <= self.now
        });
        for voter in voters.iter().take(2) {
            self.heads[*voter].blobs.extend(blobs.clone());
        }
        voters.len() >= 2
    }

    fn fetch_blobs(&mut self, head: usize) {
        let backlog = &needed_blobs(&self.heads[head].state) - &self.heads[head].blobs;
        if backlog.is_empty() || !self.heads[head].up || !self.log.voters.contains(&head) {
            return;
        }
        if self.heads[head].full_until > self.now {
            return self.cover("a head had no room for a blob");
        }
        let unheld = self
            .census(head, backlog.clone(), 0..self.heads.len())
            .unheld;
        self.heads[head].blobs.extend(&backlog - &unheld);
    }

    fn mark_losses(&mut self, head: usize) -> Result<()> {
        let Some(term) = self.heads[head].leading_term else {
            return Ok(());
        };
        let state = self.heads[head].state.clone();
        let blobs = state
            .uploads()
            .all()
            .flat_map(|(user, _, upload)| blobs_of(user, upload));
        for change in self
            .census(head, blobs.collect(), 0..self.heads.len())
            .changes(&state)
        {
            if let UploadChange::SetLost { is_lost: true, .. } = change.change {
                let upload = state.uploads().get(&change.user, change.id);
                let exists = upload.is_some_and(|upload| {
                    blobs_of(&change.user, upload).is_subset(&self.all_blobs())
                });
                ensure!(!exists, "blobs: an upload that exists is marked as lost");
                self.cover("an upload was lost");
            }
            self.propose(
                head,
                term,
                &Command::ChangeUpload(change.into()),
                Waiter::None,
            );
        }
        Ok(())
    }

    /// Gives up the disk of a voter. Returns false if the leader refuses that.
    pub(super) fn remove_blobs_of(&mut self, voter: usize, leader: usize) -> Result<bool> {
        let needed = needed_blobs(self.log.state());
        let stored = &needed & &self.all_blobs();
        let others = self
            .log
            .voters
            .iter()
            .copied()
            .filter(|other| *other != voter);
        let census = self.census(leader, needed, others);
        if !census
            .only_on_other(self.lacking(leader, voter, &census.unheld))
            .is_empty()
        {
            self.cover("the last head with a blob was not removed");
            return Ok(false);
        }
        self.heads[voter].blobs.clear();
        ensure!(
            stored.is_subset(&self.all_blobs()),
            "blobs: head {voter} was removed with the only copy"
        );
        Ok(true)
    }

    /// The number of uploads that are neither on all voters nor rightly marked as lost.
    pub(super) fn unsettled_uploads(&self) -> usize {
        let uploads = self.log.state().uploads().all();
        let unsettled = uploads.filter(|(user, _, upload)| {
            let blobs = blobs_of(user, upload);
            let lacks = |voter: &usize| !blobs.is_subset(&self.heads[*voter].blobs);
            upload.is_complete && self.log.voters.iter().any(lacks)
                || upload.lost_at.is_some() && blobs.is_subset(&self.all_blobs())
        });
        unsettled.count()
    }

    fn census(&self, caller: usize, blobs: Blobs, heads: impl Iterator<Item = usize>) -> Census {
        let mut census = Census {
            unheld: blobs,
            silent: Vec::new(),
        };
        for head in heads {
            census.record(
                NodeId(head as u64),
                self.lacking(caller, head, &census.unheld),
            );
        }
        census
    }

    fn lacking(&self, caller: usize, head: usize, blobs: &Blobs) -> Option<Blobs> {
        self.responds(caller, head)
            .then(|| blobs - &self.heads[head].blobs)
    }

    fn responds(&self, caller: usize, head: usize) -> bool {
        self.heads[head].up && self.connected(caller, head)
    }

    fn all_blobs(&self) -> Blobs {
        self.heads
            .iter()
            .flat_map(|head| head.blobs.clone())
            .collect()
    }
}

pub(super) fn blobs_of(user: &model::users::UserName, upload: &Upload) -> Blobs {
    upload.blobs().map(|blob| (user.clone(), blob)).collect()
}
