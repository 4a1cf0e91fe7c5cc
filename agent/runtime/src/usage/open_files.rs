//! The files of the cgroups of a slot, which stay open from task to task (ADR 46).

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::small_file;

/// Open files, by their paths and by whether they are written.
///
/// A slot has them in an `Arc`, which is new for each task. Whoever reads, freezes or kills its
/// cgroup holds that meanwhile, and the slot is passed on only if nobody does.
#[derive(Debug, Default)]
pub(crate) struct OpenFiles(Mutex<HashMap<(OsString, bool), File>>);

impl OpenFiles {
    pub(super) fn read(&self, path: &Path) -> io::Result<String> {
        self.with_file(path, false, small_file::read_text)
    }

    pub(crate) fn write(&self, path: &Path, text: &str) -> io::Result<()> {
        self.with_file(path, true, |file| file.write_all_at(text.as_bytes(), 0))
    }

    /// Must be called before a cgroup is created again.
    pub(crate) fn close_in(&self, dir: &Path) {
        self.files()
            .retain(|(path, _), _| !Path::new(path).starts_with(dir));
    }

    fn with_file<T>(
        &self,
        path: &Path,
        writes: bool,
        action: impl FnOnce(&File) -> io::Result<T>,
    ) -> io::Result<T> {
        match self.files().entry((path.into(), writes)) {
            Entry::Occupied(open) => action(open.get()),
            Entry::Vacant(place) => {
                action(place.insert(File::options().read(!writes).write(writes).open(path)?))
            }
        }
    }

    fn files(&self) -> MutexGuard<'_, HashMap<(OsString, bool), File>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
