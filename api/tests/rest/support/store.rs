//! An in-memory replicated store: every proposal is applied at once by the real state machine.
//! Tests can inject errors, drop old events and serve stale reads.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use model::change::EventBatch;
use model::command::Command;
use model::history::accounting::{AuditEvent, UsageQuery, UsageRecord, UsageTotals};
use model::history::{PurgePoint, PurgePoints, PurgedJob};
use model::jobs::FinishedJob;
use model::jobs::task::FinishedTask;
use model::store::{
    AuditPage, AuditQuery, CommitResult, FinishedJobPage, FinishedJobQuery, ReplicatedStore,
    StoreError,
};
use model::{EntryMeta, JobId, LogIndex, Millis, NodeId, State, TaskId, Timestamp};
use tokio::sync::{oneshot, watch};

use super::NOW;

#[derive(Default)]
pub struct MemoryStore {
    inner: Mutex<Inner>,
    applied_tx: watch::Sender<u64>,
}

#[derive(Default)]
struct Inner {
    state: State,
    index: u64,
    finished: Vec<FinishedJob>,
    finished_tasks: Vec<FinishedTask>,
    purged: Vec<PurgedJob>,
    lacks_history: bool,
    events: Vec<EventBatch>,
    audit: Vec<(LogIndex, AuditEvent)>,
    usage_records: Vec<(Timestamp, UsageRecord)>,
    /// Events up to this index have been deleted.
    compacted: u64,
    /// Proposals and read barriers never complete.
    hangs: bool,
    /// What the next proposal waits for.
    release: Option<oneshot::Receiver<()>>,
    propose_fails: Option<StoreError>,
    barrier_fails: Option<StoreError>,
    /// The state and index that reads return while this head lags behind.
    stale: Option<(Arc<State>, u64)>,
    disk_fails: bool,
    proposals: u64,
    barriers: u64,
    /// The longest time range of a single usage query.
    scans: Vec<Millis>,
    /// The number of event batches read by all readers.
    events_read: usize,
    /// Milliseconds added to the time of the next entry. If not 0, it grows with every entry.
    ticks: u64,
    /// Milliseconds added to the time of every entry, besides `ticks`.
    advanced: u64,
}

impl MemoryStore {
    pub fn fail(&self, propose: Option<StoreError>, barrier: Option<StoreError>) {
        let mut inner = self.inner.lock().unwrap();
        inner.propose_fails = propose;
        inner.barrier_fails = barrier;
    }

    /// Makes proposals and read barriers hang from now on.
    pub fn hang(&self) {
        self.inner.lock().unwrap().hangs = true;
    }

    /// Lets `meanwhile` overtake the next proposal.
    #[allow(dead_code, reason = "the tests of goctl do not use it")]
    pub fn overtake(&self, meanwhile: impl Future<Output = ()>) -> impl Future<Output = ()> {
        let (release, released) = oneshot::channel();
        self.inner.lock().unwrap().release = Some(released);
        async move {
            while self.inner.lock().unwrap().release.is_some() {
                tokio::task::yield_now().await;
            }
            meanwhile.await;
            release.send(()).unwrap();
        }
    }

    /// Makes reads from disk fail from now on.
    pub fn fail_disk_reads(&self) {
        self.inner.lock().unwrap().disk_fails = true;
    }

    /// Makes this head one that has not fetched the history yet.
    pub fn drop_history(&self) {
        self.inner.lock().unwrap().lacks_history = true;
    }

    /// Purges all finished jobs and tasks, and moves the clock on.
    pub async fn purge(&self) {
        self.skip_time(1);
        let point = PurgePoint {
            index: LogIndex(u64::MAX),
            time: Timestamp(u64::MAX),
        };
        let (jobs, accounting) = (point, point);
        let points = PurgePoints { jobs, accounting };
        self.propose(Command::PurgeHistory(points)).await.unwrap();
        let mut inner = self.inner.lock().unwrap();
        let jobs = std::mem::take(&mut inner.finished);
        inner.purged.extend(jobs.iter().map(PurgedJob::from));
        inner.finished_tasks.clear();
        inner.usage_records.clear();
    }

    pub fn delete_events(&self) {
        let mut inner = self.inner.lock().unwrap();
        inner.compacted = inner.index;
        inner.events.clear();
    }

    /// Serves stale reads from now on, until the next read barrier.
    pub fn fall_behind(&self) {
        let mut inner = self.inner.lock().unwrap();
        inner.stale = Some((Arc::new(inner.state.clone()), inner.index));
    }

    /// Waits until two requests and the loop of the schedules wait for new entries.
    pub async fn wait_for_readers(&self) {
        while self.applied_tx.receiver_count() < 3 {
            tokio::task::yield_now().await;
        }
    }

