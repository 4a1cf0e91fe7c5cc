//! Sends what a job request names on this computer, and replaces it by the IDs of uploads.

pub mod archive;
pub mod declared;
pub mod earlier;
pub mod environment;
pub mod folder;
pub mod form_files;
pub mod from_windows;
mod git;
pub mod image;
pub(crate) mod local_engine;
mod messages;
pub mod results;
mod resumption;
pub mod rows;
mod rules;
pub mod volume;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use api_types::files::upload::{
    DIGEST_PREFIX, SoftwarePolicy, UploadKind, UploadPart, UploadRequest, UploadResponse,
};
use api_types::jobs::request::JobRequest;
use api_types::limits::TEMPLATE_BYTES_MAX;
use api_types::limits::{ENTRIES_PART_BYTES_MAX, ENTRY_BYTES_MAX, UPLOAD_PARTS_MAX};
use api_types::nodes::NodeList;
use api_types::problem::code;
use api_types::row::SEPARATOR;
use bytes::Bytes;
use checksum::Sha256;
use futures_util::{StreamExt, TryStreamExt, stream};
use reqwest::Method;

use self::archive::Archive;
use self::folder::Folder;
use crate::client::{Client, Request};
use crate::environment::is_for_python;
use crate::error::CliError;
use crate::output::progress::Progress;
use crate::output::{format, warn_once};
use crate::remote_paths;
use crate::session::Session;

/// Parts that are read or sent at once.
const PARTS_AT_ONCE: usize = 3;
/// How often the missing parts are sent. Each further round follows the loss of a head.
const ROUNDS_MAX: usize = 5;
/// Entries up to this size stay in the request, and with it in the history.
const INLINE_ENTRIES_BYTES_MAX: usize = 2_000_000;
/// More bytes in the copies of an upload for all tasks cause a warning.
const ARRAY_COPY_BYTES_MAX: u64 = 1 << 30;

/// Reads the part with an index. Blocks.
type Source = Arc<dyn Fn(usize) -> Result<Bytes, CliError> + Send + Sync>;

/// An upload that the cluster has.
struct Sent {
    id: String,
    /// The bytes that the cluster lacked.
    bytes: u64,
}

/// Uploads the local paths and the long entries of a request. `downloads` are left out of folders.
/// Selectors among the results that it takes become IDs.
///
/// # Errors
/// Returns an error if a file cannot be read, or the cluster has no room.
pub async fn attach(
    session: &Session,
    request: &mut JobRequest,
    downloads: &[String],
) -> Result<(), CliError> {
    if !request.results_of.is_empty() {
        Box::pin(crate::resolve::producers(session.client()?, request, &[])).await?;
    }
    Box::pin(image::attach(session, request, false)).await?;
    attach_files(session, request, downloads).await
}

/// Like [`attach`], and leaves its image and the results that it takes as they are named.
///
/// # Errors
/// As [`attach`].
pub async fn attach_files(
    session: &Session,
    request: &mut JobRequest,
    downloads: &[String],
) -> Result<(), CliError> {
    attach_with_limit(session, request, downloads, INLINE_ENTRIES_BYTES_MAX).await
}

/// Like [`attach`], for the smaller size of a template.
///
/// # Errors
/// As [`attach`].
pub async fn attach_to_template(
    session: &Session,
    request: &mut JobRequest,
) -> Result<(), CliError> {
    Box::pin(image::attach(session, request, true)).await?;
    let fits = serde_json::to_vec(request).is_ok_and(|json| json.len() <= TEMPLATE_BYTES_MAX / 2);
    attach_with_limit(session, request, &[], if fits { usize::MAX } else { 0 }).await
}

async fn attach_with_limit(
    session: &Session,
    request: &mut JobRequest,
    downloads: &[String],
    inline_bytes_max: usize,
) -> Result<(), CliError> {
    remote_paths::convert(request);
    let folder = scan(session, request, downloads)?;
    let entries = long_entries(request, inline_bytes_max)?;
    Box::pin(environment::attach(session, request, downloads)).await?;
    if let Some(folder) = folder {
        Box::pin(warn_of_copies(session, request, folder.size())).await;
        let paths = Vec::from_iter(request.uploads.extract_if(.., |path| is_local(path)));
        request
            .uploads
            .push(Box::pin(send_folder(session, folder, &paths)).await?);
    }
    if !entries.is_empty() {
        let count = request.entries.len() + request.rows.len();
        let upload = UploadRequest {
            name: format!("{count} entries"),
            kind: UploadKind::Entries,
            parts: Vec::new(),
        };
        let parts = entries.len();
        let sent = Box::pin(send(
            session,
            upload,
            parts,
            Arc::new(move |index| Ok(entries[index].clone())),
        ))
        .await?;
        request.entries_upload = Some(sent.id);
        request
            .array
            .get_or_insert_with(|| format!("0-{}", count - 1));
        request.entries = Vec::new();
        request.rows = Vec::new();
    }
    Ok(())
}

