//! Notices two paths of a download that are one on this disk, because it ignores their case or how
//! their accents are encoded.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use icu_normalizer::DecomposingNormalizerBorrowed;

/// The local paths that were delivered.
#[derive(Default)]
pub(super) struct Names {
    by_folded: HashMap<String, Vec<PathBuf>>,
    /// The last path that was refused, and the one that it would have replaced.
    refused: Option<(PathBuf, PathBuf)>,
}

impl Names {
    /// Notes a path before it is written. Fails if it, or its folder, is an earlier one here.
    pub(super) fn claim(&mut self, path: &Path) -> io::Result<()> {
        if let Some((folder, other)) = &self.refused
            && path.starts_with(folder)
        {
            return Err(collision(other, folder));
        }
        let similar = self.by_folded.entry(folded(path)).or_default();
        if similar.iter().any(|other| other == path) {
            return Ok(());
        }
        if let Some(other) = similar.iter().find(|other| are_one(other, path)) {
            self.refused = Some((path.into(), other.clone()));
            return Err(collision(other, path));
        }
        similar.push(path.into());
        Ok(())
    }
}

pub(super) fn folded(path: &Path) -> String {
    // On Windows, a path may have both separators.
    let path = PathBuf::from_iter(path.components());
    let text = path.to_string_lossy().to_uppercase().to_lowercase();
    DecomposingNormalizerBorrowed::new_nfd()
        .normalize(&text)
        .into()
}

/// True if both exist, and a folder does not list both spellings. Inodes would not tell: some
/// network file systems make up one for each spelling.
pub(super) fn are_one(one: &Path, other: &Path) -> bool {
    let exists = |path: &Path| path.symlink_metadata().is_ok();
    let mut levels = one.ancestors().zip(other.ancestors());
    exists(one)
        && exists(other)
        && levels.all(|(one, other)| {
            one.file_name() == other.file_name() || !is_listed(one) || !is_listed(other)
        })
}

fn is_listed(path: &Path) -> bool {
    let folder = Path::new(".").join(path.parent().unwrap_or(path));
    let mut entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.any(|entry| Some(&*entry.file_name()) == path.file_name())
}

fn collision(first: &Path, second: &Path) -> io::Error {
    io::Error::other(format!(
        "{} and {} are one name on this disk; goctl files archive fetches both",
        first.display(),
        second.display()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn similar_names_are_refused_only_where_they_are_one() {
        let dir = tempfile::tempdir().unwrap();
        for pair in [["ACTB", "Actb"], ["n\u{e4}s", "na\u{308}s"]] {
            let [first, second] = pair.map(|name| dir.path().join(name));
            assert_eq!(folded(&first), folded(&second));
            fs::write(&first, "").unwrap();
            let is_one = second.exists();
            fs::write(&second, "").unwrap();
            let mut names = Names::default();
            names.claim(&first).unwrap();
            assert_eq!(names.claim(&second).is_err(), is_one);
        }
    }
}
