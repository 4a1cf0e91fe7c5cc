//! Answers a request for the fingerprints of paths, for the plan of a study.

use model::files::fingerprint::Fingerprint;
use transport::message::{FileError, FilesResponse};

use super::error::FileErrorResponse;
use super::target::FileTarget;
use crate::files::fingerprint::{Sum, TEXT_CHARS_MAX};

pub(super) fn of(
    target: &FileTarget,
    paths: &[String],
) -> Result<FilesResponse, FileErrorResponse> {
    let sums = target.root.fold_metadata(paths, Sum::add)?.into_iter();
    let folders_changed_at = target.root.folders_changed_at(paths)?;
    let found = sums.map(|sum| match sum.map_err(FileErrorResponse::from) {
        Ok(sum) => Fingerprint::Found {
            digest: sum.digest(),
            changed_at: sum.changed_at,
            folders_changed_at,
            has_entries: sum.has_entries,
            outward_link: sum.outward_link,
        },
        Err(error) if error.code == FileError::NotFound => Fingerprint::Missing,
        Err(error) => Fingerprint::Unreadable(format!("{:.TEXT_CHARS_MAX$}", error.message)),
    });
    Ok(FilesResponse::Fingerprints(found.collect()))
}
