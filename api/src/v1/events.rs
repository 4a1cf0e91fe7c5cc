//! The event stream.

use std::convert::Infallible;

use api_types::notifications::event::{Event, EventQuery};
use axum::http::HeaderMap;
use axum::response::IntoResponse;
use axum::response::sse::{self, KeepAlive, Sse};
use futures_util::StreamExt;

use crate::front_end::error::ApiError;
use crate::front_end::extract::Query;
use crate::limits::STREAM_KEEP_ALIVE_INTERVAL;
use crate::service::caller::Caller;
use crate::service::error::Error;
use crate::service::events::EventItem;

/// Stream cluster events.
///
/// The response is a stream of server-sent events; the data of each is an [`Event`] in JSON. `id`
/// is a log index: to resume after it, send it to any head as `Last-Event-ID` or `after`. Users
/// receive the events of their own jobs, operators and administrators all events. If the stream
/// ends with an error, its last event has the type `error`.
#[utoipa::path(
    get, path = "/events", tag = "events",
    params(
        EventQuery,
        ("Last-Event-ID" = Option<u64>, Header, description = "Resume after this log index"),
    ),
    responses((status = 200, body = Event, content_type = "text/event-stream")),
)]
pub(crate) async fn follow_events(
    caller: Caller,
    Query(mut query): Query<EventQuery>,
    headers: HeaderMap,
) -> Result<impl IntoResponse, Error> {
    query.after = last_event_id(&headers)?.or(query.after);
    let items = caller.follow_events(query).await?;
    // Comments keep idle streams open.
    let keep_alive = KeepAlive::new().interval(STREAM_KEEP_ALIVE_INTERVAL);
    Ok(Sse::new(items.map(|item| Ok::<_, Infallible>(message(item)))).keep_alive(keep_alive))
}

fn last_event_id(headers: &HeaderMap) -> Result<Option<u64>, Error> {
    let Some(value) = headers.get("Last-Event-ID") else {
        return Ok(None);
    };
    let index = value.to_str().ok();
    let index = index.and_then(|text| text.trim().parse().ok());
    index.map(Some).ok_or_else(|| {
        let hint = "send the last `id` that you received, or omit it";
        Error::invalid("Last-Event-ID", "must be a log index", hint)
    })
}

/// Only the last event of a log entry has an ID, so resuming after any ID misses nothing.
fn message(item: EventItem) -> sse::Event {
    let message = sse::Event::default();
    match item {
        EventItem::Event { event, is_last } => {
            let data = serde_json::to_string(&event).unwrap_or_default();
            let message = message.event(&event.kind).data(data);
            if is_last {
                message.id(event.index.to_string())
            } else {
                message
            }
        }
        EventItem::Position(index) => message.id(index.to_string()).comment("no matching events"),
        EventItem::Failed(error) => {
            let problem = ApiError::from(error).body("");
            let data = serde_json::to_string(&problem).unwrap_or_default();
            message.event("error").data(data)
        }
    }
}
