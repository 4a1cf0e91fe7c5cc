//! Opens a single file of an attempt.

use bytes::Bytes;
use futures_util::{Stream, stream};
use model::files::kept::index::EntryKind;
use model::files::record::{Extent, RecordQuery, SECTION_BYTES_MAX};

use super::content::{Content, Source};
use super::reader::Reader;
use super::{Answer, Attempt, Audience, Request};
use crate::cluster::Results;
use crate::error::{ErrorKind, ReadError};
use crate::item::{Item, Kind};
use crate::node::FileRef;

/// A file in a kept copy.
pub struct KeptFile {
    /// Its size.
    pub length: u64,
    /// A number that differs for other content.
    pub version: u64,
    source: Source,
    content: Content,
}

impl Results {
    /// Opens a file.
    pub async fn open(
        &self,
        file: &FileRef,
        audience: Audience,
    ) -> Result<Answer<KeptFile>, ReadError> {
        if audience == Audience::Guest {
            Box::pin(self.require_written(file)).await?;
        }
        let job = file.attempt.task.job;
        let (mut reader, attempt) = Reader::of_path(self, file, RecordQuery::default(), audience);
        let mut selection = match Box::pin(reader.select(attempt)).await {
            Ok(Some(selection)) => selection,
            Ok(None) => return Ok(Answer::AskNode(None)),
            Err(cause) => {
                return match reader.doubt(job, &cause) {
                    Some(doubt) => Err(doubt),
                    None => Ok(Answer::AskNode(Some(cause))),
                };
            }
        };
        let first = selection.next().await;
        let copy = selection.copy;
        let Some(first) = self.checked(&copy.place, first).await? else {
            return Ok(Answer::AskNode(Some(nothing_at(&file.path))));
        };
        let EntryKind::File(stored) = first.entry.kind else {
            let error = refusal(&Item::of_entry(first.entry, "its node does not deliver it"));
            if error.kind == ErrorKind::IsDirectory {
                return Err(error);
            }
            return Ok(Answer::AskNode(Some(error)));
        };
        let version = match first.entry.attributes {
            Some(attributes) => attributes.version,
            None => copy.place.copy.0.reverse_bits() ^ stored.start,
        };
        Ok(Answer::Found(KeptFile {
            length: stored.size,
            version,
            source: Source {
                copy,
                file: stored,
                on_node: file.clone(),
            },
            content: Content::new(self),
        }))
    }

    /// Fails unless a guest gets something at a path.
    pub async fn require_written(&self, file: &FileRef) -> Result<(), ReadError> {
        let query = RecordQuery {
            extent: Extent::Children,
            ..RecordQuery::default()
        };
        let (mut reader, attempt) = Reader::of_path(self, file, query, Audience::Guest);
        let first = reader.first(attempt).await?;
        match first.kind {
            Kind::File(_) | Kind::Directory | Kind::Link(_) => Ok(()),
            _ => Err(refusal(&first)),
        }
    }
}

impl Reader {
    pub(super) fn of_path(
        results: &Results,
        file: &FileRef,
        query: RecordQuery,
        audience: Audience,
    ) -> (Box<Reader>, Attempt) {
        let request = Request {
            requester: file.requester.clone(),
            owner: file.owner.clone(),
            path: file.path.clone(),
            query,
            audience,
        };
        let attempt = Attempt {
            id: file.attempt,
            node: file.node,
        };
        (Box::new(Reader::new(results, request)), attempt)
    }

    /// Requests one attempt, and returns the item of the requested path.
    pub(super) async fn first(&mut self, attempt: Attempt) -> Result<Item, ReadError> {
        self.request(&[attempt], true).await;
        let first = self.next(attempt).await?;
        Ok(first.unwrap_or_else(|| Item::new(&self.request.path, Kind::Absent)))
    }
}

impl KeptFile {
    /// Sends `length` bytes from `offset`, as far as the file has them.
    pub fn read(
        self,
        offset: u64,
        length: u64,
    ) -> impl Stream<Item = Result<Bytes, ReadError>> + Send {
        let end = offset.saturating_add(length).min(self.length);
        stream::try_unfold((Box::new(self), offset), move |(mut file, at)| async move {
            if at >= end {
                return Ok(None);
            }
            let next = end.min(at + SECTION_BYTES_MAX as u64);
            let bytes = file.content.read(&file.source, at..next).await?;
            Ok(Some((bytes, (file, next))))
        })
    }
}

/// The error for a request that needs something else at the path of this item.
pub(super) fn refusal(item: &Item) -> ReadError {
    let path = &item.path;
    let complaint = item.complaint().unwrap_or_default();
    match item.kind {
        Kind::File(_) => ErrorKind::NotDirectory.because(format!("`{path}` is not a directory")),
        Kind::Directory => {
            let name = if path.is_empty() { "." } else { path };
            ErrorKind::IsDirectory.because(format!("`{name}` is a directory"))
        }
        Kind::Link(_) => ErrorKind::NotFile.because(format!("`{path}` is a symbolic link")),
        Kind::Absent => nothing_at(path),
        Kind::Unreadable(_) => ErrorKind::NotFile.because(complaint),
        Kind::NotKept(omission, _) if omission.is_input() => ErrorKind::Missing.because(complaint),
        Kind::NotKept(..) => ErrorKind::NodeUnavailable.because(complaint),
        Kind::Damaged(_) => ErrorKind::Damaged.because(complaint),
    }
}

fn nothing_at(path: &str) -> ReadError {
    ErrorKind::Missing.because(format!("the job has written nothing at {path}"))
}
