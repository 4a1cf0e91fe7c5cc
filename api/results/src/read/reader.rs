//! Reads the attempts of a job and of its repairs, a batch at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{Either, select};
use model::files::record::{Position, RecordQuery};
use model::{AttemptId, JobId, Timestamp};
use notation::result_paths::unescape;
use tokio::time::sleep;

use super::content::Content;
use super::guest::for_guest;
use super::merge::{Interruption, Merge};
use super::selection::Selection;
use super::streams::Streams;
use super::volume::VolumeMerge;
use super::{Attempt, Audience, PATIENCE, Request};
use crate::cluster::Results;
use crate::comparisons::Comparison;
use crate::copy::{CLOCK_SKEW_MS, StoredCopy};
use crate::error::{ErrorKind, ReadError};
use crate::item::{Item, Kind};
use crate::node::FileRef;
use crate::paths::{WORK, has_logs, log_at, overlaps_kept};
use crate::published::Publications;

/// The items of attempts, from their kept copies and their nodes.
pub struct Reader {
    results: Results,
    /// Applies to the next batch.
    pub(crate) request: Request,
    /// The copies of the jobs so far, or why they cannot be read.
    pub(crate) copies: BTreeMap<JobId, Result<Option<Arc<StoredCopy>>, ReadError>>,
    /// For each job whose index could not be read, how its copy compares with its nodes.
    comparisons: BTreeMap<JobId, Comparison>,
    /// The jobs for which this reader has demanded a new comparison.
    newly_compared: BTreeSet<JobId>,
    nodes: Streams,
    /// The streams for an attempt whose copy has failed after its batch was requested.
    late: Streams,
    content: Content,
    /// The attempts of the batch for which the node is not the only source.
    other_sources: BTreeMap<AttemptId, OtherSource>,
    publications: Publications,
    /// The attempts of the batch that have some of the path on a volume.
    volumes: BTreeMap<AttemptId, Result<Box<VolumeMerge>, ReadError>>,
    /// The attempt of the last item.
    reading: Option<AttemptId>,
}

enum OtherSource {
    Merge(Box<Merge>),
    Fallback(Fallback),
}

/// The node answers for a copy whose index cannot be read.
struct Fallback {
    cause: ReadError,
    /// Set if the node may not have what was kept. Nothing is then delivered.
    doubt: Option<ReadError>,
    is_late: bool,
    /// For the logs of a copy of version 3, which has no record of their removal: when it was made.
    logs_kept_at: Option<Timestamp>,
    /// The last path that the copy has delivered.
    after: Option<PathBuf>,
}

impl Results {
    /// True if the kept copy of a job may have something at, above or below a path.
    pub fn has_copy_of(&self, job: JobId, path: &str) -> bool {
        let state = self.log.state();
        state.kept_job(job).is_some_and(|kept| {
            let has_targets = kept.recipe().is_some_and(|recipe| recipe.has_targets);
            let may_be_target = has_targets && path.starts_with(WORK);
            kept.copy.is_some() && (has_logs(path) || overlaps_kept(kept, path) || may_be_target)
        })
    }

    /// Why the node of a kept job cannot be trusted to have what was kept at a path.
    fn doubt(
        &self,
        job: JobId,
        request: &Request,
        comparison: &Comparison,
    ) -> Option<&'static str> {
        match comparison {
            Comparison::Equal(_) | Comparison::Unmodified => None,
            Comparison::Different => Some("some files on its nodes are not those that were kept"),
            Comparison::Unknown(reason) => {
                // Logs are read to find out what is wrong, also while a node of the job is down.
                let is_log = !request.query.logs.is_empty() || log_at(&request.path).is_some();
                let state = self.log.state();
                if is_log && state.kept_job(job).is_some_and(|kept| !kept.trimmed.logs) {
                    return None;
                }
                Some(reason)
            }
        }
    }
}

impl Reader {
    /// Sends no request yet.
    pub fn new(results: &Results, mut request: Request) -> Reader {
        if request.audience == Audience::Guest {
            request.query.only_written = true;
            request.query.marks_uploads = true;
        }
        Reader {
            results: results.clone(),
            request,
            copies: BTreeMap::new(),
            comparisons: BTreeMap::new(),
            newly_compared: BTreeSet::new(),
            nodes: Streams::new(results),
            late: Streams::new(results),
            content: Content::new(results),
            other_sources: BTreeMap::new(),
            publications: Publications::new(results),
            volumes: BTreeMap::new(),
            reading: None,
        }
    }

