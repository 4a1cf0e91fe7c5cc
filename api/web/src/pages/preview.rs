//! Shows the beginning of a file as text or as a table, or as an image, report or PDF.

use api_types::files::share::{self, ViewQuery};
use api_types::jobs::JobRef;
use api_types::problem::code;
use axum::body::to_bytes;
use axum::http::header;
use bytes::Bytes;
use maud::{Markup, html};
use notation::{format, sheet};

use crate::api::path;
use crate::error::{Result, interrupted};
use crate::session::Session;

/// Bytes of a file that are read.
const PREVIEW_BYTES_MAX: usize = 64 << 10;
/// Lines of a text that are shown.
const LINES_MAX: usize = 2_000;
/// Rows of a table that are shown.
const ROWS_MAX: usize = 200;
/// Columns of a table that are shown.
const COLUMNS_MAX: usize = 40;
/// Size of an image that is shown, in bytes.
const IMAGE_BYTES_MAX: u64 = 16 << 20;

/// The files of a job or a volume, at addresses that need no cookie.
#[derive(serde::Deserialize)]
pub(super) struct View(share::View);

impl View {
    /// Its address can be passed on, so it opens no uploads but those that `file` needs.
    pub(super) async fn of_job(
        session: &Session,
        id: JobRef,
        attempt: Option<u32>,
        file: &str,
    ) -> Result<View> {
        let path = Some(file.into());
        session
            .api
            .get(&["jobs", &id.to_string(), "view"])
            .query(&ViewQuery { attempt, path })
            .json()
            .await
    }

    pub(super) fn url(&self, file: &str) -> String {
        format!("{}{}", api_types::PREFIX, path(&self.segments(file)))
    }

    fn segments<'a>(&'a self, file: &'a str) -> Vec<&'a str> {
        ["views", &self.0.key]
            .into_iter()
            .chain(file.split('/'))
            .collect()
    }
}

/// True if pages show a file of this name and size as an image.
pub(super) fn is_image(file: &str, size: u64) -> bool {
    size <= IMAGE_BYTES_MAX
        && matches!(
            &*extension(file),
            "png" | "jpg" | "jpeg" | "gif" | "webp" | "svg"
        )
}

/// True if pages show a file of this name as a table.
pub(super) fn is_table(file: &str) -> bool {
    matches!(&*extension(file), "csv" | "tsv")
}

/// True if a file of this name is a page, such as a report.
pub(super) fn is_html(file: &str) -> bool {
    matches!(&*extension(file), "html" | "htm")
}

/// The rows at the beginning of a table. Empty if the file cannot be read as one.
pub(super) async fn rows(session: &Session, view: &View, file: &str) -> Vec<Vec<String>> {
    let read = read(session, view, file).await.ok();
    let rows = read.and_then(|(bytes, size)| cells(&bytes, size));
    rows.unwrap_or_default()
}

pub(super) async fn render(session: &Session, view: &View, file: &str) -> Result<Markup> {
    let (bytes, size) = read(session, view, file).await?;
    let (url, name) = (view.url(file), file.rsplit('/').next().unwrap_or_default());
    let unavailable = |reason: &str| {
        html! { p .empty { (reason) " (" (format::size(size)) "). Download it to open it." } }
    };
    if size == 0 {
        return Ok(html! { p .empty { "This file is empty." } });
    }
    if matches!(&*extension(file), "html" | "htm" | "pdf") {
        // The response puts a report into a sandbox, also in a tab of its own.
        return Ok(html! {
            p { a href=(url) target="_blank" rel="noopener" { "Open in a new tab" } }
            iframe .preview src=(url) title=(name) {}
        });
    }
    if is_raster_image(&bytes) || extension(file) == "svg" {
        let image = html! { img .preview src=(url) alt=(name); };
        return Ok(match size <= IMAGE_BYTES_MAX {
            true => image,
            false => unavailable("This image is too large to be shown"),
        });
    }
    let is_cut = size > bytes.len() as u64;
    let rows = is_table(file).then(|| cells(&bytes, size));
    let (content, is_shortened) = match rows.flatten() {
        Some(rows) => table(&rows),
        None if bytes.contains(&0) => return Ok(unavailable("This file is not text")),
        None => lines(&String::from_utf8_lossy(&bytes)),
    };
    Ok(html! {
        @if is_cut || is_shortened {
            p .muted { "Only a part of " (format::size(size)) " is shown. Download to see all." }
        }
        (content)
    })
}

/// The cells of the complete lines among the first bytes of a file.
fn cells(bytes: &[u8], size: u64) -> Option<Vec<Vec<String>>> {
    let last_line = bytes.iter().rposition(|byte| *byte == b'\n');
    let end = last_line.filter(|_| size > bytes.len() as u64);
    sheet::cells(&bytes[..end.unwrap_or(bytes.len())])
}

fn extension(file: &str) -> String {
    file.rsplit('.')
        .next()
        .unwrap_or_default()
        .to_ascii_lowercase()
}

/// The beginning of a file, and its size.
async fn read(session: &Session, view: &View, file: &str) -> Result<(Bytes, u64)> {
    let call = session.api.get(&view.segments(file));
    let range = format!("bytes=0-{}", PREVIEW_BYTES_MAX - 1);
    let response = match call.header("range", range).send().await {
        Err(error) if error.is(code::RANGE_NOT_SATISFIABLE) => return Ok((Bytes::new(), 0)),
        response => response?,
    };
    let range = response.headers().get(header::CONTENT_RANGE);
    let size = range.and_then(|range| range.to_str().ok()?.rsplit('/').next()?.parse().ok());
    let bytes = to_bytes(response.into_body(), PREVIEW_BYTES_MAX).await;
    Ok((bytes.map_err(interrupted)?, size.unwrap_or(0)))
}

/// Whether the content is PNG, JPEG, GIF or WebP.
fn is_raster_image(bytes: &[u8]) -> bool {
    let signatures: [&[u8]; 4] = [b"\x89PNG\r\n", b"\xff\xd8\xff", b"GIF87a", b"GIF89a"];
    signatures.iter().any(|start| bytes.starts_with(start))
        || (bytes.starts_with(b"RIFF") && bytes.get(8..12) == Some(b"WEBP"))
}

/// The first lines, and whether there are more.
fn lines(text: &str) -> (Markup, bool) {
    let shown: String = text.split_inclusive('\n').take(LINES_MAX).collect();
    // Browsers ignore the first newline of the content.
    let content = html! {
        pre .preview role="group" aria-label="Content" tabindex="0" { "\n" (shown) }
    };
    (content, shown.len() < text.len())
}

/// The first rows and columns, and whether there are more.
fn table(rows: &[Vec<String>]) -> (Markup, bool) {
    let is_shortened = rows.len() > ROWS_MAX || rows.iter().any(|row| row.len() > COLUMNS_MAX);
    let mut rows = rows.iter().take(ROWS_MAX);
    let header = rows.next().into_iter().flatten().take(COLUMNS_MAX);
    let content = html! {
        div .table role="group" aria-label="Content" tabindex="0" {
            table {
                thead { tr { @for name in header {
                    @if name.trim().is_empty() { td {} } @else { th scope="col" { (name) } }
                } } }
                tbody { @for row in rows {
                    tr { @for cell in row.iter().take(COLUMNS_MAX) { td { (cell) } } }
                } }
            }
        }
    };
    (content, is_shortened)
}
