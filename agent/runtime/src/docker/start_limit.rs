//! Limits the concurrent requests that create and start containers.
//!
//! An engine gets slower with each further request, without completing more of them, until they
//! time out. So the limit follows their latency: additive increase, multiplicative decrease. Pulls
//! and removals are not limited here.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use agent_core::runtime_error::RuntimeError;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

/// Bounds and initial value of the limit.
const LIMIT_MIN: usize = 2;
const LIMIT_INITIAL: usize = 8;
const LIMIT_MAX: usize = 64;
/// A request that takes longer lowers the limit.
const LATENCY_TARGET: Duration = Duration::from_secs(2);
/// A user without a running request may exceed the limit, up to this multiple of it. So nobody
/// waits for the slow images of a few other users.
const FIRST_REQUEST_FACTOR: usize = 2;

/// A limited request. Starts go first, because they complete work that was begun.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) enum Call {
    Start,
    Create,
}

/// Runs requests within the limit.
pub(super) struct StartLimit {
    queue: Mutex<Queue<oneshot::Sender<()>>>,
    /// How long a request may wait.
    timeout: Duration,
}

/// A request's place in the queue, or its share of the limit. Released when it is dropped.
struct Ticket<'a> {
    limit: &'a StartLimit,
    user: &'a str,
    id: RequestId,
    /// `None` if the request was cancelled.
    latency: Option<Duration>,
}

/// The kind of a request and its sequence number: its order among those of one user.
type RequestId = (Call, u64);

/// Decides which requests run. No I/O and no clock. `T` wakes a request.
struct Queue<T> {
    limit: usize,
    users: HashMap<String, UserRequests<T>>,
    /// The running requests, and whether the limit was lowered since they began.
    running: HashMap<RequestId, bool>,
    /// Fast requests since the limit last changed.
    fast: usize,
    next: u64,
}

struct UserRequests<T> {
    running: usize,
    waiting: BTreeMap<RequestId, T>,
}

impl StartLimit {
    pub(super) fn new(timeout: Duration) -> StartLimit {
        StartLimit {
            queue: Mutex::new(Queue::new()),
            timeout,
        }
    }

    /// Runs a request of this user as soon as the limit allows. Cancel safe.
    ///
    /// # Errors
    /// [`RuntimeError::TimedOut`] if it has waited for too long, and was not sent.
    pub(super) async fn run<T>(
        &self,
        user: &str,
        call: Call,
        request: impl Future<Output = T>,
    ) -> Result<T, RuntimeError> {
        let (wake, admitted) = oneshot::channel();
        let mut ticket = Ticket {
            limit: self,
            user,
            id: self.queue().push(user, call, wake),
            latency: None,
        };
        self.admit();
        if timeout(self.timeout, admitted).await.is_err() {
            return Err(RuntimeError::TimedOut {
                call: "earlier starts",
                seconds: self.timeout.as_secs(),
            });
        }
        let began = Instant::now();
        let response = request.await;
        ticket.latency = Some(began.elapsed());
        drop(ticket);
        Ok(response)
    }

    fn admit(&self) {
        let mut queue = self.queue();
        while let Some(wake) = queue.pop() {
            // A request that was cancelled releases its ticket.
            let _ = wake.send(());
        }
    }

    fn queue(&self) -> MutexGuard<'_, Queue<oneshot::Sender<()>>> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        self.limit.queue().remove(self.user, self.id, self.latency);
        self.limit.admit();
    }
}

impl<T> Queue<T> {
    fn new() -> Queue<T> {
        Queue {
            limit: LIMIT_INITIAL,
            users: HashMap::new(),
            running: HashMap::new(),
            fast: 0,
            next: 0,
        }
    }

    /// Adds a waiting request.
    fn push(&mut self, user: &str, call: Call, wake: T) -> RequestId {
        let id = (call, self.next);
        self.next += 1;
        let requests = self.users.entry(user.into()).or_insert(UserRequests {
            running: 0,
            waiting: BTreeMap::new(),
        });
        requests.waiting.insert(id, wake);
        id
    }

    /// The next request that may run: of the user with the fewest running ones.
    fn pop(&mut self) -> Option<T> {
        let users = self.users.values_mut();
        let waiting = users.filter(|user| !user.waiting.is_empty());
        let user =
            waiting.min_by_key(|user| (user.running, user.waiting.keys().next().copied()))?;
        let limit = match user.running {
            0 => self.limit * FIRST_REQUEST_FACTOR,
            _ => self.limit,
        };
        if self.running.len() >= limit {
            return None;
        }
        let (id, wake) = user.waiting.pop_first()?;
        user.running += 1;
        self.running.insert(id, false);
        Some(wake)
    }

