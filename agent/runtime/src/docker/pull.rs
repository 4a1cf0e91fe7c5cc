//! Image pulls: attempts that need the same image share one pull. Concurrent pulls are limited per
//! user, per registry and in total, and a pull without progress times out.
//!
//! A pull is cancelled when the last attempt that waits for it is.

use std::collections::HashMap;
use std::fmt;
use std::future::Future;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use agent_core::backoff::Backoff;
use agent_core::runtime_error::RuntimeError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use transport::message::RegistryCredentials;

use super::config::Timeouts;
use super::engine::{ApiError, Engine};
use super::pull_error::{self, PullErrorKind};
use super::pull_progress::Layers;

/// Maximum number of concurrent pulls per user.
const PER_USER_MAX: usize = 2;
/// Maximum number of concurrent pulls per registry.
const PER_REGISTRY_MAX: usize = 4;
/// Attempts to pull an image before it counts as unavailable, if the error may be transient.
const PULL_TRIES: u32 = 3;
/// Backoff between those attempts.
const RETRY_BACKOFF: Backoff = Backoff {
    min: Duration::from_secs(1),
    max: Duration::from_secs(2),
};

/// The result of a pull, for every attempt that waited for it.
#[derive(Clone, Debug)]
pub(super) enum PullResult {
    /// The image is on the node.
    Done,
    /// The image is not available; the reason.
    Unavailable(String),
    /// The engine failed; its message.
    EngineError(String),
}

/// Which image an attempt needs, and for whom.
#[derive(Clone, Copy)]
pub(super) struct PullRequest<'a> {
    /// Identifies the pull: the reference and the id of the credentials, if any.
    pub(super) key: &'a str,
    /// The job's owner.
    pub(super) user: &'a str,
    /// The registry that the image comes from.
    pub(super) registry: &'a str,
}

/// One pull that several attempts may wait for.
#[derive(Default)]
struct SharedPull {
    /// Locked by the attempt that performs the pull.
    leader: tokio::sync::Mutex<()>,
    outcome: watch::Sender<Option<PullResult>>,
}

/// Limits concurrent pulls and merges equal ones (singleflight).
pub(super) struct PullGroup {
    global: Arc<Semaphore>,
    shares: Mutex<HashMap<String, Weak<Semaphore>>>,
    in_progress: Mutex<HashMap<String, Weak<SharedPull>>>,
}

/// Permission to pull now: one permit of each limit.
type PullPermits = [OwnedSemaphorePermit; 3];

impl PullGroup {
    /// Allows `at_once` concurrent pulls in total, but at least one.
    pub(super) fn new(at_once: usize) -> PullGroup {
        PullGroup {
            global: Arc::new(Semaphore::new(at_once.max(1))),
            shares: Mutex::default(),
            in_progress: Mutex::default(),
        }
    }

    /// Waits for the pull of this image, and performs it with `pull` unless another attempt does.
    /// If the attempt that performs it is cancelled, the next one starts it again.
    ///
    /// An attempt uses only permits of its own user, so it never waits because another user has
    /// reached the limit.
    pub(super) async fn join<F: Future<Output = PullResult>>(
        &self,
        request: PullRequest<'_>,
        pull: impl Fn() -> F,
    ) -> PullResult {
        let shared = self.shared(request.key);
        let mut outcome = shared.outcome.subscribe();
        let lead = async {
            loop {
                let permits = self.permits(request).await;
                if let Ok(_leader) = shared.leader.try_lock() {
                    let pulled = pull().await;
                    shared.outcome.send_replace(Some(pulled.clone()));
                    return pulled;
                }
                drop(permits);
                // Wait until the leader has finished or was cancelled.
                drop(shared.leader.lock().await);
            }
        };
        tokio::select! {
            biased;
            published = outcome.wait_for(Option::is_some) => match published.as_deref() {
                Ok(Some(pulled)) => pulled.clone(),
                // Unreachable: `shared` owns the sender.
                Ok(None) | Err(_) => PullResult::EngineError("pull cancelled".into()),
            },
            pulled = lead => pulled,
        }
    }

