//! Downloads: single files, with range requests, and archives of directories.
//!
//! Files are untrusted content: responses always ask the browser to save them, under a sanitized
//! name, and never have a content type that a browser would render.
//!
//! Range requests and `If-None-Match` (RFC 9110, sections 13 and 14). Only a single byte range is
//! supported; requests for several get the whole file.

use api_types::files::{ArchiveQuery, FileQuery};
use api_types::header::{FILE_ATTEMPT, ONLY_KEPT};
use api_types::problem::code;
use axum::body::Body;
use axum::http::response::Builder;
use axum::http::{HeaderMap, HeaderName, StatusCode, header};
use axum::response::{IntoResponse, Response};
use model::{AttemptId, JobId, JobRef};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::stream::JobStream;
use super::written_archive::{self, Request};
use super::{Access, FileTarget, node_error, source};
use crate::admission::pool::Permit;
use crate::backend::files::{self, ArchiveKind};
use crate::front_end::error::ApiError;
use crate::front_end::extract::{JobIdPath, Query};
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Maximum length of the file name in `Content-Disposition`, in bytes.
const NAME_BYTES_MAX: usize = 200;

/// The part of a file to send.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Selection {
    /// The whole file.
    Full,
    /// A byte range. Never empty.
    Partial {
        /// Offset of the first byte.
        offset: u64,
        /// Number of bytes.
        length: u64,
    },
    /// Nothing: the range starts after the end of the file.
    NotSatisfiable,
    /// Nothing: the client already has this version.
    NotModified,
}

/// A job file that is open for reading.
pub(crate) struct OpenFile {
    pub(crate) attempt: AttemptId,
    pub(crate) file: files::OpenFile,
    caller: Caller,
    /// `None` in a volume.
    job: Option<JobId>,
    permits: (Permit, Permit),
}

/// Download a file of a job.
///
/// The response has the length of the file when it was opened, even if the file grows meanwhile.
/// Supports a single `Range`, `If-Range` with the `ETag` of an earlier response, and
/// `If-None-Match` (304 if the file has not changed). If the response is shorter than its
/// `Content-Length`, the transfer was interrupted.
#[utoipa::path(
    get, path = "/jobs/{id}/files/content", tag = "files",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)"), FileQuery),
    responses(
        (status = 200, body = Vec<u8>, content_type = "application/octet-stream", headers(
            ("ETag" = String), ("GoDocker-Attempt" = String),
        )),
        (status = 206, body = Vec<u8>, content_type = "application/octet-stream", headers(
            ("Content-Range" = String), ("ETag" = String), ("GoDocker-Attempt" = String),
        )),
    ),
)]
pub(crate) async fn read_file(
    caller: Caller,
    JobIdPath(id): JobIdPath,
    Query(query): Query<FileQuery>,
    headers: HeaderMap,
) -> Result<Response, Error> {
    let path = query.path.clone();
    let opened = caller.open_file(id, query).await?;
    opened.respond(&path, &headers).await
}

/// Download files of a job as an archive.
///
/// The archive is created while it is sent. It omits files that the job's user cannot read, pipes,
/// sockets and devices; zip archives also omit symbolic links. If anything is missing or
/// incomplete, the last file, `god.left-out`, lists it. An interrupted archive has no end marker.
///
/// Without its node, a directory above the kept paths is an error. With `GoDocker-Revision: 4`,
/// the archive then has the kept paths, and the response has the header `GoDocker-Only-Kept`.
#[utoipa::path(
    get, path = "/jobs/{id}/files/archive", tag = "files",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)"), ArchiveQuery),
    responses((status = 200, body = Vec<u8>, content_type = "application/octet-stream", headers(
        ("GoDocker-Attempt" = String),
    ))),
)]
pub(crate) async fn archive_files(
    caller: Caller,
    JobIdPath(id): JobIdPath,
    Query(query): Query<ArchiveQuery>,
) -> Result<Response, Error> {
    let kind = archive_kind(&query)?;
    let path = query.path.unwrap_or_default();
    let target = caller
        .find_file(id, query.attempt, path, Access::Read)
        .await?;
    let attempt = target.file.attempt;
    let failed = |error| node_error(error, &target.node);
    let mut response = archive_response(&format!("job-{id}-{}", attempt.number), kind);
    let body = if target.is_for_guest {
        Box::pin(caller.service.results.require_written(&target.file)).await?;
        let id = JobRef {
            task: Some(attempt.task.index),
            ..id
        };
        written_archive::body(
            &caller,
            Request {
                id,
                path: target.file.path,
                kind,
                attempt: Some(attempt.number),
            },
        )
        .await?
    } else {
        let (content, only_kept) = Box::pin(source::archive(&caller, &target, kind))
            .await
            .map_err(failed)?;
        if let Some(value) = only_kept {
            response = response.header(ONLY_KEPT, value);
        }
        Body::from_stream(JobStream::new(content, caller, id.job, target.permits))
    };
    finish(response.header(FILE_ATTEMPT, attempt.to_string()), body)
}

