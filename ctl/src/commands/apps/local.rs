//! Serves an app at a local port. Other users of the computer can connect, so it takes a token.

use std::convert::Infallible;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use api_types::jobs::JobRef;
use api_types::sessions::{DATA_BYTES_MAX, SessionRequest};
use futures_util::{StreamExt, stream};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use proxy::Upstream;
use sha2::{Digest, Sha256};
use tokio::io::DuplexStream;
use tokio::net::{TcpListener, TcpStream};

use crate::client::{Client, new_secret};
use crate::commands::jobs::{outcome, wait};
use crate::commands::sessions::port_forward::accept;
use crate::error::CliError;
use crate::limits::FORWARDED_CONNECTIONS_MAX;
use crate::session::Session;

/// A connection that is older may have been lost with the network of a laptop.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

struct LocalApp<'a> {
    client: &'a Client,
    id: JobRef,
    web_port: u16,
    /// The name of the cookie. It has the port, for several apps at 127.0.0.1.
    cookie: String,
    token: String,
    upstream: Arc<Upstream>,
}

/// Browsers try both loopback addresses, so no other user may listen at the second.
pub(super) async fn listen(port: u16) -> Result<Vec<TcpListener>, CliError> {
    let failed = |error| {
        CliError::failed(format!("cannot listen on port {port}: {error}"))
            .hint("use --local-port 0 for any free port")
    };
    let first = TcpListener::bind((Ipv4Addr::LOCALHOST, port))
        .await
        .map_err(failed)?;
    match TcpListener::bind((Ipv6Addr::LOCALHOST, first.local_addr()?.port())).await {
        Ok(second) => Ok(vec![first, second]),
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => Err(failed(error)),
        // The machine has no IPv6.
        Err(_) => Ok(vec![first]),
    }
}

/// Passes the link to `show`, and serves until Ctrl-C. Fails when the job ends.
pub(super) async fn serve(
    session: &Session,
    listeners: &[TcpListener],
    id: JobRef,
    web_port: u16,
    show: impl Fn(&str) -> Result<(), CliError>,
) -> Result<(), CliError> {
    let client = session.client()?;
    let port = listeners[0].local_addr()?.port();
    // Browsers send cookies to all ports of a host, so the app has a name that nobody can guess.
    let host = format!("app-{:.16}.localhost", new_secret()?);
    let app = LocalApp {
        client,
        id,
        web_port,
        cookie: format!("{}-{}", proxy::COOKIE, port),
        token: new_secret()?,
        upstream: Arc::default(),
    };
    show(&format!(
        "http://{host}:{port}{}?{}",
        proxy::ENTER_PATH,
        app.token
    ))?;
    session
        .output
        .status("the link works until Ctrl-C; if its host is not found, use 127.0.0.1");
    let connections = listeners
        .iter()
        .map(|listener| Box::pin(stream::repeat(listener).then(accept)));
    let serve = stream::select_all(connections)
        .for_each_concurrent(FORWARDED_CONNECTIONS_MAX, |connection| {
            app.serve(connection)
        });
    tokio::select! {
        () = serve => Ok(()),
        job = client.with_timeout(wait::until_finished(client, id)) => {
            Err(CliError::failed(outcome::describe(&job?)))
        }
        interrupted = tokio::signal::ctrl_c() => Ok(interrupted?),
    }
}

impl LocalApp<'_> {
    async fn serve(&self, connection: TcpStream) {
        let _ = connection.set_nodelay(true);
        let service = service_fn(|request| async {
            Ok::<_, Infallible>(Box::pin(self.respond(request)).await)
        });
        // An error concerns only this connection, and the browser shows it.
        let _ = http1::Builder::new()
            .timer(TokioTimer::new())
            .serve_connection(TokioIo::new(connection), service)
            .with_upgrades()
            .await;
    }

    async fn respond(&self, request: Request<Incoming>) -> Response<proxy::Body> {
        // Behind an SSH tunnel, the browser uses another address than this program.
        let origin = format!("http://{}", proxy::authority(&request).unwrap_or_default());
        if proxy::is_foreign(&request, &origin) {
            return proxy::refusal();
        }
        let is_token = |text: &str| Sha256::digest(text) == Sha256::digest(&self.token);
        let is_entering = request.uri().path() == proxy::ENTER_PATH;
        if is_entering && request.uri().query().is_some_and(is_token) {
            return proxy::redirect("/", Some(&format!("{}={}", self.cookie, self.token)));
        }
        if is_entering || !proxy::cookies(request.headers(), &self.cookie).any(is_token) {
            return proxy::message(
                StatusCode::UNAUTHORIZED,
                "Open the link that goctl app has printed.",
            );
        }
        self.upstream.close_idle(IDLE_TIMEOUT);
        let cause = match self
            .upstream
            .clone()
            .forward(request, &origin, self.web_port, Box::pin(self.connect()))
            .await
        {
            Ok(response) => return response,
            Err(proxy::Error::Connect(error)) => error.message,
            Err(proxy::Error::App(error)) => error.to_string(),
        };
        proxy::message(
            StatusCode::BAD_GATEWAY,
            &format!("The app does not respond: {cause}"),
        )
    }

    async fn connect(&self) -> Result<DuplexStream, CliError> {
        let request = SessionRequest::Forward {
            port: self.web_port,
        };
        let socket = self.client.open_session(self.id, None, &request).await?;
        let (near, far) = tokio::io::duplex(DATA_BYTES_MAX);
        tokio::spawn(socket.copy_bidirectional(far));
        Ok(near)
    }
}