/// Warns if many bytes are written because each task gets its own copy of a folder.
async fn warn_of_copies(session: &Session, request: &JobRequest, bytes: u64) -> Option<()> {
    let tasks = match &request.array {
        Some(list) => {
            let ranges = notation::parse::indices::parse(list.split('%').next()?)?;
            ranges
                .iter()
                .map(|range| u64::from((range.last - range.first) / range.step) + 1)
                .sum()
        }
        None => (request.entries.len() + request.rows.len()) as u64,
    };
    let total = Some(bytes.saturating_mul(tasks)).filter(|total| *total > ARRAY_COPY_BYTES_MAX)?;
    let cause = if request.run_as_root {
        "as root".into()
    } else {
        let nodes: NodeList = session
            .client()
            .ok()?
            .request_json(&Request::get("/nodes"))
            .await
            .ok()?;
        let node = nodes.items.iter().find(|node| node.copies_uploads)?;
        format!("on nodes such as {}", format::sanitize(&node.name))
    };
    warn_once(&format!(
        "{cause}, each task gets a copy of the upload, {} in all: put large data into a volume \
         with goctl cp",
        format::size(total)
    ));
    Some(())
}

/// Removes what [`attach`] would send, so that the cluster can check the rest of a request.
///
/// # Errors
/// Returns an error if an entry is invalid.
pub fn omit_local(request: &mut JobRequest) -> Result<(), CliError> {
    remote_paths::convert(request);
    request.uploads.retain(|path| !is_local(path));
    request.environment.take_if(|file| is_local(file));
    if let Some(file) = request.image.as_ref().filter(|name| image::is_path(name)) {
        return Err(CliError::usage("an image in a file cannot be checked")
            .field("--image")
            .hint(format!("use the name that goctl images push {file} prints")));
    }
    if !long_entries(request, INLINE_ENTRIES_BYTES_MAX)?.is_empty() {
        let count = request.entries.len() + request.rows.len();
        request
            .array
            .get_or_insert_with(|| format!("0-{}", count - 1));
        request.entries.clear();
        request.rows.clear();
        request.columns.clear();
    }
    Ok(())
}

/// True for a path on this computer, false for the ID of an upload.
pub fn is_local(text: &str) -> bool {
    !text.starts_with(DIGEST_PREFIX)
}

/// Lists the local files of a request, and says how much they are and what is left out.
///
/// # Errors
/// Returns an error if a path cannot be uploaded.
pub fn scan(
    session: &Session,
    request: &JobRequest,
    downloads: &[String],
) -> Result<Option<Folder>, CliError> {
    let paths = local_paths(request);
    if paths.is_empty() {
        return Ok(None);
    }
    let mut folder = Folder::for_job(&paths, downloads).map_err(|error| error.field("--upload"))?;
    let converted = prepare(request, &mut folder)?;
    session
        .output
        .status(&format!("upload: {}", folder.summary()));
    for line in folder.left_out().into_iter().chain(converted) {
        session.output.status(&format!("  {line}"));
    }
    if is_for_python() {
        warn_of_downloads(&folder, &paths);
    }
    Ok(Some(folder))
}

/// Python hides the status, and has no `--download` that names the results of a job.
fn warn_of_downloads(folder: &Folder, named: &[&Path]) {
    let left_out = folder.earlier_downloads();
    if !left_out.is_empty() {
        let names = format::paths(left_out);
        warn_once(&format!(
            "left out as earlier downloads, unless uploads names them: {names}"
        ));
    }
    let files = folder
        .files()
        .map(|(name, file)| (file.path.as_path(), name));
    let files = BTreeMap::from_iter(files);
    let tops = Vec::from_iter(named.iter().filter_map(|path| path.canonicalize().ok()));
    let mut sent = BTreeSet::new();
    for base in BTreeSet::from_iter(files.keys().flat_map(|file| file.ancestors().skip(1))) {
        // The receipt of a download that the user has named lies above it.
        let is_below = |top: &&PathBuf| *top != base && top.starts_with(base);
        for (path, entry) in crate::receipt::all_in(base) {
            let is_named = tops
                .iter()
                .filter(is_below)
                .any(|top| path.starts_with(top));
            let name = files
                .get(&*path)
                .filter(|_| !is_named && entry.is_unchanged(&path));
            sent.extend(name.copied());
        }
    }
    if !sent.is_empty() {
        let names = format::paths(&sent);
        warn_once(&format!(
            "earlier downloads are sent, unless .goignore has them: {names}"
        ));
    }
}

