//! Counters and durations of requests, by route and status.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use axum::extract::{MatchedPath, Request, State};
use axum::http::Method;
use axum::middleware::Next;
use axum::response::Response;
use model::histogram::Histogram;
use prometheus_client::registry::Unit;

use super::{Family, Labels, Values};

/// Route label of requests that match no route.
const NO_ROUTE: &str = "none";

/// Request metrics of one server. Their number is limited: labels do not contain client input.
#[derive(Debug, Default)]
pub(crate) struct RequestMetrics(Mutex<Counters>);

#[derive(Debug, Default)]
struct Counters {
    /// By method, route and status.
    responses: BTreeMap<(&'static str, String, u16), u64>,
    /// By route.
    durations: BTreeMap<String, Histogram>,
}

/// Middleware that counts requests and measures their duration.
pub(crate) async fn count_requests(
    State(metrics): State<Arc<RequestMetrics>>,
    request: Request,
    next: Next,
) -> Response {
    let started = Instant::now();
    let method = method_label(request.method());
    let route = request.extensions().get::<MatchedPath>().cloned();
    let response = next.run(request).await;
    let route = route.as_ref().map_or(NO_ROUTE, MatchedPath::as_str);
    let status = response.status().as_u16();
    metrics.count(method, route, status, started.elapsed());
    response
}

/// The method label. Clients can send arbitrary methods, so unknown ones share a label.
fn method_label(method: &Method) -> &'static str {
    match *method {
        Method::GET => "GET",
        Method::HEAD => "HEAD",
        Method::POST => "POST",
        Method::PUT => "PUT",
        Method::DELETE => "DELETE",
        _ => "other",
    }
}

impl RequestMetrics {
    fn count(&self, method: &'static str, route: &str, status: u16, duration: Duration) {
        let mut counted = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (method, route.to_owned(), status);
        *counted.responses.entry(key).or_default() += 1;
        match counted.durations.get_mut(route) {
            Some(durations) => durations.observe(duration),
            None => counted
                .durations
                .entry(route.into())
                .or_default()
                .observe(duration),
        }
    }

    pub(super) fn families(&self) -> [Family; 2] {
        let counted = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let responses = counted
            .responses
            .iter()
            .map(|((method, route, status), count)| {
                let labels: Labels = vec![
                    ("method", (*method).into()),
                    ("route", route.clone()),
                    ("status", status.to_string()),
                ];
                (labels, *count)
            });
        let durations = counted.durations.iter();
        let durations =
            durations.map(|(route, duration)| (vec![("route", route.clone())], *duration));
        [
            Family {
                name: "http_requests",
                help: "Requests that this head has responded to since its start.",
                unit: None,
                values: Values::Counter(responses.collect()),
            },
            Family {
                name: "http_request_duration",
                help: "Time until the response headers are sent. \
                       Includes the waiting time of long polls.",
                unit: Some(Unit::Seconds),
                values: Values::Histogram(durations.collect()),
            },
        ]
    }
}
