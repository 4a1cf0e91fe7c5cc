//! Time source and executor for blocking work, replaceable by the simulator.
//!
//! The simulator has a virtual clock and a single thread, which makes its runs deterministic.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use model::Timestamp;

use crate::database::Kind;
use crate::error::io_error;

/// Provides the wall clock and runs blocking work. The default uses the operating system's clock
/// and threads.
#[derive(Clone, Default)]
pub struct Env(Option<Arc<Simulated>>);

struct Simulated {
    now: Box<dyn Fn() -> Timestamp + Send + Sync>,
    latency: Box<dyn Fn() -> Duration + Send + Sync>,
}

impl Env {
    /// A simulated environment: `now` is the wall clock, and blocking work runs on the caller's
    /// thread after the delay that `latency` returns.
    pub fn simulated(
        now: impl Fn() -> Timestamp + Send + Sync + 'static,
        latency: impl Fn() -> Duration + Send + Sync + 'static,
    ) -> Env {
        Env(Some(Arc::new(Simulated {
            now: Box::new(now),
            latency: Box::new(latency),
        })))
    }

    /// The wall clock.
    pub(crate) fn now(&self) -> Timestamp {
        match &self.0 {
            Some(simulated) => (simulated.now)(),
            None => {
                let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
                Timestamp(now.map_or(0, |since| {
                    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
                }))
            }
        }
    }

    /// True if the stores run threads of their own.
    pub(crate) fn has_threads(&self) -> bool {
        self.0.is_none()
    }

    /// Waits for the simulated disk latency; returns at once outside the simulator.
    pub(crate) async fn latency(&self) {
        if let Some(simulated) = &self.0 {
            tokio::time::sleep((simulated.latency)()).await;
        }
    }

    /// The database kind to open. The simulator uses databases without background compaction, which
    /// would make the content of a snapshot depend on thread timing.
    pub(crate) fn kind(&self, kind: Kind) -> Kind {
        match kind {
            Kind::Log if !self.has_threads() => Kind::SmallLog,
            Kind::StateMachine | Kind::History if !self.has_threads() => Kind::SmallStateMachine,
            Kind::Log
            | Kind::StateMachine
            | Kind::History
            | Kind::SmallLog
            | Kind::SmallStateMachine
            | Kind::ReadOnly => kind,
        }
    }

    /// Runs blocking work outside the async worker threads.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        if self.has_threads() {
            return tokio::task::spawn_blocking(work).await.map_err(io_error)?;
        }
        self.latency().await;
        work()
    }
}

impl fmt::Debug for Env {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.has_threads() {
            "Env(system)"
        } else {
            "Env(simulated)"
        })
    }
}