/// Download the results of all tasks as one archive.
///
/// It has what the newest success of each task has written, in a folder for each task. The last
/// file, `god.left-out`, names the other tasks. If a node fails, the archive has no end marker.
#[utoipa::path(
    get, path = "/jobs/{id}/tasks/archive", tag = "files",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)"), ArchiveQuery),
    responses((status = 200, body = Vec<u8>, content_type = "application/octet-stream")),
)]
pub(crate) async fn archive_results(
    caller: Caller,
    JobIdPath(id): JobIdPath,
    Query(query): Query<ArchiveQuery>,
) -> Result<Response, Error> {
    caller.require_reading()?;
    let kind = archive_kind(&query)?;
    caller
        .find_results(&caller.service.linearizable_snapshot().await?, id)
        .await?;
    if query.attempt.is_some() {
        return Err(Error::invalid(
            "attempt",
            "results are those of last attempts",
            "omit it",
        ));
    }
    let path = query.path.unwrap_or_else(|| "work".into());
    finish(
        archive_response(&format!("job-{id}"), kind),
        written_archive::body(
            &caller,
            Request {
                id,
                path,
                kind,
                attempt: None,
            },
        )
        .await?,
    )
}

fn archive_kind(query: &ArchiveQuery) -> Result<ArchiveKind, Error> {
    let kind = match query.format.as_deref() {
        None | Some("tar.gz") => ArchiveKind::TarGz,
        Some("tar") => ArchiveKind::Tar,
        Some("zip") => ArchiveKind::Zip,
        Some(_) => {
            let message = "must be `tar`, `tar.gz` or `zip`";
            return Err(Error::invalid(
                "format",
                message,
                "use one of these formats",
            ));
        }
    };
    Ok(kind)
}

fn archive_response(stem: &str, kind: ArchiveKind) -> Builder {
    let (extension, media_type) = match kind {
        ArchiveKind::Tar => ("tar", "application/x-tar"),
        ArchiveKind::TarGz => ("tar.gz", "application/gzip"),
        ArchiveKind::Zip => ("zip", "application/zip"),
    };
    attachment(&format!("{stem}.{extension}")).header(header::CONTENT_TYPE, media_type)
}

impl Caller {
    /// Opens a job file for reading.
    pub(crate) async fn open_file(&self, id: JobRef, query: FileQuery) -> Result<OpenFile, Error> {
        let target = self
            .find_file(id, query.attempt, query.path, Access::Read)
            .await?;
        OpenFile::new(self, target, Some(id.job)).await
    }
}

/// Starts a response that browsers save under this name and never render.
fn attachment(name: &str) -> Builder {
    let disposition = disposition(name);
    Response::builder()
        .header(header::CONTENT_DISPOSITION, disposition)
        .header(
            header::CONTENT_SECURITY_POLICY,
            "sandbox; default-src 'none'",
        )
}

/// `Content-Disposition` with the name in ASCII, and percent-encoded in UTF-8 (RFC 6266).
fn disposition(name: &str) -> String {
    let name = &name[..name.floor_char_boundary(NAME_BYTES_MAX)];
    let ascii = |letter: char| match letter {
        'a'..='z' | 'A'..='Z' | '0'..='9' | '-' | '_' | '.' => letter,
        _ => '_',
    };
    let ascii: String = name.chars().map(ascii).collect();
    const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
    let encoded = utf8_percent_encode(name, ENCODED);
    format!("attachment; filename=\"{ascii}\"; filename*=UTF-8''{encoded}")
}

