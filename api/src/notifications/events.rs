//! Event streams. Events are read from the log in batches as the client consumes them, so a slow
//! client delays only itself.
//!
//! Clients can resume after the last event of a log entry without missing any. If no events match
//! the filter, the stream sends the current index from time to time, so that they do not resume far
//! back.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;

use api_types::notifications::event::{self as api, Event as ApiEvent, EventQuery, kind};
use axum::http::HeaderMap;
use axum::response::IntoResponse;
use axum::response::sse::{self, KeepAlive, Sse};
use futures_util::{Stream, StreamExt};
use model::change::{Event, EventBatch};
use model::limits::EVENTS_READ_MAX;
use model::users::{Role, Scope, UserName};
use model::{AttemptId, JobId, LogIndex, NodeId, State, Timestamp};
use tokio::time::{Instant, sleep_until, timeout};

use crate::admission::pool::{Permit, run_to_completion};
use crate::convert;
use crate::front_end::error::ApiError;
use crate::front_end::extract::Query;
use crate::jobs::view::job_state;
use crate::limits::{
    BARRIER_TIMEOUT, EVENT_BATCH, EVENTS_CAPACITY, EVENTS_DEBOUNCE, EVENTS_HISTORY,
    STREAM_KEEP_ALIVE_INTERVAL,
};
use crate::service::Service;
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};

/// An item of an event stream.
pub(crate) enum EventItem {
    /// An event. A stream can be resumed after its log index if it is the last event of its entry.
    Event { event: Box<ApiEvent>, is_last: bool },
    /// No events match up to this log index. Clients can resume after it.
    Position(u64),
    /// The stream failed. This is its last item.
    Failed(Error),
}

/// The events that a client requested and may see.
#[derive(Clone, Debug)]
struct EventFilter {
    /// Only events of this user's jobs. `None`: events of all jobs, and of nodes.
    owner: Option<UserName>,
    job: Option<JobId>,
    kinds: Vec<String>,
}

/// The event stream of one client.
struct EventStream {
    caller: Caller,
    filter: EventFilter,
    /// All events up to this log index were sent or skipped.
    after: LogIndex,
    /// Number of events of the next entry that were sent, if the entry has more than fit into
    /// `ready`.
    sent: usize,
    /// The stream ends at this log index. `None`: it does not end.
    until: Option<LogIndex>,
    /// The stream also ends before the first entry at or after this time.
    until_time: Option<Timestamp>,
    ready: VecDeque<EventItem>,
    /// Earliest time of the next read. Events in between are read together.
    next_read: Instant,
    /// Time of the next check that the identity provider still knows the user.
    recheck: Instant,
    ended: bool,
    permit: Arc<Permit>,
}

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
    responses((status = 200, body = api::Event, content_type = "text/event-stream")),
)]
pub(crate) async fn follow_events(
    caller: Caller,
    Query(mut query): Query<EventQuery>,
    headers: HeaderMap,
) -> Result<impl IntoResponse, Error> {
    query.after = last_event_id(&headers)?.or(query.after);
    let items = open_stream(&caller, query).await?;
    // Comments keep idle streams open.
    let keep_alive = KeepAlive::new().interval(STREAM_KEEP_ALIVE_INTERVAL);
    Ok(Sse::new(items.map(|item| Ok::<_, Infallible>(message(item)))).keep_alive(keep_alive))
}

impl Service {
    /// Finds the lowest index, up to `last`, after which no event is deleted or older than `time`.
    async fn index_before(&self, time: Timestamp, last: LogIndex) -> Result<LogIndex, Error> {
        let mut low = 0;
        let mut high = last.0;
        while low < high {
            let middle = low.midpoint(high);
            let next = self.store().events(LogIndex(middle), 1).await?;
            if next.is_some_and(|next| next.iter().all(|entry| entry.time >= time)) {
                high = middle
            } else {
                low = middle + 1
            }
        }
        Ok(LogIndex(low))
    }

    /// Rejects an index after the end of the log. This head may lag, so ask the quorum for the end.
    async fn check_index(&self, after: LogIndex) -> Result<(), Error> {
        let last = self.barrier(BARRIER_TIMEOUT).await?;
        if after <= last.max(self.store().applied()) {
            return Ok(());
        }
        let message = format!("must not be after the end of the log, {}", last.0);
        let hint = "start without an index; this one may be from another cluster";
        Err(Error::invalid("after", message, hint))
    }
}

