//! Records denied requests.
//!
//! Those of authenticated users are written to the audit log. Requests without a valid token are
//! not, because anyone can send any number of them. They are summarized in the log of this head.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::Response;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::admission::pool::Client;
use crate::limits::{UNAUTHENTICATED_ADDRESSES_MAX, UNAUTHENTICATED_LOG_INTERVAL};
use crate::peer;
use crate::service::caller::Caller;

/// Response extension: the request is already in the audit log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AlreadyAudited;

/// Middleware of all routes. Authentication adds the caller to the response.
pub(crate) async fn record_denied(
    State(unauthenticated): State<Arc<UnauthenticatedRequests>>,
    request: Request,
    next: Next,
) -> Response {
    let info = peer::request_info(request.method(), request.uri(), request.extensions());
    let response = next.run(request).await;
    let status = response.status();
    let extensions = response.extensions();
    let is_denied = matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN);
    if !is_denied || extensions.get::<AlreadyAudited>().is_some() {
        return response;
    }
    match extensions.get::<Caller>() {
        Some(caller) => caller.record_denied(status.as_str().into()),
        None => unauthenticated.add(Client::at(info.source_ip), info.text),
    }
    response
}

/// Requests without a valid token since they were last logged.
#[derive(Debug, Default)]
pub(crate) struct UnauthenticatedRequests {
    requests: Mutex<Requests>,
    /// Notified when a request is added.
    recent: Notify,
}

#[derive(Debug, Default)]
struct Requests {
    total: u64,
    /// Number of requests and the last request line, for a limited number of clients.
    by_address: HashMap<Client, (u64, String)>,
}

impl UnauthenticatedRequests {
    fn add(&self, client: Client, request_line: String) {
        let mut requests = self.requests.lock().unwrap_or_else(PoisonError::into_inner);
        requests.total += 1;
        self.recent.notify_one();
        let full = requests.by_address.len() >= UNAUTHENTICATED_ADDRESSES_MAX;
        if full && !requests.by_address.contains_key(&client) {
            return;
        }
        let (count, last) = requests.by_address.entry(client).or_default();
        *count += 1;
        *last = request_line;
    }

    fn take(&self) -> Requests {
        let mut requests = self.requests.lock().unwrap_or_else(PoisonError::into_inner);
        std::mem::take(&mut *requests)
    }
}

/// Logs a summary of requests without a valid token at regular intervals.
pub(crate) async fn log_unauthenticated(requests: &UnauthenticatedRequests) {
    loop {
        requests.recent.notified().await;
        sleep(UNAUTHENTICATED_LOG_INTERVAL).await;
        let Requests { total, by_address } = requests.take();
        for (client, (count, last)) in by_address {
            tracing::warn!(%client, count, ?last, total, "requests without a valid token");
        }
    }
}
