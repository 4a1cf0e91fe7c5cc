//! Decides whether an owner may remove or replace files of a kept job on their node.

use std::collections::BTreeSet;
use std::path::PathBuf;

use model::command::{ChangeResults, ResultsChange};
use model::files::kept::Trimmed;
use model::files::kept::index::EntryKind;
use model::files::need::Need;
use model::files::record::{Extent, RecordQuery};
use model::{AttemptId, Command};
use notation::result_paths::unescape;
use primitives::FileKind;

use crate::cluster::Results;
use crate::copy::{StoredCopy, Walk};
use crate::error::ReadError;
use crate::item::Kind;
use crate::node::{FileRef, Received};
use crate::paths::{WORK, covers, link_target, log_at, overlap, overlaps_kept, record_path};

/// The targets in which further links are sought. A copy has fewer for each task.
const TARGETS_MAX: usize = 1_000;

/// Why files must stay on their node.
#[derive(Debug)]
pub enum Refusal {
    /// They are yet to be copied.
    Uncopied,
    /// Only some paths are kept, so the folders above them are still read from the node.
    PartlyKept,
    /// This kept link leads to them.
    Linked(String),
    /// Their copy is damaged, or cannot be verified now.
    Unverified(String),
}

impl Results {
    /// True if a path is in a kept path, or in the kept target of a link. Only the copy knows these
    /// targets, so no target counts while the copy cannot be read.
    pub async fn is_kept(&self, attempt: AttemptId, path: &str) -> bool {
        let job = attempt.task.job;
        match self.log.state().kept_job(job) {
            None => return false,
            Some(kept) if covers(kept, path) => return true,
            Some(_) => {}
        }
        if !path.starts_with(WORK) {
            return false;
        }
        let Ok(Some(copy)) = self.open_copy(job).await else {
            return false;
        };
        let Ok(Some(task)) = copy.task(attempt.task.index).await else {
            return false;
        };
        let path = unescape(path);
        task.attempt == attempt.number && task.trees.iter().any(|(top, _)| path.starts_with(top))
    }

    /// Fails if a link in a kept path leads to this path, which is then kept too. The node is
    /// asked, because the copy may be unfinished or damaged.
    pub async fn check_links_to(&self, file: &FileRef) -> Result<(), Refusal> {
        let kept = self
            .log
            .state()
            .kept_job(file.attempt.task.job)
            .cloned()
            .unwrap_or_default();
        if !self.has_attributes()
            || overlaps_kept(&kept, &file.path)
            || !file.path.starts_with(WORK)
        {
            return Ok(());
        }
        let mut unread = Vec::from_iter(kept.request.paths.iter().map(|path| record_path(path)));
        let mut known = BTreeSet::from_iter(unread.clone());
        while let Some(path) = unread.pop() {
            let query = RecordQuery {
                extent: Extent::Names,
                follows_links: true,
                ..RecordQuery::default()
            };
            let at = FileRef {
                path: path.clone(),
                ..file.clone()
            };
            let mut items = self.read_node(at, query).await?;
            while let Received::Item(item) = items.next(file.attempt).await? {
                let Kind::Link(text) = &item.kind else {
                    continue;
                };
                let Some(target) = link_target(&item.path, text) else {
                    continue;
                };
                if overlap(&unescape(&target), &unescape(&file.path)) {
                    return Err(Refusal::Linked(item.path));
                }
                let is_read = unescape(&target).starts_with(unescape(&path));
                if !is_read && known.len() < TARGETS_MAX && known.insert(target.clone()) {
                    unread.push(target);
                }
            }
        }
        Ok(())
    }

    /// Fails unless the copy of what is kept at a path of a finished attempt has just been read
    /// back. Records that the node will then lack it.
    pub async fn prepare_removal(&self, attempt: AttemptId, path: &str) -> Result<(), Refusal> {
        let job = attempt.task.job;
        let Some(kept) = self.log.state().kept_job(job).cloned() else {
            return Ok(());
        };
        // A node takes `stdout.log/.` for that log.
        let plain = PathBuf::from_iter(unescape(path).components());
        let trimmed = Trimmed {
            files: overlaps_kept(&kept, path),
            // A log that is too large to be kept must be removable.
            logs: kept.copy.is_some() && log_at(&plain.to_string_lossy()).is_some(),
        };
        if trimmed == Trimmed::default() {
            return Ok(());
        }
        let need = self.log.state().need_for(job);
        match need {
            Some(Need::Copy) if trimmed.files => return Err(Refusal::Uncopied),
            Some(Need::DamagedCopy) => {
                return Err(Refusal::Unverified(format!(
                    "the kept copy of job {job} is damaged"
                )));
            }
            Some(Need::Copy | Need::Consumer(_)) | None => {}
        }
        if trimmed.files && !covers(&kept, WORK) {
            return Err(Refusal::PartlyKept);
        }
        if let Some(copy) = self.open_copy(job).await? {
            if trimmed.files
                && let Some(gap) = &copy.summary.gap
            {
                let is_whole = has_all_at(&copy, attempt, path).await;
                if !self.checked(&copy.place, is_whole).await? {
                    return Err(Refusal::Unverified(format!(
                        "its copy is incomplete, as {gap}"
                    )));
                }
            }
            let blobs = blobs_at(&copy, attempt, path).await;
            for blob in self.checked(&copy.place, blobs).await? {
                self.verify_blob(&copy, blob).await?;
            }
        }
        if self.has_attributes() {
            let change = ChangeResults {
                user: kept.owner,
                job,
                change: ResultsChange::Trim(trimmed),
            };
            self.log
                .commit(Command::ChangeResults(change.into()))
                .await?;
        }
        Ok(())
    }
}

/// False if the copy lacks something in a path. What could not be read may be removed by its name.
async fn has_all_at(copy: &StoredCopy, attempt: AttemptId, path: &str) -> Result<bool, ReadError> {
    let Some(task) = copy.task(attempt.task.index).await? else {
        return Ok(false);
    };
    if task.attempt != attempt.number {
        return Ok(true);
    }
    let path = unescape(path);
    let Some((_, tree)) = task.trees.iter().find(|(top, _)| path.starts_with(top)) else {
        return Ok(false);
    };
    let mut walk = Walk::new(*tree, &path);
    while let Some((below, entry)) = walk.next(copy).await? {
        let is_special = entry
            .attributes
            .is_some_and(|own| own.kind == FileKind::Other);
        if matches!(entry.kind, EntryKind::Unreadable(_)) && below != path && !is_special {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The blobs without which a path of an attempt cannot be read.
async fn blobs_at(
    copy: &StoredCopy,
    attempt: AttemptId,
    path: &str,
) -> Result<BTreeSet<model::files::upload::Blob>, ReadError> {
    let mut blobs = BTreeSet::from_iter(copy.index_blobs());
    for (_, tree) in copy
        .task(attempt.task.index)
        .await?
        .unwrap_or_default()
        .trees
    {
        let mut walk = Walk::new(tree, &unescape(path));
        while let Some((_, entry)) = walk.next(copy).await? {
            let EntryKind::File(file) = entry.kind else {
                continue;
            };
            let mut offset = 0;
            while offset < file.size {
                let fragment = copy.fragment(&file, offset)?;
                offset += fragment.in_blob.len() as u64;
                blobs.insert(fragment.blob);
            }
        }
    }
    Ok(blobs)
}

impl From<ReadError> for Refusal {
    fn from(error: ReadError) -> Refusal {
        Refusal::Unverified(error.message)
    }
}
