//! The SSH gateway: a front end on the sessions of the service. The user name is the job or task,
//! and the key must be one that its owner has registered.
//!
//! Only this module knows `russh`.

mod channel;
mod handler;
mod input;

use std::borrow::Cow;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use api_types::sessions::ssh::{IDENTIFICATION, TARGET_PREFIX, identification};
use model::JobRef;
use russh::keys::{Algorithm, PrivateKey};
use russh::server::{Config, Handle, start_stream};
use russh::{Disconnect, MethodKind, SshId, mac};
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

use self::handler::{Client, Handler};
use crate::admission::connections::Connection;
use crate::limits::ssh::{
    CHANNELS_PER_CONNECTION_MAX, DISCONNECT_TIMEOUT, FIRST_BYTE_TIMEOUT, KEEP_ALIVE_INTERVAL,
    KEEP_ALIVES_MAX, LOGIN_ATTEMPTS_MAX, LOGIN_TIMEOUT, REJECTION_DELAY, TARGET_LINE_BYTES_MAX,
    WINDOW_BYTES,
};
use crate::service::Service;
use crate::sessions::key_login::{KeyLogin, LoginEnd};
use crate::write_timeout::WriteTimeout;

/// Pause after a failure to accept a connection, which usually means that no descriptor is free.
const ACCEPT_RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The gateway of one head.
#[derive(Clone)]
struct Gateway {
    service: Service,
    host_key: Arc<PrivateKey>,
    stopping: CancellationToken,
}

/// Starts the gateway. When `stopping` is cancelled, it disconnects its clients and ends.
pub(crate) fn start(
    listener: std::net::TcpListener,
    service: &Service,
    stopping: &CancellationToken,
) -> io::Result<AbortOnDropHandle<()>> {
    let host_key = service.ssh_host_key().cloned();
    let host_key = host_key.ok_or_else(|| io::Error::other("cannot derive the SSH host key"))?;
    let gateway = Gateway {
        service: service.clone(),
        host_key: Arc::new(host_key),
        stopping: stopping.clone(),
    };
    listener.set_nonblocking(true)?;
    let serving = gateway.serve(TcpListener::from_std(listener)?);
    Ok(AbortOnDropHandle::new(tokio::spawn(serving)))
}

impl Gateway {
    /// Serves until the head stops and all clients are disconnected.
    async fn serve(self, listener: TcpListener) {
        let connections = &self.service.admission.ssh;
        let tasks = TaskTracker::new();
        while let Some(accepted) = self.stopping.run_until_cancelled(listener.accept()).await {
            let Ok((stream, peer)) = accepted else {
                sleep(ACCEPT_RETRY_INTERVAL).await;
                continue;
            };
            let Some(connection) = connections.open(peer.ip(), Instant::now()) else {
                continue;
            };
            let gateway = self.clone();
            tasks.spawn(async move {
                if let Err(error) = gateway.serve_connection(stream, peer, connection).await {
                    tracing::debug!(%peer, %error, "SSH connection failed");
                }
            });
        }
        drop(listener);
        tasks.close();
        tasks.wait().await;
    }

    async fn serve_connection(
        &self,
        mut stream: TcpStream,
        peer: SocketAddr,
        connection: Connection,
    ) -> Result<(), russh::Error> {
        stream.set_nodelay(true)?;
        let deadline = Instant::now() + LOGIN_TIMEOUT;
        let (logged_in, login) = oneshot::channel();
        let evicted = connection.evicted();
        let channels = TaskTracker::new();
        let start = async {
            let target = evicted.run_until_cancelled(read_target(&mut stream)).await;
            let target = target.ok_or(russh::Error::Disconnect)??;
            let client = Client {
                address: peer.ip(),
                target,
                connection,
                logged_in: Some(logged_in),
            };
            let service = self.service.clone();
            let handler = Handler::new(service, client, channels.clone());
            let stream = WriteTimeout::new(stream, evicted.clone(), Arc::new(true.into()));
            start_stream(Arc::new(self.config(target)), stream, handler).await
        };
        let Some(started) = self.before_login(deadline, Box::pin(start)).await else {
            return Ok(());
        };
        let (handle, session) = started?;
        let supervise = async {
            if let Some(Ok(login)) = self.before_login(deadline, login).await {
                disconnect_when_ended(&login, &handle, &channels).await;
            } else {
                // Lets a message about the failed login reach the client.
                sleep(DISCONNECT_TIMEOUT).await;
            }
        };
        tokio::select! {
            result = Box::pin(session) => result,
            () = supervise => Ok(()),
        }
    }

