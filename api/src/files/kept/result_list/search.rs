//! Decides whether a result has the words of a search: in its title, its name or its samples.

use std::collections::HashMap;
use std::sync::Arc;

use model::jobs::FinishedJob;
use model::jobs::spec::JobSpec;
use model::users::UserName;
use model::{JobId, Timestamp, row};
use results::analysis::StepMark;
use results::summary::{Summary, folded};

use crate::files::uploads::job_rows::Rows;
use crate::jobs::record::StoredJob;
use crate::service::Snapshot;
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};

const SEARCH_BYTES_MAX: usize = 512;
const WORDS_MAX: usize = 16;
/// The jobs before one result whose samples are searched.
const ANCESTORS_MAX: usize = 64;
/// The end in the summary of a job of which nothing is left.
const PURGED: Timestamp = Timestamp(0);

pub(super) struct Search<'a> {
    caller: &'a Caller,
    snapshot: &'a Snapshot,
    words: Vec<String>,
    /// The jobs that the cache does not take: unfinished ones, and those that cannot be read.
    uncached: HashMap<JobId, Option<Arc<Summary>>>,
    pub(super) unreadable: u64,
}

/// A result that has all words.
pub(super) struct Found {
    pub(super) title: String,
    pub(super) name: String,
    pub(super) finished_at: Option<Timestamp>,
    pub(super) run: Option<JobId>,
    /// The job, or all steps of its run.
    pub(super) steps: Vec<JobId>,
}

