//! `cp` to and from volumes, which needs no job.

use std::path::Path;

use api_types::files::FilePage;
use api_types::files::record::VolumeFilesQuery;
use api_types::problem::code;

use super::download::{Download, Overwrite};
use crate::args::files::{VolumeArgs, VolumePath};
use crate::client::records::RecordStream;
use crate::client::{Request, percent_encode};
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

/// Copies a file or folder of a volume to this computer.
///
/// # Errors
/// Returns the error of the server, or an error if not all of it was copied.
pub async fn download(
    session: &Session,
    from: &VolumePath,
    to: &Path,
    args: &VolumeArgs,
) -> Result<(), CliError> {
    let (route, mut query) = on_one_node(session, from, args).await?;
    let is_directory = to.is_dir() || to.to_string_lossy().ends_with(std::path::is_separator);
    let to = match Path::new(&from.path).file_name() {
        Some(name) if is_directory && !from.is_contents => to.join(name),
        Some(_) | None => to.into(),
    };
    let download = Download {
        from: from.path.clone(),
        to,
        overwrite: Overwrite::Always,
        moves_others: false,
    };
    query.checksums_after = download.may_have_files().then_some(0);
    let stream = RecordStream::open(session.client()?, format!("{route}/content"), &query).await?;
    download.receive(session, stream).await
}

/// Copies a file or folder of this computer to a volume.
///
/// # Errors
/// Returns an error if a file cannot be read or written.
pub async fn upload(
    session: &Session,
    from: &Path,
    to: &VolumePath,
    args: &VolumeArgs,
) -> Result<(), CliError> {
    let client = session.client()?;
    let (route, mut query) = on_one_node(session, to, args).await?;
    let is_directory = match client.execute(&Request::get(&route).query(&query)?).await {
        Err(error)
            if error.has_code(code::FILE_NOT_FOUND) || error.has_code(code::NOT_A_DIRECTORY) =>
        {
            to.is_directory
        }
        listed => listed.map(|()| true)?,
    };
    let name = if !is_directory {
        let (parent, name) = to.path.rsplit_once('/').unwrap_or(("", &to.path));
        query.path = Some(parent.into());
        name.into()
    } else if from == "." || from.to_string_lossy().ends_with("/.") {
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
        if error.kind != ErrorKind::Unreachable {
            error
        } else if is_directory || !from.is_dir() {
            error.hint("run the same command again to resume")
        } else {
            // The same command would copy into the folder that this one has created.
            error.hint(format!(
                "to resume, repeat it with the source {}",
                from.join(".").display()
            ))
        }
    })?;
    session
        .output
        .status(&format!("{}:/{}: {summary}", to.volume, to.path));
    super::print_reused(session, reused_bytes);
    Ok(())
}