/// Makes the files fit for a job, and returns a line about each that it has converted.
fn prepare(request: &JobRequest, folder: &mut Folder) -> Result<Vec<String>, CliError> {
    let converted = from_windows::adapt_scripts(request, folder)?;
    from_windows::warn_of_backslashes(request, folder);
    if request.script.is_some() && folder.contains(Path::new("cmd.sh")) {
        let message = "the upload has a file cmd.sh, which the script of the job would replace";
        return Err(CliError::usage(message)
            .field("--upload")
            .hint("rename it, or name it in .goignore"));
    }
    Ok(Vec::from_iter(converted))
}

/// The paths on this computer that a request uploads.
pub fn local_paths(request: &JobRequest) -> Vec<&Path> {
    request
        .uploads
        .iter()
        .filter(|path| is_local(path))
        .map(Path::new)
        .collect()
}

/// What tells the cluster that jobs upload the same local paths, without naming them.
pub fn folder_id(request: &JobRequest) -> Option<String> {
    let mut paths = std::collections::BTreeSet::new();
    for path in local_paths(request) {
        let mut bytes = path
            .canonicalize()
            .ok()?
            .into_os_string()
            .into_encoded_bytes();
        bytes.push(0);
        paths.insert(bytes);
    }
    (!paths.is_empty()).then(|| crate::receipt::sha256(&Vec::from_iter(paths).concat()))
}

/// Begins again if a log has grown meanwhile.
async fn send_folder(
    session: &Session,
    mut folder: Folder,
    paths: &[String],
) -> Result<String, CliError> {
    folder.copy_changed()?;
    for _ in 0..ROUNDS_MAX {
        match send_listed(session, &folder, paths).await {
            Err(_) if folder.copy_changed()? => {}
            result => return result,
        }
    }
    send_listed(session, &folder, paths).await
}

async fn send_listed(
    session: &Session,
    folder: &Folder,
    paths: &[String],
) -> Result<String, CliError> {
    let size = folder.size();
    let remedy = format!(
        "the largest parts are {}: name them in .goignore, or put them into a volume with goctl cp",
        folder.largest_parts()
    );
    let archive = Archive::new(folder)?;
    let ranges = archive.parts();
    // The cluster checks that too, but only after all files were read for their digests.
    if let Some(quota) = quota(session.client()?).await.filter(|quota| size > *quota) {
        let message = format!(
            "{} exceed the upload quota of {}",
            format::size(size),
            format::size(quota)
        );
        return Err(CliError::new(crate::error::ErrorKind::Forbidden, message)
            .field("--upload")
            .hint(remedy));
    }
    if ranges.len() > UPLOAD_PARTS_MAX {
        return Err(CliError::usage(format!(
            "{} are too much for one upload",
            format::size(size)
        ))
        .field("--upload")
        .hint(remedy));
    }
    let names = paths
        .iter()
        .map(|path| folder::own_name(Path::new(path)).display().to_string());
    let upload = UploadRequest {
        name: Vec::from_iter(names).join(", "),
        ..UploadRequest::default()
    };
    let parts = ranges.len();
    let sent = send(
        session,
        upload,
        parts,
        Arc::new(move |index| archive.read(ranges[index].clone())),
    )
    .await;
    let sent = sent.map_err(|error| {
        if error.has_code(code::QUOTA_EXCEEDED) {
            error.hint(remedy)
        } else {
            error
        }
    })?;
    session.output.status(&match sent.bytes {
        0 => "upload: sent nothing: the cluster has all of it".into(),
        bytes => format!("upload: sent {}", format::size(bytes)),
    });
    Ok(sent.id)
}

/// `None` if the token may not read it.
async fn quota(client: &Client) -> Option<u64> {
    let policy: SoftwarePolicy = client
        .request_json(&Request::get("/policy/software"))
        .await
        .ok()?;
    policy.upload_quota_bytes
}

