//! Event streams. Events are read from the log in batches as the client consumes them, so a slow
//! client delays only itself.
//!
//! Clients can resume after the last event of a log entry without missing any. If no events match
//! the filter, the stream sends the current index from time to time, so that they do not resume far
//! back.

use std::collections::VecDeque;
use std::sync::Arc;

use api_types::notifications::event::{Event as ApiEvent, EventQuery, kind};
use futures_util::Stream;
use model::change::{Event, EventBatch};
use model::limits::EVENTS_READ_MAX;
use model::users::{Role, Scope, UserName};
use model::{JobId, LogIndex, State, Timestamp};
use tokio::time::{Instant, sleep_until, timeout};

use super::caller::Caller;
use super::error::{Code, Error};
use super::pool::{Permit, run_to_completion};
use super::{Service, convert};
use crate::limits::{
    BARRIER_TIMEOUT, EVENT_BATCH, EVENTS_CAPACITY, EVENTS_DEBOUNCE, EVENTS_HISTORY,
    STREAM_KEEP_ALIVE_INTERVAL,
};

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

impl EventFilter {
    fn matches(&self, event: &Event) -> bool {
        self.has_kind(convert::event::kind_of(event))
            && self.can_view(event)
            && self.is_about(event)
    }

    fn is_about(&self, event: &Event) -> bool {
        self.job.is_none_or(|job| is_about(event, job))
    }

    fn can_view(&self, event: &Event) -> bool {
        match (&self.owner, convert::event::owner(event)) {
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

impl Caller {
    /// Opens an event stream. Users get the events of their own jobs, operators all events.
    pub(crate) async fn follow_events(
        &self,
        query: EventQuery,
    ) -> Result<impl Stream<Item = EventItem> + use<>, Error> {
        self.require(Scope::Read, Role::User)?;
        let permit = Arc::new(self.stream_permit()?);
        let now = self.service.store().applied();
        let follow = query.follow.unwrap_or(true);
        let history = if follow { 0 } else { EVENTS_HISTORY };
        let start = LogIndex(now.0.saturating_sub(history));
        let mut after = query.after.map_or(start, LogIndex);
        if after > now {
            self.service.check_index(after).await?;
        }
        if let Some(since) = &query.since {
            let since = convert::parse_time("since", since)?;
            let _active = permit.active().await;
            let first = self.service.index_before(since, now).await?;
            after = first.max(LogIndex(query.after.unwrap_or(0)));
        }
        let until = query.until.as_deref();
        let until_time = until.map(|text| convert::parse_time("until", text));
        let filter = EventFilter {
            owner: (!self.can_view_all()).then(|| self.name().clone()),
            job: query.job.map(JobId),
            kinds: kinds(query.kind.as_deref())?,
        };
        let mut stream = EventStream {
            until: (!follow).then_some(now),
            until_time: until_time.transpose()?,
            caller: self.clone(),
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
}

impl Service {
    /// Finds the lowest index, up to `last`, after which no event is deleted or older than `time`.
    async fn index_before(&self, time: Timestamp, last: LogIndex) -> Result<LogIndex, Error> {
        let (mut low, mut high) = (0, last.0);
        while low < high {
            let middle = low.midpoint(high);
            let next = self.store().events(LogIndex(middle), 1).await?;
            match next.is_some_and(|next| next.iter().all(|entry| entry.time >= time)) {
                true => high = middle,
                false => low = middle + 1,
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
        let (reader, before) = (store.clone(), self.after);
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
            let event = Box::new(convert::event::event(state, entry, sequence, event));
            self.ready.push_back(EventItem::Event { event, is_last });
            self.sent += 1;
            if self.ready.len() >= EVENTS_CAPACITY && !is_last {
                return false;
            }
        }
        (self.sent, self.after) = (0, self.after.max(entry.index));
        self.ready.len() < EVENTS_CAPACITY
    }

    /// Sends an error as the last event.
    fn end_with(&mut self, error: Error) {
        self.ready.push_back(EventItem::Failed(error));
        self.ended = true;
    }
}
