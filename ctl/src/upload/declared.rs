//! The uploads of a step of a study, which count by the names and contents of their files.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use api_types::jobs::request::JobRequest;

use super::folder::{Folder, Item};
use super::messages::unreadable;
use super::{is_local, local_paths};
use crate::error::CliError;
use crate::receipt;
use crate::session::Session;

/// The files whose changes a plan can name. All further ones share a digest.
const NAMED_FILES_MAX: usize = 1_000;
const OTHER_FILES: &str = "of further files";

/// What a step uploads.
#[derive(Default)]
pub struct Files {
    /// The IDs of the uploads that the cluster has.
    pub ids: Vec<String>,
    /// See [`api_types::studies::StudyStep::files`].
    pub digests: BTreeMap<String, String>,
}

/// Describes the uploads of a request, and sends them if `sends` is set. Leaves out earlier
/// downloads and the paths in `left_out`, unless the request names them.
///
/// # Errors
/// Returns an error if a file cannot be read, or changes meanwhile.
pub async fn files(
    session: &Session,
    request: &JobRequest,
    left_out: &BTreeSet<PathBuf>,
    sends: bool,
) -> Result<Files, CliError> {
    let (paths, ids): (Vec<_>, Vec<_>) =
        request.uploads.iter().cloned().partition(|it| is_local(it));
    let digests = ids.iter().map(|id| (id.clone(), ids.concat())).collect();
    let mut files = Files { ids, digests };
    if paths.is_empty() {
        return Ok(files);
    }
    let local = local_paths(request);
    let mut folder = Folder::for_job(&local, &[]).map_err(|error| error.field("upload"))?;
    leave_out(&mut folder, &local, left_out);
    if sends {
        for line in folder.left_out() {
            session.output.status(&format!("upload: {line}"));
        }
    }
    super::prepare(request, &mut folder)?;
    files.digests.extend(digests_of(&folder)?);
    if sends {
        let id = Box::pin(super::send_listed(session, &folder, &paths)).await?;
        files.ids.push(id);
    }
    Ok(files)
}

fn leave_out(folder: &mut Folder, named: &[&Path], left_out: &BTreeSet<PathBuf>) {
    let resolved = |path: &Path| path.canonicalize().ok();
    let named = Vec::from_iter(named.iter().filter_map(|path| resolved(path)));
    let here = resolved(Path::new(".")).unwrap_or_default();
    let mut others = BTreeSet::from_iter(left_out.iter().filter_map(|path| resolved(path)));
    others.retain(|path| named.iter().all(|own| !own.starts_with(path)));
    let parents = BTreeSet::from_iter(folder.files().filter_map(|(_, file)| file.path.parent()));
    for (path, entry) in parents.into_iter().flat_map(receipt::all_in) {
        if !entry.replaces_own && entry.is_unchanged(&path) && !named.contains(&path) {
            others.insert(path);
        }
    }
    let mut omitted = Vec::new();
    folder.items.retain(|name, item| {
        let path = match item {
            Item::File(file) => file.path.clone(),
            Item::Directory(_) | Item::Link(_) => here.join(name),
        };
        if others.contains(&path) {
            omitted.push(name.clone());
        }
        !path.ancestors().any(|above| others.contains(above))
    });
    let reason = "as files or results of the study";
    folder
        .omitted
        .extend(omitted.into_iter().map(|it| (it, reason)));
}

/// Sending a file fails if it has changed since it was listed, so these describe what is sent.
fn digests_of(folder: &Folder) -> Result<BTreeMap<String, String>, CliError> {
    let mut digests = BTreeMap::new();
    let mut others = Vec::new();
    for (name, item) in &folder.items {
        let digest = digest_of(item)?;
        if digests.len() < NAMED_FILES_MAX {
            digests.insert(receipt::escape(name), digest);
        } else {
            others.push(format!("{}\0{digest}\0", receipt::escape(name)));
        }
    }
    if !others.is_empty() {
        digests.insert(
            OTHER_FILES.into(),
            receipt::sha256(others.concat().as_bytes()),
        );
    }
    Ok(digests)
}

pub(super) fn digest_of(item: &Item) -> Result<String, CliError> {
    Ok(match item {
        Item::File(file) => {
            let content = receipt::sha256_of(&file.path).map_err(unreadable(&file.path))?;
            let is_executable = file.mode & 0o100 != 0;
            format!("{content} {is_executable}")
        }
        Item::Directory(_) => "folder".into(),
        Item::Link(target) => format!("link {}", receipt::escape(target)),
    })
}
