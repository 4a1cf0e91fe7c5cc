//! The files of cgroups, which the shim of a slot keeps open from task to task.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// Open files of the host. Each path is either always read or always written.
#[derive(Default)]
pub(crate) struct HostFiles {
    open: BTreeMap<PathBuf, Rc<File>>,
    /// See [`shim::launch::Launch::kept_paths`].
    kept_paths: Vec<PathBuf>,
}

impl HostFiles {
    /// Closes the files that may have been replaced since the previous task.
    pub(crate) fn begin_task(&mut self, kept_paths: Vec<PathBuf>) {
        self.kept_paths = kept_paths;
        let mut open = std::mem::take(&mut self.open);
        open.retain(|path, _| {
            self.is_kept(path) || path.parent().is_some_and(|it| self.is_kept(it))
        });
        self.open = open;
    }

    pub(crate) fn is_kept(&self, path: &Path) -> bool {
        // As text, which is faster than by components.
        let mut kept_paths = self.kept_paths.iter();
        kept_paths.any(|kept| kept.as_os_str() == path.as_os_str())
    }

    pub(crate) fn for_reading(&mut self, path: &Path) -> io::Result<Rc<File>> {
        self.get(path, || File::open(path))
    }

    pub(crate) fn for_writing(&mut self, path: &Path) -> io::Result<Rc<File>> {
        self.get(path, || File::options().write(true).open(path))
    }

    fn get(&mut self, path: &Path, open: impl Fn() -> io::Result<File>) -> io::Result<Rc<File>> {
        if let Some(file) = self.open.get(path) {
            return Ok(file.clone());
        }
        let file = Rc::new(open()?);
        self.open.insert(path.into(), file.clone());
        Ok(file)
    }
}
