//! Reads sample sheets for the web form and for Python, with the code of `goctl`.

use api_types::files::sheet::{Sheet, SheetOptions};
use axum::extract::Request;
use model::limits::PART_BYTES_MAX;

use crate::front_end::extract::{Json, Query};
use crate::request_limits::read_body;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Read a sample sheet.
///
/// Returns the `columns` and `rows` for a job request, and stores nothing. The body is a file of
/// at most 4 MiB in CSV, TSV or xlsx.
#[utoipa::path(
    post, path = "/sheets:read", tag = "files",
    params(SheetOptions),
    request_body(content = Vec<u8>, content_type = "application/octet-stream"),
    responses((status = 200, body = Sheet)),
)]
pub(crate) async fn read_sheet(
    caller: Caller,
    Query(options): Query<SheetOptions>,
    request: Request,
) -> Result<Json<Sheet>, Error> {
    let (parts, body) = request.into_parts();
    let bytes = read_body(
        &parts,
        body,
        PART_BYTES_MAX,
        Some(&caller.service.admission),
    )
    .await?;
    let read = move || {
        let name = format!("{:.255}", options.name.as_deref().unwrap_or("the file"));
        notation::sheet::read(&name, &bytes, PART_BYTES_MAX, &options)
    };
    let sheet = caller.simulation_turn().await?.run(read).await?;
    sheet
        .map(Json)
        .map_err(|error| Error::invalid("sheet", error.message, error.hint.unwrap_or_default()))
}
