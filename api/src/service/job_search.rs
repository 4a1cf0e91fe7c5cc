//! Jobs together with their stored specs, for front ends that read annotations. Unlike the
//! operations of the REST API, these copy no spec.

use std::sync::Arc;

use api_types::jobs as api;
use api_types::query::JobQuery;
use model::jobs::spec::JobSpec;
use model::users::{Role, Scope};
use model::{JobId, JobRef};

use super::caller::Caller;
use super::convert;
use super::convert::job::View;
use super::error::Error;
use super::job_list::job_query;
use super::job_record::StoredJob;
use super::pagination::{self, Cursor, Row};
use crate::limits::PAGE_MAX;

/// Pages of jobs that one search reads.
const READS_MAX: usize = 8;
/// Jobs that a search requests in each of them.
const READ_JOBS_MIN: usize = 128;
/// Bytes of the specs that one search examines.
const EXAMINED_BYTES_MAX: usize = 32 << 20;

/// A job as it appears in lists, and its spec.
pub(crate) struct JobWithSpec {
    pub(crate) job: api::Job,
    pub(crate) spec: Arc<JobSpec>,
}

/// The size at which a page of a search is full.
#[derive(Clone, Copy)]
pub(crate) struct PageSize {
    pub(crate) jobs: usize,
    /// Bytes of their specs.
    pub(crate) bytes: usize,
}

impl Caller {
    /// Returns a job, as of a linearizable read. With `explain`, it says why it is pending.
    pub(crate) async fn job_with_spec(
        &self,
        id: JobId,
        explain: bool,
    ) -> Result<JobWithSpec, Error> {
        self.require(Scope::Read, Role::User)?;
        let mut snapshot = self.service.local_snapshot();
        // A finished job no longer changes.
        if snapshot.data.job(id).is_some() || !snapshot.data.was_issued(id) {
            snapshot = self.service.linearizable_snapshot().await?;
        }
        let record = self.find_job(&snapshot, JobRef::from(id)).await?;
        let view = if explain { View::Basic } else { View::Minimal };
        Ok(JobWithSpec {
            job: record.to_api_as(&snapshot.data, self.service.now(), view),
            spec: match &record.job {
                StoredJob::Active(job) => job.spec.clone(),
                StoredJob::Finished(job) => job.spec.clone(),
            },
        })
    }

    /// Like [`Caller::list_jobs`], with a further filter. Returns the jobs and the next cursor. The
    /// work is limited, so a page that is not full can have a cursor.
    pub(crate) async fn search_jobs(
        &self,
        query: &JobQuery,
        size: PageSize,
        filter: impl Fn(&JobWithSpec) -> bool,
    ) -> Result<(Vec<JobWithSpec>, Option<String>), Error> {
        self.require(Scope::Read, Role::User)?;
        let mut position = pagination::position(query, &self.name().0)?;
        let snapshot = self.service.linearizable_snapshot().await?;
        let (state, store, now) = (&snapshot.data, self.service.store(), self.service.now());
        let search = job_query(&snapshot, self, query)?;
        // One more job shows whether there is a next page.
        let limit = (size.jobs + 1).clamp(READ_JOBS_MIN, PAGE_MAX as usize);
        let (mut found, mut found_bytes, mut examined_bytes) = (Vec::new(), 0, 0);
        'search: for _ in 0..READS_MAX {
            let page = pagination::page(&*store, state, &search, position, limit).await?;
            for row in page.rows {
                let (job, spec, after) = match row {
                    Row::Active(job) => (
                        convert::job::from_active(state, &job, None, now, View::Minimal),
                        job.spec,
                        Cursor::Active(Some(job.id)),
                    ),
                    Row::Finished(job) => (
                        convert::job::from_finished(&job, None, View::Minimal),
                        job.spec,
                        Cursor::Finished(Some((job.finished_at, job.id))),
                    ),
                };
                let (bytes, job) = (spec.heap_bytes(), JobWithSpec { job, spec });
                if filter(&job) {
                    if found.len() >= size.jobs || found_bytes >= size.bytes {
                        break 'search;
                    }
                    found.push(job);
                    found_bytes += bytes;
                }
                (position, examined_bytes) = (after, examined_bytes + bytes);
                if examined_bytes >= EXAMINED_BYTES_MAX {
                    break 'search;
                }
            }
            let Some(next) = page.next else {
                return Ok((found, None));
            };
            position = next;
        }
        let cursor = pagination::cursor(position, query, &self.name().0);
        Ok((found, Some(cursor)))
    }
}
