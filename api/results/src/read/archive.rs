//! The archive of a path of a kept job, as its node would pack it.

use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use futures_util::{Stream, stream};
use model::files::record::RecordQuery;
use notation::result_paths::unescape;
use packer::{LEFT_OUT_LINES_MAX, SkipReason, left_out_text};
use primitives::{ArchiveKind, FileKind};

use super::file::refusal;
use super::packing::Packing;
use super::reader::Reader;
use super::{Answer, Attempt, Audience};
use crate::cluster::Results;
use crate::error::{ErrorKind, ReadError};
use crate::item::{Item, Kind};
use crate::node::FileRef;

/// An archive that is packed while it is sent.
pub struct Archive {
    reader: Box<Reader>,
    attempt: Attempt,
    packing: Packing,
    /// The directory to which its names are relative, escaped.
    base: PathBuf,
    /// The first lines about what is left out, and the number of all.
    lines: Vec<String>,
    left_out: u64,
}

impl Results {
    /// Begins the archive of a file, or of what is in a directory.
    pub async fn archive(
        &self,
        file: &FileRef,
        kind: ArchiveKind,
    ) -> Result<Answer<Archive>, ReadError> {
        if !file.is_published && !self.has_copy_of(file.attempt.task.job, &file.path) {
            return Ok(Answer::AskNode(None));
        }
        let query = RecordQuery {
            with_attributes: true,
            ..RecordQuery::default()
        };
        let (mut reader, attempt) = Reader::of_path(self, file, query, Audience::User);
        let top = reader.first(attempt).await?;
        let mut archive = Archive {
            reader,
            attempt,
            packing: Packing::new(kind),
            base: top.path.clone().into(),
            lines: Vec::new(),
            left_out: 0,
        };
        match top.kind {
            Kind::Directory => {
                if let Some(second) = archive.reader.next(attempt).await? {
                    if second.path == top.path && matches!(second.kind, Kind::Unreadable(_)) {
                        return Ok(Answer::AskNode(Some(refusal(&second))));
                    }
                    archive.add(&second)?;
                }
            }
            Kind::File(_) => {
                archive.base.pop();
                archive.add(&top)?;
            }
            Kind::Damaged(_) => return Err(refusal(&top)),
            _ if self.published_at(file).await?.is_some() => return Err(refusal(&top)),
            _ => return Ok(Answer::AskNode(Some(refusal(&top)))),
        }
        Ok(Answer::Found(archive))
    }
}

impl Archive {
    /// Why it lacks what only the node has.
    pub fn lacks_node(&self) -> Option<&ReadError> {
        self.reader.node_failure(self.attempt.id)
    }

    /// True if its path is, or is in, a kept one.
    pub fn is_covered(&self) -> bool {
        self.reader.is_covered(self.attempt.id)
    }

    /// Its bytes. After an error, it has no end marker.
    pub fn into_stream(self) -> impl Stream<Item = Result<Bytes, ReadError>> + Send {
        stream::try_unfold(Some(Box::new(self)), |archive| async move {
            let Some(mut archive) = archive else {
                return Ok(None);
            };
            while let Some(item) = archive.reader.next(archive.attempt).await? {
                archive.add(&item)?;
                if let Some(chunk) = archive.packing.chunk() {
                    return Ok(Some((chunk, Some(archive))));
                }
            }
            let left_out = left_out_text(&archive.lines, archive.left_out);
            let rest = archive
                .packing
                .finish(&left_out)
                .map_err(|error| failed(&error))?;
            Ok(Some((rest, None)))
        })
    }

    fn add(&mut self, item: &Item) -> Result<(), ReadError> {
        if let Kind::Damaged(_) = item.kind {
            return Err(refusal(item));
        }
        self.pack(item).map_err(|error| failed(&error))
    }

    fn pack(&mut self, item: &Item) -> io::Result<()> {
        if self.packing.is_in_file() {
            return self.packing.append(item);
        }
        let name = Path::new(&item.path).strip_prefix(&self.base);
        let name = name.map_err(io::Error::other)?.to_string_lossy();
        let reason = match (item.problem(), &item.kind, &item.attributes) {
            (_, Kind::Unreadable(_), Some(own)) if own.is_denied => SkipReason::Denied.to_string(),
            (_, Kind::Unreadable(_), Some(own)) if own.kind == FileKind::Other => {
                SkipReason::Special.to_string()
            }
            (Some(problem), ..) => problem,
            (None, ..) => match self.packing.begin(&unescape(&name), item)? {
                Ok(()) => return Ok(()),
                Err(reason) => reason.to_string(),
            },
        };
        self.left_out += 1;
        if self.lines.len() < LEFT_OUT_LINES_MAX {
            let name = if name.is_empty() { "." } else { &name };
            self.lines.push(format!("{name}: {reason}"));
        }
        Ok(())
    }
}

fn failed(error: &io::Error) -> ReadError {
    ErrorKind::Refused.because(error.to_string())
}
