//! A registry on the loopback address for the duration of one pull, which passes the engine's
//! requests on to the image cache.
//!
//! Its only repository has a random name, so other processes on the node cannot read the image.

use std::convert::Infallible;
use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use http_body_util::StreamBody;
use hyper::body::{Frame, Incoming};
use hyper::header::{CONTENT_LENGTH, CONTENT_TYPE};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use transport::message::{Digest, ImageError, ImageObject, ImageRequest};

use crate::{ImageContent, ImageSource};

/// Maximum number of concurrent connections.
const CONNECTIONS_MAX: usize = 64;
/// Timeout for the request on a new connection.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

type Body = StreamBody<stream::BoxStream<'static, Result<Frame<bytes::Bytes>, ImageError>>>;

/// The listening socket, and what it serves.
pub(super) struct Endpoint {
    listener: TcpListener,
    repository: String,
    handler: Arc<Handler>,
    errors: mpsc::Receiver<ImageError>,
}

struct Handler {
    source: Arc<dyn ImageSource>,
    registry: String,
    /// Names the attempt and its credentials.
    request: ImageRequest,
    /// The beginning of the repository's URLs.
    prefix: String,
    errors: mpsc::Sender<ImageError>,
}

impl Endpoint {
    /// Listens on a free port. The name of the repository begins with `name`.
    pub(super) async fn bind(
        name: &str,
        source: Arc<dyn ImageSource>,
        registry: &str,
        request: ImageRequest,
    ) -> io::Result<Endpoint> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let mut random = [0; 16];
        getrandom::fill(&mut random)?;
        let path = format!("{name}{:032x}", u128::from_le_bytes(random));
        let (sender, errors) = mpsc::channel(1);
        Ok(Endpoint {
            repository: format!("{}/{path}", listener.local_addr()?),
            listener,
            handler: Arc::new(Handler {
                source,
                registry: registry.to_owned(),
                request,
                prefix: format!("/v2/{path}/"),
                errors: sender,
            }),
            errors,
        })
    }

    /// Address and repository, as in an image reference.
    pub(super) fn repository(&self) -> &str {
        &self.repository
    }

    /// Serves the engine until the cache fails.
    pub(super) async fn serve(mut self) -> io::Result<ImageError> {
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                Some(error) = self.errors.recv() => return Ok(error),
                accepted = self.listener.accept(), if connections.len() < CONNECTIONS_MAX => {
                    let (socket, handler) = (accepted?.0, self.handler.clone());
                    socket.set_nodelay(true)?;
                    let service = service_fn(move |request| handler.clone().handle(request));
                    let connection = http1::Builder::new()
                        .keep_alive(false)
                        .timer(TokioTimer::new())
                        .header_read_timeout(REQUEST_TIMEOUT)
                        .serve_connection(TokioIo::new(socket), service);
                    connections.spawn(connection);
                }
                Some(_) = connections.join_next() => {}
            }
        }
    }
}

impl Handler {
    async fn handle(
        self: Arc<Self>,
        request: Request<Incoming>,
    ) -> Result<Response<Body>, Infallible> {
        let path = request.uri().path();
        let Some(object) = self.object(path) else {
            let is_ping = path == "/v2/";
            return Ok(empty(match is_ping {
                true => StatusCode::OK,
                false => StatusCode::NOT_FOUND,
            }));
        };
        let request = ImageRequest {
            object,
            offset: (request.method() == Method::GET).then_some(0),
            ..self.request.clone()
        };
        let errors = self.errors.clone();
        // Only the first error is needed.
        let report = move |error: &ImageError| errors.try_send(*error).unwrap_or_default();
        let response = match self.source.read(&self.registry, request).await {
            Ok((descriptor, content)) => Response::builder()
                .header(CONTENT_TYPE, descriptor.media_type)
                .header(CONTENT_LENGTH, descriptor.size)
                .header("docker-content-digest", descriptor.digest.to_string())
                .body(body(content.inspect_err(report.clone()).boxed()))
                .map_err(|_| ImageError::InvalidResponse),
            Err(error) => Err(error),
        };
        let response = response.inspect_err(report);
        Ok(response.unwrap_or_else(|_| empty(StatusCode::BAD_GATEWAY)))
    }

    fn object(&self, path: &str) -> Option<ImageObject> {
        let (kind, digest) = path.strip_prefix(&self.prefix)?.split_once('/')?;
        let digest = Digest::parse(digest)?;
        match kind {
            "manifests" => Some(ImageObject::Manifest(digest)),
            "blobs" => Some(ImageObject::Blob(digest)),
            _ => None,
        }
    }
}

fn body(content: ImageContent) -> Body {
    StreamBody::new(content.map_ok(Frame::data).boxed())
}

fn empty(status: StatusCode) -> Response<Body> {
    let mut response = Response::new(body(stream::empty().boxed()));
    *response.status_mut() = status;
    response
}
