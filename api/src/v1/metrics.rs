//! Metrics of this head, for Prometheus.

use axum::extract::State;
use axum::http::{HeaderName, header};

use crate::app::AppState;
use crate::metrics::gather::gather;
use crate::metrics::{MEDIA_TYPE, text};
use crate::service::blocking;
use crate::service::error::Error;

/// Export the metrics of this head in the Prometheus text format. For operators.
///
/// Also served at `/metrics`, the default path of Prometheus. Scrape every head: each has its own
/// metrics.
#[utoipa::path(
    get, path = "/metrics", tag = "cluster",
    responses((status = 200, body = String, content_type = "text/plain; version=0.0.4")),
)]
pub(crate) async fn read_metrics(
    State(app): State<AppState>,
) -> Result<([(HeaderName, &'static str); 1], String), Error> {
    let has_quorum = app.service.check_quorum().await.is_ok();
    // Gathering reads every assigned job, so it must not block the async threads.
    let encode = move || text(gather(&app.service, &app.metrics, has_quorum));
    let text = blocking::run_if(true, encode).await?;
    let text = text.map_err(|_| Error::internal("encoding the metrics failed"))?;
    Ok(([(header::CONTENT_TYPE, MEDIA_TYPE)], text))
}