impl EventFilter {
    fn matches(&self, event: &Event) -> bool {
        self.has_kind(kind_of(event)) && self.can_view(event) && self.is_about(event)
    }

    fn is_about(&self, event: &Event) -> bool {
        self.job.is_none_or(|job| is_about(event, job))
    }

    fn can_view(&self, event: &Event) -> bool {
        match (&self.owner, owner_of(event)) {
            (None, _) => true,
            (Some(me), Some(owner)) => me == owner,
            (Some(_), None) => false,
        }
    }

    fn has_kind(&self, kind: &str) -> bool {
        let known = |filter: &String| is_kind(filter, kind);
        self.kinds.is_empty() || self.kinds.iter().any(known)
    }
}

/// True if `filter` is this event type, or the group that it belongs to.
fn is_kind(filter: &str, kind: &str) -> bool {
    filter == kind || kind.split('.').next() == Some(filter)
}

/// Parses the event types in a request.
fn kinds(text: Option<&str>) -> Result<Vec<String>, Error> {
    let names = text.into_iter().flat_map(|text| text.split(','));
    let names = names.map(str::trim).filter(|name| !name.is_empty());
    names
        .map(|name| {
            if kind::ALL.into_iter().any(|kind| is_kind(name, kind)) {
                return Ok(name.to_owned());
            }
            let shown: String = name.chars().take(40).collect();
            let message = format!("`{shown}` is not an event type");
            let hint = format!("use `job`, `attempt`, `node`, or {}", kind::ALL.join(", "));
            Err(Error::invalid("type", message, hint))
        })
        .collect()
}

fn is_about(event: &Event, job: JobId) -> bool {
    match event {
        Event::JobsSubmitted { first, count, .. } => {
            job >= *first && job.0 - first.0 < u64::from(*count)
        }
        Event::CancelRequested { job: id, .. }
        | Event::JobUpdated { job: id, .. }
        | Event::JobFinished { job: id, .. } => *id == job,
        Event::AttemptPlaced { attempt, .. }
        | Event::AttemptStarted { attempt, .. }
        | Event::AttemptSuspended { attempt, .. }
        | Event::AttemptResumed { attempt, .. }
        | Event::AttemptIdle { attempt, .. }
        | Event::AttemptFinished { attempt, .. } => attempt.task.job == job,
        Event::NodeJoined { .. }
        | Event::NodeStatus { .. }
        | Event::NodeDrain { .. }
        | Event::NodeRemoved { .. } => false,
    }
}

/// Opens an event stream. Users get the events of their own jobs, operators all events.
async fn open_stream(
    caller: &Caller,
    query: EventQuery,
) -> Result<impl Stream<Item = EventItem> + use<>, Error> {
    caller.require(Scope::Read, Role::User)?;
    let permit = Arc::new(caller.stream_permit()?);
    let now = caller.service.store().applied();
    let follow = query.follow.unwrap_or(true);
    let history = if follow { 0 } else { EVENTS_HISTORY };
    let start = LogIndex(now.0.saturating_sub(history));
    let mut after = query.after.map_or(start, LogIndex);
    if after > now {
        caller.service.check_index(after).await?;
    }
    if let Some(since) = &query.since {
        let since = convert::parse_time("since", since)?;
        let _active = permit.active().await;
        let first = caller.service.index_before(since, now).await?;
        after = first.max(LogIndex(query.after.unwrap_or(0)));
    }
    let until = query.until.as_deref();
    let until_time = until.map(|text| convert::parse_time("until", text));
    let filter = EventFilter {
        owner: (!caller.can_view_all()).then(|| caller.name().clone()),
        job: query.job.map(JobId),
        kinds: kinds(query.kind.as_deref())?,
    };
    let mut stream = EventStream {
        until: (!follow).then_some(now),
        until_time: until_time.transpose()?,
        caller: caller.clone(),
        filter,
        after,
        sent: 0,
        ready: VecDeque::new(),
        next_read: Instant::now(),
        recheck: Instant::now() + STREAM_KEEP_ALIVE_INTERVAL,
        ended: false,
        permit,
    };
    // The first batch decides whether the request succeeds.
    if query.after.is_some() && !stream.read_batch().await? {
        return Err(events_deleted(after));
    }
    Ok(futures_util::stream::unfold(
        stream,
        |mut stream| async move {
            let item = stream.next().await?;
            Some((item, stream))
        },
    ))
}

