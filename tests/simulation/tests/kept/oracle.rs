//! Finds out which files a user could get now.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use model::files::record::RecordQuery;
use model::files::upload::Content;
use model::{JobId, State, TaskId};
use results::read::{Attempt, Audience, Reader, Request};
use results::{Kind, Results};
use simulation::memory_log::OWNER;

use crate::machines::content;

pub(crate) const TASKS: u32 = 2;

pub(crate) type Files = BTreeSet<(TaskId, String)>;

/// What a download of all tasks of a job delivers.
#[derive(Default)]
pub(crate) struct Download {
    pub(crate) right: Files,
    pub(crate) wrong: Files,
    /// The files that the index of the copy names, and that have no intact bytes.
    pub(crate) damaged: Files,
    /// The tasks that have ended with an error.
    pub(crate) failed: BTreeSet<TaskId>,
}

/// Needs the records of the job and of its tasks, as a user's request does.
pub(crate) async fn download(results: &Results, state: &State, job: JobId) -> Download {
    let mut download = Download::default();
    if state.job(job).is_none() && !matches!(results.finished_job(job).await, Ok(Some(_))) {
        return download;
    }
    for task in (0..TASKS).map(|index| job.task_at(index)) {
        let records = results.finished_tasks(&[task]).await.unwrap_or_default();
        let Some(Some(record)) = records.first() else {
            continue;
        };
        let attempt = Attempt {
            is_published: false,
            id: task.attempt(1),
            node: record.attempts[0].node,
        };
        let request = Request {
            requester: OWNER.into(),
            owner: OWNER.into(),
            path: String::new(),
            query: RecordQuery::default(),
            audience: Audience::User,
        };
        let mut reader = Reader::new(results, request);
        reader.request(&[attempt], false).await;
        loop {
            let item = match reader.next(attempt).await {
                Ok(Some(item)) => item,
                Ok(None) => break,
                Err(_) => {
                    download.failed.insert(task);
                    break;
                }
            };
            let files = match item.kind {
                Kind::File(_) if item.path == "stderr.log" => continue,
                Kind::File(_) if item.content == content(task, &item.path) => &mut download.right,
                Kind::File(_) => &mut download.wrong,
                Kind::Damaged(_) => &mut download.damaged,
                _ => continue,
            };
            files.insert((task, item.path));
        }
    }
    download
}

/// Fails if the heads hold blobs for neither a copy nor a draft.
pub(crate) fn check_batches(state: &State) -> Result<()> {
    let mut batches = 0;
    for (_, kept) in state.kept_jobs_from(JobId(0)) {
        let copy = kept.copy.as_ref().map(|copy| copy.location);
        batches += copy
            .iter()
            .chain(&kept.draft)
            .map(|location| location.batches as usize)
            .sum::<usize>();
    }
    let stored = state
        .uploads()
        .all()
        .filter(|(_, _, upload)| upload.content == Content::Results);
    ensure!(stored.count() == batches, "kept: a batch has no copy");
    Ok(())
}
