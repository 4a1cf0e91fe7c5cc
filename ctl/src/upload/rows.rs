//! The uploads of a step whose paths have `{row.COLUMN}`. Each goes only to the task of its row.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use api_types::jobs::request::JobRequest;
use api_types::studies::StudyStep;

use super::archive::Archive;
use super::declared::digest_of;
use super::folder::{File, Folder, Item, name_in_job};
use crate::error::CliError;
use crate::receipt;
use crate::session::Session;

const PLACEHOLDER: &str = "{row.";
/// The name of the list of [`StudyStep::row_upload`]. It precedes those of all other files.
const LIST: &str = "\u{1}rows";
const NUMBER_BYTES: usize = size_of::<u64>();

/// Moves such uploads out of the request of a step, describes them, and sends them if `sends` is
/// set. Returns the folders that its other uploads must leave out.
///
/// # Errors
/// Returns an error if a row names no file, or one that cannot be read.
pub async fn attach(
    session: &Session,
    step: &mut StudyStep,
    sends: bool,
) -> Result<Vec<PathBuf>, CliError> {
    let uploads = &mut step.request.uploads;
    let patterns = Vec::from_iter(uploads.extract_if(.., |path| path.contains(PLACEHOLDER)));
    if patterns.is_empty() {
        return Ok(Vec::new());
    }
    let tops = folders_of(&patterns, &super::local_paths(&step.request))?;
    let invalid = |cause: String| CliError::usage(cause).field("upload");
    let paths = paths_of(&step.request, &patterns).map_err(invalid)?;
    let names = Vec::from_iter(paths.iter().map(|path| name_in_job(path)));
    let mut by_name = BTreeMap::new();
    for (name, path) in names.iter().zip(&paths) {
        if let Some(other) = by_name.insert(name.clone(), path.clone())
            && other.canonicalize().ok() != path.canonicalize().ok()
        {
            let both = format!("{} and {}", other.display(), path.display());
            return Err(invalid(format!("{both} would have one name in a task"))
                .hint("put them below the folder of the study"));
        }
    }
    let named = Vec::from_iter(by_name.into_iter().map(|(name, path)| (path, name)));
    let mut folder = Folder::with_names(&named, &[]).map_err(|error| error.field("upload"))?;
    let mut digests = BTreeMap::new();
    for (_, name) in &named {
        digests.insert(name, content_of(&folder, name)?);
    }
    let describe = |name: &PathBuf| (receipt::escape(name), digests[name].clone());
    let rows = names.chunks(patterns.len());
    step.row_files = rows.map(|row| row.iter().map(describe).collect()).collect();
    if sends {
        add_list(&mut folder, &names, patterns.len())?;
        let id = Box::pin(super::send_listed(session, &folder, &patterns)).await?;
        step.row_upload = Some(id);
    }
    Ok(tops)
}

/// The folders before the placeholders. Fails if another upload would have files of rows anyway.
fn folders_of(patterns: &[String], others: &[&Path]) -> Result<Vec<PathBuf>, CliError> {
    let mut folders = Vec::new();
    for pattern in patterns {
        let fixed = pattern.split(PLACEHOLDER).next().unwrap_or_default();
        let folder = fixed.rfind('/').map_or(".", |end| &fixed[..=end]);
        let folder = Path::new(folder).canonicalize().unwrap_or_default();
        let is_same = |other: &&&Path| other.canonicalize().is_ok_and(|other| other == folder);
        if let Some(other) = others.iter().find(is_same) {
            let message = format!("{other:?} would give each task the files of {pattern}");
            let hint = "put these into a folder of their own, as in data/{row.file}";
            return Err(CliError::usage(message).field("upload").hint(hint));
        }
        folders.push(folder);
    }
    Ok(folders)
}

/// The path for each row and pattern.
fn paths_of(request: &JobRequest, patterns: &[String]) -> Result<Vec<PathBuf>, String> {
    if request.rows.is_empty() {
        return Err(format!("{} needs a sheet: add `each_row`", patterns[0]));
    }
    let mut paths = Vec::new();
    for (number, row) in (1..).zip(&request.rows) {
        for pattern in patterns {
            let mut parts = pattern.split(PLACEHOLDER);
            let mut path = parts.next().unwrap_or_default().to_owned();
            for part in parts {
                let (column, rest) = part.split_once('}').unwrap_or((part, ""));
                let position = request.columns.iter().position(|name| name == column);
                let position = position.ok_or(format!("the sheet has no column {column}"))?;
                let value = row.get(position).filter(|value| !value.is_empty());
                path += value.ok_or(format!("row {number} has no value for {column}"))?;
                path += rest;
            }
            if !Path::new(&path).exists() {
                return Err(format!("row {number} names {path:?}, which does not exist"));
            }
            paths.push(path.into());
        }
    }
    Ok(paths)
}

/// A digest of a file, or of all in a folder.
fn content_of(folder: &Folder, name: &Path) -> Result<String, CliError> {
    let mut all = String::new();
    let from_name = folder.items.range(name.to_owned()..);
    for (own, item) in from_name.take_while(|(own, _)| own.starts_with(name)) {
        all += &format!("{}\0{}\0", receipt::escape(own), digest_of(item)?);
    }
    Ok(receipt::sha256(all.as_bytes()))
}

/// Adds the list that tells each task where its files are in the archive.
fn add_list(folder: &mut Folder, names: &[PathBuf], per_row: usize) -> Result<(), CliError> {
    let mut list = tempfile::NamedTempFile::new()?;
    let file = File {
        path: list.path().into(),
        size: ((1 + 2 * names.len()) * NUMBER_BYTES) as u64,
        // Equal files then give an equal upload.
        modified: UNIX_EPOCH,
        mode: 0o644,
    };
    folder.items.insert(LIST.into(), Item::File(file));
    let archive = Archive::new(folder)?;
    let mut numbers = vec![per_row as u64];
    for name in names {
        let range = archive.range_of(name).ok_or_else(|| {
            let message = format!("a row names {name:?}, which is no file of its own");
            CliError::usage(message).field("upload")
        })?;
        numbers.extend([range.start, range.end]);
    }
    let bytes = numbers.into_iter().flat_map(u64::to_be_bytes);
    list.write_all(&Vec::from_iter(bytes))?;
    list.as_file().set_modified(UNIX_EPOCH)?;
    folder.copies.push(list.into_temp_path());
    Ok(())
}
