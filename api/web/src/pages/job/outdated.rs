//! Asks before a download of outdated results.

use api_types::jobs::rerun::Provenance;
use axum::extract::{Path, Request};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use maud::html;
use serde::Deserialize;

use crate::error::{Error, Result};
use crate::form::Query;
use crate::page::Page;
use crate::session::Session;

/// Ends the query of a download that its user has confirmed.
const CONFIRMED: &str = "&outdated";

/// What a download names.
#[derive(Deserialize)]
pub(super) struct Wanted {
    path: Option<String>,
}

/// A layer for the routes of downloads.
pub(super) async fn ask(
    session: Session,
    Path(id): Path<String>,
    Query(wanted): Query<Wanted>,
    mut request: Request,
    next: Next,
) -> Result<Response> {
    let uri = request.uri();
    let address = format!("{}?{}", uri.path(), uri.query().unwrap_or_default());
    if let Some(plain) = address.strip_suffix(CONFIRMED) {
        *request.uri_mut() = plain.parse().map_err(Error::internal)?;
        return Ok(next.run(request).await);
    }
    let is_log = wanted
        .path
        .is_some_and(|path| !path.is_empty() && !path.starts_with("work"));
    // The page that shows an image has a warning.
    let is_image = request
        .headers()
        .get("sec-fetch-dest")
        .is_some_and(|it| it == "image");
    if is_log || is_image {
        return Ok(next.run(request).await);
    }
    let found = session.api.get(&["jobs", &id, "provenance"]);
    let found = found.json::<Provenance>().await.unwrap_or_default();
    if !found.is_outdated {
        return Ok(next.run(request).await);
    }
    let body = html! {
        div .card {
            @for warning in found.warnings { p { span .sentence { (warning) "." } } }
            p { a .button href={ (address) (CONFIRMED) } { "Download anyway" } }
        }
    };
    Ok(Page::new("These results are outdated", body).into_response())
}
