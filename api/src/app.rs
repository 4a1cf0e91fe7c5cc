//! State shared by all handlers.

use std::sync::Arc;

use axum::extract::FromRef;

use crate::denied_requests::UnauthenticatedRequests;
use crate::metrics::requests::RequestMetrics;
use crate::service::Service;

/// The service, and the state of the HTTP server around it. Clones share it.
#[derive(Clone, FromRef)]
pub(crate) struct AppState {
    pub(crate) service: Service,
    pub(crate) metrics: Arc<RequestMetrics>,
    pub(crate) unauthenticated: Arc<UnauthenticatedRequests>,
}

impl AppState {
    pub(crate) fn new(service: Service) -> AppState {
        AppState {
            service,
            metrics: Arc::default(),
            unauthenticated: Arc::default(),
        }
    }
}