    async fn permits(&self, request: PullRequest<'_>) -> PullPermits {
        let user = self.share(format!("user {}", request.user), PER_USER_MAX);
        let registry = self.share(format!("registry {}", request.registry), PER_REGISTRY_MAX);
        // Always acquired in this order, which prevents deadlocks.
        [
            permit(user).await,
            permit(registry).await,
            permit(self.global.clone()).await,
        ]
    }

    fn share(&self, name: String, size: usize) -> Arc<Semaphore> {
        let mut shares = lock(&self.shares);
        shares.retain(|_, share| share.strong_count() > 0);
        if let Some(share) = shares.get(&name).and_then(Weak::upgrade) {
            return share;
        }
        let share = Arc::new(Semaphore::new(size));
        shares.insert(name, Arc::downgrade(&share));
        share
    }

    fn shared(&self, key: &str) -> Arc<SharedPull> {
        let mut in_progress = lock(&self.in_progress);
        let is_pending = |shared: &SharedPull| shared.outcome.borrow().is_none();
        in_progress.retain(|_, pull| pull.upgrade().is_some_and(|pull| is_pending(&pull)));
        if let Some(shared) = in_progress.get(key).and_then(Weak::upgrade) {
            return shared;
        }
        let shared = Arc::new(SharedPull::default());
        in_progress.insert(key.to_owned(), Arc::downgrade(&shared));
        shared
    }
}