fn finish(response: Builder, body: Body) -> Result<Response, Error> {
    let result = response.body(body);
    result.map_err(|error| Error::internal(error.to_string()))
}

/// 416, with the length of the file.
fn range_not_satisfiable(length: u64) -> Response {
    let detail = format!("Range: the file has {length} bytes");
    let hint = "request a smaller range, or omit Range for the whole file";
    let error = Error::unreadable(detail, hint).with_field("Range");
    let error = ApiError::new(
        StatusCode::RANGE_NOT_SATISFIABLE,
        code::RANGE_NOT_SATISFIABLE,
        error,
    );
    (
        [(header::CONTENT_RANGE, format!("bytes */{length}"))],
        error,
    )
        .into_response()
}

/// Selects the part of a file of this length and `ETag` that the request headers ask for.
fn select(headers: &HeaderMap, length: u64, tag: &str) -> Selection {
    let text = |name: HeaderName| headers.get(name).and_then(|value| value.to_str().ok());
    let if_none_match = text(header::IF_NONE_MATCH);
    if if_none_match.is_some_and(|if_none_match| matches_tag(if_none_match, tag)) {
        return Selection::NotModified;
    }
    // Only tags are compared: a file can change twice within the resolution of a date.
    let is_same_version = text(header::IF_RANGE).is_none_or(|condition| condition.trim() == tag);
    match text(header::RANGE).filter(|_| is_same_version) {
        Some(range) => parse_range(range, length).unwrap_or(Selection::Full),
        None => Selection::Full,
    }
}

fn matches_tag(tags: &str, tag: &str) -> bool {
    let mut tags = tags.split(',').map(str::trim);
    tags.any(|one| one == "*" || one.strip_prefix("W/").unwrap_or(one) == tag)
}

/// Parses a single byte range. Returns `None` for anything else.
fn parse_range(range: &str, length: u64) -> Option<Selection> {
    let (unit, range) = range.split_once('=')?;
    if !unit.trim().eq_ignore_ascii_case("bytes") {
        return None;
    }
    let (first, last) = range.trim().split_once('-')?;
    let number = |digits: &str| {
        let is_number = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
        // Numbers that overflow are positions after any end.
        is_number.then(|| digits.parse().unwrap_or(u64::MAX))
    };
    let (offset, end) = match (first, last) {
        ("", last) => (length.saturating_sub(number(last)?), length),
        (first, "") => (number(first)?, length),
        (first, last) => {
            let first = number(first)?;
            let last = number(last)?;
            if last < first {
                return None;
            }
            (first, last.saturating_add(1).min(length))
        }
    };
    if offset >= length || offset >= end {
        return Some(Selection::NotSatisfiable);
    }
    let length = end - offset;
    Some(Selection::Partial { offset, length })
}

impl OpenFile {
    pub(super) async fn new(
        caller: &Caller,
        target: FileTarget,
        job: Option<JobId>,
    ) -> Result<OpenFile, Error> {
        let file = Box::pin(source::open(caller, &target))
            .await
            .map_err(|error| node_error(error, &target.node))?;
        Ok(OpenFile {
            attempt: target.file.attempt,
            file,
            caller: caller.clone(),
            job,
            permits: target.permits,
        })
    }

    /// Sends the part of it that the headers of a request select, as an attachment.
    pub(super) async fn respond(self, path: &str, headers: &HeaderMap) -> Result<Response, Error> {
        let attempt = self.attempt;
        let size = self.file.length;
        let tag = format!("\"{:016x}\"", self.file.version);
        let (status, offset, length) = match select(headers, size, &tag) {
            Selection::Full => (StatusCode::OK, 0, size),
            Selection::Partial { offset, length } => (StatusCode::PARTIAL_CONTENT, offset, length),
            Selection::NotSatisfiable => return Ok(range_not_satisfiable(size)),
            Selection::NotModified => {
                let tag = [(header::ETAG, tag)];
                return Ok((StatusCode::NOT_MODIFIED, tag).into_response());
            }
        };
        let mut response = attachment(path.rsplit('/').next().unwrap_or_default())
            .header(FILE_ATTEMPT, attempt.to_string())
            .status(status)
            .header(header::CONTENT_TYPE, "application/octet-stream")
            .header(header::CONTENT_LENGTH, length)
            .header(header::ACCEPT_RANGES, "bytes")
            .header(header::ETAG, tag);
        if status == StatusCode::PARTIAL_CONTENT {
            let last = offset + length - 1;
            let range = format!("bytes {offset}-{last}/{size}");
            response = response.header(header::CONTENT_RANGE, range);
        }
        let is_kept = self.file.is_kept;
        let mut content: files::Content = Box::pin(self.read(offset, length));
        if is_kept {
            content = source::begun(content).await?;
        }
        finish(response, Body::from_stream(content))
    }