impl<'a> Search<'a> {
    pub(super) fn new(
        caller: &'a Caller,
        snapshot: &'a Snapshot,
        text: &str,
    ) -> Result<Search<'a>, Error> {
        if text.len() > SEARCH_BYTES_MAX || text.split_whitespace().count() > WORDS_MAX {
            let message = format!("at most {WORDS_MAX} words with {SEARCH_BYTES_MAX} bytes");
            return Err(Error::invalid("search", message, "shorten it"));
        }
        Ok(Search {
            caller,
            snapshot,
            words: text.split_whitespace().map(folded).collect(),
            uncached: HashMap::new(),
            unreadable: 0,
        })
    }

    /// Spares a second read of a job.
    pub(super) async fn remember(&mut self, job: &FinishedJob) {
        if self.caller.service.summaries.get(job.id).is_none() {
            let end = Some(job.finished_at);
            drop(self.summarize(job.id, &job.owner, &job.spec, end).await);
        }
    }

    /// Examines a job that the caller may see. `None` also for a step before a report.
    pub(super) async fn find(&mut self, job: JobId, owner: &UserName, name: &str) -> Option<Found> {
        let snapshot = self.snapshot;
        let summary = self.summary(job).await;
        let mut run = None;
        if let Some((id, mark)) = summary.as_ref().and_then(|own| own.run.as_ref())
            && owner == self.caller.name()
            && self.is_run(*id, mark).await
        {
            if !mark.is_last() {
                return None;
            }
            run = Some((*id, mark));
        }
        let mark = summary.as_ref().and_then(|own| own.run.as_ref());
        let first_title = mark.filter(|(_, mark)| mark.is_last());
        let first_title = first_title.map_or(name, |(_, mark)| &mark.title);
        let title = snapshot.data.title_of(job).unwrap_or(first_title);
        let own_text = folded(&format!("{title} {name}"));
        let mut missing = self.words.clone();
        missing.retain(|word| !own_text.contains(word));
        if !missing.is_empty() {
            for summary in self.with_ancestors(job, owner).await {
                missing.retain(|word| !summary.has(word));
            }
        }
        if !missing.is_empty() {
            return None;
        }
        let end = summary.as_ref().and_then(|own| own.finished_at);
        let mut found = Found {
            title: title.into(),
            name: name.into(),
            finished_at: end.filter(|time| *time != PURGED),
            run: None,
            steps: vec![job],
        };
        if let Some((id, mark)) = run {
            let steps = (id.0..).take(mark.step_count as usize).map(JobId);
            found.steps = steps
                .map(|it| snapshot.data.newest_version_of(it))
                .collect();
            found.name.clone_from(&mark.analysis);
            found.run = Some(id);
        }
        Some(found)
    }

    /// Those of a job, or else of the nearest one before it that has any.
    pub(super) async fn sample_count(&mut self, job: JobId, owner: &UserName) -> u64 {
        let summaries = self.with_ancestors(job, owner).await;
        let mut counts = summaries.iter().map(|summary| summary.sample_count);
        counts.find(|count| *count > 0).unwrap_or(0)
    }

    /// A copy of one step has its mark too, but lacks the others.
    async fn is_run(&mut self, run: JobId, mark: &StepMark) -> bool {
        for step in [0, mark.step_count - 1] {
            let summary = self.summary(JobId(run.0 + u64::from(step))).await;
            let summary = summary.filter(|own| own.owner == *self.caller.name());
            let other = summary.as_ref().and_then(|own| own.run.as_ref());
            if !other.is_some_and(|(id, other)| *id == run && mark.fits(other, step)) {
                return false;
            }
        }
        true
    }

    /// A job, and for its owner those of that user whose results it has taken, the nearest first.
    async fn with_ancestors(&mut self, job: JobId, owner: &UserName) -> Vec<Arc<Summary>> {
        let mut summaries = Vec::new();
        let mut jobs = vec![job];
        let mut next = 0;
        while let Some(&job) = jobs.get(next) {
            next += 1;
            let summary = self.summary(job).await;
            let Some(summary) = summary.filter(|own| own.owner == *owner) else {
                continue;
            };
            for producer in &summary.producers {
                let has_room = jobs.len() < ANCESTORS_MAX && owner == self.caller.name();
                if has_room && !jobs.contains(producer) {
                    jobs.push(*producer);
                }
            }
            summaries.push(summary);
        }
        summaries
    }

    async fn summary(&mut self, job: JobId) -> Option<Arc<Summary>> {
        if let Some(summary) = self.caller.service.summaries.get(job) {
            return Some(summary);
        }
        if let Some(known) = self.uncached.get(&job) {
            return known.clone();
        }
        let summary = match Box::pin(self.read(job)).await {
            Ok(summary) => Some(summary),
            // No later search needs to look for it.
            Err(error) if error.code == Code::Purged && self.is_gone(job) => {
                let mut empty = Summary::default();
                empty.finished_at = Some(PURGED);
                Some(self.caller.service.summaries.insert(job, empty))
            }
            Err(error) => {
                self.unreadable += u64::from(error.code.is_server_error());
                None
            }
        };
        if summary.as_ref().is_none_or(|own| own.finished_at.is_none()) {
            self.uncached.insert(job, summary.clone());
        }
        summary
    }

    fn is_gone(&self, job: JobId) -> bool {
        self.snapshot.data.kept_job(job).is_none()
    }

    async fn read(&self, job: JobId) -> Result<Arc<Summary>, Error> {
        let record = self.caller.find_results(self.snapshot, job.into()).await?;
        let end = match &record.job {
            StoredJob::Active(_) => None,
            StoredJob::Finished(job) => Some(job.finished_at),
        };
        self.summarize(job, record.owner(), record.spec(), end)
            .await
    }

    async fn summarize(
        &self,
        job: JobId,
        owner: &UserName,
        spec: &JobSpec,
        finished_at: Option<Timestamp>,
    ) -> Result<Arc<Summary>, Error> {
        let mut summary = Summary::new(job, owner, spec);
        summary.finished_at = finished_at;
        let service = &self.caller.service;
        let rows = Rows {
            service,
            owner,
            job: Some(job),
            spec,
        };
        let columns = &spec.attachments().columns;
        let column = row::sample_column(columns);
        let add = |entry: &str| {
            let value = entry.split(row::SEPARATOR).nth(column);
            summary.add_sample(value.unwrap_or_default());
            Ok(())
        };
        rows.visit(add).await?;
        Ok(service.summaries.insert(job, summary))
    }
}
