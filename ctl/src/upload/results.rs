//! The folders of `--download`. A later job begins without their results, but with the empty
//! directories that the user has made: a script may need a directory to exist, or not to exist.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use walkdir::WalkDir;

use crate::local_files::NewFile;

/// The file in a folder that `--download` has filled.
pub(super) const MARKER: &str = ".goctl-download";
/// The same file in a folder that has files of the user too, and that other jobs upload.
const MIXED_MARKER: &str = ".goctl-directories";
/// The first line of the marker if the user had created the folder. Lines `+PATH` name their empty
/// directories, and `-PATH` those of jobs.
const EXISTED: &str = "This folder existed before the download.\n";
/// Files that do not make a directory a result.
const PLACEHOLDERS: [&str; 6] = [
    ".gitkeep",
    ".keep",
    ".gitignore",
    ".DS_Store",
    MARKER,
    MIXED_MARKER,
];

/// A folder before a download.
pub struct Target<'a> {
    path: &'a Path,
    own: BTreeSet<PathBuf>,
    has_only_results: bool,
}

impl<'a> Target<'a> {
    /// Notes what the user has made.
    pub fn before_download(path: &'a Path) -> Target<'a> {
        Target {
            path,
            own: own_directories(path),
            has_only_results: path.join(MARKER).exists() || !has_files(path),
        }
    }

    /// Writes the marker, if later uploads need it.
    pub fn mark(self) {
        if !self.has_only_results && self.own.len() < 2
            || fs::read_dir(self.path).map_or(0, Iterator::count) == 0
        {
            return;
        }
        let mut text = String::new();
        if !self.own.is_empty() {
            text += EXISTED;
            for dir in self.own.union(&empty_directories(self.path)).skip(1) {
                text += &format!(
                    "{}{}\n",
                    if self.own.contains(dir) { '+' } else { '-' },
                    dir.display()
                );
            }
        }
        // The job may have delivered a link with this name. Without the marker, uploads send more.
        let marker = self.path.join(if self.has_only_results {
            MARKER
        } else {
            MIXED_MARKER
        });
        let modified = self.path.metadata().and_then(|folder| folder.modified());
        let _ = NewFile::create(&marker, 0o666).and_then(|mut new| {
            new.file.write_all(text.as_bytes())?;
            new.complete(None)
        });
        if let Ok(modified) = modified {
            crate::local_files::set_directory_time(self.path, modified);
        }
    }
}

/// The directories that a job gets, relative to the folder. That has the empty path.
pub(super) fn own_directories(folder: &Path) -> BTreeSet<PathBuf> {
    let read = |name| fs::read_to_string(folder.join(name));
    let marker = read(MARKER)
        .or_else(|_| read(MIXED_MARKER))
        .unwrap_or(EXISTED.into());
    let Some(lines) = marker.strip_prefix(EXISTED) else {
        return BTreeSet::new();
    };
    if !folder.is_dir() {
        return BTreeSet::new();
    }
    let listed = |sign| {
        BTreeSet::from_iter(
            lines
                .lines()
                .filter_map(|line| line.strip_prefix(sign).map(PathBuf::from)),
        )
    };
    let of_jobs = listed('-');
    let of_user = listed('+');
    let mut own = empty_directories(folder);
    own.retain(|dir| !of_jobs.contains(dir));
    own.extend(entries(folder, true).filter(|dir| of_user.contains(dir)));
    own.iter()
        .flat_map(|dir| dir.ancestors())
        .chain([Path::new("")])
        .map(Into::into)
        .collect()
}

/// False for a folder that is missing, or has only directories and placeholders.
pub fn has_files(folder: &Path) -> bool {
    folder.exists() && !empty_directories(folder).contains(Path::new(""))
}

/// Those without a file at any depth.
fn empty_directories(folder: &Path) -> BTreeSet<PathBuf> {
    let mut dirs = BTreeSet::from_iter(entries(folder, true));
    for file in
        entries(folder, false).filter(|file| !PLACEHOLDERS.iter().any(|name| file.ends_with(name)))
    {
        for parent in file.ancestors() {
            dirs.remove(parent);
        }
    }
    dirs
}

fn entries(folder: &Path, is_dir: bool) -> impl Iterator<Item = PathBuf> {
    let entries = WalkDir::new(folder)
        .into_iter()
        .filter_entry(|entry| entry.file_name() != crate::receipt::DIRECTORY)
        .flatten()
        .filter(move |entry| entry.file_type().is_dir() == is_dir);
    entries.filter_map(move |entry| Some(entry.path().strip_prefix(folder).ok()?.into()))
}
