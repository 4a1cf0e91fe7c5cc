//! Opens a single file of an attempt.

use std::ops::Range;

use bytes::Bytes;
use futures_util::{Stream, stream};
use model::files::kept::index::EntryKind;
use model::files::record::{Extent, Position, RecordQuery, SECTION_BYTES_MAX};

use super::content::{Content, Source};
use super::reader::Reader;
use super::{Answer, Attempt, Audience, Request};
use crate::cluster::Results;
use crate::error::{ErrorKind, ReadError};
use crate::item::{Item, Kind};
use crate::node::FileRef;

/// A file in a kept copy, or on a volume.
pub struct KeptFile {
    /// Its size.
    pub length: u64,
    /// A number that differs for other content.
    pub version: u64,
    place: Place,
}

enum Place {
    Copy(Box<(Source, Content)>),
    /// A reader of its path, which has sent no request for the content yet.
    Volume(Box<Reader>, Attempt),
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
        if self.published_at(file).await?.is_some() {
            return Box::pin(self.open_published(file, audience))
                .await
                .map(Answer::Found);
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
        let source = Source {
            copy,
            file: stored,
            on_node: file.clone(),
        };
        Ok(Answer::Found(KeptFile {
            length: stored.size,
            version,
            place: Place::Copy(Box::new((source, Content::new(self)))),
        }))
    }

    async fn open_published(
        &self,
        file: &FileRef,
        audience: Audience,
    ) -> Result<KeptFile, ReadError> {
        let query = RecordQuery {
            extent: Extent::Children,
            with_attributes: true,
            ..RecordQuery::default()
        };
        let (mut reader, attempt) = Reader::of_path(self, file, query, audience);
        let first = reader.first(attempt).await?;
        if first.attributes.as_ref().is_some_and(|own| own.is_denied) {
            return Err(ErrorKind::Denied.because(first.complaint().unwrap_or_default()));
        }
        let (Kind::File(section), Some(attributes)) = (&first.kind, &first.attributes) else {
            return Err(refusal(&first));
        };
        reader.request.query.extent = Extent::Content;
        Ok(KeptFile {
            length: section.size,
            version: attributes.version,
            place: Place::Volume(reader, attempt),
        })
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
            is_published: file.is_published,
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
            let range = at..end.min(at + SECTION_BYTES_MAX as u64);
            let bytes = Box::pin(file.place.read(range, at == offset)).await?;
            let next = at + bytes.len() as u64;
            Ok(Some((bytes, (file, next))))
        })
    }
}

impl Place {
    /// Some bytes from the start of a range. Each range but the first follows the last bytes.
    async fn read(&mut self, range: Range<u64>, is_first: bool) -> Result<Bytes, ReadError> {
        let (reader, attempt) = match self {
            Place::Copy(copy) => {
                let (source, content) = &mut **copy;
                return content.read(source, range).await;
            }
            Place::Volume(reader, attempt) => (reader, *attempt),
        };
        if is_first {
            reader.request.query.resume = Some(Position {
                path: reader.request.path.clone(),
                offset: range.start,
            });
            reader.request(&[attempt], true).await;
        }
        let item = reader.next(attempt).await?;
        let mut item = item.ok_or_else(|| nothing_at(&reader.request.path))?;
        match item.kind {
            Kind::File(section) if section.offset == range.start && section.length > 0 => {
                item.content.truncate(range.count());
                Ok(item.content)
            }
            _ => Err(refusal(&item)),
        }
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
