//! The places of results in a working directory, and the uploads that they replace.

use std::path::{Path, PathBuf};

use safepath::{Kind, PathError, Root, escape};

use crate::files::uploaded::all_below;

/// Replaced files that a note names.
const NAMED_MAX: usize = 5;

/// Where the results at one position go.
pub(super) struct Place {
    pub(super) position: u32,
    pub(super) top: PathBuf,
    /// True if it is `out` for the files `out.txt`, which those of `out.csv` may share.
    pub(super) is_shared: bool,
}

/// The places that have results, and the notes about what these have replaced.
#[derive(Default)]
pub(super) struct Places {
    used: Vec<Place>,
    pub(super) notes: Vec<String>,
}

impl Places {
    /// True if no results are in this place yet. The error says why it cannot be used.
    pub(super) fn is_free(&self, place: &Place) -> Result<bool, String> {
        let overlaps =
            |other: &&Place| other.top.starts_with(&place.top) || place.top.starts_with(&other.top);
        let Some(other) = self.used.iter().find(overlaps) else {
            return Ok(true);
        };
        let is_shared = other.top == place.top && other.is_shared && place.is_shared;
        if other.position == place.position || is_shared {
            return Ok(false);
        }
        Err(format!(
            "other results are in {}; give each a place of its own",
            place.top.display()
        ))
    }

    /// Records a free place as used. `job` is the job directory without these results.
    pub(super) fn take(&mut self, place: Place, job: &Root) {
        self.notes.extend(replaced_uploads(job, &place.top));
        self.take_empty(place);
    }

    pub(super) fn take_empty(&mut self, place: Place) {
        self.used.push(place);
    }
}

/// Removes what a job directory has at a path of its working directory.
pub(super) fn clear(job: &Root, path: &Path) -> Result<(), PathError> {
    match job.remove(&Path::new("work").join(path)) {
        Err(PathError::Missing(_)) => Ok(()),
        removed => removed,
    }
}

/// A note that names the files in a place, unless it has none.
fn replaced_uploads(job: &Root, top: &Path) -> Option<String> {
    let name = |path: &Path| {
        let path = path.strip_prefix("work").unwrap_or(path);
        format!("{:.200}", escape(path.as_os_str().as_encoded_bytes()))
    };
    let top = Path::new("work").join(top);
    job.metadata(&top).ok()?;
    let mut names = Vec::new();
    let has_all = all_below(job, &top, |path, entry| {
        if entry.kind != Kind::Directory {
            if names.len() == NAMED_MAX {
                return Ok(false);
            }
            names.push(name(path));
        }
        Ok(true)
    });
    match has_all {
        Ok(true) if names.is_empty() => return None,
        Ok(true) => {}
        Ok(false) => names.push("and more".into()),
        // It is a file or a link.
        Err(_) => names.push(name(&top)),
    }
    Some(format!(
        "the results in {} replace the uploaded {}; JOB:PATH:TARGET puts them elsewhere",
        name(&top),
        names.join(", ")
    ))
}
