//! Answers a request for the fingerprints of paths, for the plan of a study.

use model::files::fingerprint::{Fingerprint, Fingerprints};
use safepath::Survey;
use transport::message::{FileError, FilesResponse};

use super::error::FileErrorResponse;
use super::target::FileTarget;
use crate::files::fingerprint::{Sum, TEXT_CHARS_MAX};

pub(super) fn of(
    target: &FileTarget,
    paths: &[String],
) -> Result<FilesResponse, FileErrorResponse> {
    let found = target.root.survey(|survey| examine(survey, paths))?;
    Ok(FilesResponse::Fingerprints(found))
}

fn examine(survey: &mut Survey<'_>, paths: &[String]) -> Fingerprints {
    let sums = Vec::from_iter(paths.iter().map(|path| Sum::of(survey, path))).into_iter();
    let folders_changed_at = survey.folders_changed_at(paths);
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
    Fingerprints {
        paths: found.collect(),
        has_stamps: survey.has_stamps(),
    }
}