fn events_deleted(after: LogIndex) -> Error {
    let detail = format!("events after {} have been deleted", after.0);
    let hint = "list the jobs again, then start the stream without an index";
    Error::new(Code::EventsExpired, detail, hint).with_field("after")
}

impl EventStream {
    /// Returns the next item. `None` ends the stream.
    async fn next(&mut self) -> Option<EventItem> {
        loop {
            if let Some(item) = self.ready.pop_front() {
                return Some(item);
            }
            if self.ended || self.until.is_some_and(|until| self.after >= until) {
                return None;
            }
            let service = &self.caller.service;
            let store = service.store();
            if !self.caller.is_valid(&store.read(), service.now()) {
                return None;
            }
            if self.recheck <= Instant::now() {
                self.recheck = Instant::now() + STREAM_KEEP_ALIVE_INTERVAL;
                if !service.account_exists(&self.caller.user).await {
                    return None;
                }
            }
            if store.applied() <= self.after {
                let applied = timeout(STREAM_KEEP_ALIVE_INTERVAL, store.wait_applied(self.after));
                tokio::select! {
                    () = service.stopping.cancelled() => return None,
                    _ = applied => {}
                }
                continue;
            }
            tokio::select! {
                () = service.stopping.cancelled() => return None,
                () = sleep_until(self.next_read) => {}
            }
            match self.read_batch().await {
                Ok(true) => {}
                Ok(false) => self.end_with(events_deleted(self.after)),
                Err(error) => self.end_with(error),
            }
        }
    }

    /// Reads the next log entries. Returns `false` if some of them have been deleted.
    async fn read_batch(&mut self) -> Result<bool, Error> {
        let store = self.caller.service.store();
        let permits = (self.permit.clone(), self.permit.active().await);
        // Read `applied` first: all entries up to it are then included in the events.
        let applied = store.applied();
        let reader = store.clone();
        let before = self.after;
        let read = async move { reader.events(before, EVENT_BATCH).await };
        let Some(entries) = run_to_completion(permits, read).await?? else {
            return Ok(false);
        };
        let state = store.read();
        for entry in &entries {
            if self.until_time.is_some_and(|until| entry.time >= until) {
                self.ended = true;
                return Ok(true);
            }
            if !self.enqueue(&state, entry) {
                return Ok(true);
            }
        }
        let count: usize = entries.iter().map(|entry| entry.events.len()).sum();
        if entries.len() < EVENT_BATCH && count < EVENTS_READ_MAX {
            self.after = self.after.max(applied);
            self.next_read = Instant::now() + EVENTS_DEBOUNCE;
        }
        if self.ready.is_empty() && self.after > before {
            self.ready.push_back(EventItem::Position(self.after.0));
        }
        Ok(true)
    }

    /// Queues the events of an entry. Returns `false` if the queue is full.
    fn enqueue(&mut self, state: &State, entry: &EventBatch) -> bool {
        let events = entry.events.iter().enumerate();
        let mut events = events
            .filter(|(_, event)| self.filter.matches(event))
            .skip(self.sent)
            .peekable();
        while let Some((sequence, event)) = events.next() {
            let is_last = events.peek().is_none();
            let event = Box::new(event_to_api(state, entry, sequence, event));
            self.ready.push_back(EventItem::Event { event, is_last });
            self.sent += 1;
            if self.ready.len() >= EVENTS_CAPACITY && !is_last {
                return false;
            }
        }
        self.sent = 0;
        self.after = self.after.max(entry.index);
        self.ready.len() < EVENTS_CAPACITY
    }

