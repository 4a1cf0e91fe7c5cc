//! `cp` to and from volumes, which needs no job.

use std::path::{Path, PathBuf};

use api_types::files::FilePage;
use api_types::files::record::VolumeFilesQuery;
use api_types::problem::code;
use notation::result_paths::unescape;

use super::download::{Download, Others, Overwrite};
use crate::args::files::{VolumeArgs, VolumePath};
use crate::client::records::RecordStream;
use crate::client::{Request, percent_encode};
use crate::destination::Destination;
use crate::error::{CliError, ErrorKind};
use crate::session::Session;
use crate::upload::folder::{Folder, own_name};
use crate::upload::volume::VolumeCopy;

/// The route that lists a directory of a volume, and its query.
pub(super) fn listing(at: &VolumePath, args: &VolumeArgs) -> (String, VolumeFilesQuery) {
    let query = VolumeFilesQuery {
        path: Some(at.path.clone()),
        project: args.project.clone(),
        node: args.node.clone(),
        ..VolumeFilesQuery::default()
    };
    (
        format!("/volumes/{}/files", percent_encode(&at.volume)),
        query,
    )
}

/// Like [`listing`], with the node that the cluster chooses. A volume may differ between nodes, so
/// a repeated request must not go to another one.
async fn on_one_node(
    session: &Session,
    at: &VolumePath,
    args: &VolumeArgs,
) -> Result<(String, VolumeFilesQuery), CliError> {
    let (route, mut query) = listing(at, args);
    let top = Request::get(&route).query(&VolumeFilesQuery {
        path: None,
        ..query.clone()
    })?;
    // A user may lack the permission to list the top. Other errors show in the next request.
    if let Ok(page) = session.client()?.request_json::<FilePage>(&top).await {
        query.node = Some(page.node);
    }
    Ok((route, query))
}

/// The first names in a directory of a volume. `None` if the path is missing, or no directory.
async fn first_names(
    session: &Session,
    route: &str,
    query: &VolumeFilesQuery,
) -> Result<Option<Vec<PathBuf>>, CliError> {
    let request = Request::get(route).query(query)?;
    match session.client()?.request_json::<FilePage>(&request).await {
        Ok(page) => {
            let names = page.items.iter().map(|file| unescape(&file.name));
            Ok(Some(names.collect()))
        }
        Err(error)
            if error.has_code(code::FILE_NOT_FOUND) || error.has_code(code::NOT_A_DIRECTORY) =>
        {
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

/// Copies a file or folder of a volume to this computer.
///
/// # Errors
/// Returns the error of the server, or an error if not all of it was copied.
pub(crate) async fn download(
    session: &Session,
    from: &VolumePath,
    to: &Path,
    destination: &Destination,
    args: &VolumeArgs,
) -> Result<(), CliError> {
    let (route, mut query) = on_one_node(session, from, args).await?;
    let to = match Path::new(&from.path).file_name() {
        Some(_) if from.is_contents => to.into(),
        Some(name) if destination.is_parent => to.join(name),
        // The download itself reports a source that cannot be read.
        Some(name) => match first_names(session, &route, &query).await {
            Err(error) if error.kind == ErrorKind::Unreachable => return Err(error),
            Ok(Some(_)) if !to.exists() => {
                destination.remember();
                to.into()
            }
            Ok(Some(names)) if to.is_dir() && !destination.takes_folder(to, &names)? => to.into(),
            Ok(_) | Err(_) if to.is_dir() => to.join(name),
            Ok(_) | Err(_) => to.into(),
        },
        None => to.into(),
    };
    let download = Download {
        allows_outdated: true,
        warns_of_inputs: false,
        from: from.path.clone(),
        to,
        overwrite: Overwrite::Always,
        others: Others::default(),
        allows_unsuccessful: true,
    };
    query.checksums_after = download.may_have_files().then_some(0);
    let stream = RecordStream::open(session.client()?, format!("{route}/content"), &query).await?;
    download.receive(session, stream).await
}

/// Copies a file or folder of this computer to a volume.
///
/// # Errors
/// Returns an error if a file cannot be read or written.
pub(crate) async fn upload(
    session: &Session,
    from: &Path,
    to: &VolumePath,
    destination: &Destination,
    args: &VolumeArgs,
) -> Result<(), CliError> {
    let client = session.client()?;
    let (route, mut query) = on_one_node(session, to, args).await?;
    let is_contents = from == "." || from.to_string_lossy().ends_with("/.");
    let is_folder = from.is_dir() && !is_contents;
    let is_directory = match first_names(session, &route, &query).await? {
        Some(names) if is_folder => destination.takes_folder(from, &names)?,
        Some(_) => true,
        None => to.is_directory,
    };
    if is_folder && !is_directory {
        destination.remember();
    }
    let name = if !is_directory {
        let (parent, name) = to.path.rsplit_once('/').unwrap_or(("", &to.path));
        query.path = Some(parent.into());
        name.into()
    } else if is_contents {
        Default::default()
    } else {
        own_name(from)
    };
    let folder = Folder::for_copy(from, &name)?;
    for line in folder.left_out() {
        session.output.status(&line);
    }
    let summary = folder.summary()
        + &query
            .node
            .as_ref()
            .map(|node| format!(", through {node}"))
            .unwrap_or_default();
    let copy = VolumeCopy {
        client,
        route: format!("{route}/content"),
        query: &query,
        folder: &folder,
        shows_progress: !session.output.quiet,
    };
    let reused_bytes = Box::pin(copy.run()).await.map_err(|error| {
        if error.kind == ErrorKind::Unreachable {
            error.hint("run the same command again to resume")
        } else {
            error
        }
    })?;
    session
        .output
        .status(&format!("{}:/{}: {summary}", to.volume, to.path));
    super::print_reused(session, reused_bytes);
    Ok(())
}
