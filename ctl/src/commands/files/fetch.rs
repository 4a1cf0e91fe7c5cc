//! Downloads to files, which are renamed to their final name when complete.
//!
//! A partial download is stored next to the target with its version in the name
//! (`NAME.VERSION.part`), so that it can be resumed, also by a later command, and never mixes two
//! versions of the file.

use std::ffi::OsString;
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};

use api_types::problem::code;
use reqwest::{Response, StatusCode};
use tokio::time::Instant;

use super::target::Target;
use crate::client::{Client, Request, response_interrupted};
use crate::error::{CliError, ErrorKind};
use crate::limits::{DOWNLOAD_RESTARTS_MAX, OUTAGE_TIMEOUT, POLL_INTERVAL_MAX, POLL_INTERVAL_MIN};
use crate::output::progress::Progress;
use crate::output::write_stdout;
use crate::output::{format, print_stderr};

/// A longer name leaves no room for a version, so its digest stands for it.
const NAME_BYTES_MAX: usize = 180;

/// A partial download.
struct Part {
    path: PathBuf,
    /// Version of the file, from its `ETag`.
    tag: String,
    bytes: u64,
}

/// Downloads a response that is not resumed, and returns the number of bytes.
pub(super) async fn whole(response: Response, target: &Target) -> Result<u64, CliError> {
    match target {
        Target::Out => copy(response, write_stdout).await,
        Target::Device(to) => {
            let file = OpenOptions::new().write(true).open(to);
            let mut file = file.map_err(|error| failed(to, &error))?;
            let write = |chunk: &[u8]| file.write_all(chunk).map_err(|error| failed(to, &error));
            copy(response, write).await
        }
        Target::File(to) => whole_to_file(response, to).await,
    }
}

async fn copy(
    mut response: Response,
    mut write: impl FnMut(&[u8]) -> Result<(), CliError>,
) -> Result<u64, CliError> {
    let mut bytes = 0;
    while let Some(chunk) = response
        .chunk()
        .await
        .map_err(|error| response_interrupted(&error))?
    {
        write(&chunk)?;
        bytes += chunk.len() as u64;
    }
    Ok(bytes)
}

async fn whole_to_file(response: Response, to: &Path) -> Result<u64, CliError> {
    let mut part = Part {
        path: sibling(to, "new"),
        tag: String::new(),
        bytes: 0,
    };
    // A partial archive is useless, so remove it on any error or interrupt.
    let temp_file = TempFile(part.path.clone());
    let got = part.append(response).await;
    got.map_err(|error| error.hint("run the command again: archives cannot be resumed"))?;
    rename(&part.path, to)?;
    drop(temp_file);
    Ok(part.bytes)
}

/// Removes a temporary file on drop, unless it was renamed.
struct TempFile(PathBuf);

impl Drop for TempFile {
    fn drop(&mut self) {
        // The file may not have been created.
        let _ = fs::remove_file(&self.0);
    }
}

/// Downloads a file with retries, and resumes an earlier partial download.
pub(super) async fn to_file(
    client: &Client,
    request: impl Fn() -> Result<Request, CliError>,
    to: &Path,
) -> Result<u64, CliError> {
    let mut part = find_partial(to);
    let (mut pause, mut last_progress) = (POLL_INTERVAL_MIN, Instant::now());
    let mut versions = 0;
    let mut has_warned = false;
    loop {
        let before = part.as_ref().map(|part| part.bytes);
        let version = part.as_ref().map(|part| part.tag.clone());
        let got = fetch_range(client, request()?, to, &mut part).await;
        let now = part.as_ref().map(|part| &part.tag);
        versions += usize::from(version.as_ref().is_some_and(|one| Some(one) != now));
        match got {
            Ok(()) => break,
            Err(_) if versions >= DOWNLOAD_RESTARTS_MAX => {
                let message = "the file keeps changing during the download";
                let hint = "download it after the job has finished, or copy it in the job first";
                return Err(CliError::failed(message).hint(hint));
            }
            Err(error) if error.has_code(code::RANGE_NOT_SATISFIABLE) && part.is_some() => {
                remove_partial(part.take())?;
            }
            Err(error) if !is_temporary(&error) || last_progress.elapsed() > OUTAGE_TIMEOUT => {
                return Err(match &part {
                    Some(part) if part.bytes > 0 => {
                        error.hint("run the same command again to resume")
                    }
                    Some(_) | None => error,
                });
            }
            Err(_) if before != part.as_ref().map(|part| part.bytes) => {
                (pause, last_progress) = (POLL_INTERVAL_MIN, Instant::now());
            }
            Err(error) => {
                if !has_warned && last_progress.elapsed() > POLL_INTERVAL_MAX {
                    has_warned = true;
                    let cause = format::sanitize(&error.message);
                    let minutes = OUTAGE_TIMEOUT.as_secs() / 60;
                    print_stderr(&format!("warning: {cause}; retrying for {minutes} minutes"));
                }
                tokio::time::sleep(pause).await;
                pause = (pause * 2).min(POLL_INTERVAL_MAX);
            }
        }
    }
    let part = part.ok_or_else(|| CliError::failed("received no data"))?;
    rename(&part.path, to)?;
    Ok(part.bytes)
}

