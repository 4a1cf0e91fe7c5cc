//! Downloads to files, which are renamed to their final name when complete.
//!
//! A partial download is stored next to the target with its version in the name
//! (`NAME.VERSION.goctl.part`), so that it can be resumed, also by a later command, and never mixes
//! two versions of the file. A later command first compares it with the checksums of the cluster.

use std::cmp::Ordering;
use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use api_types::files::FileQuery;
use api_types::files::record::{FileRecordKind, TaskFilesQuery};
use api_types::jobs::JobRef;
use api_types::problem::code;
use reqwest::{Response, StatusCode};
use tokio::time::Instant;

use super::left_out::StreamCheck;
use super::target::Target;
use crate::checksums::{Hasher, is_same_version, read_if_equal};
use crate::client::records::RecordStream;
use crate::client::{Client, Request, response_interrupted};
use crate::error::{CliError, ErrorKind};
use crate::limits::{
    DOWNLOAD_RESTARTS_MAX, OUTAGE_TIMEOUT, POLL_INTERVAL_MAX, POLL_INTERVAL_MIN,
    RESUMABLE_BYTES_MIN,
};
use crate::local_files::{partial, write_errors};
use crate::output::progress::Progress;
use crate::output::write_stdout;
use crate::output::{format, print_stderr};

/// A longer name leaves no room for a version, so its digest stands for it.
const NAME_BYTES_MAX: usize = 180;

/// A file of a job.
pub(super) struct Source<'a> {
    pub(super) client: &'a Client,
    pub(super) job: JobRef,
    pub(super) query: &'a FileQuery,
}

/// A complete download.
pub(super) struct Fetched {
    pub(super) bytes: u64,
    /// Those of them that were not transferred, because their checksums matched.
    pub(super) reused_bytes: u64,
    /// Its digest, if that was computed on the way.
    pub(super) sha256: Option<String>,
}

/// The beginning that a local file has in common with its source.
struct Prefix {
    bytes: u64,
    hasher: Hasher,
    source_bytes: u64,
}

/// A partial download.
struct Part {
    path: PathBuf,
    /// Version of the file, from its `ETag`.
    tag: String,
    bytes: u64,
    reused_bytes: u64,
    /// True for one of an earlier command, until it is compared with the source.
    is_unverified: bool,
    /// Set if it has got all bytes so far.
    hasher: Option<Hasher>,
}

impl Fetched {
    pub(super) fn of_size(bytes: u64) -> Fetched {
        Fetched {
            bytes,
            reused_bytes: 0,
            sha256: None,
        }
    }
}

impl Source<'_> {
    pub(super) fn request(&self) -> Result<Request, CliError> {
        Request::get(format!("/jobs/{}/files/content", self.job)).query(self.query)
    }

    /// Compares a local file with the source. `None` if the cluster has no checksums, or if the
    /// source is no single file.
    async fn common_prefix(&self, path: &Path) -> Result<Option<Prefix>, CliError> {
        let file = File::open(path).map_err(|error| failed(path, &error))?;
        let query = TaskFilesQuery {
            path: Some(self.query.path.clone()),
            attempt: self.query.attempt,
            checksums_after: Some(0),
            ..TaskFilesQuery::default()
        };
        let route = format!("/jobs/{}/tasks/files", self.job);
        let mut stream = match RecordStream::open(self.client, route, &query).await {
            Ok(stream) => stream,
            Err(error) if is_temporary(&error) => return Err(error),
            Err(_) => return Ok(None),
        };
        let (task, _) = stream.next().await?.unwrap_or_default();
        if task.task.is_some() && self.job.task.is_none() {
            return Ok(None);
        }
        let (mut record, mut content) = stream.next().await?.unwrap_or_default();
        let first = record.clone();
        let mut prefix = Prefix {
            bytes: 0,
            hasher: Hasher::for_size(first.size_bytes),
            source_bytes: first.size_bytes,
        };
        let mut progress = Progress::new(Some(first.size_bytes));
        while record.kind == FileRecordKind::File
            && is_same_version(&first, &record)
            && record.offset == prefix.bytes
            && let Some(bytes) = read_if_equal(&file, &record, &content)
        {
            prefix.bytes = record.section_end();
            prefix.hasher.update(bytes);
            progress.show(prefix.bytes);
            (record, content) = stream.next().await?.unwrap_or_default();
        }
        if record.kind == FileRecordKind::Unavailable {
            let cause = format::sanitize(&record.message.unwrap_or_default());
            let message = format!("{} cannot be verified: {cause}", path.display());
            return Err(CliError::failed(message).hint("run the same command again to resume"));
        }
        Ok((first.kind == FileRecordKind::File).then_some(prefix))
    }
}

