//! Turns the items of one path of one task into entries, and notes what they lack.

use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};

use model::files::kept::index::{Entry, EntryKind, Omission, StoredFile};
use notation::result_paths::unescape;

use super::Abort;
use super::writer::CopyWriter;
use crate::item::{Item, Kind};
use crate::paths::WORK;

/// Paths of one tree for which readers ask the node. With more, they ask it for all.
const PARTIAL_MAX: usize = 16;

#[derive(Default)]
pub(super) struct Tree {
    pub(super) task: u32,
    pub(super) number: u64,
    pub(super) top: String,
    /// The inputs that may still be named. After them, only the first of each folder is.
    pub(super) names_left: usize,
    pub(super) files: u64,
    /// The first thing in it that could not be kept.
    pub(super) gap: Option<String>,
    /// Why it cannot be used.
    pub(super) failure: Option<String>,
    /// The paths in it, one level below its top, of which the node has more.
    partial: BTreeSet<String>,
    /// The folders above the last item whose further inputs are not named.
    abridged: Vec<PathBuf>,
    last: PathBuf,
    /// The entry of a file that lacks sections.
    open: Option<Entry>,
}

impl Tree {
    pub(super) fn new(task: u32, number: u64, top: &str, names_max: usize) -> Tree {
        Tree {
            task,
            number,
            top: top.into(),
            names_left: names_max,
            ..Tree::default()
        }
    }

    /// Adds an item. A file gets its entry with its last byte.
    pub(super) async fn put(
        &mut self,
        writer: &mut CopyWriter,
        mut item: Item,
    ) -> Result<(), Abort> {
        let path = unescape(&item.path);
        // Readers search by the order. An error in the middle of a directory breaks it.
        if path < self.last || !path.starts_with(&self.top) {
            let reason = item
                .complaint()
                .unwrap_or("its node has sent files out of order".into());
            self.failure.get_or_insert(reason);
        }
        if self.failure.is_some() {
            return Ok(());
        }
        self.last = path;
        let content = std::mem::take(&mut item.content);
        let entry = match (self.open.take(), &item.kind) {
            (Some(open), Kind::File(_)) => Some(open),
            _ => self.entry_for(item, writer.data_end()),
        };
        let Some(mut entry) = entry else {
            return Ok(());
        };
        if let EntryKind::File(file) = &mut entry.kind {
            writer.append(file, &content).await?;
            if writer.data_end() - file.start < file.size {
                self.open = Some(entry);
                return Ok(());
            }
            self.files += 1;
        }
        writer.put_entry(self.task, entry).await
    }

    /// See [`model::files::kept::index::TaskEntry::partial`].
    pub(super) fn partial(&self) -> Vec<String> {
        if self.partial.len() > PARTIAL_MAX {
            return vec![self.top.clone()];
        }
        self.partial.iter().cloned().collect()
    }

    fn entry_for(&mut self, item: Item, start: u64) -> Option<Entry> {
        let is_skipped = item.is_special() && item.path != self.top;
        let kind = match item.kind {
            Kind::Absent => return None,
            Kind::File(section) => EntryKind::File(StoredFile {
                start,
                size: section.size,
                modified_ms: section.modified_ms,
                is_executable: section.is_executable,
                mode: item.details.mode,
                ..StoredFile::default()
            }),
            Kind::Directory => {
                if item.attributes.is_none() {
                    self.note_partial(&item.path);
                }
                EntryKind::Directory
            }
            Kind::Link(target) => EntryKind::Link(target),
            Kind::Unreadable(reason) | Kind::Damaged(reason) => {
                self.note_partial(&item.path);
                if !is_skipped {
                    self.gap.get_or_insert(reason.clone());
                }
                EntryKind::Unreadable(reason)
            }
            Kind::NotKept(omission, _) => {
                self.note_partial(&item.path);
                EntryKind::NotKept(self.abridge(omission)?)
            }
        };
        if kind == EntryKind::NotKept(Omission::FirstInput) {
            let (folder, _) = item.path.rsplit_once('/').unwrap_or_default();
            self.note_partial(folder);
        }
        Some(Entry {
            tree: self.number,
            path: item.path,
            kind,
            is_uploaded: item.details.is_uploaded,
            attributes: item.attributes,
        })
    }

    /// `None` if an earlier entry stands for the last item too.
    fn abridge(&mut self, omission: Omission) -> Option<Omission> {
        if omission != Omission::Input {
            return Some(omission);
        }
        if self.names_left > 0 {
            self.names_left -= 1;
            return Some(omission);
        }
        let folder = self.last.parent()?;
        self.abridged.retain(|above| folder.starts_with(above));
        if self.abridged.last().is_some_and(|last| last == folder) {
            return None;
        }
        self.abridged.push(folder.into());
        Some(Omission::FirstInput)
    }

    fn note_partial(&mut self, path: &str) {
        if self.partial.len() <= PARTIAL_MAX {
            let depth = self.top.split('/').count() + 1;
            self.partial
                .insert(Vec::from_iter(path.split('/').take(depth)).join("/"));
        }
    }
}

/// Describes a link to a place in the working directory that is not among the kept `tops`.
pub(super) fn loose_link(tops: &BTreeSet<String>, item: &Item) -> Option<String> {
    let Kind::Link(target) = &item.kind else {
        return None;
    };
    let mut path = unescape(&item.path).parent()?.to_owned();
    for part in unescape(target).components() {
        match part {
            Component::ParentDir => drop(path.pop()),
            Component::CurDir => {}
            _ => path.push(part),
        }
    }
    let name = path.strip_prefix(Path::new(WORK)).ok()?.display();
    let is_kept = tops.iter().any(|top| path.starts_with(top));
    if is_kept {
        return None;
    }
    Some(format!("{} is only a link: keep {name} too", item.path))
}
