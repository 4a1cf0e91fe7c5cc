//! Copies of kept jobs, by leaders that change, and whose steps are repeated or arrive late.
//!
//! Checked: a job has a copy, or its nodes must keep its files; a copy is that of one draft, with
//! all its batches; no batch outlasts its draft; in the end, every job is copied.

use anyhow::{Result, ensure};
use model::command::CopyStep;
use model::files::kept::CopySummary;
use model::files::upload::Content;
use model::{Command, State};

use super::World;
use super::blobs::blobs_of;
use super::heads::Waiter;
use crate::samples;

impl World {
    /// Each head that believes it leads takes the next step of each copy, by its own state.
    pub(super) fn copy_kept_jobs(&mut self) -> Result<()> {
        for head in 0..self.heads.len() {
            let Some(term) = self.heads[head].leading_term else {
                continue;
            };
            let state = self.heads[head].state.clone();
            for (job, kept) in state
                .unsettled_kept_jobs()
                .filter(|(job, kept)| state.is_copy_due(*job, kept))
            {
                let begin = CopyStep::Begin {
                    is_in_bucket: false,
                };
                let mut steps = Vec::from_iter(
                    (kept.draft.is_none() || !self.healed && self.rng.chance(20)).then_some(begin),
                );
                if let Some(draft) = kept.draft {
                    steps.push(
                        match state.uploads().get(&kept.owner, draft.batch_id(job, 0)) {
                            None => CopyStep::Batch(draft.id, vec![samples::part(9).blob]),
                            Some(batch)
                                if self.write_blobs(head, &blobs_of(&kept.owner, batch)) =>
                            {
                                self.cover("a kept job was copied");
                                CopyStep::Finish(
                                    draft.id,
                                    CopySummary {
                                        files: draft.id.0,
                                        ..CopySummary::default()
                                    },
                                    Vec::new(),
                                )
                            }
                            Some(_) => CopyStep::Fail(draft.id, "no majority".into()),
                        },
                    );
                }
                for step in steps {
                    self.propose(
                        head,
                        term,
                        &Command::RecordCopy(job, step.into()),
                        Waiter::None,
                    );
                }
            }
        }
        check(self.log.state())
    }
}

fn check(state: &State) -> Result<()> {
    let mut batches = 0;
    for (job, kept) in state
        .users()
        .flat_map(|user| state.kept_jobs_of(&user.name))
    {
        batches += kept.draft.map_or(0, |draft| draft.batches);
        let Some(copy) = &kept.copy else {
            ensure!(
                state.needed_results().any(|needed| needed == job),
                "kept: nodes may remove job {job}, which has no copy"
            );
            continue;
        };
        batches += copy.location.batches;
        let first = state
            .uploads()
            .get(&kept.owner, copy.location.batch_id(job, 0));
        let is_stored = first.is_some_and(|batch| batch.is_complete || batch.lost_at.is_some());
        ensure!(
            is_stored && copy.summary.files == copy.location.id.0,
            "kept: the copy of job {job} is not that of its draft"
        );
    }
    let stored = state
        .uploads()
        .all()
        .filter(|(_, _, upload)| upload.content == Content::Results);
    ensure!(
        stored.count() == batches as usize,
        "kept: a batch has no copy"
    );
    Ok(())
}
