//! Receives the records of nodes, and writes them to the body of a response.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use api_types::files::record::{FileRecord, FileRecordKind};
use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use bytes::{Buf, Bytes};
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use model::files::record::{Details, Record, RecordKind, RecordQuery};
use model::users::{FileRoot, UserName};
use model::{AttemptId, JobId, NodeId};
use notation::result_paths::unescape;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::kept::reader::{CopyReader, Walk};
use super::stream::{JobStream, from_node};
use crate::BackendError;
use crate::admission::pool::Permit;
use crate::backend::files::{Content, FileError, FileRef};
use crate::jobs::record::AttemptInfo;
use crate::limits::NODE_TIMEOUT;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Bytes of a response that are collected before they are sent.
const CHUNK_BYTES_MIN: usize = 32 << 10;
/// Delay before a busy node is asked again.
const BUSY_INTERVAL: Duration = Duration::from_millis(200);
/// How long failed nodes are not asked for further batches. Each try may cost a timeout.
const FAILED_INTERVAL: Duration = Duration::from_secs(30);

/// The records of one request to one node.
pub(super) struct NodeRecords {
    frames: Content,
    frame: Bytes,
    /// True within the sections of an uploaded file. Details precede only the first.
    is_in_uploaded: bool,
}

/// Reads the attempts of one job from their nodes or from kept copies, a batch at a time.
pub(super) struct Nodes<'a> {
    caller: &'a Caller,
    owner: UserName,
    path: String,
    query: RecordQuery,
    /// The streams of the current batch, and why nodes have failed.
    streams: BTreeMap<NodeId, Result<NodeRecords, BackendError>>,
    /// The kept copies of the job and of its repairs, or why they cannot be read.
    copies: BTreeMap<JobId, Result<Option<Box<CopyReader>>, BackendError>>,
    /// The attempts of the current batch that these copies have.
    walks: BTreeMap<AttemptId, VecDeque<Walk>>,
    /// The attempt of the last record, if uploads are withheld.
    reading: Option<AttemptId>,
    /// When the failures were last forgotten.
    retried_at: Instant,
    /// How long a node may take to accept a request.
    pub(super) open_timeout: Duration,
}

/// The body of a response.
pub(super) struct Output {
    chunks: mpsc::Sender<Result<Bytes, BackendError>>,
    buffer: Vec<u8>,
}

impl NodeRecords {
    pub(super) async fn open(
        caller: &Caller,
        file: FileRef,
        mut query: RecordQuery,
    ) -> Result<NodeRecords, BackendError> {
        query.with_details = caller.service.state().meta().version >= 3;
        if !query.with_details && (query.only_written || query.extent != Default::default()) {
            return Err(BackendError::Rejected(
                "this needs cluster version 3".into(),
            ));
        }
        let deadline = Instant::now() + NODE_TIMEOUT;
        let frames = loop {
            match from_node(
                caller
                    .service
                    .backend()
                    .files()
                    .records(file.clone(), query.clone()),
            )
            .await
            {
                Err(BackendError::File(FileError::Retry, _)) if Instant::now() < deadline => {
                    sleep(BUSY_INTERVAL).await
                }
                opened => break opened?,
            }
        };
        Ok(NodeRecords {
            frames,
            frame: Bytes::new(),
            is_in_uploaded: false,
        })
    }

    /// The next record with its bytes; `None` at the end of an attempt.
    pub(super) async fn next(&mut self) -> Result<Option<(FileRecord, Bytes)>, BackendError> {
        let (mut record, mut content) = self.decode().await?;
        let mut details = Details {
            is_uploaded: self.is_in_uploaded && matches!(record.kind, RecordKind::File(_)),
            ..Details::default()
        };
        if let RecordKind::Details(sent) = record.kind {
            details = sent;
            (record, content) = self.decode().await?;
        }
        let record = to_api(record, details);
        self.is_in_uploaded = details.is_uploaded && record.as_ref().is_some_and(is_continued);
        Ok(record.map(|record| (record, content)))
    }

    async fn decode(&mut self) -> Result<(Record, Bytes), BackendError> {
        let malformed = || BackendError::Unreachable("its response is incomplete".into());
        while self.frame.is_empty() {
            self.frame =
                from_node(async { self.frames.next().await.ok_or_else(malformed)? }).await?;
        }
        let (record, encoded) = Record::decode(&self.frame).ok_or_else(malformed)?;
        self.frame.advance(encoded);
        let content = self.frame.split_to(record.length());
        Ok((record, content))
    }
}

