//! The routes of `assets/js/volume-api.js`, with which scripts list, compare and write the files of
//! volumes. Bodies are streamed, so their size does not matter to the head.

use api_types::files::record::VolumeFilesQuery;
use api_types::problem::MEDIA_TYPE;
use axum::Router;
use axum::body::Body;
use axum::extract::Path;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, put};

use crate::api::Call;
use crate::form::Query;
use crate::session::Session;

pub(super) fn routes() -> Router {
    Router::new()
        .route("/volume-files", get(list_volumes))
        .route("/volume-files/{volume}", get(list_files))
        .route("/volume-files/{volume}/checksums", get(read_checksums))
        .route("/volume-files/{volume}/content", put(unpack))
}

async fn list_volumes(session: Session) -> Response {
    forward(session.api.get(&["volumes"])).await
}

async fn list_files(
    session: Session,
    Path(volume): Path<String>,
    Query(query): Query<VolumeFilesQuery>,
) -> Response {
    let call = session.api.get(&["volumes", &volume, "files"]);
    forward(call.query(&query)).await
}

async fn read_checksums(
    session: Session,
    Path(volume): Path<String>,
    Query(query): Query<VolumeFilesQuery>,
) -> Response {
    let query = VolumeFilesQuery {
        checksums_after: Some(0),
        ..query
    };
    let call = session.api.get(&["volumes", &volume, "files", "content"]);
    forward(call.query(&query)).await
}

async fn unpack(
    session: Session,
    Path(volume): Path<String>,
    Query(query): Query<VolumeFilesQuery>,
    archive: Body,
) -> Response {
    let call = session.api.put(&["volumes", &volume, "files", "content"]);
    forward(call.query(&query).raw_body(archive)).await
}

/// A problem stays JSON, because the script decides by its code whether to try again.
async fn forward(call: Call) -> Response {
    call.send().await.unwrap_or_else(|error| {
        let problem = serde_json::to_vec(&error.0).unwrap_or_default();
        let headers = [(header::CONTENT_TYPE, MEDIA_TYPE)];
        (error.status(), headers, problem).into_response()
    })
}
