//! Log store: votes and entries are durable before they are acknowledged, in order, without gaps.
//!
//! Appended entries can be read from memory at once. One thread writes them to disk with group
//! commit and then acknowledges them. Entries are purged only after the state machine has flushed
//! them ([`LogStore::wait_state_durable`]), so a purged entry never has to be applied again.

pub(crate) mod cache;
pub(crate) mod keys;
pub(crate) mod recovery;
pub(crate) mod watermark;
mod writer;
mod writer_handle;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};

use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{OptionalSend, RaftLogReader};
use tokio::sync::{Semaphore, oneshot, watch};

use crate::codec;
use crate::database::{Database, Kind, storage};
use crate::env::Env;
use crate::error::{RaftError, io_error};
use crate::failpoints::Failpoints;
use crate::limits;
use crate::types::{Entry, LogId, TypeConfig, Vote};
use cache::{Cache, CachedRange};
use recovery::StoreId;
use writer::{LogWriter, Queued, WriteOp};
use writer_handle::WriterHandle;

/// The log store. Clones share it.
#[derive(Clone)]
pub(crate) struct LogStore(Arc<Inner>);

struct Inner {
    shared: Arc<Shared>,
    queue: mpsc::Sender<Queued>,
    permits: Arc<Semaphore>,
    owner: StoreId,
    peers: Mutex<BTreeMap<u64, [u8; 16]>>,
    /// The last entry that the state machine has flushed; `None` if purges do not wait for it.
    state_durable: Option<watch::Receiver<Option<u64>>>,
    /// Lets an empty log begin at any index, as openraft's conformance suite does.
    allow_gaps: bool,
    /// Stops when `queue` is closed.
    writer_handle: WriterHandle,
}

/// State shared by readers and the writer.
pub(crate) struct Shared {
    pub(crate) db: Database,
    pub(crate) cache: Mutex<Cache>,
    pub(crate) failpoints: Failpoints,
    pub(crate) env: Env,
}

/// How to open a log store.
pub(crate) struct Options {
    pub(crate) node: u64,
    pub(crate) failpoints: Failpoints,
    pub(crate) env: Env,
    pub(crate) failed: watch::Sender<Option<RaftError>>,
    /// See [`Inner::state_durable`].
    pub(crate) state_durable: Option<watch::Receiver<Option<u64>>>,
    pub(crate) allow_gaps: bool,
}

impl LogStore {
    /// Opens the log in `dir`, creating it if there is none.
    ///
    /// # Errors
    /// [`RaftError::WrongNode`], [`RaftError::Unreadable`], [`RaftError::DataLoss`],
    /// [`RaftError::Storage`].
    pub(crate) fn open(dir: &Path, options: Options) -> Result<LogStore, RaftError> {
        let opened = recovery::open(dir, options.node, options.env.kind(Kind::Log))?;
        let shared = Arc::new(Shared {
            db: opened.db,
            cache: Mutex::new(opened.cache),
            failpoints: options.failpoints,
            env: options.env,
        });
        let (queue, ops) = mpsc::channel();
        let writer = LogWriter {
            shared: shared.clone(),
            watermark: opened.watermark,
            queue: ops,
            failed: options.failed,
            poisoned: None,
        };
        let writer_handle = WriterHandle::start(writer).map_err(|error| storage(dir, error))?;
        Ok(LogStore(Arc::new(Inner {
            shared,
            queue,
            permits: Arc::new(Semaphore::new(limits::LOG_OPS_CAPACITY)),
            owner: opened.owner,
            peers: Mutex::new(opened.peers),
            state_durable: options.state_durable,
            allow_gaps: options.allow_gaps,
            writer_handle,
        })))
    }

    /// The node and incarnation that own the directory.
    pub(crate) fn owner(&self) -> StoreId {
        self.0.owner
    }

    pub(crate) fn env(&self) -> &Env {
        &self.0.shared.env
    }

    /// The last purged entry.
    pub(crate) fn purged(&self) -> Option<LogId> {
        self.cache().purged
    }

    /// True if another head still has the store incarnation that it had when first seen. Records
    /// the incarnation durably on the first contact.
    pub(crate) async fn is_known_incarnation(
        &self,
        node: u64,
        incarnation: [u8; 16],
    ) -> io::Result<bool> {
        let record = {
            let mut peers = self.0.peers.lock().unwrap_or_else(PoisonError::into_inner);
            if let Some(known) = peers.get(&node) {
                return Ok(*known == incarnation);
            }
            peers.insert(node, incarnation);
            codec::encode(keys::PEERS, &*peers)
        };
        self.write_durably(|done| WriteOp::Peers { record, done })
            .await?;
        Ok(true)
    }

