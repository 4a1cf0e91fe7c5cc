//! Limits of requests that simulate the scheduler, so that they leave CPU time for everything else.
//!
//! The requests of one user run one after the other, and count against a rate limit with the time
//! that they take. Those of different users take turns on a few threads.

use std::sync::Arc;

use model::users::UserName;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::caller::Caller;
use super::error::Error;
use super::pool::{ActivePermit, Pool, PoolSize};
use super::{Service, blocking};
use crate::limits;
use crate::rate_limit::RateLimit;

/// The limits of one head.
#[derive(Debug)]
pub(super) struct SimulationLimits {
    requests: Pool,
    threads: Arc<Semaphore>,
    /// Costs are milliseconds.
    rate: RateLimit<UserName>,
}

/// A user's permission to run one simulation. Their next request waits until it is dropped.
pub(super) struct Turn {
    service: Service,
    user: UserName,
    _permit: ActivePermit,
}

impl Default for SimulationLimits {
    fn default() -> Self {
        SimulationLimits {
            requests: Pool::new(PoolSize {
                resource: "explanations in progress",
                total: limits::SIMULATIONS_MAX,
                per_client: limits::SIMULATIONS_PER_USER_MAX,
                active: 1,
            }),
            threads: Arc::new(Semaphore::new(limits::SIMULATION_THREADS_MAX)),
            rate: RateLimit::new(
                limits::SIMULATION_MILLIS_BURST,
                limits::SIMULATION_MILLI_INTERVAL,
            ),
        }
    }
}

impl SimulationLimits {
    fn check_rate(&self, user: &UserName, now: Instant) -> Result<(), Error> {
        let wait = self.rate.wait(user, now);
        if wait.is_zero() {
            return Ok(());
        }
        let (burst, interval) = (
            limits::SIMULATION_MILLIS_BURST / 1000,
            limits::SIMULATION_MILLI_INTERVAL.as_millis(),
        );
        let detail = format!(
            "too many explanations: those of {user} may take {burst} s, then 1 s in {interval} s"
        );
        Err(Error::slow_down(detail, wait.as_secs() + 1))
    }

    fn count(&self, user: UserName, start: Instant, end: Instant) {
        let millis = u32::try_from((end - start).as_millis()).unwrap_or(u32::MAX);
        self.rate.count(user, millis, end);
    }
}

impl Caller {
    /// Waits until the caller's earlier simulations have ended.
    ///
    /// # Errors
    /// If too many wait, or the caller's have taken too much time.
    pub(super) async fn simulation_turn(&self) -> Result<Turn, Error> {
        let limits = &self.service.simulations;
        let permit = self.permit(&limits.requests)?;
        let active = permit.active().await;
        limits.check_rate(self.name(), Instant::now())?;
        Ok(Turn {
            service: self.service.clone(),
            user: self.name().clone(),
            _permit: permit.with_active(active),
        })
    }
}

impl Turn {
    /// Runs the simulation on a blocking thread. It counts even if the client disconnects.
    pub(super) async fn run<T: Send + 'static>(
        self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Error> {
        let threads = self.service.simulations.threads.clone();
        let thread = threads.acquire_owned().await;
        blocking::run_if(true, move || {
            let (turn, _thread, start) = (self, thread, Instant::now());
            let result = work();
            (turn.service.simulations).count(turn.user.clone(), start, Instant::now());
            result
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn slow_simulations_throttle_only_their_user() {
        let (limits, start) = (SimulationLimits::default(), Instant::now());
        let (alice, bob) = (UserName::from("alice"), UserName::from("bob"));
        let burst = Duration::from_millis(limits::SIMULATION_MILLIS_BURST.into());
        let end = start + burst;
        limits.count(alice.clone(), start, end - Duration::from_secs(1));
        assert_eq!(limits.check_rate(&alice, end), Ok(()));
        limits.count(alice.clone(), end - Duration::from_secs(2), end);
        let seconds = limits.check_rate(&alice, end).unwrap_err().retry_after;
        assert_eq!(limits.check_rate(&bob, end), Ok(()));
        let later = end + Duration::from_secs(seconds.unwrap());
        assert_eq!(limits.check_rate(&alice, later), Ok(()));
    }
}
