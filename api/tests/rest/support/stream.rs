//! Reads streaming responses: raw bytes or server-sent events.

use std::time::Duration;

use axum::body::{Body, BodyDataStream};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use futures_util::StreamExt;
use serde_json::Value;
use tokio::time::timeout;

/// How long a test waits for the next chunk.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);

pub struct ResponseStream {
    pub status: StatusCode,
    pub headers: HeaderMap,
    body: BodyDataStream,
    text: String,
}

/// A message of a `text/event-stream` response.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Message {
    pub id: Option<u64>,
    pub event: String,
    pub data: Value,
    pub comment: Option<String>,
}

impl ResponseStream {
    pub fn new(response: Response<Body>) -> ResponseStream {
        let (parts, body) = response.into_parts();
        ResponseStream {
            status: parts.status,
            headers: parts.headers,
            body: body.into_data_stream(),
            text: String::new(),
        }
    }

    /// Returns the next bytes; `None` at the end, an error if the stream was aborted.
    pub async fn chunk(&mut self) -> Option<Result<Vec<u8>, axum::Error>> {
        let next = timeout(CHUNK_TIMEOUT, self.body.next()).await;
        let next = next.expect("timed out waiting for the next chunk")?;
        Some(next.map(|bytes| bytes.to_vec()))
    }

    /// Returns the next message; `None` at the end.
    pub async fn message(&mut self) -> Option<Message> {
        loop {
            if let Some((message, rest)) = self.text.split_once("\n\n") {
                let (message, rest) = (parse(message), rest.to_owned());
                self.text = rest;
                return Some(message);
            }
            let bytes = self.chunk().await?.unwrap();
            self.text.push_str(std::str::from_utf8(&bytes).unwrap());
        }
    }

    /// Returns the next event, skipping comments.
    pub async fn next_event(&mut self) -> Option<Message> {
        loop {
            let message = self.message().await?;
            if message.comment.is_none() {
                return Some(message);
            }
        }
    }

    /// Reads all events until the end and returns their types.
    pub async fn kinds(&mut self) -> Vec<String> {
        let mut kinds = Vec::new();
        while let Some(message) = self.next_event().await {
            kinds.push(message.event);
        }
        kinds
    }
}

fn parse(text: &str) -> Message {
    let mut message = Message::default();
    for line in text.lines() {
        let (name, value) = line.split_once(':').unwrap_or((line, ""));
        let value = value.strip_prefix(' ').unwrap_or(value);
        match name {
            "" => message.comment = Some(value.into()),
            "id" => message.id = Some(value.parse().unwrap()),
            "event" => message.event = value.into(),
            "data" => message.data = serde_json::from_str(value).unwrap(),
            other => panic!("unknown field: {other}"),
        }
    }
    message
}
