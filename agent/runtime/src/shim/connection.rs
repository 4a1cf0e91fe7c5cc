//! Connections to a shim.

use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::path::PathBuf;
use std::time::Duration;

use agent_core::runtime_error::RuntimeError;
use serde::Serialize;
use serde::de::DeserializeOwned;
use shim::message;
use shim::request::{Request, Response};
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::UnixStream;
use tokio::time::timeout;

use super::{SOCKET, Shim};

/// Timeout of a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// A connection with [`shim::message`]s.
#[derive(Debug)]
pub struct Connection(pub UnixStream);

impl Shim {
    /// Sends a request on a new connection. Returns it with the descriptors of the response.
    ///
    /// # Errors
    /// [`RuntimeError::InvalidRequest`] with the shim's reason; [`RuntimeError::Unavailable`] if it
    /// is not running; [`RuntimeError::TimedOut`].
    pub async fn request(
        &self,
        request: &Request,
    ) -> Result<(Connection, Vec<OwnedFd>), RuntimeError> {
        let call = "request to the shim";
        let slot = self.status()?.and_then(|status| status.slot);
        let exchange = async {
            let mut connection = self.connect(slot.as_deref()).await?;
            if slot.is_some() {
                let attempt = Request::Attempt(self.name.clone());
                connection.send(&attempt, &[]).await?;
            }
            connection.send(request, &[]).await?;
            io::Result::Ok((connection.receive().await?, connection))
        };
        let seconds = REQUEST_TIMEOUT.as_secs();
        let result = timeout(REQUEST_TIMEOUT, exchange).await;
        match result.map_err(|_| RuntimeError::TimedOut { call, seconds })? {
            Ok(((Response::Failed(reason), _), _)) => Err(RuntimeError::InvalidRequest { reason }),
            Ok(((_, files), connection)) => Ok((connection, files)),
            Err(error) => Err(RuntimeError::Unavailable {
                call,
                reason: error.to_string(),
            }),
        }
    }

    /// Whether its job has lost a process for lack of memory so far; `None` if it does not respond.
    pub async fn has_oom_kill(&self) -> Option<bool> {
        match self.request(&Request::CheckOomKills).await {
            Ok(_) => Some(false),
            Err(RuntimeError::InvalidRequest { .. }) => Some(true),
            Err(_) => None,
        }
    }

    pub(super) async fn connect(&self, slot: Option<&str>) -> io::Result<Connection> {
        UnixStream::connect(self.socket_path(slot))
            .await
            .map(Connection)
    }

    /// A short path of the socket of its slot, or else of its own.
    pub(super) fn socket_path(&self, slot: Option<&str>) -> PathBuf {
        let dir = self.shims.0.attempts.as_raw_fd();
        format!(
            "/proc/self/fd/{dir}/{}.{SOCKET}",
            slot.unwrap_or(&self.name)
        )
        .into()
    }
}

impl Connection {
    /// Sends a message with descriptors. Not cancel safe.
    ///
    /// # Errors
    /// If the peer has closed the connection.
    pub async fn send<T: Serialize>(&mut self, message: &T, files: &[OwnedFd]) -> io::Result<()> {
        let frame = message::encode(message)?;
        let send = || message::send_with_files(self.0.as_fd(), &frame, files);
        let sent = self.0.async_io(Interest::WRITABLE, send).await?;
        self.0.write_all(&frame[sent..]).await
    }

    /// Receives a message and its descriptors. Cancel safe until its first byte has arrived.
    ///
    /// # Errors
    /// [`io::ErrorKind::UnexpectedEof`] if the peer has closed the connection.
    pub async fn receive<T: DeserializeOwned>(&mut self) -> io::Result<(T, Vec<OwnedFd>)> {
        let mut header = [0; message::HEADER_BYTES];
        let receive = || message::receive_with_files(self.0.as_fd(), &mut header);
        let (received, files) = self.0.async_io(Interest::READABLE, receive).await?;
        self.0.read_exact(&mut header[received..]).await?;
        let mut body = vec![0; message::body_length(header)?];
        self.0.read_exact(&mut body).await?;
        Ok((message::decode(header, &body)?, files))
    }

    /// Waits until the shim of a slot is ready for the next task; false if it exits. Cancel safe.
    pub(crate) async fn wait_idle(&mut self) -> bool {
        while let Some(notice) = self.next_notice().await {
            if notice == shim::SLOT_IDLE {
                return true;
            }
        }
        false
    }

    /// Waits for [`shim::SLOT_EXITED`] or [`shim::SLOT_IDLE`]; `None` if the shim exits.
    pub(super) async fn next_notice(&mut self) -> Option<u8> {
        let mut notices = [0; 3];
        let length = self.0.read(&mut notices).await.ok()?;
        notices[..length].last().copied()
    }

    /// False if an idle shim is known to have exited.
    pub(crate) fn is_open(&self) -> bool {
        self.0
            .try_read(&mut [0])
            .is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    }

    /// Waits until the peer closes the connection.
    pub async fn closed(mut self) {
        while self.wait_idle().await {}
    }
}