impl<'a> Nodes<'a> {
    pub(super) fn new(
        caller: &'a Caller,
        owner: UserName,
        path: String,
        query: RecordQuery,
    ) -> Nodes<'a> {
        Nodes {
            caller,
            owner,
            path,
            query,
            streams: BTreeMap::new(),
            copies: BTreeMap::new(),
            walks: BTreeMap::new(),
            reading: None,
            retried_at: Instant::now(),
            open_timeout: 2 * NODE_TIMEOUT,
        }
    }

    /// Requests the attempts of a batch from all their nodes at once. If `resumes`, the position of
    /// the query is in the first of them.
    pub(super) async fn request(&mut self, attempts: &[&AttemptInfo], resumes: bool) {
        self.streams.retain(|_, stream| stream.is_err());
        if self.retried_at.elapsed() > FAILED_INTERVAL {
            self.streams.clear();
            self.retried_at = Instant::now();
        }
        let mut resume = self.query.resume.take().filter(|_| resumes);
        let mut requests = BTreeMap::<NodeId, (FileRef, RecordQuery)>::new();
        self.walks.clear();
        for attempt in attempts {
            let own = RecordQuery {
                resume: resume.take(),
                ..self.query.clone()
            };
            if let Some(walks) = Box::pin(self.plan_kept(attempt.id, &own)).await {
                self.walks.insert(attempt.id, walks);
                continue;
            }
            if self.streams.contains_key(&attempt.node) {
                continue;
            }
            if let Some((_, query)) = requests.get_mut(&attempt.node) {
                query.further.push(attempt.id);
                continue;
            }
            let file = FileRef {
                requester: self.caller.name().clone(),
                attempt: attempt.id,
                node: attempt.node,
                owner: self.owner.clone(),
                path: self.path.clone(),
                root: FileRoot::Attempt,
            };
            requests.insert(attempt.node, (file, own));
        }
        let caller = self.caller;
        let open_timeout = self.open_timeout;
        let opened = requests
            .into_iter()
            .map(|(node, (file, query))| async move {
                let opened =
                    tokio::time::timeout(open_timeout, NodeRecords::open(caller, file, query))
                        .await;
                let timed_out = |_| Err(BackendError::Unreachable("request timed out".into()));
                (node, opened.unwrap_or_else(timed_out))
            });
        self.streams.extend(join_all(opened).await);
    }

    /// `None` unless the copy of its job has what the query asks for, and can be read.
    async fn plan_kept(
        &mut self,
        attempt: AttemptId,
        query: &RecordQuery,
    ) -> Option<VecDeque<Walk>> {
        let job = attempt.task.job;
        let mut copy = match self.copies.remove(&job) {
            Some(copy) => copy,
            None => CopyReader::open(&self.caller.service, job).await,
        };
        let mut walks = None;
        if let Ok(Some(reader)) = &mut copy {
            match reader.plan(attempt, &self.path, query).await {
                Ok(planned) => walks = planned,
                // The walks of earlier attempts still need the reader.
                Err(error) => tracing::debug!(%error, "reading from the node instead"),
            }
        }
        self.copies.insert(job, copy);
        walks
    }

    /// The next record of an attempt; `None` at its end. Fails with a message for users.
    /// If the query marks uploads, these are withheld.
    pub(super) async fn next(
        &mut self,
        attempt: &AttemptInfo,
    ) -> Result<Option<(FileRecord, Bytes)>, String> {
        loop {
            let next = self.read(attempt).await?;
            let Some((record, _)) = next.as_ref().filter(|_| self.query.marks_uploads) else {
                return Ok(next);
            };
            let path = record.path.clone();
            let is_first = self.reading.replace(attempt.id) != Some(attempt.id);
            let is_top = !path.is_empty() && unescape(&path) == unescape(&self.path);
            let refused = |reason| failure(FileRecordKind::Unavailable, format!("{path} {reason}"));
            let instead = match record.kind {
                // The message would tell of an uploaded file or link in the path.
                FileRecordKind::Unavailable if is_top && is_first => {
                    of_kind(FileRecordKind::Absent)
                }
                _ if !record.is_uploaded => return Ok(next),
                FileRecordKind::File if is_continued(record) => continue,
                // The job has put this file there, so it must not be missing silently.
                FileRecordKind::File => {
                    refused("has the content of an upload, which guests do not get")
                }
                _ if is_top => of_kind(FileRecordKind::Absent),
                _ => continue,
            };
            return Ok(Some((FileRecord { path, ..instead }, Bytes::new())));
        }
    }

    async fn read(&mut self, attempt: &AttemptInfo) -> Result<Option<(FileRecord, Bytes)>, String> {
        let job = attempt.id.task.job;
        if let (Some(walks), Some(Ok(Some(copy)))) =
            (self.walks.get_mut(&attempt.id), self.copies.get_mut(&job))
        {
            while let Some(walk) = walks.front_mut() {
                match Box::pin(copy.next(walk))
                    .await
                    .map_err(|error| error.to_string())?
                {
                    None => drop(walks.pop_front()),
                    found => return Ok(found),
                }
            }
            return Ok(None);
        }
        match (self.next_of_node(attempt.node).await, self.copies.get(&job)) {
            (Err(_), Some(Err(error))) => Err(error.to_string()),
            (Ok(Some((record, _))), Some(Err(error))) if record.kind == FileRecordKind::Removed => {
                Ok(Some((
                    failure(FileRecordKind::Unavailable, error.to_string()),
                    Bytes::new(),
                )))
            }
            (next, _) => next,
        }
    }

    async fn next_of_node(&mut self, node: NodeId) -> Result<Option<(FileRecord, Bytes)>, String> {
        let result = match self.streams.get_mut(&node) {
            Some(Ok(records)) => records.next().await,
            Some(Err(error)) => Err(error.clone()),
            None => Ok(None),
        };
        result.map_err(|error| {
            let state = self.caller.service.state();
            let message = format!(
                "{}: {error}",
                state.node(node).map_or("a removed node", |node| &node.name)
            );
            self.streams.insert(node, Err(error));
            message
        })
    }

    /// True if [`Nodes::next`] must wait for the node.
    pub(super) fn must_wait(&self, node: NodeId) -> bool {
        matches!(self.streams.get(&node), Some(Ok(records)) if records.frame.is_empty())
    }
}

