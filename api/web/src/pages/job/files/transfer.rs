//! Downloads and uploads. Both are streamed, so their size does not matter to the head.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use api_types::files::{ArchiveQuery, FileQuery, FileWriteResponse};
use axum::body::Body;
use axum::extract::{FromRequest, Path, Request};
use axum::http::{HeaderMap, header};
use axum::response::Response;
use axum_extra::extract::Multipart;
use axum_extra::extract::multipart::Field;
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::time::timeout;

use super::Location;
use crate::error::{Error, Result};
use crate::form::{Query, Redirect};
use crate::limits::FORM_TIMEOUT;
use crate::session::Session;

/// Files in one upload.
const UPLOAD_FILES_MAX: usize = 100;
/// Bytes of an upload that the parser may hold back, while it looks for the start of a file.
const UNPARSED_BYTES_MAX: usize = 1 << 20;

/// The API's response says that it is an attachment, and forbids scripts in it.
pub(super) async fn download(
    session: Session,
    Path(id): Path<String>,
    Query(query): Query<FileQuery>,
    headers: HeaderMap,
) -> Result<Response> {
    let call = session.api.get(&["jobs", &id, "files", "content"]);
    let mut call = call.query(&query);
    for name in [header::RANGE, header::IF_RANGE] {
        if let Some(value) = headers.get(&name) {
            call = call.header(name.as_str(), value);
        }
    }
    call.send().await
}

pub(super) async fn archive(
    session: Session,
    Path(id): Path<String>,
    Query(query): Query<ArchiveQuery>,
) -> Result<Response> {
    let call = session.api.get(&["jobs", &id, "files", "archive"]);
    call.query(&query).send().await
}

/// Writes the files of a form to the directory in the query.
pub(super) async fn upload(
    session: Session,
    Path(id): Path<String>,
    Query(directory): Query<Location>,
    request: Request,
) -> Result<Redirect> {
    let unparsed = Arc::new(AtomicUsize::new(0));
    let request = request.map(|body| limit_unparsed(body, unparsed.clone()));
    let form = Multipart::from_request(request, &()).await;
    let mut form = form.map_err(|error| Error::bad_request(error.body_text()))?;
    let mut written = Vec::new();
    while let Some(file) = next_file(&mut form).await? {
        if written.len() == UPLOAD_FILES_MAX {
            let detail = format!("only the first {UPLOAD_FILES_MAX} files were uploaded");
            return Err(Error::bad_request(detail).hint("upload the others separately"));
        }
        let target = directory.join(&encode_name(file.file_name().unwrap_or_default())?);
        let unparsed = unparsed.clone();
        let content = file.inspect_ok(move |_| unparsed.store(0, Ordering::Relaxed));
        let call = session.api.put(&["jobs", &id, "files", "content"]);
        let call = call.query(&target).raw_body(Body::from_stream(content));
        written.push(call.json::<FileWriteResponse>().await?.path);
    }
    let notice = match written.as_slice() {
        [path] => format!("Uploaded {path}."),
        paths => format!("Uploaded {} files.", paths.len()),
    };
    Ok(Redirect::to(directory.url(&id, None)).notice(notice))
}

/// Fails once `unparsed`, to which it adds each chunk, exceeds [`UNPARSED_BYTES_MAX`].
fn limit_unparsed(body: Body, unparsed: Arc<AtomicUsize>) -> Body {
    let chunks = body.into_data_stream().map(move |chunk| {
        let chunk = chunk?;
        match unparsed.fetch_add(chunk.len(), Ordering::Relaxed) > UNPARSED_BYTES_MAX {
            true => Err(axum::Error::new(
                "the form has no file where one is expected",
            )),
            false => Ok(chunk),
        }
    });
    // multer reads all chunks that are ready before it parses any, and can mistake a short form for
    // an incomplete one if its end is ready too. So each chunk and the end come after a pause.
    Body::from_stream(stream::unfold(chunks, |mut chunks| async {
        let chunk = chunks.next().await;
        tokio::task::yield_now().await;
        Some((chunk?, chunks))
    }))
}

async fn next_file(form: &mut Multipart) -> Result<Option<Field>> {
    let failed = |reason| Error::bad_request(format!("the upload has failed: {reason}"));
    let field = timeout(FORM_TIMEOUT, form.next_field()).await;
    let field = field.map_err(|_| failed(format!("no file within {FORM_TIMEOUT:?}")))?;
    field.map_err(|error| {
        let first: &dyn std::error::Error = &error;
        let cause = std::iter::successors(Some(first), |error| error.source()).last();
        failed(cause.unwrap_or(first).to_string())
    })
}

/// Converts a file name from the encoding of browsers to that of [`api_types::files`].
fn encode_name(name: &str) -> Result<String> {
    if matches!(name, "" | "." | "..") || name.contains('/') {
        return Err(Error::invalid("file", "needs a name without a slash").hint("choose a file"));
    }
    let mut encoded = String::new();
    for character in name.replace("%22", "\"").chars() {
        match character.is_ascii_control() || character == '\\' {
            true => encoded.push_str(&format!("\\x{:02x}", u32::from(character))),
            false => encoded.push(character),
        }
    }
    Ok(encoded)
}
