//! Scripts, styles and icons, which `build.rs` has compressed with gzip.

use axum::extract::Path;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};

// `VERSION`: a hash of all assets. Names and contents: `FILES` of the assets, `LICENSES` of the
// third-party ones.
include!(concat!(env!("OUT_DIR"), "/assets.rs"));

/// The address of an asset. It changes with the content, so browsers cache it forever.
pub(crate) fn url(name: &str) -> String {
    format!("/assets/{VERSION}/{name}")
}

pub(crate) async fn serve(Path((version, name)): Path<(String, String)>) -> Response {
    let Some((_, bytes)) = FILES.iter().find(|(known, _)| *known == name) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let content_type = match name.rsplit('.').next() {
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    // During an upgrade, a page of one head can request the assets of another.
    let cache_control = if version == VERSION {
        "max-age=31536000, immutable"
    } else {
        "no-store"
    };
    let headers = [
        (header::CONTENT_TYPE, content_type),
        (header::CONTENT_ENCODING, "gzip"),
        (header::CACHE_CONTROL, cache_control),
    ];
    (headers, *bytes).into_response()
}
