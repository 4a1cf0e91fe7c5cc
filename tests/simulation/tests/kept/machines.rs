//! The disks of the nodes, and the delays and faults between a head and its log, nodes and store.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;
use model::files::record::{
    Attributes, Extent, Record, RecordKind, RecordQuery, Section, log_name,
};
use model::files::upload::Blob;
use model::jobs::FinishedJob;
use model::jobs::task::FinishedTask;
use model::store::StoreError;
use model::{Command, JobId, LogIndex, NodeId, State, TaskId};
use results::node::{FileRef, Frames, Nodes};
use results::store::{BlobStore, Memory, Object, Objects, Place};
use results::{ErrorKind, Log, ReadError};
use simulation::memory_log::MemoryLog;
use simulation::rng::Rng;
use tokio::time::sleep;

/// What each task writes, in the order of records. A name without a dot is a directory.
pub(crate) const PATHS: [&str; 7] = [
    "stdout.log",
    "work",
    "work/more",
    "work/more/c.txt",
    "work/out",
    "work/out/a.txt",
    "work/out/b.txt",
];

/// The directories of the tasks on all nodes.
#[derive(Default)]
pub(crate) struct Disks(pub(crate) Mutex<BTreeMap<TaskId, BTreeMap<&'static str, Bytes>>>);

/// All that a head reaches.
pub(crate) struct Network {
    pub(crate) log: Arc<MemoryLog>,
    pub(crate) disks: Arc<Disks>,
    pub(crate) store: Arc<Memory>,
    pub(crate) faults: Mutex<Faults>,
}

pub(crate) struct Faults {
    pub(crate) rng: Rng,
    pub(crate) down: BTreeSet<NodeId>,
    /// The chances in percent that a read or a write of the store fails, and any other call.
    pub(crate) reads: u64,
    pub(crate) writes: u64,
    pub(crate) others: u64,
}

pub(crate) fn content(task: TaskId, path: &str) -> Bytes {
    format!("{path} of {task}").into()
}

impl Disks {
    fn frames(&self, at: &FileRef, query: &RecordQuery) -> Vec<Result<Bytes, ReadError>> {
        let mut frames = Vec::new();
        let mut push = |path: &str, kind, content: &[u8]| {
            let mut frame = Vec::new();
            Record {
                path: path.into(),
                kind,
            }
            .encode(&mut frame);
            frames.push(Ok([&frame, content].concat().into()));
        };
        let is_wanted = |path: &str| match Path::new(path).strip_prefix(&at.path) {
            _ if !query.logs.is_empty() => query.logs.iter().any(|log| log_name(*log) == path),
            Ok(below) => query.extent != Extent::Children || below.iter().count() < 2,
            Err(_) => false,
        };
        let disks = self.0.lock().unwrap();
        for attempt in [at.attempt].iter().chain(&query.further) {
            let files = disks.get(&attempt.task);
            let wanted = Vec::from_iter(
                files
                    .into_iter()
                    .flatten()
                    .filter(|(path, _)| is_wanted(path)),
            );
            if files.is_none() {
                push("", RecordKind::Removed, &[]);
            } else if wanted.is_empty() && query.logs.is_empty() {
                push(&at.path, RecordKind::Absent, &[]);
            }
            for (path, content) in wanted {
                if query.with_attributes {
                    push("", RecordKind::Attributes(Attributes::default()), &[]);
                }
                let length = if query.extent == Extent::Content {
                    content.len()
                } else {
                    0
                };
                let section = Section {
                    length,
                    size: content.len() as u64,
                    ..Section::default()
                };
                if !path.contains('.') {
                    push(path, RecordKind::Directory, &[]);
                } else if query.kept.iter().any(|top| path.starts_with(top)) {
                    push(path, RecordKind::Omitted, &[]);
                } else {
                    push(path, RecordKind::File(section), &content[..length]);
                }
            }
            push("", RecordKind::End, &[]);
        }
        frames
    }
}

#[async_trait::async_trait]
impl Nodes for Disks {
    async fn records(&self, at: FileRef, query: RecordQuery) -> Result<Frames, ReadError> {
        Ok(Box::pin(stream::iter(self.frames(&at, &query))))
    }
}

impl Network {
    /// Takes some time, and fails with a chance. Some failures take as long as a timeout.
    async fn pass(&self, chance: fn(&Faults) -> u64) -> Result<(), ReadError> {
        let (delay, fails) = {
            let mut faults = self.faults.lock().unwrap();
            let chance = chance(&faults);
            let fails = faults.rng.chance(chance);
            let longest = if fails && faults.rng.chance(20) {
                5_000
            } else {
                40
            };
            (1 + faults.rng.below(longest), fails)
        };
        sleep(Duration::from_millis(delay)).await;
        if fails {
            return Err(ErrorKind::StoreUnavailable.because("503"));
        }
        Ok(())
    }
}

#[async_trait::async_trait]
impl Nodes for Network {
    async fn records(&self, at: FileRef, query: RecordQuery) -> Result<Frames, ReadError> {
        let breaks = self.pass(|faults| faults.others).await.is_err();
        let mut faults = self.faults.lock().unwrap();
        if faults.down.contains(&at.node) || self.log.state().node(at.node).is_none() {
            return Err(ErrorKind::NodeUnavailable.because("it is down"));
        }
        let mut frames = self.disks.frames(&at, &query);
        if breaks {
            frames.truncate(faults.rng.index(frames.len()));
        }
        Ok(Box::pin(stream::iter(frames)))
    }
}

#[async_trait::async_trait]
impl Log for Network {
    fn state(&self) -> Arc<State> {
        self.log.state()
    }

    async fn commit(&self, command: Command) -> Result<LogIndex, ReadError> {
        // A command whose response is lost is applied all the same, and perhaps much later.
        let response = self.pass(|faults| faults.others).await;
        let index = self.log.commit(command).await?;
        response.map(|()| index)
    }

    async fn job(&self, id: JobId) -> Result<Option<FinishedJob>, StoreError> {
        self.log.job(id).await
    }

    async fn tasks(&self, ids: Vec<TaskId>) -> Result<Vec<Option<FinishedTask>>, StoreError> {
        self.log.tasks(ids).await
    }
}

#[async_trait::async_trait]
impl BlobStore for Network {
    async fn read(&self, place: &Place, blob: Blob) -> Result<Bytes, ReadError> {
        self.pass(|faults| faults.reads).await?;
        self.store.read(place, blob).await
    }

    async fn write(&self, place: &Place, blob: Blob, content: Bytes) -> Result<(), ReadError> {
        self.pass(|faults| faults.writes).await?;
        self.store.write(place, blob, content).await
    }
}

#[async_trait::async_trait]
impl Objects for Network {
    async fn put(&self, key: &str, content: Bytes) -> Result<(), ReadError> {
        self.pass(|faults| faults.writes).await?;
        self.store.put(key, content).await
    }

    async fn get(&self, key: &str) -> Result<Option<Bytes>, ReadError> {
        self.pass(|faults| faults.reads).await?;
        self.store.get(key).await
    }

    async fn list(&self, prefix: &str) -> Result<Vec<Object>, ReadError> {
        self.pass(|faults| faults.others).await?;
        self.store.list(prefix).await
    }

    async fn delete(&self, key: &str) -> Result<(), ReadError> {
        self.pass(|faults| faults.writes).await?;
        self.store.delete(key).await
    }
}