/// Sends one request for the missing range; starts over if the file has a new version.
async fn fetch_range(
    client: &Client,
    mut request: Request,
    to: &Path,
    part: &mut Option<Part>,
) -> Result<(), CliError> {
    if let Some(part) = part {
        request = request.header("Range", format!("bytes={}-", part.bytes));
        request = request.header("If-Range", format!("\"{}\"", part.tag));
    }
    let response = client.send(&request).await?;
    if response.status() != StatusCode::PARTIAL_CONTENT || part.is_none() {
        remove_partial(part.take())?;
        let tag = tag(&response);
        let path = sibling(to, &format!("{tag}.part"));
        fs::write(&path, b"").map_err(|error| failed(&path, &error))?;
        *part = Some(Part {
            path,
            tag,
            bytes: 0,
        });
    }
    match part {
        Some(part) => part.append(response).await,
        None => Ok(()),
    }
}

impl Part {
    /// Appends a response to the partial file.
    async fn append(&mut self, mut response: Response) -> Result<(), CliError> {
        let total = response.content_length().map(|more| self.bytes + more);
        let mut options = OpenOptions::new();
        options.create(true).write(true);
        if self.bytes == 0 {
            options.truncate(true);
        } else {
            options.append(true);
        }
        let file = options.open(&self.path);
        let mut file = file.map_err(|error| failed(&self.path, &error))?;
        let mut progress = Progress::new(total);
        while let Some(chunk) = response
            .chunk()
            .await
            .map_err(|error| response_interrupted(&error))?
        {
            crate::local_files::append_sparse(&mut file, &chunk)
                .map_err(|error| failed(&self.path, &error))?;
            self.bytes += chunk.len() as u64;
            progress.show(self.bytes);
        }
        Ok(())
    }
}

/// Finds a partial file of an earlier download.
fn find_partial(to: &Path) -> Option<Part> {
    let name = format!("{}.", stem(to).to_str()?);
    let dir = to.parent().filter(|dir| !dir.as_os_str().is_empty());
    let entries = fs::read_dir(dir.unwrap_or(Path::new("."))).ok()?;
    entries.flatten().find_map(|entry| {
        let file_name = entry.file_name();
        let tag = file_name
            .to_str()?
            .strip_prefix(&name)?
            .strip_suffix(".part")?;
        let plain = !tag.is_empty() && tag.bytes().all(|byte| byte.is_ascii_hexdigit());
        let metadata = entry.metadata().ok()?;
        (plain && metadata.is_file() && metadata.len() > 0).then(|| Part {
            path: entry.path(),
            tag: tag.into(),
            bytes: metadata.len(),
        })
    })
}

/// Returns the version of a response, reduced to hexadecimal digits for use in a file name.
fn tag(response: &Response) -> String {
    let tag = response.headers().get("ETag");
    let tag = tag.and_then(|tag| tag.to_str().ok()).unwrap_or_default();
    let plain = tag.chars().filter(char::is_ascii_hexdigit);
    plain.take(64).collect()
}

fn remove_partial(part: Option<Part>) -> Result<(), CliError> {
    let Some(part) = part else { return Ok(()) };
    fs::remove_file(&part.path).map_err(|error| failed(&part.path, &error))
}

fn rename(from: &Path, to: &Path) -> Result<(), CliError> {
    fs::rename(from, to).map_err(|error| failed(to, &error))
}

fn sibling(to: &Path, suffix: &str) -> PathBuf {
    let mut name = stem(to);
    name.push(".");
    name.push(suffix);
    to.with_file_name(name)
}

/// How the names of the partial files of a download begin.
fn stem(to: &Path) -> OsString {
    let name = to.file_name().unwrap_or_default();
    if name.len() <= NAME_BYTES_MAX {
        return name.into();
    }
    format!(".goctl-{}", crate::receipt::sha256(name.as_encoded_bytes())).into()
}

fn failed(path: &Path, error: &std::io::Error) -> CliError {
    CliError::failed(format!("{}: {error}", path.display()))
}

/// True if an error may be temporary.
fn is_temporary(error: &CliError) -> bool {
    let field = error
        .problem
        .as_ref()
        .and_then(|problem| problem.field.as_deref());
    let is_node_removed = field == Some("node");
    !is_node_removed
        && (error.kind == ErrorKind::Unreachable || error.has_code(code::NODE_UNREACHABLE))
}
