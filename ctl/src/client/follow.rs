//! Event stream of the cluster that reconnects and resumes.

use std::collections::VecDeque;

use api_types::notifications::event::{Event, EventQuery};
use api_types::problem::Problem;
use reqwest::Response;

use super::events::{Message, SseDecoder};
use super::{Client, Request, response_interrupted};
use crate::error::CliError;
use crate::limits::POLL_INTERVAL_MIN;

/// Reads `GET /events`. After a disconnect it resumes at the last complete log entry, on any head,
/// and skips events that it has already returned.
pub struct EventStream<'a> {
    client: &'a Client,
    query: EventQuery,
    /// The log index after which a new connection starts.
    after: u64,
    /// Log index and sequence number of the last event returned.
    last: Option<(u64, u32)>,
    response: Option<Response>,
    decoder: SseDecoder,
    messages: VecDeque<Message>,
}

impl<'a> EventStream<'a> {
    /// Creates a stream of the events after a log index. It connects on the first read.
    pub fn new(client: &'a Client, query: EventQuery, after: u64) -> EventStream<'a> {
        EventStream {
            client,
            query,
            after,
            last: None,
            response: None,
            decoder: SseDecoder::default(),
            messages: VecDeque::new(),
        }
    }

    /// Returns the next event; `None` at the end of a stream that does not follow. Cancel safe.
    ///
    /// # Errors
    /// Returns an error if the events have been deleted, or no head responds for a long time.
    pub async fn next(&mut self) -> Result<Option<Event>, CliError> {
        let follows = self.query.follow != Some(false);
        loop {
            if let Some(message) = self.messages.pop_front() {
                match self.take(&message)? {
                    Some(event) => return Ok(Some(event)),
                    None => continue,
                }
            }
            let Some(response) = &mut self.response else {
                self.open().await?;
                continue;
            };
            match response.chunk().await {
                Ok(Some(chunk)) => {
                    let messages = self.decoder.push(&chunk);
                    let messages = messages
                        .map_err(|_| CliError::failed("an event exceeds the size limit"))?;
                    self.messages.extend(messages);
                }
                Ok(None) if !follows => return Ok(None),
                Err(error) if !follows => return Err(response_interrupted(&error)),
                // The head stopped or crashed: reconnect, possibly to another one.
                Ok(None) | Err(_) => {
                    self.response = None;
                    tokio::time::sleep(POLL_INTERVAL_MIN).await;
                }
            }
        }
    }

    async fn open(&mut self) -> Result<(), CliError> {
        let query = EventQuery {
            after: Some(self.after),
            ..self.query.clone()
        };
        let request = Request::get("/events").query(&query)?;
        self.response = Some(self.client.execute_retrying(&request).await?);
        self.decoder = SseDecoder::default();
        Ok(())
    }

    /// Decodes a message; `None` if it has no event or the event was already returned.
    fn take(&mut self, message: &Message) -> Result<Option<Event>, CliError> {
        if message.event == "error" {
            let problem: Problem = serde_json::from_str(&message.data).unwrap_or_default();
            return Err(CliError::from_response(problem));
        }
        let mut new_event = None;
        if !message.data.is_empty() {
            let event: Event = serde_json::from_str(&message.data)
                .map_err(|error| CliError::failed(format!("invalid event: {error}")))?;
            let at = (event.index, event.sequence);
            if self.last.is_none_or(|last| at > last) {
                self.last = Some(at);
                new_event = Some(event);
            }
        }
        if let Some(after) = message.id.as_deref().and_then(|id| id.parse().ok()) {
            self.after = after;
        }
        Ok(new_event)
    }
}
