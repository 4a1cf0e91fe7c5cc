//! Finds the files of an output in the working directory.

use std::ffi::OsString;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use glob::{MatchOptions, Pattern};
use model::files::staging::Output;
use safepath::limits::PAGE_MAX;
use safepath::{Entry, Kind, PathError, Root};

use super::{TransferError, describe};

/// The component of a pattern that matches any number of directories.
const ANY_DIRECTORIES: &str = "**";
/// As in a shell, wildcards do not match a dot at the beginning of a name.
const OPTIONS: MatchOptions = MatchOptions {
    case_sensitive: true,
    require_literal_separator: true,
    require_literal_leading_dot: true,
};

/// Receives a path with its entry. An error or a break ends the search.
pub(super) type Visitor<'a> = dyn FnMut(&Path, &Entry) -> Visited + 'a;
/// Whether a search continues.
pub(super) type Visited = Result<ControlFlow<()>, TransferError>;

/// Searches the working directory.
pub(super) struct Search<'a> {
    pub(super) work: &'a Root,
    /// Follows the links of a path within that directory.
    pub(super) resolve: &'a dyn Fn(&Path) -> PathBuf,
    /// Fails once the transfer is aborted.
    pub(super) check: &'a dyn Fn() -> Result<(), TransferError>,
}

/// Parses a pattern into one for each of its components. As in a shell, every text is one: a
/// bracket that is not closed stands for itself. Only the first `**` is more than one star.
pub(super) fn parse_pattern(text: &str) -> Vec<Pattern> {
    let recursive = text.split('/').position(|part| part == ANY_DIRECTORIES);
    let parse = |(index, part): (usize, &str)| {
        let mut characters: Vec<char> = part.replace("[^", "[!").chars().collect();
        characters.dedup_by(|one, other| (*one, *other) == ('*', '*') && Some(index) != recursive);
        let part = String::from_iter(characters);
        let parsed = Pattern::new(&part).or_else(|_| Pattern::new(&part.replace('[', "[[]")));
        parsed.unwrap_or_default()
    };
    text.split('/').enumerate().map(parse).collect()
}

/// Appends a path that may be empty.
pub(super) fn join(base: &Path, rest: &Path) -> PathBuf {
    base.components().chain(rest.components()).collect()
}

impl Search<'_> {
    /// Visits what matches below a directory. As in a shell, only `**` follows no link.
    pub(super) fn matches(
        &self,
        dir: &Path,
        patterns: &[Pattern],
        visit: &mut Visitor<'_>,
    ) -> Visited {
        let Some((pattern, rest)) = patterns.split_first() else {
            return Ok(ControlFlow::Continue(()));
        };
        let is_recursive = pattern.as_str() == ANY_DIRECTORIES && !rest.is_empty();
        if is_recursive && self.matches(dir, rest, visit)?.is_break() {
            return Ok(ControlFlow::Break(()));
        }
        let rest = if is_recursive { patterns } else { rest };
        self.entries(dir, &mut |path, entry| {
            let is_match = pattern.matches_with(&entry.name.to_string_lossy(), OPTIONS);
            match (is_match, rest.is_empty(), entry.kind) {
                (true, true, _) => visit(path, entry),
                (true, false, Kind::Directory) => self.matches(path, rest, visit),
                (true, false, Kind::Link)
                    if !is_recursive && self.kind_of(path) == Some(Kind::Directory) =>
                {
                    self.matches(path, rest, visit)
                }
                _ => Ok(ControlFlow::Continue(())),
            }
        })
    }

    /// Turns an output whose path has wildcards into one with a pattern, unless a file has
    /// exactly that name.
    pub(super) fn split_wildcards(&self, output: &Output) -> Option<Output> {
        let first = output.path.find(['*', '?', '['])?;
        if !output.pattern.is_empty() || self.exists(Path::new(&output.path)) {
            return None;
        }
        let (path, pattern) = output
            .path
            .split_at(output.path[..first].rfind('/').unwrap_or(0));
        Some(Output {
            path: path.into(),
            pattern: pattern.trim_start_matches('/').into(),
            ..output.clone()
        })
    }

    /// True if there is a file or a directory at this path.
    pub(super) fn exists(&self, path: &Path) -> bool {
        let opened = self.work.open_file(&(self.resolve)(path));
        !matches!(opened, Err(PathError::Missing(_)))
    }

    /// What a path leads to. It is a link only if that leads nowhere, or out of the directory.
    pub(super) fn kind_of(&self, path: &Path) -> Option<Kind> {
        let entry = self.work.metadata(&(self.resolve)(path));
        entry.ok().map(|entry| entry.kind)
    }

    fn entries(&self, dir: &Path, visit: &mut Visitor<'_>) -> Visited {
        let resolved = (self.resolve)(dir);
        let mut after: Option<OsString> = None;
        loop {
            (self.check)()?;
            let page = self.work.list(&resolved, after.as_deref(), PAGE_MAX);
            let mut page = page.map_err(describe)?;
            // Each level of the recursion holds a page, and links can have 4 KiB each.
            for entry in &mut page.entries {
                entry.target = None;
            }
            for entry in page.entries {
                if visit(&dir.join(&entry.name), &entry)?.is_break() {
                    return Ok(ControlFlow::Break(()));
                }
                after = Some(entry.name);
            }
            if !page.more {
                return Ok(ControlFlow::Continue(()));
            }
        }
    }
}