    /// Sends an error as the last event.
    fn end_with(&mut self, error: Error) {
        self.ready.push_back(EventItem::Failed(error));
        self.ended = true;
    }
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

/// The owner of the job that an event is about. `None` for events about nodes.
fn owner_of(event: &Event) -> Option<&UserName> {
    match event {
        Event::JobsSubmitted { owner, .. }
        | Event::CancelRequested { owner, .. }
        | Event::JobUpdated { owner, .. }
        | Event::AttemptPlaced { owner, .. }
        | Event::AttemptStarted { owner, .. }
        | Event::AttemptSuspended { owner, .. }
        | Event::AttemptResumed { owner, .. }
        | Event::AttemptIdle { owner, .. }
        | Event::AttemptFinished { owner, .. }
        | Event::JobFinished { owner, .. } => Some(owner),
        Event::NodeJoined { .. }
        | Event::NodeStatus { .. }
        | Event::NodeDrain { .. }
        | Event::NodeRemoved { .. } => None,
    }
}

/// The type of an event in JSON.
fn kind_of(event: &Event) -> &'static str {
    match event {
        Event::JobsSubmitted { .. } => kind::JOB_SUBMITTED,
        Event::CancelRequested { .. } => kind::JOB_CANCEL_REQUESTED,
        Event::JobUpdated { .. } => kind::JOB_UPDATED,
        Event::JobFinished { .. } => kind::JOB_FINISHED,
        Event::AttemptPlaced { .. } => kind::ATTEMPT_ASSIGNED,
        Event::AttemptStarted { .. } => kind::ATTEMPT_STARTED,
        Event::AttemptSuspended { .. } => kind::ATTEMPT_SUSPENDED,
        Event::AttemptResumed { .. } => kind::ATTEMPT_RESUMED,
        Event::AttemptIdle { .. } => kind::JOB_IDLE,
        Event::AttemptFinished { .. } => kind::ATTEMPT_FINISHED,
        Event::NodeJoined { .. } => kind::NODE_JOINED,
        Event::NodeStatus { .. } => kind::NODE_STATUS,
        Event::NodeDrain { .. } => kind::NODE_DRAIN,
        Event::NodeRemoved { .. } => kind::NODE_REMOVED,
    }
}

/// Converts one event of a log entry. The names of nodes come from `state`.
fn event_to_api(state: &State, entry: &EventBatch, sequence: usize, event: &Event) -> ApiEvent {
    let base = ApiEvent {
        index: entry.index.0,
        sequence: u32::try_from(sequence).unwrap_or(u32::MAX),
        time: convert::time(entry.time),
        owner: owner_of(event).map(|owner| owner.0.clone()),
        kind: kind_of(event).into(),
        ..ApiEvent::default()
    };
    with_details(state, base, event)
}

/// Adds the fields that depend on the type of the event.
fn with_details(state: &State, base: ApiEvent, event: &Event) -> ApiEvent {
    let node_name = |id| Some(state.node(id).map_or(id.to_string(), |it| it.name.clone()));
    let of_attempt = |attempt: AttemptId, node: NodeId| ApiEvent {
        job: Some(attempt.task.job.0),
        attempt: Some(attempt.to_string()),
        node: node_name(node),
        ..base.clone()
    };
    let of_node = |node: Option<String>| ApiEvent {
        node,
        ..base.clone()
    };
    match event {
        Event::JobsSubmitted { first, count, .. } => ApiEvent {
            job: Some(first.0),
            count: Some(*count),
            ..base
        },
        Event::CancelRequested { job, by, tasks, .. } => ApiEvent {
            count: tasks.and_then(|count| count.try_into().ok()),
            job: Some(job.0),
            by: Some(by.0.clone()),
            ..base
        },
        Event::JobUpdated {
            job, by, change, ..
        } => ApiEvent {
            job: Some(job.0),
            by: Some(by.0.clone()),
            change: Some(change.clone()),
            ..base
        },
        Event::JobFinished { job, outcome, .. } => ApiEvent {
            job: Some(job.0),
            state: Some(job_state(*outcome)),
            ..base
        },
        Event::AttemptPlaced { attempt, node, .. }
        | Event::AttemptSuspended { attempt, node, .. }
        | Event::AttemptResumed { attempt, node, .. }
        | Event::AttemptIdle { attempt, node, .. }
        | Event::AttemptStarted { attempt, node, .. } => of_attempt(*attempt, *node),
        Event::AttemptFinished {
            attempt,
            node,
            outcome,
            code,
            requeued,
            ..
        } => ApiEvent {
            state: Some(job_state(*outcome)),
            exit_code: *code,
            requeued: Some(*requeued),
            ..of_attempt(*attempt, *node)
        },
        Event::NodeJoined { name, .. } | Event::NodeRemoved { name, .. } => {
            of_node(Some(name.clone()))
        }
        Event::NodeStatus { node, status } => ApiEvent {
            status: Some(status.as_str().into()),
            ..of_node(node_name(*node))
        },
        Event::NodeDrain { node, reason } => ApiEvent {
            reason: reason.clone(),
            ..of_node(node_name(*node))
        },
    }
}
