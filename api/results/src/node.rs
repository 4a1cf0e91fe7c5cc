//! Requests the files of attempts from a node, and decodes its frames into items.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use model::files::kept::index::Omission;
use model::files::record::{Details, Record, RecordKind, RecordQuery, SCRIPT_PATH};
use model::users::{FileRoot, UserName};
use model::{AttemptId, NodeId};
use tokio::time::{Instant, sleep, timeout};

use crate::error::{ErrorKind, ReadError};
use crate::item::{Item, Kind};

/// How long a node may be silent or busy.
pub(crate) const NODE_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay before a busy node is asked again.
const BUSY_INTERVAL: Duration = Duration::from_millis(200);

/// The frames of [records](model::files::record) that a node sends.
pub type Frames = BoxStream<'static, Result<Bytes, ReadError>>;

/// The nodes of a cluster.
#[async_trait::async_trait]
pub trait Nodes: Send + Sync {
    /// Fails if the node does not accept the request. Errors of paths are records.
    async fn records(&self, at: FileRef, query: RecordQuery) -> Result<Frames, ReadError>;
}

/// A path in the directory of an attempt.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FileRef {
    /// The user who made the request. It counts against this user's limits on the node.
    pub requester: UserName,
    /// The attempt.
    pub attempt: AttemptId,
    /// The node that ran it.
    pub node: NodeId,
    /// The owner of the job.
    pub owner: UserName,
    /// Relative path. Empty for the directory itself.
    pub path: String,
    /// The directory that the path is relative to.
    pub root: FileRoot,
    /// See [`crate::read::Attempt::is_published`].
    pub is_published: bool,
}

/// The response to one request.
pub struct NodeItems {
    frames: Frames,
    frame: Bytes,
    /// The attempts whose end has not been read.
    attempts: VecDeque<AttemptId>,
    /// True within the sections of an uploaded file. Details precede only the first.
    is_in_uploaded: bool,
}

/// What a node sends for an attempt.
pub enum Received {
    /// The next item.
    Item(Item),
    /// Nothing more of this attempt can be read. The further attempts follow.
    Failure(ReadError),
    /// All has been sent.
    End,
}

impl NodeItems {
    /// Sends a request.
    pub(crate) async fn open(
        nodes: &dyn Nodes,
        file: FileRef,
        mut query: RecordQuery,
    ) -> Result<NodeItems, ReadError> {
        query.with_details = true;
        let deadline = Instant::now() + NODE_TIMEOUT;
        let frames = loop {
            match within(NODE_TIMEOUT, nodes.records(file.clone(), query.clone())).await {
                Err(error) if error.kind == ErrorKind::NodeBusy && Instant::now() < deadline => {
                    sleep(BUSY_INTERVAL).await
                }
                opened => break opened?,
            }
        };
        Ok(NodeItems {
            frames,
            frame: Bytes::new(),
            attempts: [file.attempt].into_iter().chain(query.further).collect(),
            is_in_uploaded: false,
        })
    }

    /// Skips what is left of earlier attempts. An error ends the whole response.
    pub async fn next(&mut self, attempt: AttemptId) -> Result<Received, ReadError> {
        while self.attempts.contains(&attempt) {
            let is_wanted = self.attempts[0] == attempt;
            let received = self.receive().await?;
            if matches!(received, Received::End) {
                self.attempts.pop_front();
            }
            if is_wanted {
                return Ok(received);
            }
        }
        Ok(Received::End)
    }

    /// True if [`NodeItems::next`] must wait for the node.
    pub(crate) fn must_wait(&self) -> bool {
        self.frame.is_empty()
    }

    async fn receive(&mut self) -> Result<Received, ReadError> {
        let mut details = Details::default();
        let mut attributes = None;
        loop {
            let (Record { path, kind }, content) = self.decode().await?;
            let kind = match kind {
                RecordKind::Details(sent) => {
                    details = sent;
                    continue;
                }
                RecordKind::Attributes(sent) => {
                    attributes = Some(sent);
                    continue;
                }
                RecordKind::End => return Ok(Received::End),
                RecordKind::Removed => {
                    let error = ErrorKind::Removed.because("the node no longer has the data");
                    return Ok(Received::Failure(error));
                }
                RecordKind::Unreadable(reason) if path.is_empty() => {
                    return Ok(Received::Failure(
                        ErrorKind::NodeUnavailable.because(reason),
                    ));
                }
                RecordKind::Unreadable(reason) => Kind::Unreadable(reason),
                RecordKind::File(section) => {
                    details.is_uploaded |= self.is_in_uploaded;
                    Kind::File(section)
                }
                RecordKind::Changed(reason) => Kind::Damaged(reason),
                RecordKind::Directory => Kind::Directory,
                RecordKind::Link(target) => Kind::Link(target),
                RecordKind::Absent => Kind::Absent,
                RecordKind::Omitted => omitted(&path, details),
                RecordKind::Evicted => {
                    Kind::NotKept(Omission::Evicted, crate::item::EVICTION_CAUSE.into())
                }
            };
            let item = Item {
                path,
                kind,
                details,
                attributes,
                content,
            };
            self.is_in_uploaded = details.is_uploaded && item.is_continued();
            return Ok(Received::Item(item));
        }
    }

    async fn decode(&mut self) -> Result<(Record, Bytes), ReadError> {
        let malformed = || unreachable_because("its response is incomplete");
        while self.frame.is_empty() {
            let next = async { self.frames.next().await.ok_or_else(malformed)? };
            self.frame = within(NODE_TIMEOUT, next).await?;
        }
        let (record, encoded) = Record::decode(&self.frame).ok_or_else(malformed)?;
        self.frame.advance(encoded);
        let content = self.frame.split_to(record.length());
        Ok((record, content))
    }
}

/// Waits for the response of a node.
pub(crate) async fn within<T>(
    limit: Duration,
    response: impl Future<Output = Result<T, ReadError>>,
) -> Result<T, ReadError> {
    let response = timeout(limit, response).await;
    response.unwrap_or_else(|_| Err(unreachable_because("request timed out")))
}

fn unreachable_because(cause: &str) -> ReadError {
    ErrorKind::NodeUnavailable.because(format!("the node cannot be reached: {cause}"))
}

fn omitted(path: &str, details: Details) -> Kind {
    let omission = if path == SCRIPT_PATH {
        Omission::Script
    } else if details.is_input {
        Omission::Input
    } else {
        Omission::Other
    };
    // Readers see it only if the copy lacks a file in a kept path.
    Kind::NotKept(
        omission,
        "it was added or changed on the node afterwards".into(),
    )
}