    /// A reader for the target of a link. It shares the copies of this reader, which may have the
    /// target beside their kept paths.
    pub(super) fn for_target(&self, request: Request) -> Reader {
        Reader {
            copies: self.copies.clone(),
            comparisons: self.comparisons.clone(),
            ..Reader::new(&self.results, request)
        }
    }

    /// Sets how long a node may take to accept a request.
    pub fn set_open_timeout(&mut self, timeout: Duration) {
        self.nodes.open_timeout = timeout;
    }

    /// Requests the attempts of a batch from all their nodes at once. They must be read in this
    /// order. If `resumes`, the position of the query is in the first of them.
    pub async fn request(&mut self, attempts: &[Attempt], resumes: bool) {
        if !resumes {
            self.request.query.resume = None;
        }
        self.other_sources.clear();
        self.volumes.clear();
        let mut requests = BTreeMap::<_, (FileRef, RecordQuery)>::new();
        for attempt in attempts {
            if let Some(query) = Box::pin(self.plan(*attempt)).await {
                requests
                    .entry((attempt.node, query.with_attributes))
                    .and_modify(|(_, first)| {
                        first.further.push(attempt.id);
                        first.kept.retain(|path| query.kept.contains(path));
                    })
                    .or_insert_with(|| (self.request.file_of(*attempt), query));
            }
            self.request.query.resume = None;
        }
        Box::pin(self.nodes.request(requests.into_values().collect())).await;
    }

    /// The next item of an attempt; `None` at its end. An error concerns only this attempt.
    pub async fn next(&mut self, attempt: Attempt) -> Result<Option<Item>, ReadError> {
        while let Some(item) = self.next_with_volume(attempt).await? {
            // Only a `Follower` asks a guest's reader for the names of inputs, and withholds them.
            let is_named_input = self.request.query.names_inputs && item.is_input();
            if self.request.audience != Audience::Guest || is_named_input {
                return Ok(Some(item));
            }
            let is_first = self.reading.replace(attempt.id) != Some(attempt.id);
            let is_top = is_first && unescape(&item.path) == unescape(&self.request.path);
            if let Some(item) = for_guest(item, is_top) {
                return Ok(Some(item));
            }
        }
        Ok(None)
    }

    /// True if [`Reader::next`] must wait for the node.
    pub fn must_wait(&self, attempt: AttemptId) -> bool {
        self.nodes.must_wait(attempt) || self.volumes.contains_key(&attempt)
    }

    /// Why the node of an attempt has added nothing to its copy, once an item has been read.
    pub fn node_failure(&self, attempt: AttemptId) -> Option<&ReadError> {
        if let Some(Ok(merge)) = self.volumes.get(&attempt)
            && let Some(failure) = merge.node_failure()
        {
            return Some(failure);
        }
        self.merge(attempt)?.node_failure()
    }

    /// True if the requested path is, or is in, a kept one of this attempt.
    pub(crate) fn is_covered(&self, attempt: AttemptId) -> bool {
        self.merge(attempt)
            .is_some_and(|merge| merge.selection.is_covered)
    }

    /// What the copy has for an attempt. An index that cannot be read is made again, if possible.
    pub(super) async fn select(
        &mut self,
        attempt: Attempt,
    ) -> Result<Option<Selection>, ReadError> {
        let job = attempt.id.task.job;
        let selected = self.select_once(attempt).await;
        if selected.is_err()
            && let Some(Comparison::Equal(copy)) = self.compare(job, false).await
        {
            self.copies.insert(job, Ok(Some(copy)));
            return self.select_once(attempt).await;
        }
        selected
    }

    /// Why its node cannot answer for a job whose index could not be read.
    pub(super) fn doubt(&self, job: JobId, cause: &ReadError) -> Option<ReadError> {
        let comparison = self.comparisons.get(&job)?;
        let doubt = self.results.doubt(job, &self.request, comparison)?;
        let mut kind = cause.kind.clone();
        // Clients would try again for minutes.
        if matches!(comparison, Comparison::Different) && !cause.is_damage() {
            kind = ErrorKind::Damaged;
        }
        Some(kind.because(format!("{cause}; {doubt}")))
    }

