//! Checks the files that a user has picked from volumes for a run.

use std::collections::BTreeMap;

use api_types::files::record::VolumeFilesQuery;
use api_types::problem::FieldError;
use futures_util::{StreamExt, stream};
use results::analysis::form::VolumeFile;

use crate::backend::files::FileRef;
use crate::files::stream::from_node;
use crate::files::{Access, FileTarget, node_error, volumes::volume_files};
use crate::limits::FIELD_ERRORS_MAX;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// The files that one request has open on a node.
const OPEN_FILES_MAX: usize = 4;

/// The version of each file. `files` names the field or the row of each.
///
/// # Errors
/// Those that are no files which the caller can read.
pub(crate) async fn versions(
    caller: &Caller,
    project: &str,
    files: BTreeMap<VolumeFile, String>,
) -> Result<BTreeMap<VolumeFile, u64>, Error> {
    let mut by_volume = BTreeMap::<_, Vec<_>>::new();
    for (file, place) in files {
        let own = by_volume.entry(file.volume.clone()).or_default();
        own.push((file, place));
    }
    let query = VolumeFilesQuery {
        project: Some(project.into()),
        ..VolumeFilesQuery::default()
    };
    let mut versions = BTreeMap::new();
    let mut errors = Vec::new();
    for (volume, files) in by_volume {
        let found = volume_files::find(caller, &volume, &query, Access::Read).await;
        let target = match found {
            Ok(target) => target,
            Err(error) => {
                let (file, place) = &files[0];
                errors.push(refusal(file, place, error)?);
                continue;
            }
        };
        let target = &target;
        let checks = files.into_iter().map(|(file, place)| async move {
            let version = version(caller, target, &file.path).await;
            (file, place, version)
        });
        let mut checks = stream::iter(checks).buffered(OPEN_FILES_MAX);
        while errors.len() < FIELD_ERRORS_MAX
            && let Some((file, place, version)) = checks.next().await
        {
            match version {
                Ok(version) => drop(versions.insert(file, version)),
                Err(error) => errors.push(refusal(&file, &place, error)?),
            }
        }
    }
    if errors.is_empty() {
        Ok(versions)
    } else {
        Err(Error::invalid_fields(errors))
    }
}

/// Fails for a folder, which would grant more than one file.
async fn version(caller: &Caller, volume: &FileTarget, path: &str) -> Result<u64, Error> {
    let file = FileRef {
        path: path.into(),
        ..volume.file.clone()
    };
    let opened = from_node(caller.service.backend().files().open(file)).await;
    let opened = opened.map_err(|error| node_error(error, &volume.node))?;
    Ok(opened.version)
}

/// Names the row, unless the cause is a failure of the cluster.
fn refusal(file: &VolumeFile, place: &str, error: Error) -> Result<FieldError, Error> {
    if error.code.is_server_error() || error.retry_after.is_some() {
        return Err(error);
    }
    Ok(FieldError {
        field: place.into(),
        message: format!(
            "`{}:{:.200}` cannot be used: {}",
            file.volume, file.path, error.detail
        ),
        hint: "pick a file that you can read".into(),
    })
}
