//! Downloads: single files, with range requests, and archives of directories.
//!
//! Files are untrusted content: responses always ask the browser to save them, under a sanitized
//! name, and never have a content type that a browser would render.

use api_types::files::{ArchiveQuery, FileQuery};
use api_types::header::FILE_ATTEMPT;
use api_types::problem::code;
use axum::body::Body;
use axum::http::response::Builder;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use model::AttemptId;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::range::{Selection, select};
use crate::backend::files::ArchiveKind;
use crate::front_end::error::ApiError;
use crate::front_end::extract::{JobIdPath, Query};
use crate::service::caller::Caller;
use crate::service::error::Error;
use crate::service::job_stream::JobStream;

/// Maximum length of the file name in `Content-Disposition`, in bytes.
const NAME_BYTES_MAX: usize = 200;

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
    let name = query.path.rsplit('/').next().unwrap_or_default().to_owned();
    let opened = caller.open_file(id, query).await?;
    let (attempt, size) = (opened.attempt, opened.file.length);
    let tag = format!("\"{:016x}\"", opened.file.version);
    let (status, offset, length) = match select(&headers, size, &tag) {
        Selection::Full => (StatusCode::OK, 0, size),
        Selection::Partial { offset, length } => (StatusCode::PARTIAL_CONTENT, offset, length),
        Selection::NotSatisfiable => return Ok(range_not_satisfiable(size)),
        Selection::NotModified => {
            let tag = [(header::ETAG, tag)];
            return Ok((StatusCode::NOT_MODIFIED, tag).into_response());
        }
    };
    let mut response = attachment(attempt, &name)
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
    finish(response, opened.read(offset, length))
}

/// Download files of a job as an archive.
///
/// The archive is created while it is sent. It omits files that the job's user cannot read, pipes,
/// sockets and devices; zip archives also omit symbolic links. If anything is missing or
/// incomplete, the last file, `god.left-out`, lists it. An interrupted archive has no end marker.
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
    let archive = caller.archive_files(id, query).await?;
    let (extension, media_type) = match archive.kind {
        ArchiveKind::Tar => ("tar", "application/x-tar"),
        ArchiveKind::TarGz => ("tar.gz", "application/gzip"),
        ArchiveKind::Zip => ("zip", "application/zip"),
    };
    let attempt = archive.attempt;
    let name = format!("job-{id}-{}.{extension}", attempt.number);
    let response = attachment(attempt, &name).header(header::CONTENT_TYPE, media_type);
    finish(response, archive.content)
}

/// Starts a response that browsers save under this name and never render.
fn attachment(attempt: AttemptId, name: &str) -> Builder {
    let disposition = disposition(name);
    Response::builder()
        .header(header::CONTENT_DISPOSITION, disposition)
        .header(
            header::CONTENT_SECURITY_POLICY,
            "sandbox; default-src 'none'",
        )
        .header(FILE_ATTEMPT, attempt.to_string())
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

fn finish(response: Builder, content: JobStream) -> Result<Response, Error> {
    let result = response.body(Body::from_stream(content));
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
}