    /// The store incarnation of another head when first seen.
    pub(crate) fn known_incarnation(&self, node: u64) -> Option<[u8; 16]> {
        let peers = self.0.peers.lock().unwrap_or_else(PoisonError::into_inner);
        peers.get(&node).copied()
    }

    /// Writes all queued operations and closes the files. Later calls fail.
    pub(crate) fn close(&self) {
        // The writer may have stopped already.
        let _ = self.0.queue.send((WriteOp::Stop, None));
        self.0.writer_handle.end();
        self.0.shared.db.close();
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.0
            .shared
            .cache
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    async fn queue(&self, op: WriteOp) -> io::Result<()> {
        let permit = self
            .0
            .permits
            .clone()
            .acquire_owned()
            .await
            .map_err(io_error)?;
        let queued = self.0.queue.send((op, Some(permit)));
        queued.map_err(|_| io_error("the log is closed"))?;
        self.0.writer_handle.wake();
        Ok(())
    }

    async fn write_durably(
        &self,
        op: impl FnOnce(oneshot::Sender<io::Result<()>>) -> WriteOp,
    ) -> io::Result<()> {
        let (done, written) = oneshot::channel();
        self.queue(op(done)).await?;
        written.await.map_err(|_| io_error("the log is closed"))?
    }

    /// Waits until the state machine has flushed entry `index`.
    async fn wait_state_durable(&self, index: u64) -> io::Result<()> {
        let Some(state_durable) = &self.0.state_durable else {
            return Ok(());
        };
        let mut state_durable = state_durable.clone();
        let flushed = state_durable.wait_for(|durable| *durable >= Some(index));
        match tokio::time::timeout(limits::PURGE_TIMEOUT, flushed).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(io_error("the state machine is closed")),
            Err(_) => Err(io_error(format!(
                "cannot purge entry {index}: the state machine has not flushed it"
            ))),
        }
    }

    /// The next entries of `start..end`, empty if the log has none there. The first entry is always
    /// returned, further ones up to `bytes`.
    async fn next_entries(&self, start: u64, end: u64, bytes: usize) -> io::Result<Vec<Entry>> {
        // Only entries purged or truncated during the read can be missing: retry with the log's
        // new bounds.
        let mut missing = start;
        for _ in 0..limits::LOG_READS_MAX {
            let cached = self.cache().read_range(start, end, bytes);
            let (from, below) = match cached {
                CachedRange::Nothing => return Ok(Vec::new()),
                CachedRange::Cached(entries) => return Ok(entries),
                CachedRange::OnDisk { from, below } => (from, below),
            };
            let shared = self.0.shared.clone();
            let read = move || recovery::read(&shared.db, from, below, bytes);
            let entries = self.env().run(read).await?;
            let indexes = entries.iter().map(|entry| entry.log_id.index);
            if !entries.is_empty() && indexes.zip(from..).all(|(found, wanted)| found == wanted) {
                return Ok(entries);
            }
            missing = from;
        }
        Err(io_error(format!(
            "log entry {missing} or a later one is missing"
        )))
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> Result<Vec<Entry>, io::Error> {
        let (mut start, end) = bounds(&range);
        let mut entries = Vec::new();
        loop {
            let batch = self
                .next_entries(start, end, limits::APPLY_BYTES_MAX)
                .await?;
            let Some(last) = batch.last() else {
                return Ok(entries);
            };
            start = last.log_id.index + 1;
            entries.extend(batch);
        }
    }

    /// Used by replication. Returns nothing if `start` is purged: a gap must not be sent, and an
    /// error would stop this head.
    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, io::Error> {
        let entries = self
            .next_entries(start, end, limits::APPEND_BYTES_MAX)
            .await?;
        let follows = entries
            .first()
            .is_some_and(|first| first.log_id.index == start);
        Ok(if follows { entries } else { Vec::new() })
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.cache().vote)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogStore;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let cache = self.cache();
        Ok(LogState {
            last_purged_log_id: cache.purged,
            last_log_id: cache.last,
        })
    }

    async fn get_log_reader(&mut self) -> LogStore {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let saved = *vote;
        self.write_durably(|done| WriteOp::Vote { vote: saved, done })
            .await?;
        self.cache().vote = Some(saved);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        self.cache().committed = committed;
        self.queue(WriteOp::Committed(committed)).await
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.cache().committed)
    }

    async fn append<I>(&mut self, entries: I, done: IOFlushed<TypeConfig>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        self.cache().append(&entries, self.0.allow_gaps)?;
        self.queue(WriteOp::Append { entries, done }).await
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        self.cache().truncate(last);
        self.write_durably(|done| WriteOp::Truncate { last, done })
            .await
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        self.wait_state_durable(upto.index).await?;
        self.cache().purge(upto);
        self.write_durably(|done| WriteOp::Purge { upto, done })
            .await
    }
}

fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(start) => start.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(end) => end.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    (start, end)
}
