//! Answers a request for the fingerprints of paths, for the plan of a study.

use model::files::fingerprint::{AskedPath, Fingerprint, Fingerprints};
use safepath::Survey;
use transport::message::{FileError, FilesResponse};

use super::error::FileErrorResponse;
use super::target::FileTarget;
use crate::files::fingerprint::{Sum, TEXT_CHARS_MAX, output_folder};

pub(super) fn of(
    target: &FileTarget,
    paths: &[AskedPath],
) -> Result<FilesResponse, FileErrorResponse> {
    let found = target.root.survey(|survey| {
        let changed_at = survey.folders_changed_at(paths.iter().map(|it| it.path.as_str()));
        Fingerprints {
            paths: paths
                .iter()
                .map(|it| examine(survey, it, changed_at))
                .collect(),
            has_stamps: survey.has_stamps(),
        }
    })?;
    Ok(FilesResponse::Fingerprints(found))
}

fn examine(survey: &mut Survey<'_>, asked: &AskedPath, folders_changed_at: i64) -> Fingerprint {
    let path = &asked.path;
    let (sum, folder) = if asked.is_output {
        (Sum::unread(survey, path), output_folder(survey, path))
    } else {
        (Sum::of(survey, path), None)
    };
    match sum.map_err(FileErrorResponse::from) {
        Ok(sum) => Fingerprint::Found {
            digest: sum.digest(),
            changed_at: sum.changed_at,
            folders_changed_at,
            folder,
            has_entries: sum.has_entries,
            outward_link: sum.outward_link,
        },
        Err(error) if error.code == FileError::NotFound => Fingerprint::Missing,
        Err(error) => Fingerprint::Unreadable(format!("{:.TEXT_CHARS_MAX$}", error.message)),
    }
}
