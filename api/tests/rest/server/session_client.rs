//! A blocking WebSocket client for sessions in jobs. The end-to-end tests use it too.

use std::io::{Read, Write};

use api_types::sessions::{Channel, DATA_BYTES_MAX, ServerMessage, SessionEnd, SessionInfo};
use serde_json::Value;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::{self, Message, WebSocket};

pub(crate) struct SessionClient<S> {
    pub(crate) socket: WebSocket<S>,
    pub(crate) stdout: Vec<u8>,
    pub(crate) stderr: Vec<u8>,
}

impl<S: Read + Write> SessionClient<S> {
    /// Opens the WebSocket. Panics unless the head accepts it.
    pub(crate) fn connect(stream: S, job: u64, token: &str) -> SessionClient<S> {
        let url = format!("wss://head{}/jobs/{job}/session", api_types::PREFIX);
        let mut request = url.into_client_request().unwrap();
        let bearer = format!("Bearer {token}").parse().unwrap();
        request.headers_mut().insert("Authorization", bearer);
        let connected = tungstenite::client(request, stream);
        SessionClient {
            socket: connected.map_err(|error| error.to_string()).unwrap().0,
            stdout: Vec::new(),
            stderr: Vec::new(),
        }
    }

    /// Sends the request. Panics unless the session is opened.
    pub(crate) fn open(&mut self, request: &Value) -> SessionInfo {
        self.send(request);
        match self.message() {
            ServerMessage::Opened(info) => info,
            other => panic!("{request}: {other:?}"),
        }
    }

    /// Sends the request, and returns why it is refused.
    pub(crate) fn refused(mut self, request: &Value) -> String {
        self.send(request);
        match self.message() {
            ServerMessage::Refused { problem } => format!("{}: {}", problem.code, problem.detail),
            other => panic!("{request}: {other:?}"),
        }
    }

    pub(crate) fn send(&mut self, message: &Value) {
        let message = Message::text(message.to_string());
        self.socket.send(message).unwrap();
    }

    pub(crate) fn write(&mut self, data: &[u8]) {
        for chunk in data.chunks(DATA_BYTES_MAX) {
            let message = Message::binary(Channel::Stdin.encode(chunk));
            self.socket.send(message).unwrap();
        }
    }

    /// Collects output until the next text message.
    pub(crate) fn message(&mut self) -> ServerMessage {
        loop {
            if let Some(message) = self.read() {
                return message;
            }
        }
    }

    /// Collects output until the session ends.
    pub(crate) fn end(&mut self) -> SessionEnd {
        match self.message() {
            ServerMessage::Ended(end) => end,
            other => panic!("{other:?}"),
        }
    }

    /// Collects output until standard output contains this text.
    pub(crate) fn expect(&mut self, text: &str) {
        while !String::from_utf8_lossy(&self.stdout).contains(text) {
            let message = self.read();
            let stderr = String::from_utf8_lossy(&self.stderr);
            assert_eq!(message, None, "expected {text:?}; stderr: {stderr}");
        }
    }

    fn read(&mut self) -> Option<ServerMessage> {
        match self.socket.read().unwrap() {
            Message::Text(text) => return Some(serde_json::from_str(&text).unwrap()),
            Message::Binary(message) => match Channel::decode(&message).unwrap() {
                (Channel::Stdout, data) => self.stdout.extend(data),
                (Channel::Stderr, data) => self.stderr.extend(data),
                (Channel::Stdin, _) => panic!("the head has sent input"),
            },
            Message::Ping(_) | Message::Pong(_) | Message::Close(_) | Message::Frame(_) => {}
        }
        None
    }
}