/// Computes the digests of `count` parts, and sends those that the cluster lacks.
async fn send(
    session: &Session,
    mut upload: UploadRequest,
    count: usize,
    source: Source,
) -> Result<Sent, CliError> {
    let client = session.client()?;
    let has_entries = upload.kind == UploadKind::Entries;
    let described = stream::iter(0..count).map(|index| {
        let source = source.clone();
        blocking(move || Ok(describe(&source(index)?, has_entries)))
    });
    let mut described = described.buffered(PARTS_AT_ONCE);
    let mut progress = Progress::new(None).only_if(!session.output.quiet);
    let mut read = 0;
    while let Some(part) = described.try_next().await? {
        read += u64::from(part.size_bytes);
        progress.show(read);
        upload.parts.push(part);
    }
    drop(progress);

    let create = Request::new(Method::POST, "/uploads")
        .body(&upload)?
        .idempotent()
        .long_poll();
    let mut bytes = 0;
    for _ in 0..ROUNDS_MAX {
        let UploadResponse { id, missing } = client.request_json(&create).await?;
        if missing.is_empty() {
            return Ok(Sent { id, bytes });
        }
        bytes += send_missing(session, &upload.parts, missing, &source).await?;
    }
    Err(CliError::failed("the heads do not keep the upload")
        .hint("ask an administrator to run goctl admin health"))
}

/// Sends the parts with these digests, and returns their size.
async fn send_missing(
    session: &Session,
    parts: &[UploadPart],
    missing: Vec<String>,
    source: &Source,
) -> Result<u64, CliError> {
    let (client, mut bytes) = (session.client()?, 0);
    let mut missing = BTreeSet::from_iter(missing);
    let parts = Vec::from_iter(
        parts
            .iter()
            .enumerate()
            .filter(|(_, part)| missing.remove(&part.digest)),
    );
    let total = parts
        .iter()
        .map(|(_, part)| u64::from(part.size_bytes))
        .sum::<u64>();
    let mut progress = Progress::new(Some(total)).only_if(!session.output.quiet);
    let sends =
        stream::iter(parts).map(|(index, part)| send_part(client, source.clone(), index, part));
    let mut sends = sends.buffer_unordered(PARTS_AT_ONCE);
    while let Some(size) = sends.try_next().await? {
        bytes += u64::from(size);
        progress.show(bytes);
    }
    Ok(bytes)
}

async fn send_part(
    client: &Client,
    source: Source,
    index: usize,
    part: &UploadPart,
) -> Result<u32, CliError> {
    let content = blocking(move || source(index)).await?;
    let request = Request::new(Method::PUT, format!("/upload-parts/{}", part.digest))
        .content(move || content.clone().into());
    match client.execute_retrying(&request).await {
        Ok(_) => Ok(part.size_bytes),
        Err(error) => Err(error.hint("nothing was submitted; the same command resumes the upload")),
    }
}

fn describe(content: &[u8], has_entries: bool) -> UploadPart {
    let entries = if has_entries {
        content.iter().filter(|byte| **byte == 0).count()
    } else {
        0
    };
    UploadPart {
        digest: format!("{DIGEST_PREFIX}{}", hex::encode(Sha256::digest(content))),
        size_bytes: u32::try_from(content.len()).unwrap_or(u32::MAX),
        entries: u32::try_from(entries).unwrap_or(u32::MAX),
    }
}

/// The parts of an upload with the entries or rows; none if they fit into the request.
fn long_entries(request: &JobRequest, inline_bytes_max: usize) -> Result<Vec<Bytes>, CliError> {
    let values = request.entries.iter().chain(request.rows.iter().flatten());
    let size: usize = values
        .chain(&request.script)
        .map(|value| value.len() + 2)
        .sum();
    if size <= inline_bytes_max {
        return Ok(Vec::new());
    }
    let separator = SEPARATOR.to_string();
    let entries = request
        .entries
        .iter()
        .cloned()
        .chain(request.rows.iter().map(|row| row.join(&separator)));
    let mut parts = Vec::new();
    let mut part = Vec::new();
    for (index, entry) in entries.enumerate() {
        let has_columns =
            request.columns.is_empty() || entry.split(SEPARATOR).count() == request.columns.len();
        if entry.len() > ENTRY_BYTES_MAX || entry.contains('\0') || !has_columns {
            let message = format!(
                "entry {index} must have at most {ENTRY_BYTES_MAX} bytes, no NUL, and all columns"
            );
            return Err(CliError::usage(message)
                .hint("put the data into a file, and use its name as the entry"));
        }
        if part.len() + entry.len() >= ENTRIES_PART_BYTES_MAX {
            parts.push(std::mem::take(&mut part).into());
        }
        part.extend(entry.bytes().chain([0]));
    }
    parts.extend((!part.is_empty()).then(|| part.into()));
    Ok(parts)
}

/// Runs file I/O on another thread.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, CliError> + Send + 'static,
) -> Result<T, CliError> {
    let result = tokio::task::spawn_blocking(work).await;
    result.map_err(|panic| CliError::failed(panic.to_string()))?
}
