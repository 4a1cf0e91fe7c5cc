//! The WebSocket of a session in a running job, see [`api_types::sessions`].
//!
//! A task of its own reads, writes and pings, so that neither direction waits for the other.

use api_types::jobs::JobRef;
use api_types::sessions::{
    Channel, ClientMessage, DATA_BYTES_MAX, PING_INTERVAL, SILENCE_TIMEOUT, ServerMessage,
    SessionEnd, SessionInfo, SessionQuery, SessionRequest, TEXT_BYTES_MAX,
};
use futures_util::{Sink, SinkExt, Stream, StreamExt};
use reqwest::Upgraded;
use serde::Serialize;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::client::generate_key;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{self, Message};

use super::{Client, Request, response_interrupted};
use crate::error::{CliError, ErrorKind};
use crate::output::format::sanitize;

/// Messages that are buffered in each direction.
const MESSAGES_CAPACITY: usize = 4;

/// An open session. Dropping it ends the session.
pub struct Socket {
    /// What the head has reported when it opened the session.
    pub info: SessionInfo,
    /// The sending direction.
    pub sender: Sender,
    head: String,
    received: mpsc::Receiver<Result<Received, String>>,
}

/// Sends to a session. After the end of the session, it discards what it is given.
#[derive(Clone)]
pub struct Sender(mpsc::Sender<Message>);

/// What a head sends after it has opened a session.
pub enum Received {
    /// Output.
    Data(Channel, Vec<u8>),
    /// A forwarded port sends nothing more.
    Eof,
    /// The last message.
    Ended(SessionEnd),
}

/// A message of the head.
enum Incoming {
    Data(Channel, Vec<u8>),
    Text(ServerMessage),
}

impl Client {
    /// Opens a session in the running attempt of a job, which must have the number `attempt` if
    /// that is given.
    ///
    /// # Errors
    /// Returns the error of the server, or `Unreachable` if no head responds.
    pub async fn open_session(
        &self,
        job: JobRef,
        attempt: Option<u32>,
        request: &SessionRequest,
    ) -> Result<Socket, CliError> {
        let request = text(request);
        if request.len() > TEXT_BYTES_MAX {
            let message = format!("the command and its variables exceed {TEXT_BYTES_MAX} bytes");
            return Err(CliError::usage(message).hint("pass data on standard input"));
        }
        let mut socket = Box::pin(self.upgrade(job, attempt)).await?;
        let head = self.head().to_owned();
        // If this fails, so does the read.
        let _ = socket.send(request).await;
        let info = match receive(&mut socket).await.map_err(|it| lost(&head, &it))? {
            Incoming::Text(ServerMessage::Opened(info)) => info,
            Incoming::Text(ServerMessage::Refused { problem }) => {
                return Err(CliError::from_response(problem));
            }
            Incoming::Text(ServerMessage::Ended(end)) => return Err(ended(&end)),
            Incoming::Text(ServerMessage::Eof) | Incoming::Data(..) => {
                return Err(lost(&head, "unexpected message"));
            }
        };
        let (sender, outgoing) = mpsc::channel(MESSAGES_CAPACITY);
        let (incoming, received) = mpsc::channel(MESSAGES_CAPACITY);
        tokio::spawn(async move {
            let (sink, stream) = socket.split();
            tokio::select! {
                () = read_all(stream, &incoming) => {}
                () = write_all(sink, outgoing) => {}
                () = incoming.closed() => {}
            }
        });
        Ok(Socket {
            info,
            sender: Sender(sender),
            head,
            received,
        })
    }

    /// Makes the next request start with another head.
    pub fn prefer_next_head(&self) {
        self.first.set((self.first.get() + 1) % self.heads.len());
    }

    async fn upgrade(
        &self,
        job: JobRef,
        attempt: Option<u32>,
    ) -> Result<WebSocketStream<Upgraded>, CliError> {
        let request = Request::get(format!("/jobs/{job}/session"))
            .query(&SessionQuery { attempt })?
            .upgrade("websocket")
            .header("Sec-WebSocket-Version", "13")
            .header("Sec-WebSocket-Key", generate_key());
        let upgraded = self.send(&request).await?.upgrade().await;
        let upgraded = upgraded.map_err(|error| response_interrupted(&error))?;
        let config = WebSocketConfig::default()
            .max_message_size(Some(TEXT_BYTES_MAX))
            .max_frame_size(Some(TEXT_BYTES_MAX));
        Ok(WebSocketStream::from_raw_socket(upgraded, Role::Client, Some(config)).await)
    }
}

impl Socket {
    /// Waits for the next message. Cancel safe.
    ///
    /// # Errors
    /// Returns `Unreachable` if the connection to the head is lost.
    pub async fn receive(&mut self) -> Result<Received, CliError> {
        let received = self.received.recv().await;
        let received = received.unwrap_or_else(|| Err("the session has ended".into()));
        received.map_err(|reason| lost(&self.head, &reason))
    }

