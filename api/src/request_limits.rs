//! Concurrency limits of HTTP requests: how many may be in progress, and how large their bodies.
//!
//! A request is first authenticated from its headers. It then counts against its user, or without a
//! token against its address. Administrators are not affected by the load of other clients. Probes
//! take no permit. Limits that do not depend on HTTP are in [`crate::service`].

use std::sync::{Arc, Mutex, PoisonError};

use axum::body::{Body, HttpBody, to_bytes};
use axum::extract::{Request, State};
use axum::http::Method;
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;

use crate::limits;
use crate::service::caller::Caller;
use crate::service::error::Error;
use crate::service::pool::{ActivePermit, Client, Permit, Pool, PoolSize, run_to_completion};

/// The limits of one server.
#[derive(Debug)]
pub(crate) struct RequestLimits {
    short_reads: Pool,
    short_changes: Pool,
    request_kib: Pool,
    response_kib: Pool,
}

impl Default for RequestLimits {
    fn default() -> Self {
        let pool = |resource, total, per_client, active| {
            Pool::new(PoolSize {
                resource,
                total,
                per_client,
                active,
            })
        };
        RequestLimits {
            short_reads: pool(
                "read requests in progress",
                limits::SHORT_REQUESTS_MAX,
                limits::SHORT_REQUESTS_PER_USER_MAX,
                limits::READS_ACTIVE_PER_USER_MAX,
            ),
            short_changes: pool(
                "write requests in progress",
                limits::SHORT_REQUESTS_MAX,
                limits::SHORT_REQUESTS_PER_USER_MAX,
                limits::CHANGES_ACTIVE_PER_USER_MAX,
            ),
            request_kib: pool(
                "KiB of requests in progress",
                limits::REQUEST_KIB_MAX,
                limits::REQUEST_KIB_PER_USER_MAX,
                limits::LARGE_BODIES_ACTIVE_PER_USER_MAX,
            ),
            response_kib: pool(
                "KiB of unread responses",
                limits::RESPONSE_KIB_MAX,
                limits::RESPONSE_KIB_PER_USER_MAX,
                1,
            ),
        }
    }
}

impl RequestLimits {
    /// Takes permits for the size of a request body, in KiB.
    pub(crate) fn request_kib(&self, client: &Client, kib: usize) -> Result<Permit, Error> {
        self.request_kib.acquire(client, kib)
    }

    /// Counts a response against its user until it is sent or dropped.
    async fn until_sent(
        &self,
        client: &Client,
        reads: bool,
        response: Response,
    ) -> Result<Response, Error> {
        let bytes = response.body().size_hint().exact().unwrap_or(0);
        let kib = usize::try_from(bytes / 1024).unwrap_or(usize::MAX);
        if kib < limits::COUNTED_RESPONSE_KIB_MIN {
            return Ok(response);
        }
        let permit = match self.response_kib.acquire(client, kib) {
            Ok(permit) => permit,
            Err(error) if reads => return Err(error),
            // The client must learn the result of a change.
            Err(_) => return Ok(response),
        };
        let (parts, body) = response.into_parts();
        let bytes = to_bytes(body, usize::MAX).await;
        let bytes = bytes.map_err(|error| Error::internal(error.to_string()))?;
        let unsent = Unsent {
            bytes,
            _permit: permit,
        };
        let body = Body::from(Bytes::from_owner(unsent));
        Ok(Response::from_parts(parts, body))
    }
}

/// The bytes of a response. The connection drops them when they are sent.
struct Unsent {
    bytes: Bytes,
    _permit: Permit,
}

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// The permit for the body of a request, held until the response.
#[derive(Clone, Debug, Default)]
pub(crate) struct BodyPermit(Arc<Mutex<Option<ActivePermit>>>);

impl BodyPermit {
    /// Stores the permit of a body. Waits if the user has too many large bodies in progress.
    pub(crate) async fn keep(&self, permit: Permit, large: bool) {
        let active = if large { permit.active().await } else { None };
        let mut slot = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *slot = Some(permit.with_active(active));
    }
}

/// Middleware of authenticated requests that respond immediately.
pub(crate) async fn short(
    State(limits): State<Arc<RequestLimits>>,
    mut request: Request,
    next: Next,
) -> Result<Response, Error> {
    let caller = authenticated(&request)?;
    let is_read = is_read(request.method());
    let pool = if is_read {
        &limits.short_reads
    } else {
        &limits.short_changes
    };
    let permit = caller.permit(pool)?;
    let active = permit.active().await;
    let body = BodyPermit::default();
    request.extensions_mut().insert(body.clone());
    let handler = crate::request_log::with_current_id(next.run(request));
    let response = run_to_completion((permit, active, body), handler).await?;
    let client = Client::User(caller.name().clone());
    limits.until_sent(&client, is_read, response).await
}

/// Middleware of authenticated requests that wait or stream. The service takes their permits.
pub(crate) async fn long_running(
    State(limits): State<Arc<RequestLimits>>,
    request: Request,
    next: Next,
) -> Result<Response, Error> {
    let caller = authenticated(&request)?;
    let is_read = is_read(request.method());
    let response = next.run(request).await;
    let client = Client::User(caller.name().clone());
    limits.until_sent(&client, is_read, response).await
}

fn is_read(method: &Method) -> bool {
    matches!(*method, Method::GET | Method::HEAD)
}

fn authenticated(request: &Request) -> Result<Caller, Error> {
    let caller = request.extensions().get::<Caller>();
    caller
        .cloned()
        .ok_or_else(|| Error::unauthenticated("the bearer token is missing"))
}
