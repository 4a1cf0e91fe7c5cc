//! Frees the copies of large inputs once the results of their task are on a volume. Otherwise the
//! reads of a study would fill its nodes. All functions block.

use std::path::Path;
use std::time::SystemTime;

use safepath::{Entry, Kind, PathError, Root, as_user};
use serde::{Deserialize, Serialize};

use crate::files::given::Given;
use crate::files::uploaded::all_below;

/// Smaller inputs are not worth a record.
pub(super) const BYTES_MIN: u64 = 1 << 20;

/// A file as it was fetched.
#[derive(Serialize, Deserialize)]
pub(super) struct Fetched {
    /// Its path in the working directory.
    path: String,
    size: u64,
    modified: SystemTime,
}

/// The large files of the input at a path of a working directory.
pub(super) fn large_files(work: &Root, top: &Path) -> Result<Vec<Fetched>, PathError> {
    let mut files = Vec::new();
    let mut add = |path: &Path, entry: &Entry| {
        if entry.kind == Kind::File
            && entry.size >= BYTES_MIN
            && entry.modified >= SystemTime::UNIX_EPOCH
            && let Some(path) = path.to_str()
        {
            files.push(Fetched {
                path: path.into(),
                size: entry.size,
                modified: entry.modified,
            });
        }
        Ok(true)
    };
    as_user(work.ids(), || match work.metadata(top)? {
        entry if entry.kind == Kind::Directory => all_below(work, top, add),
        entry => add(top, &entry),
    })??;
    Ok(files)
}

impl Fetched {
    /// Replaces it by a placeholder, unless the job has changed or moved it.
    pub(super) fn evict(&self, job: &Root, given: &Given) -> Result<(), PathError> {
        let path = Path::new("work").join(&self.path);
        if let Ok(opened) = job.open_file(&path)
            && let Ok(metadata) = opened.file.metadata()
            && given.contains(&path, &opened.file, &metadata)
        {
            job.create_placeholder(&path, self.size, self.modified)?;
        }
        Ok(())
    }
}