    /// Reads `length` bytes from `offset`.
    pub(crate) fn read(self, offset: u64, length: u64) -> JobStream {
        let content = (self.file.send)(offset, length);
        JobStream::new(content, self.caller, self.job, self.permits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn download_names_are_sanitized() {
        let cases = [
            ("out.sam", "out.sam", "out.sam"),
            ("a\"; b", "a___b", "a%22%3B%20b"),
            ("grün", "gr_n", "gr%C3%BCn"),
            ("a\\x0ab", "a_x0ab", "a%5Cx0ab"),
        ];
        for (name, ascii, encoded) in cases {
            let expected = format!("attachment; filename=\"{ascii}\"; filename*=UTF-8''{encoded}");
            assert_eq!(disposition(name), expected);
        }
        assert!(disposition(&"ü".repeat(500)).len() < 1_000);
    }

    use axum::http::HeaderValue;

    fn selected(headers: &[(HeaderName, &'static str)], length: u64) -> Selection {
        let headers = headers.iter().cloned();
        let headers = headers.map(|(name, value)| (name, HeaderValue::from_static(value)));
        select(&headers.collect(), length, "\"a\"")
    }

    #[test]
    fn range_selects_its_bytes() {
        let part = |offset, length| Selection::Partial { offset, length };
        let cases = [
            ("bytes=0-", part(0, 10)),
            ("bytes=0-0", part(0, 1)),
            ("bytes=3-5", part(3, 3)),
            ("bytes=3-99", part(3, 7)),
            ("Bytes= 9-9 ", part(9, 1)),
            ("bytes=-4", part(6, 4)),
            ("bytes=-99", part(0, 10)),
            ("bytes=10-", Selection::NotSatisfiable),
            ("bytes=-0", Selection::NotSatisfiable),
            ("bytes=99999999999999999999999-", Selection::NotSatisfiable),
            ("bytes=5-3", Selection::Full),
            ("bytes=1-2,4-5", Selection::Full),
            ("bytes=-", Selection::Full),
            ("bytes=+1-2", Selection::Full),
            ("bytes=a-b", Selection::Full),
            ("lines=1-2", Selection::Full),
            ("bytes", Selection::Full),
        ];
        for (range, expected) in cases {
            assert_eq!(selected(&[(header::RANGE, range)], 10), expected, "{range}");
        }
        assert_eq!(
            selected(&[(header::RANGE, "bytes=0-")], 0),
            Selection::NotSatisfiable
        );
    }

    #[test]
    fn range_requires_the_same_version() {
        let range = (header::RANGE, "bytes=5-");
        let part = Selection::Partial {
            offset: 5,
            length: 5,
        };
        let cases = [
            ("\"a\"", part),
            ("\"b\"", Selection::Full),
            ("W/\"a\"", Selection::Full),
            ("Thu, 26 Nov 2026 11:25:09 GMT", Selection::Full),
        ];
        for (condition, expected) in cases {
            let headers = [range.clone(), (header::IF_RANGE, condition)];
            assert_eq!(selected(&headers, 10), expected, "{condition}");
        }
    }

    #[test]
    fn known_version_is_not_sent() {
        for known in ["\"a\"", "W/\"a\"", "\"b\", \"a\"", "*"] {
            let headers = [(header::IF_NONE_MATCH, known)];
            assert_eq!(selected(&headers, 10), Selection::NotModified, "{known}");
        }
        let other = [(header::IF_NONE_MATCH, "\"b\"")];
        assert_eq!(selected(&other, 10), Selection::Full);
    }
}