    /// Returns the index of the last entry, even if reads are stale.
    pub fn newest(&self) -> u64 {
        self.inner.lock().unwrap().index
    }

    pub fn events_read(&self) -> usize {
        self.inner.lock().unwrap().events_read
    }

    /// Returns the whole state as text, to check that a request changed nothing.
    pub fn dump(&self) -> String {
        let inner = self.inner.lock().unwrap();
        let state = &inner.state;
        let jobs: Vec<_> = state.jobs().collect();
        let nodes: Vec<_> = state.nodes().collect();
        let users: Vec<_> = state.users().collect();
        let volumes: Vec<_> = state.volumes().collect();
        let mut tokens: Vec<_> = state.tokens().collect();
        tokens.sort_by(|a, b| a.id.cmp(&b.id));
        let mut join_tokens: Vec<_> = state.join_tokens().collect();
        join_tokens.sort_by(|a, b| a.id.cmp(&b.id));
        let (meta, policy) = (state.meta(), state.policy());
        format!(
            "{meta:?}\n{policy:?}\n{jobs:?}\n{nodes:?}\n{users:?}\n{volumes:?}\n{tokens:?}\n\
             {join_tokens:?}\n{:?}\n{:?}",
            inner.finished, inner.events
        )
    }

    fn check_disk(&self) -> Result<(), StoreError> {
        if self.inner.lock().unwrap().lacks_history {
            return Err(StoreError::HistoryUnavailable);
        }
        if self.inner.lock().unwrap().disk_fails {
            return Err(StoreError::Storage("/var/lib/x: Input/output error".into()));
        }
        Ok(())
    }

    async fn maybe_hang(&self) {
        if self.inner.lock().unwrap().hangs {
            std::future::pending::<()>().await;
        }
    }

    /// Returns the number of proposals so far.
    pub fn proposals(&self) -> u64 {
        self.inner.lock().unwrap().proposals
    }

    /// Returns the number of read barriers so far.
    pub fn barriers(&self) -> u64 {
        self.inner.lock().unwrap().barriers
    }

    /// Returns the length of the time range of each usage query.
    pub fn scans(&self) -> Vec<Millis> {
        self.inner.lock().unwrap().scans.clone()
    }

    /// Moves the clock forward without starting it.
    #[allow(dead_code, reason = "only the tests of goctl use it")]
    pub fn advance(&self, millis: u64) {
        self.inner.lock().unwrap().advanced += millis;
    }

    /// Stamps later entries `millis` later.
    pub fn skip_time(&self, millis: u64) {
        self.inner.lock().unwrap().ticks += millis;
    }

    /// Stamps each entry from now on one millisecond after the previous one.
    pub fn start_clock(&self) {
        self.inner.lock().unwrap().ticks = 1;
    }
}

#[async_trait::async_trait]
impl ReplicatedStore for MemoryStore {
    async fn propose(&self, command: Command) -> Result<CommitResult, StoreError> {
        self.inner.lock().unwrap().proposals += 1;
        let release = self.inner.lock().unwrap().release.take();
        if let Some(release) = release {
            release.await.unwrap();
        }
        self.maybe_hang().await;
        let mut inner = self.inner.lock().unwrap();
        if let Some(error) = &inner.propose_fails {
            return Err(error.clone());
        }
        let version = inner.state.meta().version;
        if let Err(rejection) = model::command::encode_command(version, &command) {
            return Ok(CommitResult {
                index: LogIndex(inner.index),
                reply: model::Reply::Rejected(rejection),
            });
        }
        inner.index += 1;
        if inner.ticks > 0 {
            inner.ticks += 1;
        }
        let index = LogIndex(inner.index);
        let time = model::Timestamp(NOW.0 + inner.advanced + inner.ticks);
        let (reply, changes) = inner.state.apply(EntryMeta { index, time }, command);
        inner.finished.extend(changes.finished_jobs);
        inner.finished.extend(changes.imported_jobs);
        inner.finished_tasks.extend(changes.finished_tasks);
        let at = inner.state.now();
        let records = changes.usage_records.into_iter();
        inner
            .usage_records
            .extend(records.map(|record| (at, record)));
        let index = LogIndex(inner.index);
        let records = changes.audit_events.into_iter();
        inner.audit.extend(records.map(|record| (index, record)));
        if !changes.events.is_empty() {
            let at = inner.state.now();
            inner.events.push(EventBatch {
                index,
                time: at,
                events: changes.events,
            });
        }
        drop(inner);
        self.applied_tx.send_replace(index.0);
        Ok(CommitResult { index, reply })
    }

