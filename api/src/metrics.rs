//! Metrics of a head in the Prometheus text format 0.0.4.
//!
//! Metrics are computed from the state, the log and a few counters for each scrape. Labels are
//! fixed words, routes, heads, and a limited number of queues and nodes; never users, projects or
//! jobs.

pub(crate) mod gather;
pub(crate) mod requests;

use std::fmt;

use axum::extract::State;
use axum::http::{HeaderName, header};
use model::histogram::{BUCKETS_MICROS, Histogram};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, prometheus_text};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::{Registry, Unit};

use self::gather::gather;
use crate::app::AppState;
use crate::service::blocking;
use crate::service::error::Error;

/// Prefix of all metric names.
const PREFIX: &str = "godocker";
/// Content type of the response.
const MEDIA_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Label names and values.
pub(crate) type Labels = Vec<(&'static str, String)>;

/// A metric, with one value per set of labels.
#[derive(Debug)]
pub(crate) struct Family {
    /// Name without prefix, unit and `_total`.
    name: &'static str,
    help: &'static str,
    unit: Option<Unit>,
    values: Values,
}

#[derive(Debug)]
enum Values {
    Gauge(Vec<(Labels, f64)>),
    Counter(Vec<(Labels, u64)>),
    /// A counter with fractions.
    Seconds(Option<f64>),
    Histogram(Vec<(Labels, Histogram)>),
}

/// All metrics of one scrape.
#[derive(Debug)]
struct Scrape(Vec<Family>);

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

/// Encodes metrics as text.
fn text(families: Vec<Family>) -> Result<String, fmt::Error> {
    let mut registry = Registry::with_prefix(PREFIX);
    registry.register_collector(Box::new(Scrape(families)));
    let mut text = String::new();
    prometheus_text::encode(&mut text, &registry)?;
    Ok(text)
}

impl Collector for Scrape {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        self.0
            .iter()
            .try_for_each(|family| family.encode(&mut encoder))
    }
}

impl Family {
    fn encode(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let kind = match self.values {
            Values::Gauge(_) => MetricType::Gauge,
            Values::Counter(_) | Values::Seconds(_) => MetricType::Counter,
            Values::Histogram(_) => MetricType::Histogram,
        };
        let unit = self.unit.as_ref();
        let mut metric = encoder.encode_descriptor(self.name, self.help, unit, kind)?;
        match &self.values {
            Values::Gauge(values) => {
                for (labels, value) in values {
                    metric.encode_family(labels)?.encode_gauge(value)?;
                }
            }
            Values::Counter(values) => {
                for (labels, value) in values {
                    let mut metric = metric.encode_family(labels)?;
                    metric.encode_counter::<Labels, u64, f64>(value, None)?;
                }
            }
            Values::Seconds(value) => {
                if let Some(value) = value {
                    metric.encode_counter::<Labels, f64, f64>(value, None)?;
                }
            }
            Values::Histogram(values) => {
                for (labels, value) in values {
                    let sum = seconds(value.total_micros);
                    let count = value.count();
                    let mut metric = metric.encode_family(labels)?;
                    metric.encode_histogram::<Labels>(sum, count, &buckets(value), None)?;
                }
            }
        }
        Ok(())
    }
}

fn seconds(micros: u64) -> f64 {
    std::time::Duration::from_micros(micros).as_secs_f64()
}

fn buckets(durations: &Histogram) -> Vec<(f64, u64)> {
    let ends = BUCKETS_MICROS
        .into_iter()
        .map(seconds)
        .chain([f64::INFINITY]);
    ends.zip(durations.counts).collect()
}
