//! What the results of jobs need of their cluster: its log, its nodes and its stores.

use std::sync::Arc;
use std::time::Duration;

use model::command::RepairStep;
use model::files::kept::CopyLocation;
use model::jobs::FinishedJob;
use model::jobs::task::FinishedTask;
use model::store::{ReplicatedStore, StoreError};
use model::{Command, JobId, LogIndex, Reply, State, TaskId};
use tokio::time::timeout;

use crate::comparisons::Comparisons;
use crate::copy::StoredCopy;
use crate::error::{ErrorKind, ReadError};
use crate::node::Nodes;
use crate::store::{Bucket, CachedStore, Place, Stores};

const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a read waits until the damage that it has found is recorded.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

/// The replicated state and the history.
#[async_trait::async_trait]
pub trait Log: Send + Sync {
    /// The state of this head.
    fn state(&self) -> Arc<State>;

    /// Returns the index of the entry once this head has applied it. A rejection is an error.
    async fn commit(&self, command: Command) -> Result<LogIndex, ReadError>;

    /// The record of a job in the history.
    async fn job(&self, id: JobId) -> Result<Option<FinishedJob>, StoreError>;

    /// The records of tasks in the history.
    async fn tasks(&self, ids: Vec<TaskId>) -> Result<Vec<Option<FinishedTask>>, StoreError>;
}

/// The results of the jobs of a cluster. Clones share their caches.
#[derive(Clone)]
pub struct Results {
    pub(crate) log: Arc<dyn Log>,
    pub(crate) nodes: Arc<dyn Nodes>,
    pub(crate) heads: Arc<CachedStore>,
    pub(crate) comparisons: Arc<Comparisons>,
    bucket: Option<(Bucket, Arc<CachedStore>)>,
}

impl Results {
    /// Connects the parts of a cluster.
    pub fn new(log: Arc<dyn Log>, nodes: Arc<dyn Nodes>, stores: Stores) -> Results {
        let with_cache = |bucket: Bucket| (bucket.clone(), CachedStore::new(Arc::new(bucket)));
        Results {
            log,
            nodes,
            heads: CachedStore::new(stores.heads),
            comparisons: Arc::default(),
            bucket: stores.bucket.map(with_cache),
        }
    }

    pub(crate) fn bucket(&self) -> Result<&Bucket, ReadError> {
        let (bucket, _) = self.bucket.as_ref().ok_or_else(no_bucket)?;
        Ok(bucket)
    }

    pub(crate) fn store_of(&self, location: CopyLocation) -> Result<Arc<CachedStore>, ReadError> {
        if !location.is_in_bucket {
            return Ok(self.heads.clone());
        }
        let (_, store) = self.bucket.as_ref().ok_or_else(no_bucket)?;
        Ok(store.clone())
    }

    /// `None` if the job has no finished copy.
    pub(crate) async fn open_copy(&self, job: JobId) -> Result<Option<Arc<StoredCopy>>, ReadError> {
        let state = self.log.state();
        let Some(kept) = state.kept_job(job) else {
            return Ok(None);
        };
        let Some(copy) = &kept.copy else {
            return Ok(None);
        };
        let place = Place {
            cluster: state.meta().cluster,
            owner: kept.owner.clone(),
            job,
            copy: copy.location.id,
        };
        let store = self.store_of(copy.location)?;
        let opened = Box::pin(StoredCopy::open(store, place.clone(), copy.summary.clone())).await;
        self.checked(&place, opened).await.map(Some)
    }

    /// Passes on the result of reading a copy, and records the damage that it shows.
    pub(crate) async fn checked<T>(
        &self,
        place: &Place,
        read: Result<T, ReadError>,
    ) -> Result<T, ReadError> {
        match read {
            Ok(value) => Ok(value),
            Err(error) => Err(Box::pin(self.report(place, error)).await),
        }
    }

    /// Records the damage that an error shows. Returns the error for users.
    pub(crate) async fn report(&self, place: &Place, mut error: ReadError) -> ReadError {
        let job = place.job;
        let is_known = self
            .log
            .state()
            .kept_job(job)
            .is_some_and(|kept| kept.damage.is_some());
        if error.is_damage() && !is_known {
            tracing::warn!(%job, %error, "a kept copy is damaged");
            let step = RepairStep::Damaged(place.copy, error.message.clone());
            // The next read or check reports it again.
            let _ = timeout(REPORT_TIMEOUT, self.record_repair(job, step)).await;
        }
        let state = self.log.state();
        let current = state.kept_job(job).and_then(|kept| kept.copy.as_ref());
        if current.is_none_or(|copy| copy.location.id != place.copy) {
            error = ErrorKind::StoreUnavailable.because("it has just been replaced or removed");
        }
        error.at(format!("the kept copy of job {job} cannot be read"))
    }

    pub(crate) async fn record_repair(
        &self,
        job: JobId,
        step: RepairStep,
    ) -> Result<LogIndex, ReadError> {
        self.log
            .commit(Command::RecordRepair(job, step.into()))
            .await
    }
}

#[async_trait::async_trait]
impl Log for Arc<dyn ReplicatedStore> {
    fn state(&self) -> Arc<State> {
        self.read()
    }

    async fn commit(&self, command: Command) -> Result<LogIndex, ReadError> {
        let commit = async {
            let committed = self.propose(command).await?;
            self.wait_applied(LogIndex(committed.index.0.saturating_sub(1)))
                .await;
            match committed.reply {
                Reply::Rejected(reason) => {
                    Err(ErrorKind::Refused.because(model::rejection_message(&reason)))
                }
                _ => Ok(committed.index),
            }
        };
        let committed = timeout(COMMIT_TIMEOUT, commit).await;
        committed.unwrap_or_else(|_| Err(StoreError::OutcomeUnknown.into()))
    }

    async fn job(&self, id: JobId) -> Result<Option<FinishedJob>, StoreError> {
        self.finished_job(id).await
    }

    async fn tasks(&self, ids: Vec<TaskId>) -> Result<Vec<Option<FinishedTask>>, StoreError> {
        self.finished_tasks(ids).await
    }
}

fn no_bucket() -> ReadError {
    ErrorKind::StoreUnavailable.because("the configuration of this head lacks [bucket]")
}