async fn permit(semaphore: Arc<Semaphore>) -> OwnedSemaphorePermit {
    match semaphore.acquire_owned().await {
        Ok(permit) => permit,
        // Unreachable: no semaphore here is ever closed.
        Err(_) => std::future::pending().await,
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Why one try to pull an image has failed.
pub(super) struct PullFailure {
    kind: PullErrorKind,
    /// For users.
    message: String,
}

impl PullFailure {
    pub(super) fn new(kind: PullErrorKind, message: &dyn fmt::Display) -> PullFailure {
        let message = message.to_string();
        PullFailure { kind, message }
    }

    pub(super) fn of_engine(reference: &str, error: ApiError) -> PullFailure {
        match error {
            ApiError::Transport(RuntimeError::TimedOut { .. }) => {
                PullFailure::new(PullErrorKind::Transient, &pull_error::TIMED_OUT)
            }
            ApiError::Transport(error) => PullFailure::new(PullErrorKind::Node, &error),
            ApiError::Status { status, reason } => match pull_error::classify(reference, &reason) {
                (PullErrorKind::Transient, message) if status < 500 => {
                    PullFailure::new(PullErrorKind::Permanent, &message)
                }
                (kind, message) => PullFailure::new(kind, &message),
            },
        }
    }
}

/// Pulls an image with `once`, and retries transient failures, at most for `limit` in total.
pub(super) async fn with_retries<F: Future<Output = Result<(), PullFailure>>>(
    limit: Duration,
    reference: &str,
    once: impl Fn() -> F,
) -> PullResult {
    let tries = async {
        let mut attempt_no = 1;
        loop {
            let Err(PullFailure { kind, message }) = once().await else {
                return PullResult::Done;
            };
            match kind {
                PullErrorKind::Node => return PullResult::EngineError(message),
                PullErrorKind::Transient if attempt_no < PULL_TRIES => {}
                PullErrorKind::Transient | PullErrorKind::Permanent => {
                    return PullResult::Unavailable(message);
                }
            }
            tracing::info!(
                reference,
                reason = message,
                attempt_no,
                "pull failed, retrying"
            );
            sleep(RETRY_BACKOFF.delay(attempt_no)).await;
            attempt_no += 1;
        }
    };
    timeout(limit, tries).await.unwrap_or_else(|_| {
        PullResult::Unavailable(format!(
            "pull timed out after {} s (runtime.pull_timeout_minutes)",
            limit.as_secs()
        ))
    })
}

/// Pulls once; fails if the registry sends no data for too long.
pub(super) async fn pull_once(
    engine: &Engine,
    timeouts: Timeouts,
    reference: &str,
    credentials: Option<&RegistryCredentials>,
) -> Result<(), PullFailure> {
    let limit = timeouts.pull_progress;
    let mut stream = std::pin::pin!(engine.pull(reference, credentials));
    let mut layers = Layers::new(&engine.pull_changes);
    let mut deadline = Instant::now() + limit;
    let error = loop {
        match timeout_at(deadline, futures_util::StreamExt::next(&mut stream)).await {
            Ok(None) => return Ok(()),
            Ok(Some(Ok(step))) => {
                if layers.record(step) {
                    deadline = Instant::now() + limit;
                }
            }
            Ok(Some(Err(error))) => break error,
            Err(_) if !layers.is_stalled() => deadline = Instant::now() + limit,
            Err(_) => {
                let seconds = limit.as_secs();
                let reason = format!("registry sent no data for {seconds} s");
                break ApiError::Status {
                    status: 504,
                    reason,
                };
            }
        }
    };
    Err(PullFailure::of_engine(reference, error))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]

    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures_util::future::join_all;

    use super::*;

    fn request<'a>(key: &'a str, user: &'a str, registry: &'a str) -> PullRequest<'a> {
        PullRequest {
            key,
            user,
            registry,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn concurrent_attempts_share_one_pull() {
        let pulls = PullGroup::new(2);
        let started = AtomicUsize::new(0);
        let join = || {
            pulls.join(request("a", "ada", "docker.io"), || async {
                started.fetch_add(1, Ordering::SeqCst);
                sleep(Duration::from_secs(1)).await;
                PullResult::Done
            })
        };
        join_all((0..20).map(|_| join())).await;
        assert_eq!(started.load(Ordering::SeqCst), 1);
        join().await;
        assert_eq!(started.load(Ordering::SeqCst), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn cancelled_pull_is_taken_over() {
        let pulls = PullGroup::new(1);
        let stalled = pulls.join(request("a", "ada", "docker.io"), std::future::pending);
        let next = async {
            sleep(Duration::from_millis(500)).await;
            let pull = || async { PullResult::Done };
            pulls.join(request("a", "bob", "docker.io"), pull).await
        };
        let (stalled, next) = tokio::join!(timeout(Duration::from_secs(1), stalled), next);
        assert!(stalled.is_err());
        assert!(matches!(next, PullResult::Done));
    }

    #[tokio::test(start_paused = true)]
    async fn unresponsive_registry_does_not_block_other_users() {
        let pulls = PullGroup::new(8);
        let names: Vec<String> = (0..12).map(|n| format!("unresponsive/{n}")).collect();
        let unresponsive =
            |name| pulls.join(request(name, "eve", "unresponsive"), std::future::pending);
        let unresponsive = join_all(names.iter().map(|name| unresponsive(name)));
        let pull_debian =
            || pulls.join(request("debian", "eve", "docker.io"), std::future::pending);
        let others = async {
            // Eve also waits for this image, behind her own pulls. Ada must not wait with her.
            sleep(Duration::from_secs(1)).await;
            let pull = || async { PullResult::Done };
            pulls
                .join(request("debian", "ada", "docker.io"), pull)
                .await
        };
        let others =
            async { tokio::select!(pulled = others => pulled, pulled = pull_debian() => pulled) };
        tokio::select! {
            // Poll Eve's pulls first.
            biased;
            _ = unresponsive => panic!("the registry never responds"),
            pulled = timeout(Duration::from_secs(5), others) => {
                assert!(matches!(pulled, Ok(PullResult::Done)), "{pulled:?}");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn concurrent_pulls_are_limited() {
        let pulls = PullGroup::new(3);
        let (now, max_running) = (AtomicUsize::new(0), AtomicUsize::new(0));
        let (pulls, now, max_running) = (&pulls, &now, &max_running);
        let join = |name: String| async move {
            let pull = || async {
                max_running.fetch_max(now.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
                sleep(Duration::from_secs(1)).await;
                now.fetch_sub(1, Ordering::SeqCst);
                PullResult::Done
            };
            pulls.join(request(&name, &name, &name), pull).await
        };
        join_all((0..6).map(|n| join(format!("image-{n}")))).await;
        assert_eq!(max_running.load(Ordering::SeqCst), 3);
    }
}
