//! The HTTPS server: listening socket, TLS, and limits on connections and request headers.

use std::future::Future;
use std::net::{SocketAddr, TcpListener};
use std::pin::pin;
use std::sync::Arc;

use axum::middleware::from_fn_with_state;
use axum::{Extension, Router};
use axum_server::Handle;
use axum_server::accept::NoDelayAcceptor;
use axum_server::tls_rustls::{RustlsAcceptor, RustlsConfig};
use tokio_util::sync::CancellationToken;

use crate::admission::connections::ConnectionLimit;
use crate::app::AppState;
use crate::apps::gateway::{Gateway, dispatch};
use crate::backend::Backend;
use crate::cluster::upgrade::await_upgrade;
use crate::denied_requests::log_unauthenticated;
use crate::error::ServeError;
use crate::job_server::{self, JobConnection};
use crate::jobs::schedules;
use crate::limits::{
    CONNECTION_WINDOW_BYTES, FIRST_REQUEST_TIMEOUT, HANDSHAKE_TIMEOUT, HEADER_BUFFER_BYTES,
    PING_INTERVAL, PING_TIMEOUT, REQUEST_HEADER_TIMEOUT, SHUTDOWN_TIMEOUT, STREAM_WINDOW_BYTES,
    STREAMS_MAX,
};
use crate::service::Service;
use crate::shared_route::shared;
use crate::{router, ssh};

/// Serves the REST API, and the SSH gateway if it has a listener, until `shutdown` resolves.
/// Streams then end at once, and requests in progress have [`SHUTDOWN_TIMEOUT`] to finish.
///
/// `wrap` receives the routes of the API and returns those to serve. It adds the web UI, which
/// finds the [`PageMemory`](crate::PageMemory) among the extensions of each request.
///
/// # Errors
/// [`ServeError::Serve`] when the socket fails.
pub async fn serve(
    listener: TcpListener,
    ssh_listener: Option<TcpListener>,
    jobs: tokio::sync::mpsc::Receiver<JobConnection>,
    mut tls: rustls::ServerConfig,
    backend: Arc<dyn Backend>,
    wrap: impl FnOnce(Router) -> Router,
    shutdown: impl Future<Output = ()>,
) -> Result<(), ServeError> {
    tls.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    let stopping = CancellationToken::new();
    let service = Service::new(backend, stopping.clone());
    let gateway = ssh_listener.map(|listener| ssh::start(listener, &service, &stopping));
    let gateway = gateway.transpose()?;
    let app = AppState::new(service.clone());
    let admission = &service.admission;
    let api = router::build(&app);
    let apps = Gateway::new(service.clone());
    let routes = wrap(api.clone())
        .layer(shared(from_fn_with_state(apps.clone(), dispatch)))
        .layer(shared(from_fn_with_state(service.clone(), await_upgrade)))
        .layer(Extension(admission.pages.clone()))
        .into_make_service_with_connect_info::<SocketAddr>();
    let handle = Handle::new();
    // Without TCP_NODELAY, the response after the handshake waits for a delayed acknowledgement.
    let acceptor = RustlsAcceptor::new(RustlsConfig::from_config(Arc::new(tls)))
        .handshake_timeout(HANDSHAKE_TIMEOUT)
        .acceptor(NoDelayAcceptor::new());
    let mut server = axum_server::from_tcp(listener)?
        .acceptor(ConnectionLimit::new(acceptor, admission.https.clone()))
        .handle(handle.clone())
        .first_request_timeout(FIRST_REQUEST_TIMEOUT);
    let builder = server.http_builder();
    builder
        .http1()
        .header_read_timeout(REQUEST_HEADER_TIMEOUT)
        .max_buf_size(HEADER_BUFFER_BYTES);
    builder
        .http2()
        .max_concurrent_streams(STREAMS_MAX)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_header_list_size(u32::try_from(HEADER_BUFFER_BYTES).unwrap_or(u32::MAX))
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT);
    let mut serving = pin!(server.serve(routes));
    tokio::select! {
        ended = &mut serving => return Ok(ended?),
        () = job_server::serve(jobs, api, &service) => {}
        () = log_unauthenticated(&app.unauthenticated) => {}
        () = service.flush_audit_periodically() => {}
        () = schedules::runner::run_periodically(&service) => {}
        () = apps.close_idle_connections() => {}
        () = shutdown => {}
    }
    stopping.cancel();
    handle.graceful_shutdown(Some(SHUTDOWN_TIMEOUT));
    let served = serving.await;
    if let Some(gateway) = gateway {
        let _ = gateway.await;
    }
    service.sessions.wait_ended().await;
    service.flush_audit(true).await;
    Ok(served?)
}