    /// Returns `None` at the deadline, or if the head stops.
    async fn before_login<T>(&self, deadline: Instant, step: impl Future<Output = T>) -> Option<T> {
        let step = self.stopping.run_until_cancelled(step);
        timeout_at(deadline, step).await.ok().flatten()
    }

    fn config(&self, target: Option<JobRef>) -> Config {
        let mut config = Config::default();
        let id = target.map_or(IDENTIFICATION.into(), |id| identification(id).into());
        config.server_id = SshId::Standard(id);
        config.keys = vec![PrivateKey::clone(&self.host_key)];
        let algorithms = config.preferred.key.to_mut();
        algorithms.retain(|algorithm| *algorithm != Algorithm::Rsa { hash: None });
        config.preferred.mac = Cow::Borrowed(&[mac::HMAC_SHA512_ETM, mac::HMAC_SHA256_ETM]);
        config.methods = [MethodKind::PublicKey].as_slice().into();
        // The first attempt of a client only asks for the methods.
        config.max_auth_attempts = LOGIN_ATTEMPTS_MAX + 1;
        config.auth_rejection_time_initial = Some(Duration::ZERO);
        config.auth_rejection_time = REJECTION_DELAY;
        config.max_channels = CHANNELS_PER_CONNECTION_MAX;
        config.window_size = WINDOW_BYTES;
        // A full queue would stop all channels. `input::Input` limits its size instead.
        config.channel_buffer_size = usize::MAX;
        config.inactivity_timeout = None;
        config.keepalive_interval = Some(KEEP_ALIVE_INTERVAL);
        config.keepalive_max = KEEP_ALIVES_MAX;
        config
    }
}

/// Reads the line in which a proxy command names the job, if the client begins with one.
async fn read_target(stream: &mut TcpStream) -> io::Result<Option<JobRef>> {
    let mut first = [0];
    // Some clients send nothing until the server has identified itself.
    let _ = timeout(FIRST_BYTE_TIMEOUT, stream.peek(&mut first)).await;
    if !TARGET_PREFIX.as_bytes().starts_with(&first) {
        return Ok(None);
    }
    let mut line = String::new();
    while !line.ends_with('\n') && line.len() < TARGET_LINE_BYTES_MAX {
        line.push(stream.read_u8().await?.into());
    }
    let target = line.strip_prefix(TARGET_PREFIX);
    let target = target.and_then(|target| target.strip_suffix("\r\n")?.parse().ok());
    target.map(Some).ok_or(io::ErrorKind::InvalidData.into())
}

/// Waits until the login is no longer valid, and tells the client why.
async fn disconnect_when_ended(login: &KeyLogin, handle: &Handle, channels: &TaskTracker) {
    let end = login.ended().await;
    let message = match end {
        LoginEnd::AttemptEnded => format!("attempt {} of the job has ended", login.attempt),
        LoginEnd::Revoked => "the key was removed, or the account was disabled or changed".into(),
        LoginEnd::HeadStopping => "the head is stopping: connect again".into(),
    };
    if end != LoginEnd::Revoked {
        channels.close();
        let _ = timeout(DISCONNECT_TIMEOUT, channels.wait()).await;
    }
    // The client responds by closing the connection, which ends this function early.
    let disconnect = handle.disconnect(Disconnect::ByApplication, message, String::new());
    let _ = timeout(DISCONNECT_TIMEOUT, disconnect).await;
    sleep(DISCONNECT_TIMEOUT).await;
}
