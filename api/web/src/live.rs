//! Live pages. A page has one event stream. On its event `changed`, the browser requests the page
//! again and replaces its [live parts](crate::ui::live). The stream has no state, so any head can
//! continue it.

use std::convert::Infallible;
use std::pin::Pin;

use api_types::notifications::event::EventQuery;
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures_util::{Stream, StreamExt, stream};
use tokio::time::{Instant, sleep_until};

use crate::error::Result;
use crate::form::Query;
use crate::limits::{
    BUSY_ENTRIES_MIN, KEEP_ALIVE_INTERVAL, QUIET_UPDATE_INTERVAL, SLOW_UPDATE_INTERVAL,
    UPDATE_INTERVAL,
};
use crate::session::Session;

/// The stream of a page that needs only `changed`. The query is that of `GET /api/v1/events`.
pub(crate) async fn follow(session: Session, Query(query): Query<EventQuery>) -> Result<Response> {
    Ok(respond(changes(&session, &query).await?))
}

/// Sends events to the browser, where `assets/js/stream.js` receives them.
pub(crate) fn respond(events: impl Stream<Item = Event> + Send + 'static) -> Response {
    let alive = Event::default().event("alive").data("-");
    let keep_alive = KeepAlive::new().interval(KEEP_ALIVE_INTERVAL).event(alive);
    let events = Sse::new(events.map(Ok::<_, Infallible>)).keep_alive(keep_alive);
    ([("x-accel-buffering", "no")], events).into_response()
}

/// The event on which the browser updates the page.
pub(crate) fn changed() -> Event {
    Event::default().event("changed").data("-")
}

/// The event [`changed`]: at once, for what happened since the page was rendered, and then after
/// matching events of the cluster. Ends when the session does.
pub(crate) async fn changes(
    session: &Session,
    query: &EventQuery,
) -> Result<impl Stream<Item = Event> + Send + use<>> {
    let events = session.api.get(&["events"]).query(query).events().await?;
    let changes = Changes {
        events: Box::pin(events),
        position: None,
        shown: None,
        sent: Instant::now(),
        due: Some(Instant::now()),
    };
    Ok(stream::unfold(changes, |mut changes| async {
        changes.wait().await?;
        Some((changed(), changes))
    }))
}

struct Changes {
    events: Pin<Box<dyn Stream<Item = sse_stream::Sse> + Send>>,
    /// The last log index that the API has reported.
    position: Option<u64>,
    /// The position at the last update, or else the first one.
    shown: Option<u64>,
    sent: Instant,
    due: Option<Instant>,
}

impl Changes {
    /// Waits until the next update is due. `None`: the API has ended its stream.
    async fn wait(&mut self) -> Option<()> {
        loop {
            tokio::select! {
                biased;
                () = sleep_until(self.due.unwrap_or(self.sent)), if self.due.is_some() => {
                    (self.sent, self.due, self.shown) = (Instant::now(), None, self.position);
                    return Some(());
                }
                event = self.events.next() => self.record(&event?),
            }
        }
    }

    fn record(&mut self, event: &sse_stream::Sse) {
        let position = event.id.as_ref().and_then(|id| id.parse().ok());
        let has_grown = position.is_some() && position != self.position;
        self.position = position.or(self.position);
        self.shown = self.shown.or(position);
        let entries = (self.position.unwrap_or(0)).saturating_sub(self.shown.unwrap_or(0));
        let interval = match event.data {
            Some(_) => UPDATE_INTERVAL,
            None if !has_grown => return,
            None if entries >= BUSY_ENTRIES_MIN => SLOW_UPDATE_INTERVAL,
            None => QUIET_UPDATE_INTERVAL,
        };
        let due = self.sent + interval;
        self.due = Some(self.due.map_or(due, |earlier| earlier.min(due)));
    }
}

#[cfg(test)]
mod tests {
    use sse_stream::Sse;

    use super::*;

    #[test]
    fn update_is_due_sooner_the_more_has_changed() {
        let sent = Instant::now();
        let mut changes = Changes {
            events: Box::pin(stream::pending()),
            position: Some(7),
            shown: Some(7),
            sent,
            due: None,
        };
        let position = |index: u64| Sse::default().id(index.to_string());
        for (event, interval) in [
            (position(7), None),
            (position(8), Some(QUIET_UPDATE_INTERVAL)),
            (position(7 + BUSY_ENTRIES_MIN), Some(SLOW_UPDATE_INTERVAL)),
            (Sse::default().data("{}"), Some(UPDATE_INTERVAL)),
            (position(9_000), Some(UPDATE_INTERVAL)),
        ] {
            changes.record(&event);
            assert_eq!(changes.due.map(|due| due - sent), interval);
        }
    }
}
