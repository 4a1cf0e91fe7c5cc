//! Chooses the paths of a job that fit into the quota, when all together do not.

use std::path::Path;

use model::files::kept::KeptJob;
use model::files::record::{Extent, RecordQuery};
use model::jobs::FinishedJob;
use model::jobs::attempt::AttemptResult;
use model::{JobId, TaskId};

use crate::cluster::Results;
use crate::error::ReadError;
use crate::history::BATCH_TASKS_MAX;
use crate::item::Kind;
use crate::paths::record_path;
use crate::read::{Attempt, Audience, Reader, Request};

impl Results {
    /// The selections of paths to try, the largest first. Each has all that is wanted of the last
    /// copy, and something more. Logs and the index count too, so the first may still not fit.
    pub(super) async fn fitting_paths(
        &self,
        job: JobId,
        kept: &KeptJob,
        room: u64,
    ) -> Result<Vec<Vec<String>>, ReadError> {
        let wanted = &kept.request.paths;
        // A copy of version 3 does not say which paths it has.
        let is_known = kept.copy.is_some() == kept.recipe().is_some();
        if wanted.len() < 2 || !is_known {
            return Ok(Vec::new());
        }
        let Some(job) = self.finished_job(job).await? else {
            return Ok(Vec::new());
        };
        let copied = kept.recipe().map_or(&[][..], |recipe| &recipe.paths);
        let mut chosen = Vec::new();
        chosen.extend(copied.iter().filter(|path| is_in(path, wanted)).cloned());
        chosen.extend(wanted.iter().filter(|path| is_in(path, copied)).cloned());

        let attempts = self.last_attempts(&job).await?;
        let mut further = Vec::new();
        for path in wanted.iter().filter(|path| !chosen.contains(path)) {
            further.push((Box::pin(self.size_at(&job, &attempts, path)).await, path));
        }
        further.sort_unstable();
        further.pop();
        let mut total = 0_u64;
        let mut selections = Vec::new();
        for (size, path) in further {
            total = total.saturating_add(size);
            if total > room {
                break;
            }
            chosen.push(path.clone());
            chosen.sort_unstable();
            chosen.dedup();
            selections.insert(0, chosen.clone());
        }
        Ok(selections)
    }

    async fn last_attempts(&self, job: &FinishedJob) -> Result<Vec<Attempt>, ReadError> {
        let last = |task: TaskId, attempts: &[AttemptResult]| {
            attempts.last().map(|last| Attempt {
                id: task.attempt(last.number),
                node: last.node,
                is_published: false,
            })
        };
        let Some(array) = &job.spec.array else {
            return Ok(Vec::from_iter(last(job.id.task(), &job.attempts)));
        };
        let ids = Vec::from_iter(array.tasks().iter().map(|index| job.id.task_at(index)));
        let mut attempts = Vec::new();
        for batch in ids.chunks(BATCH_TASKS_MAX) {
            let tasks = self.finished_tasks(batch).await?;
            attempts.extend(
                tasks
                    .iter()
                    .flatten()
                    .filter_map(|task| last(task.id, &task.attempts)),
            );
        }
        // A batch then needs few nodes.
        attempts.sort_by_key(|attempt| attempt.node);
        Ok(attempts)
    }

    /// The bytes that these attempts have written at a path, as far as they can be read.
    async fn size_at(&self, job: &FinishedJob, attempts: &[Attempt], path: &str) -> u64 {
        let request = Request {
            requester: job.owner.clone(),
            owner: job.owner.clone(),
            path: record_path(path),
            query: RecordQuery {
                only_written: true,
                extent: Extent::Names,
                ..RecordQuery::default()
            },
            audience: Audience::Copier,
        };
        let mut reader = Reader::new(self, request);
        let mut bytes = 0_u64;
        for batch in attempts.chunks(BATCH_TASKS_MAX) {
            reader.request(batch, false).await;
            for attempt in batch {
                while let Ok(Some(item)) = reader.next(*attempt).await {
                    if let Kind::File(section) = item.kind {
                        bytes = bytes.saturating_add(section.size);
                    }
                }
            }
        }
        bytes
    }
}

fn is_in(path: &str, tops: &[String]) -> bool {
    let path = record_path(path);
    tops.iter()
        .any(|top| Path::new(&path).starts_with(record_path(top)))
}