    /// Compares a job with its nodes, once for all its tasks. The copier never does.
    async fn compare(&mut self, job: JobId, needs_new: bool) -> Option<Comparison> {
        if needs_new && self.newly_compared.insert(job) {
            self.comparisons.remove(&job);
        }
        if self.request.audience != Audience::Copier && !self.comparisons.contains_key(&job) {
            let comparison = Box::pin(self.results.compare_with_nodes(job, needs_new)).await;
            self.comparisons.insert(job, comparison);
        }
        self.comparisons.get(&job).cloned()
    }

    /// Reads what the copy has for an attempt. Gives up on a slow store if the node can answer.
    async fn select_once(&mut self, attempt: Attempt) -> Result<Option<Selection>, ReadError> {
        let job = attempt.id.task.job;
        let Reader {
            results,
            request,
            copies,
            comparisons,
            late,
            ..
        } = self;
        if !copies.contains_key(&job) && !results.has_copy_of(job, &request.path) {
            return Ok(None);
        }
        let is_edited = results
            .log
            .state()
            .relatives_of(job)
            .is_some_and(|own| own.edited_before.is_some());
        let of_copy = async {
            let copy = match copies.get(&job) {
                Some(known) => known.clone(),
                None => results.open_copy(job).await,
            };
            copies.insert(job, copy.clone());
            let Some(copy) = copy? else {
                return Ok(None);
            };
            let selection = Selection::new(copy.clone(), attempt.id, request, is_edited).await;
            results.checked(&copy.place, selection).await
        };
        let can_do_without = async {
            sleep(PATIENCE).await;
            if request.audience == Audience::Copier || !has_directory(late, request, attempt).await
            {
                return false;
            }
            let comparison = Box::pin(results.compare_with_nodes(job, false)).await;
            let doubt = results.doubt(job, request, &comparison);
            comparisons.insert(job, comparison);
            doubt.is_none()
        };
        let selected = match select(pin!(of_copy), pin!(can_do_without)).await {
            Either::Left((selected, _)) => selected,
            Either::Right((false, of_copy)) => of_copy.await,
            Either::Right((true, _)) => {
                let message = format!("the store of the kept copy of job {job} does not respond");
                Err(ErrorKind::StoreUnavailable.because(message))
            }
        };
        if let Err(error) = &selected
            && !error.is_damage()
        {
            copies.insert(job, Err(error.clone()));
        }
        selected
    }

    /// Returns what to ask of the node of an attempt.
    async fn plan(&mut self, attempt: Attempt) -> Option<RecordQuery> {
        if let Some(merge) = self.plan_volume(attempt).await.transpose() {
            let needs_rest = merge.as_ref().is_ok_and(|merge| !merge.is_covered);
            self.volumes.insert(attempt.id, merge.map(Box::new));
            if !needs_rest {
                return None;
            }
        }
        let mut query = self.request.query.clone();
        match self.select(attempt).await {
            Ok(None) => {}
            Ok(Some(mut selection)) => {
                let needs_node = selection.needs_node;
                query.kept = std::mem::take(&mut selection.complete);
                query.with_attributes = true;
                let merge = Merge::new(attempt, self.request.clone(), selection);
                self.other_sources
                    .insert(attempt.id, OtherSource::Merge(Box::new(merge)));
                return needs_node.then_some(query);
            }
            Err(cause) => {
                let fallback = self.fallback(attempt, cause);
                query.with_attributes |= fallback.logs_kept_at.is_some();
                self.other_sources
                    .insert(attempt.id, OtherSource::Fallback(fallback));
            }
        }
        Some(query)
    }

    async fn plan_volume(&mut self, attempt: Attempt) -> Result<Option<VolumeMerge>, ReadError> {
        if !attempt.is_published || !self.request.query.logs.is_empty() {
            return Ok(None);
        }
        let published = Box::pin(self.publications.find(attempt.id)).await?;
        Ok(published.and_then(|published| VolumeMerge::new(published, attempt, &self.request)))
    }

