//! Finds the folders that attempts have published, and reads them through a node (ADR 67).

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::files::published::PublishedFolder;
use model::files::record::RecordQuery;
use model::jobs::attempt::AttemptResult;
use model::jobs::spec::JobSpec;
use model::users::{FileRoot, UserName};
use model::{AttemptId, JobId};

use crate::cluster::Results;
use crate::error::{ErrorKind, ReadError};
use crate::item::{Item, Kind};
use crate::node::{FileRef, NodeItems, Received};
use crate::paths::record_path;

/// The nodes that are asked for one folder.
const NODES_MAX: usize = 3;

/// Looks up attempts, and reads the record of each job only once.
pub struct Publications {
    results: Results,
    /// The spec of each job, and its attempts unless it is an array.
    jobs: BTreeMap<JobId, (Arc<JobSpec>, Vec<AttemptResult>)>,
}

/// What one attempt has published.
pub struct Published {
    /// Where it is.
    pub folder: PublishedFolder,
    /// Its paths in the directory of the attempt, in their order.
    pub(crate) tops: Vec<PathBuf>,
    project: String,
}

/// The response of a node that has the volume.
pub(crate) struct VolumeItems {
    items: NodeItems,
    attempt: AttemptId,
    first: Option<Item>,
}

impl Publications {
    /// Reads nothing yet.
    pub fn new(results: &Results) -> Publications {
        Publications {
            results: results.clone(),
            jobs: BTreeMap::new(),
        }
    }

    /// `None` if the attempt has published nothing, or does not count.
    pub async fn find(&mut self, attempt: AttemptId) -> Result<Option<Published>, ReadError> {
        let job = attempt.task.job;
        let purged = || ErrorKind::Purged.because("the history no longer has the task");
        if !self.jobs.contains_key(&job) {
            let active = self
                .results
                .log
                .state()
                .job(job)
                .map(|job| job.spec.clone());
            let record = match active {
                Some(spec) => (spec, Vec::new()),
                None => {
                    let finished = self.results.finished_job(job).await?.ok_or_else(purged)?;
                    (finished.spec, finished.attempts)
                }
            };
            self.jobs.insert(job, record);
        }
        let (spec, of_job) = &self.jobs[&job];
        let Some(keep_on) = spec.keep_on() else {
            return Ok(None);
        };
        let mut attempts = of_job.clone();
        if spec.array.is_some() {
            let mut tasks = self.results.finished_tasks(&[attempt.task]).await?;
            attempts = tasks.pop().flatten().ok_or_else(purged)?.attempts;
        }
        let own = attempts.iter().find(|own| own.number == attempt.number);
        let mut tops = Vec::from_iter(keep_on.paths.iter().map(|path| record_path(path).into()));
        tops.sort();
        Ok(own
            .and_then(AttemptResult::publication)
            .map(|publication| Published {
                folder: keep_on.folder_of(job, publication),
                tops,
                project: spec.project.clone(),
            }))
    }
}

impl Published {
    /// True if a path is, or is in, one that only the volume has.
    pub fn covers(&self, path: &Path) -> bool {
        self.tops.iter().any(|top| path.starts_with(top))
    }
}

impl Results {
    /// What the attempt of a file has published, if the file is in that.
    pub async fn published_at(&self, file: &FileRef) -> Result<Option<Published>, ReadError> {
        if !file.is_published {
            return Ok(None);
        }
        let published = Box::pin(Publications::new(self).find(file.attempt)).await?;
        let path = notation::result_paths::unescape(&file.path);
        Ok(published.filter(|published| published.covers(&path)))
    }

    /// Requests a path from the first node that can read the volume.
    pub(crate) async fn read_published(
        &self,
        published: &Published,
        mut file: FileRef,
        query: RecordQuery,
        is_guest: bool,
    ) -> Result<VolumeItems, ReadError> {
        (file.owner, file.root) = self.access_to(published, &file, is_guest)?;
        let volume = &published.folder.volume;
        let mut nodes = Vec::from_iter(
            self.log
                .state()
                .nodes_with_volume(volume)
                .map(|node| node.id),
        );
        // The node that has written the files may still have them in its memory.
        nodes.sort_by_key(|node| *node != file.node);
        let mut failure = ErrorKind::StoreUnavailable.because("no ready node has it");
        for node in nodes.into_iter().take(NODES_MAX) {
            file.node = node;
            match VolumeItems::open(self, file.clone(), query.clone()).await {
                Ok(items) => return Ok(items),
                Err(error) => failure = error,
            }
        }
        Err(failure.at(format!("volume {volume}")))
    }

    /// As whom a node reads. Only the guests of a job get the permissions of its holder.
    fn access_to(
        &self,
        published: &Published,
        file: &FileRef,
        is_guest: bool,
    ) -> Result<(UserName, FileRoot), ReadError> {
        let state = self.log.state();
        let job = file.attempt.task.job;
        let reader = if is_guest || state.is_guest(&file.requester, &file.owner, job) {
            // Files on volumes are not given away with the results.
            state.holder_of(&file.owner, job)
        } else {
            &file.requester
        };
        let volume = &published.folder.volume;
        let host_path =
            state.published_host_path(volume, (&file.owner, &published.project), reader);
        let denied = || {
            ErrorKind::Denied.because(format!(
                "the results of job {job} are on volume {volume}, which {reader} cannot read"
            ))
        };
        let root = FileRoot::Published {
            host_path: host_path.ok_or_else(denied)?,
            ids: state.user(&reader.0).and_then(|user| user.ids.clone()),
            folder: published.folder.clone(),
        };
        Ok((reader.clone(), root))
    }
}

impl VolumeItems {
    async fn open(
        results: &Results,
        file: FileRef,
        query: RecordQuery,
    ) -> Result<VolumeItems, ReadError> {
        let mut opened = VolumeItems {
            attempt: file.attempt,
            items: results.read_node(file, query).await.map_err(of_volume)?,
            first: None,
        };
        opened.first = opened.next().await?;
        Ok(opened)
    }

    /// The next item; `None` at the end.
    pub(crate) async fn next(&mut self) -> Result<Option<Item>, ReadError> {
        if let Some(first) = self.first.take() {
            return Ok(Some(first));
        }
        match self.items.next(self.attempt).await {
            Ok(Received::Item(mut item)) => {
                if let Kind::NotKept(_, cause) = &mut item.kind {
                    *cause = "its volume has only what the job has written".into();
                }
                Ok(Some(item))
            }
            Ok(Received::End) => Ok(None),
            Ok(Received::Failure(error)) | Err(error) => Err(of_volume(error)),
        }
    }
}

/// The failure of a node says nothing about the files, so nothing must be computed again.
fn of_volume(error: ReadError) -> ReadError {
    match error.kind {
        ErrorKind::NodeBusy => error,
        ErrorKind::Removed => ErrorKind::StoreUnavailable.because("a node cannot open it"),
        _ => ErrorKind::StoreUnavailable.because(error.message),
    }
}