    /// Copies between a stream and the standard input and output of the session, until it ends.
    ///
    /// # Errors
    /// Returns `Unreachable` if the connection to the head is lost, and errors of the stream.
    pub async fn copy_bidirectional(
        mut self,
        stream: impl AsyncRead + AsyncWrite,
    ) -> Result<SessionEnd, CliError> {
        let (mut reader, mut writer) = tokio::io::split(stream);
        let sender = self.sender.clone();
        let upload = async {
            let mut buffer = vec![0; DATA_BYTES_MAX];
            while let length @ 1.. = reader.read(&mut buffer).await? {
                sender.data(&buffer[..length]).await;
            }
            sender.message(ClientMessage::Eof).await;
            std::future::pending().await
        };
        let download = async {
            loop {
                match self.receive().await? {
                    Received::Data(Channel::Stdout, data) => writer.write_all(&data).await?,
                    Received::Data(_, data) => {
                        let text = String::from_utf8_lossy(&data);
                        crate::output::print_stderr(&sanitize(text.trim_end()));
                    }
                    Received::Eof => writer.shutdown().await?,
                    Received::Ended(end) => return Ok(end),
                }
            }
        };
        tokio::select! {
            result = upload => result,
            result = download => result,
        }
    }
}

impl Sender {
    /// Sends input. Waits while the job does not read it.
    pub async fn data(&self, data: &[u8]) {
        for part in data.chunks(DATA_BYTES_MAX) {
            let message = Message::binary(Channel::Stdin.encode(part));
            let _ = self.0.send(message).await;
        }
    }

    /// Sends a message, after all earlier input.
    pub async fn message(&self, message: ClientMessage) {
        let _ = self.0.send(text(&message)).await;
    }
}

/// The error for a session that has ended before its work was done.
pub fn ended(end: &SessionEnd) -> CliError {
    CliError::failed(format!("the session has ended: {}", sanitize(&end.message)))
}

fn lost(head: &str, reason: &str) -> CliError {
    let message = format!("lost the connection to the head {head}: {reason}");
    CliError::new(ErrorKind::Unreachable, message)
}

fn text(message: &impl Serialize) -> Message {
    // The types of the protocol always serialize.
    Message::text(serde_json::to_string(message).unwrap_or_default())
}

/// Returns the next message other than a ping, or else why there is none.
async fn receive(
    stream: &mut (impl Stream<Item = tungstenite::Result<Message>> + Unpin),
) -> Result<Incoming, String> {
    loop {
        let message = timeout(SILENCE_TIMEOUT, stream.next()).await;
        let silent = |_| format!("no response for {} s", SILENCE_TIMEOUT.as_secs());
        match message.map_err(silent)? {
            Some(Ok(Message::Binary(message))) => {
                let (channel, data) = Channel::decode(&message).ok_or("invalid data message")?;
                return Ok(Incoming::Data(channel, data.to_vec()));
            }
            Some(Ok(Message::Text(json))) => {
                let message = serde_json::from_str(&json).map(Incoming::Text);
                return message.map_err(|error| format!("invalid message: {error}"));
            }
            Some(Ok(Message::Ping(_) | Message::Pong(_) | Message::Frame(_))) => {}
            Some(Ok(Message::Close(_)) | Err(_)) | None => return Err("it was closed".into()),
        }
    }
}

async fn read_all(
    mut stream: impl Stream<Item = tungstenite::Result<Message>> + Unpin,
    incoming: &mpsc::Sender<Result<Received, String>>,
) {
    loop {
        let received = receive(&mut stream).await.and_then(|it| match it {
            Incoming::Data(channel, data) => Ok(Received::Data(channel, data)),
            Incoming::Text(ServerMessage::Eof) => Ok(Received::Eof),
            Incoming::Text(ServerMessage::Ended(end)) => Ok(Received::Ended(end)),
            Incoming::Text(ServerMessage::Opened(_) | ServerMessage::Refused { .. }) => {
                Err("unexpected message".into())
            }
        });
        let is_last = matches!(received, Ok(Received::Ended(_)) | Err(_));
        if incoming.send(received).await.is_err() || is_last {
            return;
        }
    }
}

/// Never returns: after an error, the last messages of the head can still be read.
async fn write_all(mut sink: impl Sink<Message> + Unpin, mut outgoing: mpsc::Receiver<Message>) {
    loop {
        let message = match timeout(PING_INTERVAL, outgoing.recv()).await {
            Ok(Some(message)) => message,
            Ok(None) => break,
            Err(_elapsed) => Message::Ping(Vec::new().into()),
        };
        if sink.send(message).await.is_err() {
            break;
        }
    }
    std::future::pending().await
}