    async fn next_with_volume(&mut self, attempt: Attempt) -> Result<Option<Item>, ReadError> {
        loop {
            match self.volumes.get_mut(&attempt.id) {
                Some(Err(error)) => return Err(error.clone()),
                Some(Ok(merge)) if !merge.needs_rest() => {
                    return Box::pin(merge.next(&self.results)).await;
                }
                Some(Ok(_)) | None => {}
            }
            let next = self.next_unfiltered(attempt).await;
            let Some(Ok(merge)) = self.volumes.get_mut(&attempt.id) else {
                return next;
            };
            merge.put_rest(next)?;
        }
    }

    async fn next_unfiltered(&mut self, attempt: Attempt) -> Result<Option<Item>, ReadError> {
        loop {
            let merge = match self.other_sources.get_mut(&attempt.id) {
                None => return self.nodes.next(attempt).await,
                Some(OtherSource::Merge(merge)) => merge,
                Some(OtherSource::Fallback(fallback)) => {
                    let nodes = if fallback.is_late {
                        &mut self.late
                    } else {
                        &mut self.nodes
                    };
                    return fallback.next(nodes, attempt, &self.request).await;
                }
            };
            let error = match Box::pin(merge.next(&mut self.nodes, &mut self.content)).await {
                Ok(item) => return Ok(item),
                Err(Interruption::Other(error)) => return Err(error),
                Err(Interruption::Index(error)) => error,
            };
            let cause = Box::pin(self.results.report(&merge.selection.copy.place, error)).await;
            let after = merge.last.as_deref().map(unescape);
            let mut query = merge.request().query.clone();
            if let Some(path) = merge.last.take()
                && query
                    .resume
                    .iter()
                    .all(|at| unescape(&at.path) < unescape(&path))
            {
                query.resume = Some(Position {
                    path,
                    offset: u64::MAX,
                });
            }
            // The rest is not verified file by file, so an earlier comparison does not count.
            self.compare(attempt.id.task.job, true).await;
            Box::pin(
                self.late
                    .request(vec![(self.request.file_of(attempt), query)]),
            )
            .await;
            let fallback = Fallback {
                is_late: true,
                after,
                ..self.fallback(attempt, cause)
            };
            self.other_sources
                .insert(attempt.id, OtherSource::Fallback(fallback));
        }
    }

    fn fallback(&self, attempt: Attempt, cause: ReadError) -> Fallback {
        let state = self.results.log.state();
        let mut logs_kept_at = None;
        if let Some(kept) = state.kept_job(attempt.id.task.job)
            && kept.recipe().is_none()
            && !self.request.query.logs.is_empty()
        {
            logs_kept_at = kept.copy.as_ref().map(|copy| copy.at);
        }
        Fallback {
            logs_kept_at,
            doubt: self.doubt(attempt.id.task.job, &cause),
            cause,
            is_late: false,
            after: None,
        }
    }

    fn merge(&self, attempt: AttemptId) -> Option<&Merge> {
        match self.other_sources.get(&attempt)? {
            OtherSource::Merge(merge) => Some(merge),
            OtherSource::Fallback(_) => None,
        }
    }
}

impl Fallback {
    async fn next(
        &mut self,
        nodes: &mut Streams,
        attempt: Attempt,
        request: &Request,
    ) -> Result<Option<Item>, ReadError> {
        let cause = &self.cause;
        if request.audience == Audience::Copier {
            return Err(cause.clone());
        }
        if let Some(doubt) = &self.doubt {
            return Err(doubt.clone());
        }
        let both = |error| cause.kind.clone().because(format!("{cause}; {error}"));
        while let Some(item) = nodes.next(attempt).await.map_err(both)? {
            if let (Some(kept_at), Kind::File(log)) = (self.logs_kept_at, &item.kind) {
                if log.modified_ms > kept_at.0 + CLOCK_SKEW_MS {
                    return Err(cause.clone());
                }
                if log.length == 0 && !request.query.with_attributes {
                    continue;
                }
            }
            let path = unescape(&item.path);
            if self.after.as_ref().is_none_or(|after| path > *after) {
                return Ok(Some(item));
            }
        }
        Ok(None)
    }
}

/// True if a node responds, and has not removed an attempt.
async fn has_directory(nodes: &mut Streams, request: &Request, attempt: Attempt) -> bool {
    let query = RecordQuery::of_presence();
    nodes.request(vec![(request.file_of(attempt), query)]).await;
    nodes.next(attempt).await.is_ok()
}