/// Downloads a response that is not resumed, and returns the number of bytes. `check` gets these
/// bytes too.
pub(super) async fn whole(
    response: Response,
    target: &Target,
    check: Option<&mut StreamCheck>,
) -> Result<u64, CliError> {
    match target {
        Target::Out => copy(response, check, write_stdout).await,
        Target::Device(to) => {
            let file = OpenOptions::new().write(true).open(to);
            let mut file = file.map_err(|error| failed(to, &error))?;
            let write = |chunk: &[u8]| file.write_all(chunk).map_err(|error| failed(to, &error));
            copy(response, check, write).await
        }
        Target::File(to) => whole_to_file(response, check, to).await,
    }
}

async fn copy(
    mut response: Response,
    mut check: Option<&mut StreamCheck>,
    mut write: impl FnMut(&[u8]) -> Result<(), CliError>,
) -> Result<u64, CliError> {
    let mut bytes = 0;
    while let Some(chunk) = response
        .chunk()
        .await
        .map_err(|error| response_interrupted(&error))?
    {
        write(&chunk)?;
        if let Some(check) = &mut check {
            check.add(&chunk);
        }
        bytes += chunk.len() as u64;
    }
    Ok(bytes)
}

async fn whole_to_file(
    response: Response,
    check: Option<&mut StreamCheck>,
    to: &Path,
) -> Result<u64, CliError> {
    let mut part = Part {
        path: sibling(to, "new"),
        tag: String::new(),
        is_unverified: false,
        bytes: 0,
        reused_bytes: 0,
        hasher: None,
    };
    // A partial archive is useless, so remove it on any error or interrupt.
    let temp_file = TempFile(part.path.clone());
    let got = part.append(response, check).await;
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
pub(super) async fn to_file(source: &Source<'_>, to: &Path) -> Result<Fetched, CliError> {
    partial::remove_expired(to.parent().unwrap_or(to));
    let mut part = find_partial(to);
    if part.is_none()
        && let Some(fetched) = Box::pin(reuse_complete(source, to)).await
    {
        return Ok(fetched);
    }
    let mut pause = POLL_INTERVAL_MIN;
    let mut last_progress = Instant::now();
    let mut versions = 0;
    let mut has_warned = false;
    loop {
        let before = part.as_ref().map(|part| part.bytes);
        let version = part.as_ref().map(|part| part.tag.clone());
        let got = fetch_range(source, to, &mut part).await;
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
    Ok(Fetched {
        bytes: part.bytes,
        reused_bytes: part.reused_bytes,
        sha256: part.hasher.map(Hasher::finish),
    })
}

/// Leaves a large file in place if it equals its source. It gets the time of a new download.
async fn reuse_complete(source: &Source<'_>, to: &Path) -> Option<Fetched> {
    let local = to.symlink_metadata().ok()?;
    if !local.is_file() || local.len() < RESUMABLE_BYTES_MIN {
        return None;
    }
    // Its other names must keep their time.
    #[cfg(unix)]
    if std::os::unix::fs::MetadataExt::nlink(&local) > 1 {
        return None;
    }
    let prefix = source.common_prefix(to).await.ok()??;
    if prefix.bytes != prefix.source_bytes || prefix.bytes != local.len() {
        return None;
    }
    let file = OpenOptions::new().write(true).open(to).ok()?;
    file.set_modified(SystemTime::now()).ok()?;
    Some(Fetched {
        bytes: prefix.bytes,
        reused_bytes: prefix.bytes,
        sha256: Some(prefix.hasher.finish()),
    })
}

/// Sends one request for the missing range; starts over if the file has a new version.
async fn fetch_range(
    source: &Source<'_>,
    to: &Path,
    part: &mut Option<Part>,
) -> Result<(), CliError> {
    let mut request = source.request()?;
    if let Some(part) = part {
        if part.is_unverified {
            Box::pin(part.verify(source)).await?;
        }
        request = request.header("Range", format!("bytes={}-", part.bytes));
        request = request.header("If-Range", format!("\"{}\"", part.tag));
    }
    let response = source.client.send(&request).await?;
    if response.status() != StatusCode::PARTIAL_CONTENT || part.is_none() {
        remove_partial(part.take())?;
        let tag = tag(&response);
        let path = sibling(to, &format!("{tag}{}", partial::SUFFIX));
        *part = Some(Part {
            path,
            tag,
            is_unverified: false,
            bytes: 0,
            reused_bytes: 0,
            hasher: response.content_length().map(Hasher::for_size),
        });
    }
    match part {
        Some(part) => part.append(response, None).await,
        None => Ok(()),
    }
}

impl Part {
    /// Keeps only the bytes before the first section that differs from the source.
    async fn verify(&mut self, source: &Source<'_>) -> Result<(), CliError> {
        // Unlike the records with the checksums, this tells an outage from a lasting error.
        let first_byte = source.request()?.header("Range", "bytes=0-0");
        source.client.execute(&first_byte).await?;
        if let Some(prefix) = source.common_prefix(&self.path).await? {
            self.bytes = prefix.bytes;
            self.reused_bytes = prefix.bytes;
            self.hasher = Some(prefix.hasher);
        }
        self.is_unverified = false;
        Ok(())
    }

    /// Appends a response to the partial file.
    async fn append(
        &mut self,
        response: Response,
        check: Option<&mut StreamCheck>,
    ) -> Result<(), CliError> {
        let mut file = self.open().map_err(|error| failed(&self.path, &error))?;
        let received = self.receive(&mut file, response, check).await;
        // Also after an interrupted response, because the next one continues these bytes.
        if let Err(error) = write_errors::check(&file, &self.path) {
            drop(file);
            let _ = fs::remove_file(&self.path);
            self.bytes = 0;
            return Err(failed(&self.path, &error));
        }
        received
    }

    async fn receive(
        &mut self,
        file: &mut File,
        mut response: Response,
        mut check: Option<&mut StreamCheck>,
    ) -> Result<(), CliError> {
        let total = response.content_length().map(|more| self.bytes + more);
        let mut progress = Progress::new(total);
        while let Some(chunk) = response
            .chunk()
            .await
            .map_err(|error| response_interrupted(&error))?
        {
            crate::local_files::append_sparse(file, &chunk)
                .map_err(|error| failed(&self.path, &error))?;
            self.bytes += chunk.len() as u64;
            progress.show(self.bytes);
            if let Some(check) = &mut check {
                check.add(&chunk);
            }
            if let Some(hasher) = &mut self.hasher {
                hasher.update(chunk);
            }
        }
        Ok(())
    }

    /// Opens and locks it, and removes what follows its valid bytes.
    fn open(&self) -> io::Result<File> {
        let mut file = OpenOptions::new()
            .create(true)
            .write(true)
            .truncate(false)
            .open(&self.path)?;
        // Some network file systems have no locks.
        if let Err(fs::TryLockError::WouldBlock) = file.try_lock() {
            return Err(io::Error::other("another download is writing to it"));
        }
        match file.metadata()?.len().cmp(&self.bytes) {
            Ordering::Less => return Err(io::Error::other("another program has shortened it")),
            Ordering::Equal => {}
            Ordering::Greater => file.set_len(self.bytes)?,
        }
        file.seek(SeekFrom::End(0))?;
        Ok(file)
    }
}

/// Finds a partial file of an earlier download.
fn find_partial(to: &Path) -> Option<Part> {
    const TAG_DIGITS_MIN: usize = 16;
    let name = format!("{}.", stem(to).to_str()?);
    let dir = to.parent().filter(|dir| !dir.as_os_str().is_empty());
    let entries = fs::read_dir(dir.unwrap_or(Path::new("."))).ok()?;
    entries.flatten().find_map(|entry| {
        let file_name = entry.file_name();
        let rest = file_name.to_str()?.strip_prefix(&name)?;
        // Releases before 0.4.0 have the shorter suffix, which the pieces of a split file have too.
        let of_earlier = rest
            .strip_suffix(".part")
            .filter(|tag| tag.len() >= TAG_DIGITS_MIN);
        let tag = rest.strip_suffix(partial::SUFFIX).or(of_earlier)?;
        let is_hex = !tag.is_empty() && tag.bytes().all(|byte| byte.is_ascii_hexdigit());
        let metadata = entry.metadata().ok()?;
        let has_content = metadata.is_file() && metadata.len() > 0;
        if !is_hex || !has_content {
            return None;
        }
        Some(Part {
            path: entry.path(),
            tag: tag.into(),
            is_unverified: true,
            bytes: metadata.len(),
            reused_bytes: 0,
            hasher: None,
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

fn failed(path: &Path, error: &io::Error) -> CliError {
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
