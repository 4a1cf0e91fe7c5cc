//! Lists a directory of an attempt.

use std::path::Path;

use model::files::FileEntry;
use model::files::record::{Extent, Position, RecordQuery};
use notation::result_paths::unescape;
use primitives::FileKind;

use super::file::refusal;
use super::reader::Reader;
use super::{Answer, Audience};
use crate::cluster::Results;
use crate::error::{ErrorKind, ReadError};
use crate::item::{Item, Kind};
use crate::node::FileRef;

/// Missing paths that one page names.
const MISSING_MAX: usize = 100;

/// A page of a directory, ordered by name.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Listing {
    /// Its entries.
    pub entries: Vec<FileEntry>,
    /// True if there are further ones.
    pub more: bool,
    /// What else the directory has had, each with its path and the cause.
    pub missing: Vec<String>,
}

impl Results {
    /// Lists at most `limit` entries after the name `after`.
    pub async fn list(
        &self,
        dir: &FileRef,
        audience: Audience,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Answer<Listing>, ReadError> {
        let is_guest = audience == Audience::Guest;
        if !is_guest && !dir.is_published && !self.has_copy_of(dir.attempt.task.job, &dir.path) {
            return Ok(Answer::AskNode(None));
        }
        let cursor = after.map(|name| {
            Path::new(&dir.path)
                .join(name)
                .to_string_lossy()
                .into_owned()
        });
        let mut last = unescape(cursor.as_ref().unwrap_or(&dir.path));
        let query = RecordQuery {
            extent: Extent::Children,
            with_attributes: !is_guest,
            resume: cursor.map(|path| Position { path, offset: 0 }),
            ..RecordQuery::default()
        };
        let is_published = self.published_at(dir).await?.is_some();
        let refused = |error| {
            if is_guest || is_published {
                Err(error)
            } else {
                Ok(Answer::AskNode(Some(error)))
            }
        };
        let (mut reader, attempt) = Reader::of_path(self, dir, query, audience);
        let top = reader.first(attempt).await?;
        if top.kind != Kind::Directory {
            return refused(refusal(&top));
        }
        let mut page = Listing::default();
        let mut missing = 0;
        loop {
            let item = match reader.next(attempt).await {
                Ok(Some(item)) => item,
                Ok(None) => break,
                Err(error) if error.is_damage() || error.kind == ErrorKind::StoreUnavailable => {
                    page.missing.push(error.message);
                    break;
                }
                Err(error) => return Err(error),
            };
            let path = unescape(&item.path);
            let is_of_top = item.path == top.path && after.is_none();
            match item.kind {
                Kind::Unreadable(_) if item.path == top.path => return refused(refusal(&item)),
                _ if path <= last && !is_of_top => {}
                Kind::NotKept(..) | Kind::Damaged(_) => {
                    missing += 1;
                    if missing <= MISSING_MAX {
                        page.missing.extend(item.complaint());
                    }
                }
                _ if page.entries.len() == limit => {
                    page.more = true;
                    break;
                }
                _ => {
                    page.entries.push(to_entry(item));
                    last = path;
                }
            }
        }
        if missing > MISSING_MAX {
            page.missing
                .push(format!("and {} more", missing - MISSING_MAX));
        }
        Ok(Answer::Found(page))
    }
}

fn to_entry(item: Item) -> FileEntry {
    let mut entry = FileEntry {
        name: item.path.rsplit('/').next().unwrap_or_default().into(),
        kind: FileKind::Other,
        size: 0,
        modified_ms: 0,
        mode: item.mode(),
        target: None,
    };
    match (item.attributes, item.kind) {
        (Some(attributes), _) => {
            entry.kind = attributes.kind;
            entry.size = attributes.size;
            entry.modified_ms = attributes.modified_ms;
            entry.mode = attributes.mode;
            entry.target = attributes.target;
        }
        (None, Kind::File(section)) => {
            entry.kind = FileKind::File;
            entry.size = section.size;
            entry.modified_ms = section.modified_ms;
        }
        (None, Kind::Directory) => entry.kind = FileKind::Directory,
        (None, Kind::Link(target)) => {
            entry.kind = FileKind::Link;
            entry.target = Some(target);
        }
        (None, _) => {}
    }
    entry
}