    /// Removes a request that has completed with this latency, or was cancelled.
    fn remove(&mut self, user: &str, id: RequestId, latency: Option<Duration>) {
        let is_full = self.running.len() >= self.limit;
        let was_lowered = self.running.remove(&id);
        if let Some(requests) = self.users.get_mut(user) {
            requests.waiting.remove(&id);
            requests.running -= usize::from(was_lowered.is_some());
            if requests.running == 0 && requests.waiting.is_empty() {
                self.users.remove(user);
            }
        }
        // A request that began under a higher limit says nothing about the current one.
        let Some(latency) = latency.filter(|_| was_lowered == Some(false)) else {
            return;
        };
        if latency > LATENCY_TARGET {
            (self.limit, self.fast) = ((self.limit * 3 / 4).max(LIMIT_MIN), 0);
            self.running.values_mut().for_each(|it| *it = true);
        } else if is_full {
            self.fast += 1;
            if self.fast >= self.limit {
                (self.limit, self.fast) = ((self.limit + 1).min(LIMIT_MAX), 0);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]

    use std::collections::VecDeque;

    use futures_util::future::join_all;
    use tokio::time::sleep;

    use super::*;

    /// Sends many requests to an engine that completes `per_second` of them, however many run.
    /// Returns the limit afterwards.
    fn limit_after_burst(queue: &mut Queue<u64>, per_second: u32) -> usize {
        for _ in 0..5_000 {
            queue.push("ada", Call::Create, queue.next);
        }
        let (mut running, mut now) = (VecDeque::new(), Duration::ZERO);
        loop {
            running.extend(std::iter::from_fn(|| queue.pop()).map(|number| (number, now)));
            let Some((number, began)) = running.pop_front() else {
                return queue.limit;
            };
            now += Duration::from_secs(1) / per_second;
            queue.remove("ada", (Call::Create, number), Some(now - began));
        }
    }

    #[test]
    fn limit_follows_the_speed_of_the_engine() {
        let mut queue = Queue::new();
        assert_eq!(limit_after_burst(&mut queue, 100), LIMIT_MAX);
        let limit = limit_after_burst(&mut queue, 10);
        assert!((15..=22).contains(&limit), "2 s are 20 requests: {limit}");
        assert!(limit_after_burst(&mut queue, 1) <= LIMIT_MIN + 1);
        assert_eq!(limit_after_burst(&mut queue, 100), LIMIT_MAX);
        assert!(queue.users.is_empty() && queue.running.is_empty());
    }

    #[test]
    fn limit_grows_only_while_it_is_reached() {
        let mut queue = Queue::new();
        for _ in 0..100 {
            let id = queue.push("ada", Call::Start, ());
            queue.pop().unwrap();
            queue.remove("ada", id, Some(Duration::ZERO));
        }
        assert_eq!(queue.limit, LIMIT_INITIAL);
    }

    #[test]
    fn slow_requests_of_one_user_do_not_block_another() {
        let mut queue = Queue::new();
        let slow: Vec<_> = (0..50)
            .map(|_| queue.push("eve", Call::Create, "eve"))
            .collect();
        assert_eq!(std::iter::from_fn(|| queue.pop()).count(), LIMIT_INITIAL);
        queue.push("ada", Call::Create, "create");
        queue.push("ada", Call::Start, "start");
        assert_eq!((queue.pop(), queue.pop()), (Some("start"), None));
        for id in &slow[..2] {
            queue.remove("eve", *id, None);
        }
        assert_eq!((queue.pop(), queue.pop()), (Some("create"), None));
    }

    #[test]
    fn many_users_are_limited_too() {
        let mut queue = Queue::new();
        for user in 0..100 {
            queue.push(&user.to_string(), Call::Create, user);
        }
        let admitted: Vec<_> = std::iter::from_fn(|| queue.pop()).collect();
        assert_eq!(admitted, Vec::from_iter(0..2 * LIMIT_INITIAL));
    }

    #[tokio::test(start_paused = true)]
    async fn cancelled_and_timed_out_requests_release_their_tickets() {
        let limit = StartLimit::new(Duration::from_secs(60));
        let run = |seconds| limit.run("ada", Call::Start, sleep(Duration::from_secs(seconds)));
        let cancelled = timeout(Duration::from_secs(1), join_all((0..20).map(|_| run(100))));
        assert!(cancelled.await.is_err());
        let results = join_all((0..20).map(|_| run(100))).await;
        assert_eq!(results.iter().flatten().count(), LIMIT_INITIAL);
        assert!(limit.queue().users.is_empty());
    }
}
