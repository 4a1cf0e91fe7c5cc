//! Jobs with their stored specs, for front ends that read annotations. The specs are not copied.

use api_types::jobs::Job;
use api_types::query::JobQuery;
use model::JobRef;
use model::jobs::spec::JobSpec;
use model::users::{Role, Scope};

use super::caller::Caller;
use super::convert::job::{View, from_active, from_finished};
use super::error::Error;
use super::job_list::job_query;
use super::pagination::{self, Row};

impl Caller {
    /// Like [`Caller::show_job`]. For a task, `read` gets the spec of its array.
    pub(crate) async fn read_job<T>(
        &self,
        id: JobRef,
        read: impl FnOnce(&Job, &JobSpec) -> T,
    ) -> Result<T, Error> {
        self.require(Scope::Read, Role::User)?;
        let snapshot = self.service.linearizable_snapshot().await?;
        let record = self.find_job(&snapshot, id).await?;
        let job = record.to_api(&snapshot.data, self.service.now());
        Ok(read(&job, record.spec()))
    }

    /// Calls `visit` for a page of [`Caller::list_jobs`], without the reasons of pending jobs, and
    /// returns the next cursor. This is a linearizable read.
    pub(crate) async fn visit_jobs(
        &self,
        query: &JobQuery,
        mut visit: impl FnMut(&Job, &JobSpec),
    ) -> Result<Option<String>, Error> {
        self.require(Scope::Read, Role::User)?;
        let snapshot = self.service.linearizable_snapshot().await?;
        let limit = pagination::job_limit(query.limit)?;
        let start = pagination::position(query, &self.name().0)?;
        let (search, store) = (job_query(&snapshot, self, query)?, self.service.store());
        let page = pagination::page(&*store, &snapshot.data, &search, start, limit).await?;
        let (state, now) = (&snapshot.data, self.service.now());
        for row in &page.rows {
            match row {
                Row::Active(job) => {
                    visit(
                        &from_active(state, job, None, now, View::Minimal),
                        &job.spec,
                    );
                }
                Row::Finished(job) => visit(&from_finished(job, None, View::Minimal), &job.spec),
            }
        }
        let cursor = |next| pagination::cursor(next, query, &self.name().0);
        Ok(page.next.map(cursor))
    }
}