impl Output {
    /// Responds with what `produce` writes. It is aborted when the client leaves or loses access.
    pub(super) fn respond<F>(
        caller: &Caller,
        job: Option<JobId>,
        permits: (Permit, Permit),
        produce: impl FnOnce(Output) -> F,
    ) -> Response
    where
        F: Future<Output = Result<(), Error>> + Send + 'static,
    {
        let (chunks, mut receiver) = mpsc::channel(1);
        let produced = produce(Output {
            chunks: chunks.clone(),
            buffer: Vec::new(),
        });
        let producer = AbortOnDropHandle::new(tokio::spawn(async move {
            if let Err(error) = produced.await {
                let _ = chunks
                    .send(Err(BackendError::Rejected(error.detail.clone())))
                    .await;
            }
        }));
        let content = stream::poll_fn(move |context| {
            let _owned = &producer;
            receiver.poll_recv(context)
        });
        let content = JobStream::new(Box::pin(content), caller.clone(), job, permits);
        let headers = [
            (header::CONTENT_TYPE, "application/octet-stream"),
            (header::CONTENT_DISPOSITION, "attachment"),
        ];
        (headers, Body::from_stream(content)).into_response()
    }

    pub(super) async fn write(&mut self, record: &FileRecord, content: Bytes) {
        // Records have only strings as keys, so this cannot fail.
        let _ = serde_json::to_writer(&mut self.buffer, record);
        self.buffer.push(b'\n');
        if content.len() >= CHUNK_BYTES_MIN {
            self.flush().await;
            return self.send(content).await;
        }
        self.buffer.extend_from_slice(&content);
        if self.buffer.len() >= CHUNK_BYTES_MIN {
            self.flush().await;
        }
    }

    pub(super) async fn flush(&mut self) {
        if !self.buffer.is_empty() {
            let chunk = std::mem::take(&mut self.buffer);
            self.send(chunk.into()).await;
        }
    }

    pub(super) async fn send(&self, chunk: Bytes) {
        // Without a receiver, this task is being aborted.
        let _ = self.chunks.send(Ok(chunk)).await;
    }

    pub(super) async fn finish(mut self) {
        self.write(&of_kind(FileRecordKind::End), Bytes::new())
            .await;
        self.flush().await;
    }
}

/// Fails while some nodes run a release that cannot send records.
pub(super) fn require_version(caller: &Caller) -> Result<(), Error> {
    if caller.service.state().meta().version < 2 {
        return Err(Error::conflict(
            "this needs cluster version 2",
            "ask an administrator to complete the upgrade",
        ));
    }
    Ok(())
}

pub(super) fn of_kind(kind: FileRecordKind) -> FileRecord {
    FileRecord {
        kind,
        ..FileRecord::default()
    }
}

pub(super) fn failure(kind: FileRecordKind, message: String) -> FileRecord {
    FileRecord {
        message: Some(message),
        ..of_kind(kind)
    }
}

fn is_continued(record: &FileRecord) -> bool {
    record.length > 0 && record.offset.saturating_add(record.length as u64) < record.size_bytes
}

fn to_api(record: Record, details: Details) -> Option<FileRecord> {
    let converted = match record.kind {
        RecordKind::File(section) => FileRecord {
            offset: section.offset,
            length: section.length,
            size_bytes: section.size,
            modified_ms: section.modified_ms,
            executable: section.is_executable,
            mode: details.mode,
            input: details.is_input,
            ..of_kind(FileRecordKind::File)
        },
        RecordKind::Directory => of_kind(FileRecordKind::Directory),
        RecordKind::Link(target) => FileRecord {
            target: Some(target),
            ..of_kind(FileRecordKind::Link)
        },
        RecordKind::Absent => of_kind(FileRecordKind::Absent),
        RecordKind::Removed => failure(FileRecordKind::Removed, BackendError::Missing.to_string()),
        RecordKind::Unreadable(reason) => failure(FileRecordKind::Unavailable, reason),
        RecordKind::Details(_) => failure(
            FileRecordKind::Unavailable,
            "its record is malformed".into(),
        ),
        RecordKind::End => return None,
    };
    Some(FileRecord {
        path: record.path,
        is_uploaded: details.is_uploaded,
        ..converted
    })
}
