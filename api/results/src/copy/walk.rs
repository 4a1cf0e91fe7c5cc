//! Visits the entries of one tree of a copy, in the order in which its node has sent them.

use std::path::{Path, PathBuf};

use model::files::kept::index::Entry;
use notation::result_paths::unescape;

use super::StoredCopy;
use crate::error::ReadError;

/// The position of a read in one tree.
pub struct Walk {
    tree: u64,
    top: PathBuf,
    /// Entries before this path are left out, except the directories above it.
    pub(crate) from: PathBuf,
    /// Entries that lie more levels below the top are left out.
    pub(crate) depth_max: usize,
    /// `None` before the first entry.
    next: Option<Position>,
}

#[derive(Clone, Copy)]
struct Position {
    page: usize,
    entry: usize,
}

impl Walk {
    /// Visits a path with all that is below it.
    pub fn new(tree: u64, top: &Path) -> Walk {
        Walk {
            tree,
            top: top.into(),
            from: PathBuf::new(),
            depth_max: usize::MAX,
            next: None,
        }
    }

    /// The next entry with its decoded path; `None` at the end.
    pub async fn next(&mut self, copy: &StoredCopy) -> Result<Option<(PathBuf, Entry)>, ReadError> {
        let mut at = match self.next {
            Some(at) => at,
            None => self.seek(copy, &|path| path < self.top).await?,
        };
        while let Some((.., blob)) = copy.manifest.entries.get(at.page) {
            let page = copy.entry_page(*blob).await?;
            let Some(entry) = page.get(at.entry) else {
                at = Position {
                    page: at.page + 1,
                    entry: 0,
                };
                continue;
            };
            let path = unescape(&entry.path);
            let depth = match path.strip_prefix(&self.top) {
                Ok(below) if entry.tree == self.tree => below.components().count(),
                Ok(_) | Err(_) => break,
            };
            let resumed = self
                .from
                .ancestors()
                .take_while(|above| *above >= path)
                .last();
            if let Some(resumed) = resumed
                && resumed != path
            {
                at = self.seek(copy, &|path| path < resumed).await?;
            } else if depth > self.depth_max {
                let folder = path
                    .ancestors()
                    .nth(depth - self.depth_max)
                    .unwrap_or(&path);
                at = self
                    .seek(copy, &|path| path < folder || path.starts_with(folder))
                    .await?;
            } else {
                at.entry += 1;
                self.next = Some(at);
                return Ok(Some((path, entry.clone())));
            }
        }
        Ok(None)
    }

    /// The position after the entries of earlier trees, and those of this one that are skipped.
    async fn seek(
        &self,
        copy: &StoredCopy,
        is_skipped: &(dyn Fn(&Path) -> bool + Sync),
    ) -> Result<Position, ReadError> {
        let is_before = |tree: u64, path: &str| {
            tree < self.tree || tree == self.tree && is_skipped(&unescape(path))
        };
        let pages = &copy.manifest.entries;
        let later = pages.partition_point(|(tree, path, _)| is_before(*tree, path));
        let Some(page) = later.checked_sub(1) else {
            return Ok(Position { page: 0, entry: 0 });
        };
        let (.., blob) = pages[page];
        let entries = copy.entry_page(blob).await?;
        let entry = entries.partition_point(|entry| is_before(entry.tree, &entry.path));
        Ok(Position { page, entry })
    }
}
