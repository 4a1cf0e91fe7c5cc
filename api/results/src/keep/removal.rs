//! Decides whether an owner may remove or replace files of a finished attempt on their node.

use std::collections::BTreeSet;

use model::command::{ChangeResults, ResultsChange};
use model::files::kept::Trimmed;
use model::files::kept::index::EntryKind;
use model::files::need::Need;
use model::files::record::{Extent, RecordQuery};
use model::{AttemptId, Command, JobId};
use notation::result_paths::unescape;
use primitives::FileKind;

use crate::cluster::Results;
use crate::copy::{StoredCopy, Walk};
use crate::error::ReadError;
use crate::item::Kind;
use crate::node::{FileRef, Received};
use crate::paths::{
    WORK, covers, kept_path, link_target, log_at, overlap, overlaps_kept, record_path,
};

/// The targets in which further links are sought. A copy has fewer for each task.
const TARGETS_MAX: usize = 1_000;

/// What the owner has accepted for a removal.
#[derive(Clone, Copy, Default)]
pub struct Consent {
    /// What is kept stays readable, also for guests.
    pub node_only: bool,
    /// A copy or another job loses what it needs.
    pub lose_results: bool,
}

/// Why files must stay on their node.
#[derive(Debug)]
pub enum Refusal {
    /// They would still be read from their copy.
    Kept,
    /// They would still be read from their volume.
    OnVolume,
    /// They are yet to be copied.
    Uncopied,
    /// They are being copied, so the copy may get them after their removal.
    BeingCopied,
    /// This unfinished job takes them.
    Taken(JobId),
    /// This correction has inherited them.
    Inherited(JobId),
    /// Only some paths are kept, so the folders above them are still read from the node.
    PartlyKept,
    /// This kept link leads to them.
    Linked(String),
    /// Their copy is damaged, or cannot be verified now.
    Unverified(String),
}

impl Results {
    /// Fails if a path of a finished attempt would stay readable after its removal from the node,
    /// or if something needs it there. `is_last` says that the attempt is the last of its task.
    pub async fn allow_removal(
        &self,
        file: &FileRef,
        is_last: bool,
        consent: Consent,
    ) -> Result<(), Refusal> {
        // A node takes `stdout.log/.` for that log.
        let file = &FileRef {
            path: plain(&file.path),
            ..file.clone()
        };
        self.check_links_to(file).await?;
        let job = file.attempt.task.job;
        let kept = self.log.state().kept_job(job).cloned();
        let trimmed = Trimmed {
            files: kept.iter().any(|kept| overlaps_kept(kept, &file.path)),
            logs: kept.is_some() && log_at(&file.path).is_some(),
        };
        let is_wanted = is_last && trimmed != Trimmed::default();
        let is_whole = kept.iter().any(|kept| covers(kept, WORK));
        let is_copied = is_wanted
            && match self.copy_has(file).await {
                Err(_) if consent.lose_results => true,
                found => found?,
            };
        if is_copied && trimmed.files && !is_whole {
            return Err(Refusal::PartlyKept);
        }
        if file.is_published && file.path == WORK && !consent.node_only {
            return Err(Refusal::OnVolume);
        }
        if is_copied && !consent.node_only {
            return Err(Refusal::Kept);
        }
        if is_wanted && kept.iter().any(|kept| kept.draft.is_some()) {
            return Err(Refusal::BeingCopied);
        }
        if consent.lose_results {
            if is_copied {
                self.record_trim(job, trimmed).await?;
            }
            return Ok(());
        }
        if is_wanted && !is_copied && kept.iter().any(|kept| kept.awaits_copy()) {
            return Err(Refusal::Uncopied);
        }
        if is_last && !is_copied {
            self.check_readers(file).await?;
        }
        self.prepare_removal(file.attempt, &file.path).await
    }

