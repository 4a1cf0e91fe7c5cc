//! The connections to one app, and the requests over them.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::Incoming;
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper::upgrade::OnUpgrade;
use hyper::{Method, Request, Response, StatusCode, Version};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, copy, join, split};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

use crate::early_response::{LingeringBody, QuietWriter};
use crate::{Body, BoxError, boxed, headers, message};

/// Requests without a body whose responses an app prepares at once. Others wait for a connection.
const REQUESTS_MAX: usize = 16;
/// They wait no longer than this, because the first may be long polls.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(3);
/// Connections that are kept for later requests. Each takes one of the job sessions of its node.
const IDLE_MAX: usize = 2;
/// A request that cannot be repeated takes only a connection that was used within this time. Apps
/// close idle ones after two seconds or more, perhaps while the request is on its way.
const RECENT: Duration = Duration::from_secs(1);
/// Bytes of the buffer of a connection, and so of the headers of a response.
const BUFFER_BYTES: usize = 64 << 10;
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// An app, as one user reaches it. Dropping it closes its idle connections.
#[derive(Debug)]
pub struct Upstream {
    /// Each with the end of its last response, oldest first.
    idle: Mutex<Vec<(SendRequest<Body>, Instant)>>,
    requests: Semaphore,
}

/// Why a request has no response.
#[derive(Debug)]
pub enum Error<E> {
    /// No connection could be opened.
    Connect(E),
    /// The app has closed the connection, or does not speak HTTP.
    App(hyper::Error),
}

impl Default for Upstream {
    fn default() -> Upstream {
        Upstream {
            idle: Mutex::default(),
            requests: Semaphore::new(REQUESTS_MAX),
        }
    }
}

impl Upstream {
    /// Passes a request to the app at `origin`, which listens on `port`. Awaits `connect` if it
    /// needs a new connection.
    ///
    /// The extensions of the request are kept for as long as its WebSocket is open.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn forward<B, Io, E>(
        self: Arc<Self>,
        mut request: Request<B>,
        origin: &str,
        port: u16,
        connect: impl Future<Output = Result<Io, E>>,
    ) -> Result<Response<Body>, Error<E>>
    where
        B: hyper::body::Body<Data = Bytes> + Send + 'static,
        B::Error: Into<BoxError>,
        Io: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        // The response to TRACE would show cookies to scripts.
        if [Method::CONNECT, Method::TRACE].contains(request.method()) {
            return Ok(message(
                StatusCode::METHOD_NOT_ALLOWED,
                "Apps do not support this method.",
            ));
        }
        let head = headers::for_app(&request, origin);
        let browser =
            headers::is_websocket(head.headers()).then(|| hyper::upgrade::on(&mut request));
        let (parts, body) = request.into_parts();
        // HTTP/2 tells the client to stop sending instead.
        let request = if parts.version < Version::HTTP_2 {
            head.map(|()| boxed(LingeringBody(boxed(body))))
        } else {
            head.map(|()| boxed(body))
        };
        // A body that waits would fill the window of its HTTP/2 connection, and block the others.
        let permit = if hyper::body::Body::is_end_stream(request.body()) {
            timeout(QUEUE_TIMEOUT, self.requests.acquire()).await.ok()
        } else {
            None
        };
        let (mut sender, mut response) = self.send(request, connect).await?;
        drop(permit);
        let is_upgrade = response.status() == StatusCode::SWITCHING_PROTOCOLS;
        if is_upgrade {
            let Some(browser) = browser else {
                return Ok(message(
                    StatusCode::BAD_GATEWAY,
                    "The app has left HTTP unasked.",
                ));
            };
            let app = hyper::upgrade::on(&mut response);
            tokio::spawn(async move {
                tunnel(browser, app).await;
                drop(parts.extensions);
            });
        } else {
            // Ends when the body has been read or dropped.
            tokio::spawn(async move {
                if sender.ready().await.is_ok() {
                    self.keep(sender);
                }
            });
        }
        headers::for_browser(response.headers_mut(), origin, port, is_upgrade);
        *response.version_mut() = Version::HTTP_11;
        Ok(response.map(boxed))
    }

    /// Closes the connections that have been idle for this long. Returns true if none is left.
    pub fn close_idle(&self, time: Duration) -> bool {
        let mut idle = self.idle();
        idle.retain(|(sender, since)| since.elapsed() < time && !sender.is_closed());
        idle.is_empty()
    }

    async fn send<Io, E>(
        &self,
        mut request: Request<Body>,
        connect: impl Future<Output = Result<Io, E>>,
    ) -> Result<(SendRequest<Body>, Response<Incoming>), Error<E>>
    where
        Io: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let repetition = repetition(&request);
        if let Some(mut sender) = self.take(repetition.is_some()) {
            request = match sender.try_send_request(request).await {
                Ok(response) => return Ok((sender, response)),
                Err(mut failure) => failure
                    .take_message()
                    .or(repetition)
                    .ok_or_else(|| Error::App(failure.into_error()))?,
            };
        }
        let (reader, writer) = split(connect.await.map_err(Error::Connect)?);
        let io = TokioIo::new(join(reader, QuietWriter(Some(writer))));
        let handshake = Builder::new()
            .max_buf_size(BUFFER_BYTES)
            .title_case_headers(true)
            .handshake(io);
        let (mut sender, connection) = handshake.await.map_err(Error::App)?;
        // Ends with the sender and its last response, which also get its errors.
        tokio::spawn(connection.with_upgrades());
        let response = sender.send_request(request).await.map_err(Error::App)?;
        Ok((sender, response))
    }

    fn take(&self, is_repeatable: bool) -> Option<SendRequest<Body>> {
        let (sender, _) = self
            .idle()
            .pop_if(|(_, since)| is_repeatable || since.elapsed() < RECENT)?;
        Some(sender)
    }

    fn keep(&self, sender: SendRequest<Body>) {
        let mut idle = self.idle();
        if idle.len() >= IDLE_MAX {
            idle.remove(0);
        }
        idle.push((sender, Instant::now()));
    }

    fn idle(&self) -> MutexGuard<'_, Vec<(SendRequest<Body>, Instant)>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A copy of a request that may be sent twice.
fn repetition(request: &Request<Body>) -> Option<Request<Body>> {
    (request.method().is_safe() && hyper::body::Body::is_end_stream(request.body())).then(|| {
        let mut copy = Request::new(Body::default());
        *copy.method_mut() = request.method().clone();
        *copy.uri_mut() = request.uri().clone();
        *copy.headers_mut() = request.headers().clone();
        copy
    })
}

/// Copies the data of a WebSocket until either side closes it.
async fn tunnel(browser: OnUpgrade, app: OnUpgrade) {
    let Ok((browser, app)) = tokio::try_join!(browser, app) else {
        return;
    };
    let (mut from_browser, mut to_browser) = split(TokioIo::new(browser));
    let (mut from_app, mut to_app) = split(TokioIo::new(app));
    tokio::select! {
        _ = copy(&mut from_browser, &mut to_app) => {}
        _ = copy(&mut from_app, &mut to_browser) => {}
    }
    let _ = timeout(CLOSE_TIMEOUT, to_browser.shutdown()).await;
}
