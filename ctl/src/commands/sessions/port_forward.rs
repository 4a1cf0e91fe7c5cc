//! `port-forward`: forward local TCP ports to a running job. Each connection is a session.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use api_types::jobs::JobRef;
use api_types::sessions::{EndReason, SessionRequest};
use futures_util::{StreamExt, stream};
use tokio::net::{TcpListener, TcpStream};

use super::enter;
use crate::args::interactive::{PortForward, Ports};
use crate::client::Client;
use crate::client::socket::ended;
use crate::commands::jobs::{outcome, wait};
use crate::error::{CliError, ErrorKind};
use crate::limits::{BACKOFF_MAX, FORWARDED_CONNECTIONS_MAX};
use crate::output::print_stderr;
use crate::resolve;
use crate::session::Session;

/// The addresses to listen on by default.
const LOOPBACK: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::LOCALHOST),
    IpAddr::V6(Ipv6Addr::LOCALHOST),
];

/// `goctl port-forward`. Runs until Ctrl-C.
///
/// # Errors
/// Returns an error if a port is in use, or when the job has finished.
pub async fn port_forward(session: &Session, args: &PortForward) -> Result<(), CliError> {
    let client = session.client()?;
    let id = resolve::one(client, &args.job).await?;
    let mut listeners = Vec::new();
    for ports in &args.ports {
        for listener in listen(&args.address, *ports).await? {
            listeners.push((listener, ports.remote));
        }
    }
    Box::pin(enter::wait_running(session, id, &enter::list_command(id))).await?;
    for (listener, port) in &listeners {
        let line = format!("Forwarding from {} -> {port}\n", listener.local_addr()?);
        session.output.stdout(&line)?;
    }
    let connections = listeners.iter().map(|(listener, port)| {
        let accept = move |()| async move { Some(((accept(listener).await, *port), ())) };
        Box::pin(stream::unfold((), accept))
    });
    let serve = stream::select_all(connections)
        .for_each_concurrent(FORWARDED_CONNECTIONS_MAX, |(connection, port)| {
            Box::pin(forward(client, id, connection, port))
        });
    tokio::select! {
        () = serve => Ok(()),
        job = client.with_timeout(wait::until_finished(client, id)) => {
            Err(CliError::failed(outcome::describe(&job?)))
        }
        interrupted = tokio::signal::ctrl_c() => Ok(interrupted?),
    }
}

/// Listens on the same port at all addresses.
async fn listen(addresses: &[IpAddr], ports: Ports) -> Result<Vec<TcpListener>, CliError> {
    let is_default = addresses.is_empty();
    let (mut listeners, mut port) = (Vec::new(), ports.local);
    for ip in if is_default { &LOOPBACK } else { addresses } {
        let address = SocketAddr::new(*ip, port);
        match TcpListener::bind(address).await {
            Ok(listener) => {
                port = listener.local_addr()?.port();
                listeners.push(listener);
            }
            // The machine may have no IPv6.
            Err(_) if is_default && ip.is_ipv6() => {}
            Err(error) => {
                let hint = format!("use :{} for any free local port", ports.remote);
                let message = format!("cannot listen on {address}: {error}");
                return Err(CliError::failed(message).hint(hint));
            }
        }
    }
    Ok(listeners)
}

pub(crate) async fn accept(listener: &TcpListener) -> TcpStream {
    loop {
        match listener.accept().await {
            Ok((connection, _)) => return connection,
            Err(error) => print_stderr(&format!("warning: cannot accept a connection: {error}")),
        }
        tokio::time::sleep(BACKOFF_MAX).await;
    }
}

/// Forwards one connection. After a failure it is reset, so that its data does not look complete.
async fn forward(client: &Client, id: JobRef, mut connection: TcpStream, port: u16) {
    let _ = connection.set_nodelay(true);
    let request = SessionRequest::Forward { port };
    let error = match client.open_session(id, None, &request).await {
        Ok(socket) => match socket.copy_bidirectional(&mut connection).await {
            Ok(end) if end.reason == EndReason::Closed => return,
            Ok(end) => ended(&end),
            Err(error) if error.kind == ErrorKind::Unreachable => error,
            // The local program has reset the connection.
            Err(_) => return,
        },
        Err(error) => error,
    };
    print_stderr(&format!("warning: port {port}: {}", error.message));
    let _ = connection.set_zero_linger();
}