    /// Fails if another job takes a path of the last attempt of a task, or has inherited it.
    async fn check_readers(&self, file: &FileRef) -> Result<(), Refusal> {
        let Some(path) = kept_path(&file.path) else {
            return Ok(());
        };
        let state = self.log.state();
        let task = file.attempt.task;
        let mut heirs = Vec::new();
        for heir in Vec::from_iter(state.heirs_of(task.job)) {
            let spec = match state.job(heir) {
                Some(active) => Some(active.spec.clone()),
                None => self.finished_job(heir).await?.map(|record| record.spec),
            };
            heirs.extend(spec.map(|spec| (heir, spec)));
        }
        match state.need_for_path(task, &path, &heirs) {
            Some(Need::Heir(heir)) => return Err(Refusal::Inherited(heir)),
            Some(Need::Consumer(consumer)) => return Err(Refusal::Taken(consumer)),
            Some(Need::Copy | Need::DamagedCopy | Need::Unexpired(_)) | None => {}
        }
        let mut searched = BTreeSet::new();
        for (consumer, taken) in state.taken_paths(task) {
            let top = record_path(taken);
            if searched.insert(top.clone()) && self.link_to(file, vec![top]).await?.is_some() {
                return Err(Refusal::Taken(consumer));
            }
        }
        Ok(())
    }

    /// True if readers get something at a path from the copy.
    async fn copy_has(&self, file: &FileRef) -> Result<bool, ReadError> {
        let Some(copy) = self.open_copy(file.attempt.task.job).await? else {
            return Ok(false);
        };
        let found = async {
            let task = copy.task(file.attempt.task.index).await?;
            let task = task.filter(|task| task.attempt == file.attempt.number);
            for (_, tree) in task.unwrap_or_default().trees {
                let mut walk = Walk::new(tree, &unescape(&file.path));
                while let Some((_, entry)) = walk.next(&copy).await? {
                    match entry.kind {
                        EntryKind::Directory if entry.is_uploaded => {}
                        EntryKind::Unreadable(_) | EntryKind::NotKept(_) => {}
                        EntryKind::File(_) | EntryKind::Directory | EntryKind::Link(_) => {
                            return Ok(true);
                        }
                    }
                }
            }
            Ok::<_, ReadError>(false)
        };
        self.checked(&copy.place, found.await).await
    }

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
        if overlaps_kept(&kept, &file.path) || !file.path.starts_with(WORK) {
            return Ok(());
        }
        let tops = Vec::from_iter(kept.request.paths.iter().map(|path| record_path(path)));
        let link = self.link_to(file, tops).await?;
        link.map_or(Ok(()), |link| Err(Refusal::Linked(link)))
    }

    /// A link through which one of the `unread` paths leads to a file.
    async fn link_to(
        &self,
        file: &FileRef,
        mut unread: Vec<String>,
    ) -> Result<Option<String>, ReadError> {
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
                    return Ok(Some(item.path));
                }
                let is_read = unescape(&target).starts_with(unescape(&path));
                if !is_read && known.len() < TARGETS_MAX && known.insert(target.clone()) {
                    unread.push(target);
                }
            }
        }
        Ok(None)
    }

    /// Fails unless the copy of what is kept at a path of a finished attempt has just been read
    /// back. Records that the node will then lack it.
    pub async fn prepare_removal(&self, attempt: AttemptId, path: &str) -> Result<(), Refusal> {
        let job = attempt.task.job;
        let Some(kept) = self.log.state().kept_job(job).cloned() else {
            return Ok(());
        };
        let trimmed = Trimmed {
            files: overlaps_kept(&kept, path),
            logs: kept.copy.is_some() && log_at(path).is_some(),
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
            Some(Need::Copy | Need::Consumer(_) | Need::Heir(_) | Need::Unexpired(_)) | None => {}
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
        Ok(self.record_trim(job, trimmed).await?)
    }

    /// Records that the nodes of a kept job can no longer answer for its copy.
    pub(super) async fn record_trim(&self, job: JobId, trimmed: Trimmed) -> Result<(), ReadError> {
        let state = self.log.state();
        if let Some(kept) = state.kept_job(job) {
            let change = ChangeResults {
                user: kept.owner.clone(),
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

/// A path without empty names and `.`.
fn plain(path: &str) -> String {
    let names = path.split('/').filter(|name| !matches!(*name, "" | "."));
    Vec::from_iter(names).join("/")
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
