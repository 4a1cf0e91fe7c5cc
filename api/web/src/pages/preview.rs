//! Shows the beginning of a file as text or as a table, or as an image, report or PDF.

use api_types::files::share::{self, ViewQuery};
use api_types::jobs::JobRef;
use api_types::problem::code;
use axum::body::to_bytes;
use axum::http::header;
use bytes::Bytes;
use maud::{Markup, html};
use notation::format;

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
    pub(super) async fn of_job(
        session: &Session,
        id: JobRef,
        attempt: Option<u32>,
    ) -> Result<View> {
        session
            .api
            .get(&["jobs", &id.to_string(), "view"])
            .query(&ViewQuery { attempt })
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
    if bytes.contains(&0) {
        return Ok(unavailable("This file is not text"));
    }
    let text = String::from_utf8_lossy(&bytes);
    let is_cut = size > bytes.len() as u64;

    let (content, is_shortened) = match &*extension(file) {
        "csv" => table(&text, csv_separator(&text), is_cut),
        "tsv" => table(&text, '\t', is_cut),
        _ => lines(&text),
    };
    Ok(html! {
        @if is_cut || is_shortened {
            p .muted { "Only a part of " (format::size(size)) " is shown. Download to see all." }
        }
        (content)
    })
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

/// Spreadsheets write semicolons in countries where numbers have commas.
fn csv_separator(text: &str) -> char {
    let header = text.lines().next().unwrap_or_default();
    match header.matches(';').count() > header.matches(',').count() {
        true => ';',
        false => ',',
    }
}

/// The first rows and columns, and whether there are more. `is_cut`: the last row is incomplete.
fn table(text: &str, separator: char, is_cut: bool) -> (Markup, bool) {
    let mut rows = parse_rows(text, separator);
    if is_cut && rows.len() > 1 {
        rows.pop();
    }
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

/// Splits text into rows and fields. Fields of CSV may be quoted (RFC 4180); those of TSV are not.
fn parse_rows(text: &str, separator: char) -> Vec<Vec<String>> {
    let (mut rows, mut row, mut field) = (Vec::new(), Vec::new(), String::new());
    let (mut characters, mut is_quoted) = (text.chars().peekable(), false);
    while let Some(character) = characters.next() {
        match character {
            '"' if is_quoted => match characters.next_if_eq(&'"') {
                Some(quote) => field.push(quote),
                None => is_quoted = false,
            },
            '"' if field.is_empty() && separator != '\t' => is_quoted = true,
            _ if is_quoted => field.push(character),
            '\r' => {}
            '\n' => {
                row.push(std::mem::take(&mut field));
                rows.push(std::mem::take(&mut row));
            }
            _ if character == separator => row.push(std::mem::take(&mut field)),
            _ => field.push(character),
        }
    }
    if !row.is_empty() || !field.is_empty() {
        row.push(field);
        rows.push(row);
    }
    rows
}
