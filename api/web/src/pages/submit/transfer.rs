//! Receives what `assets/js/attachments.js` sends, and responds with the item for the form.
//!
//! The browser packs files itself and sends them part by part, so their size does not matter to the
//! head.

use std::mem;
use std::time::Duration;

use api_types::files::sheet::{self, SheetFormat, SheetOptions};
use api_types::files::upload::{
    DIGEST_PREFIX, UploadKind, UploadPart, UploadRequest, UploadResponse,
};
use api_types::limits::{ENTRIES_PART_BYTES_MAX, ENTRY_BYTES_MAX};
use api_types::problem::code;
use api_types::row::SEPARATOR;
use axum::Router;
use axum::body::Body;
use axum::extract::{Path, Request};
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::{post, put};
use bytes::Bytes;
use checksum::Sha256;
use serde::Deserialize;

use super::attachment::{Attachment, PACKAGE_FILE_BYTES_MAX, SHEET_BYTES_MAX, Sheet};
use super::blocking;
use crate::error::{Error, Result};
use crate::form::{Query, read_limited};
use crate::page::Fragment;
use crate::session::Session;

/// Time to send a sheet or a file that lists packages.
const FILE_TIMEOUT: Duration = Duration::from_secs(60);
/// Rows up to this size stay in the form and in the job. More become an upload.
const INLINE_ROWS_BYTES_MAX: usize = 256 << 10;
/// How often the missing parts are requested.
const ROUNDS_MAX: usize = 3;

pub(super) fn routes() -> Router {
    Router::new()
        .route("/submit/uploads", post(create_upload))
        .route("/submit/upload-parts/{digest}", put(put_part))
        .route("/submit/attach/files/{id}", post(attach_files))
        .route("/submit/attach/sheet", post(attach_sheet))
        .route("/submit/attach/environment", post(attach_package_file))
}

#[derive(Deserialize)]
struct FileName {
    name: String,
}

/// The API limits the size and the time of the body, here and in [`put_part`].
async fn create_upload(session: Session, body: Body) -> Result<Response> {
    let call = session.api.post(&["uploads"]).raw_body(body);
    call.header("content-type", "application/json").send().await
}

async fn put_part(session: Session, Path(digest): Path<String>, body: Body) -> Result<Response> {
    session
        .api
        .put(&["upload-parts", &digest])
        .raw_body(body)
        .send()
        .await
}

async fn attach_files(session: Session, Path(id): Path<String>) -> Fragment {
    Fragment(Attachment::Files(id).item(&session, &[]).await)
}

async fn attach_package_file(
    session: Session,
    Query(FileName { name }): Query<FileName>,
    request: Request,
) -> Result<Fragment> {
    let bytes = read_limited(request, PACKAGE_FILE_BYTES_MAX, FILE_TIMEOUT).await?;
    let content = api_types::encoding::decode(&bytes)
        .exact()
        .map(String::from)
        .filter(|text| !text.contains('\0'));
    let content = content.ok_or_else(|| {
        Error::invalid(&name, "not a text in UTF-8")
            .hint("save requirements.txt, environment.yml, uv.lock or pixi.lock as UTF-8")
    })?;
    let attachment = Attachment::PackageFile { name, content };
    Ok(Fragment(attachment.item(&session, &[]).await))
}

async fn attach_sheet(
    session: Session,
    Query(options): Query<SheetOptions>,
    request: Request,
) -> Result<Fragment> {
    let bytes = read_limited(request, SHEET_BYTES_MAX, FILE_TIMEOUT).await?;
    let call = session.api.post(&["sheets:read"]).query(&options);
    let read: sheet::Sheet = call.raw_body(bytes.into()).json().await?;
    let mut sheet = Sheet {
        name: options.name.clone().unwrap_or_default(),
        format: Some(SheetFormat::table(options)),
        count: read.rows.len(),
        columns: read.columns,
        rows: read.rows,
        ..Sheet::default()
    };
    upload_long_rows(&session, &mut sheet, INLINE_ROWS_BYTES_MAX).await?;
    Ok(Fragment(
        Attachment::Sheet(sheet)
            .item(&session, &[read.warnings, read.notes].concat())
            .await,
    ))
}

/// Replaces the rows by an upload if they have more than about `bytes_max` in JSON.
pub(super) async fn upload_long_rows(
    session: &Session,
    sheet: &mut Sheet,
    bytes_max: usize,
) -> Result<()> {
    let sizes = sheet
        .rows
        .iter()
        .flatten()
        .map(|value| value.len() + r#"[""],"#.len());
    if sizes.sum::<usize>() <= bytes_max {
        return Ok(());
    }
    let rows = sheet.rows.clone();
    let (parts, contents): (_, Vec<_>) = blocking(move || parts(&rows)).await??.into_iter().unzip();
    let request = UploadRequest {
        name: sheet.name.clone(),
        kind: UploadKind::Entries,
        parts,
    };
    for _ in 0..ROUNDS_MAX {
        let call = session.api.post(&["uploads"]).body(&request);
        let UploadResponse { id, missing } = call.json().await?;
        if missing.is_empty() {
            sheet.upload = Some(id);
            sheet.rows = Vec::new();
            return Ok(());
        }
        for (part, content) in request.parts.iter().zip(&contents) {
            if missing.contains(&part.digest) {
                let call = session.api.put(&["upload-parts", &part.digest]);
                call.raw_body(content.clone().into()).send().await?;
            }
        }
    }
    let detail = "the heads do not keep the upload";
    let error = Error::new(StatusCode::INTERNAL_SERVER_ERROR, code::INTERNAL, detail);
    Err(error.hint("ask an administrator to run `goctl admin health`"))
}

/// Encodes rows as [`UploadKind::Entries`].
fn parts(rows: &[Vec<String>]) -> Result<Vec<(UploadPart, Bytes)>> {
    let mut contents = Vec::new();
    let mut content = String::new();
    for (index, row) in rows.iter().enumerate() {
        let entry = row.join(&SEPARATOR.to_string());
        let has_control = row.iter().any(|value| value.contains(['\0', SEPARATOR]));
        if entry.len() > ENTRY_BYTES_MAX || has_control {
            let message = format!("the row of task {index} is too long or has control characters");
            let error = Error::invalid("Sample sheet", message);
            return Err(error.hint("put the data into a file, and its name into the sheet"));
        }
        if content.len() + entry.len() >= ENTRIES_PART_BYTES_MAX {
            contents.push(mem::take(&mut content));
        }
        content.extend([&*entry, "\0"]);
    }
    contents.push(content);
    let describe = |content: String| {
        let part = UploadPart {
            digest: format!(
                "{DIGEST_PREFIX}{}",
                hex::encode(Sha256::digest(content.as_bytes()))
            ),
            size_bytes: u32::try_from(content.len()).unwrap_or(u32::MAX),
            entries: u32::try_from(content.matches('\0').count()).unwrap_or(u32::MAX),
        };
        (part, content.into())
    };
    Ok(contents.into_iter().map(describe).collect())
}
