//! Sends the files of a run of an analysis, each into a folder that is named by its digest.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::path::{Path, PathBuf};

use api_types::analyses::run::{DIGEST_DIGITS, UploadedFile, base_name, place_of};
use api_types::limits::PART_BYTES_MAX;
use checksum::{Sha256, SizeAndTime};

use super::folder::Folder;
use super::messages::{display, unreadable};
use crate::error::CliError;
use crate::session::Session;

/// The files that the name of the upload has.
const NAMED_MAX: usize = 3;

/// Uploads files, which are listed by what the request calls them.
///
/// # Errors
/// Returns an error if a file cannot be read or changes, or the cluster has no room.
pub async fn send(
    session: &Session,
    files: &BTreeMap<String, PathBuf>,
) -> Result<Vec<UploadedFile>, CliError> {
    let mut uploaded = Vec::new();
    let mut places = BTreeSet::new();
    let mut paths = Vec::new();
    let mut times = Vec::new();
    for (name, path) in files {
        times.push(size_and_time(path)?);
        let digest = digest(path).map_err(unreadable(path))?;
        let place = place_of(&digest, name);
        if places.insert(place.clone()) {
            paths.push((path.clone(), PathBuf::from(place)));
        }
        uploaded.push(UploadedFile {
            name: name.clone(),
            upload: String::new(),
            digest,
        });
    }
    let folder = Folder::with_names(&paths, &[])?;
    // The archive notices any later change.
    for (path, time) in files.values().zip(times) {
        if !size_and_time(path)?.matches(time) {
            let message = format!("{} has changed while it was read", display(path));
            return Err(CliError::usage(message).hint("try again once it is complete"));
        }
    }
    session
        .output
        .status(&format!("upload: {}", folder.summary()));
    let names = files.keys().take(NAMED_MAX);
    let names = Vec::from_iter(names.map(|name| base_name(name).to_owned()));
    let id = Box::pin(super::send_listed(session, &folder, &names)).await?;
    for file in &mut uploaded {
        file.upload.clone_from(&id);
    }
    Ok(uploaded)
}

fn size_and_time(path: &Path) -> Result<SizeAndTime, CliError> {
    Ok(SizeAndTime::from(
        &path.metadata().map_err(unreadable(path))?,
    ))
}

/// See [`UploadedFile::digest`].
fn digest(path: &Path) -> std::io::Result<String> {
    let mut file = std::fs::File::open(path)?;
    let mut digests = Vec::new();
    let mut part = Vec::new();
    while file
        .by_ref()
        .take(PART_BYTES_MAX as u64)
        .read_to_end(&mut part)?
        > 0
    {
        digests.extend(Sha256::digest(&part));
        part.clear();
    }
    Ok(crate::receipt::sha256(&digests)[..DIGEST_DIGITS].into())
}