    fn read(&self) -> Arc<State> {
        let inner = self.inner.lock().unwrap();
        match &inner.stale {
            Some((state, _)) => state.clone(),
            None => Arc::new(inner.state.clone()),
        }
    }

    fn applied(&self) -> LogIndex {
        let inner = self.inner.lock().unwrap();
        LogIndex(
            inner
                .stale
                .as_ref()
                .map_or(inner.index, |(_, index)| *index),
        )
    }

    async fn barrier(&self) -> Result<LogIndex, StoreError> {
        self.inner.lock().unwrap().barriers += 1;
        self.maybe_hang().await;
        let mut inner = self.inner.lock().unwrap();
        if let Some(error) = &inner.barrier_fails {
            return Err(error.clone());
        }
        inner.stale = None;
        let index = inner.index;
        drop(inner);
        self.applied_tx.send_replace(index);
        Ok(LogIndex(index))
    }

    async fn wait_applied(&self, index: LogIndex) -> LogIndex {
        let mut applied_rx = self.applied_tx.subscribe();
        loop {
            let applied = self.applied();
            if applied > index {
                return applied;
            }
            applied_rx.changed().await.unwrap();
        }
    }

    async fn finished_job(&self, id: JobId) -> Result<Option<FinishedJob>, StoreError> {
        let disk_result = self.check_disk();
        let found = self
            .inner
            .lock()
            .unwrap()
            .finished
            .iter()
            .find(|job| job.id == id)
            .cloned();
        disk_result.map(|()| found)
    }

    async fn purged_job(&self, id: JobId) -> Result<Option<PurgedJob>, StoreError> {
        let disk_result = self.check_disk();
        let jobs = &self.inner.lock().unwrap().purged;
        let found = jobs.iter().find(|job| job.id == id).cloned();
        disk_result.map(|()| found)
    }

    async fn finished_task(&self, id: TaskId) -> Result<Option<FinishedTask>, StoreError> {
        let disk_result = self.check_disk();
        let tasks = &self.inner.lock().unwrap().finished_tasks;
        let found = tasks.iter().find(|task| task.id == id).cloned();
        disk_result.map(|()| found)
    }

    async fn finished_jobs(&self, search: FinishedJobQuery) -> Result<FinishedJobPage, StoreError> {
        let disk_result = self.check_disk();
        let mut jobs = self.inner.lock().unwrap().finished.clone();
        jobs.sort_by_key(|job| std::cmp::Reverse((job.finished_at, job.id)));
        jobs.retain(|job| {
            let after_cursor = |after| (job.finished_at, job.id) < after;
            search.matches(job) && search.after.is_none_or(after_cursor)
        });
        let more = jobs.len() > search.limit;
        jobs.truncate(search.limit);
        let next = jobs
            .last()
            .filter(|_| more)
            .map(|job| (job.finished_at, job.id));
        disk_result.map(|()| FinishedJobPage { jobs, next })
    }

    async fn events(
        &self,
        after: LogIndex,
        limit: usize,
    ) -> Result<Option<Vec<EventBatch>>, StoreError> {
        let disk_result = self.check_disk();
        let mut inner = self.inner.lock().unwrap();
        let available = after.0 >= inner.compacted;
        let events = inner.events.iter().filter(|event| event.index > after);
        let events: Vec<EventBatch> = events.take(limit).cloned().collect();
        inner.events_read += events.len();
        disk_result.map(|()| available.then_some(events))
    }

    async fn usage(&self, search: UsageQuery) -> Result<BTreeMap<String, UsageTotals>, StoreError> {
        let disk_result = self.check_disk();
        let mut sums = BTreeMap::new();
        let mut inner = self.inner.lock().unwrap();
        let span = search.until.since(search.since);
        inner.scans.push(span);
        for (at, record) in &inner.usage_records {
            if (search.since..search.until).contains(at) {
                search.add(&mut sums, record);
            }
        }
        disk_result.map(|()| sums)
    }

    async fn audit(&self, search: AuditQuery) -> Result<AuditPage, StoreError> {
        let disk_result = self.check_disk();
        let inner = self.inner.lock().unwrap();
        let selected = |(index, record): &&(LogIndex, AuditEvent)| {
            search.before.is_none_or(|before| *index < before) && search.matches(record)
        };
        let records = inner.audit.iter().rev().filter(selected);
        let more = records.clone().count() > search.limit;
        let records: Vec<_> = records.take(search.limit).cloned().collect();
        let next = records.last().filter(|_| more).map(|(index, _)| *index);
        disk_result.map(|()| AuditPage {
            events: records,
            next,
        })
    }

    fn leader(&self) -> Option<NodeId> {
        Some(model::id::FIRST_HEAD_ID)
    }
}
