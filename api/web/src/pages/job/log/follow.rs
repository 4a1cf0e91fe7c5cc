//! Streams new output to a page.
//!
//! The event `output` has parts. The last one holds the incomplete last line, and the first one of
//! the next event replaces it. Its offset is the ID of the event, so any head can resume there. If
//! a job writes more than a page can show, the stream skips to the end of the log.

use std::time::Duration;

use api_types::jobs::Job;
use axum::body::BodyDataStream;
use axum::response::sse::Event;
use futures_util::{Stream, StreamExt, stream};
use maud::html;
use tokio::time::{Instant, sleep, timeout_at};

use super::render;
use super::window::{CONTEXT_BYTES, Log, WINDOW_BYTES, Window, signed};
use crate::error::{Result, interrupted};

/// Time for which output is collected for one event.
const COLLECT_INTERVAL: Duration = Duration::from_millis(200);
/// Time before the log is opened again after a skip, an error, or the end of its content.
const REOPEN_INTERVAL: Duration = Duration::from_secs(1);
/// New bytes for one event. With more, the stream skips.
const EVENT_BYTES_MAX: usize = 2 * WINDOW_BYTES;
/// Complete parts in one event. With more, the stream skips.
const EVENT_PARTS_MAX: usize = 4;

/// The events of a log from `offset`: `output`, `trouble` with a reason, `resumed`, and `end`.
pub(super) fn events(log: Log, offset: u64) -> impl Stream<Item = Event> + Send {
    let follower = Follower {
        log,
        window: Window {
            offset,
            bytes: Vec::new(),
        },
        start: 0,
        content: None,
        pause: Duration::ZERO,
        is_finished: false,
        is_complete: false,
    };
    let events = stream::unfold(follower, |mut follower| async {
        let event = match follower.next().await {
            Ok(event) => event?,
            Err(error) => {
                let detail = notation::format::sanitize(&error.0.detail);
                Event::default().event("trouble").data(detail)
            }
        };
        Some((event, follower))
    });
    events.chain(stream::iter([Event::default().event("end").data("-")]))
}

struct Follower {
    log: Log,
    /// The output that has been received, from shortly before `start`.
    window: Window,
    /// Index of the first byte that the page does not have in a complete part.
    start: usize,
    content: Option<BodyDataStream>,
    /// Time to wait before the log is opened.
    pause: Duration,
    /// True if the attempt had finished before the log was opened.
    is_finished: bool,
    /// True if all output has been received.
    is_complete: bool,
}

impl Follower {
    /// The next event, or `None` after all output. After an error, it can be called again.
    async fn next(&mut self) -> Result<Option<Event>> {
        while !self.is_complete {
            let Some(content) = self.content.take() else {
                sleep(std::mem::replace(&mut self.pause, REOPEN_INTERVAL)).await;
                self.open().await?;
                return Ok(Some(Event::default().event("resumed").data("-")));
            };
            let received = self.collect(content).await?;
            if received == 0 {
                continue;
            }
            if let Some(event) = (received < EVENT_BYTES_MAX)
                .then(|| self.output())
                .flatten()
            {
                return Ok(Some(event));
            }
            (self.content, self.is_complete) = (None, false);
            self.window = self.log.read_end().await?;
            self.start = self.window.last_part(false).range.start;
            if let Some(event) = self.output() {
                return Ok(Some(event));
            }
        }
        Ok(None)
    }

    async fn open(&mut self) -> Result<()> {
        let call = self.log.api.get(&["jobs", &self.log.job]);
        let job: Job = call.query(&[("brief", true)]).json().await?;
        let mut attempts = job.attempts.iter();
        let attempt = attempts.find(|attempt| attempt.number == self.log.attempt);
        self.is_finished = attempt.map_or(job.state, |found| found.state).is_finished();
        let offset = signed(self.window.offset_of(self.window.bytes.len()));
        self.content = Some(self.log.open(offset, true).await?.1);
        Ok(())
    }

    /// Waits for output, and adds that of one interval to the window. Returns its size.
    async fn collect(&mut self, mut content: BodyDataStream) -> Result<usize> {
        let (mut next, mut received) = (content.next().await, 0);
        let deadline = Instant::now() + COLLECT_INTERVAL;
        while let Some(chunk) = next {
            let chunk = chunk.map_err(|error| {
                // The next response sends these bytes again, and so causes their event.
                self.window
                    .bytes
                    .truncate(self.window.bytes.len() - received);
                interrupted(error)
            })?;
            self.window.bytes.extend_from_slice(&chunk);
            received += chunk.len();
            if received >= EVENT_BYTES_MAX {
                return Ok(received);
            }
            let Ok(more) = timeout_at(deadline, content.next()).await else {
                self.content = Some(content);
                return Ok(received);
            };
            next = more;
        }
        self.is_complete = self.is_finished;
        Ok(received)
    }

    /// Moves the output in the window to an event. `None` if it is too much for one.
    fn output(&mut self) -> Option<Event> {
        let (window, mut start) = (&self.window, self.start);
        let complete = std::iter::from_fn(|| {
            let part = window.part_from(start, true);
            start = part.range.end;
            (!part.range.is_empty()).then_some(part)
        });
        let mut parts: Vec<_> = complete.take(EVENT_PARTS_MAX + 1).collect();
        if parts.len() > EVENT_PARTS_MAX {
            return None;
        }
        parts.push(window.part(start..window.bytes.len(), true));
        let parts = html! { @for part in &parts { (render::part(part, "")) } };
        let id = window.offset_of(start).to_string();
        let kept = start.saturating_sub(CONTEXT_BYTES);
        self.window = Window {
            offset: window.offset_of(kept),
            bytes: window.bytes[kept..].to_vec(),
        };
        self.start = start - kept;
        let event = Event::default().event("output").id(id);
        Some(event.data(parts.into_string()))
    }
}
