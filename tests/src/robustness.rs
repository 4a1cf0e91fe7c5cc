//! Tests of whole clusters under load with fault injection.
//!
//! A test starts a cluster and a [`workload::Workload`], injects faults, stops the workload, and
//! checks the results with [`validate::validate`]. This module injects no faults itself.

pub mod env;
pub mod history;
pub mod memory;
pub mod overload;
pub mod workload;

pub mod validate;

use std::num::ParseIntError;
use std::str::FromStr;
use std::time::Duration;

use anyhow::Context;
use api_types::jobs::request::JobRequest;
use tokio::runtime::Runtime;

/// Returns the number in an environment variable, or the default.
///
/// # Errors
/// If the variable is not a number.
pub fn env_or<T: FromStr<Err = ParseIntError>>(variable: &str, default: T) -> anyhow::Result<T> {
    match std::env::var(variable) {
        Ok(text) => text.parse().with_context(|| format!("{variable}={text}")),
        Err(_) => Ok(default),
    }
}

/// True if `IDLE_HOST=1` declares that nothing else runs on this host, as `packaging/robustness.sh`
/// does. Enables the checks that a lack of CPU time would fail, such as for spurious elections.
pub fn is_idle_host() -> bool {
    std::env::var_os("IDLE_HOST").is_some_and(|value| value == "1")
}

/// Runs a future on the threads of a runtime, which may be in another network namespace.
///
/// # Errors
/// The future's error.
pub fn block_on<T: Send + 'static>(
    runtime: &Runtime,
    future: impl Future<Output = anyhow::Result<T>> + Send + 'static,
) -> anyhow::Result<T> {
    runtime.block_on(runtime.spawn(future))?
}

/// Returns a small job for the mock runtime.
pub fn mock_job(name: &str, script: String) -> JobRequest {
    JobRequest {
        name: Some(name.into()),
        image: Some("none:1".into()),
        script: Some(script),
        cpu: Some(0.1),
        memory_bytes: Some(8 << 20),
        ..JobRequest::default()
    }
}

/// A sorted list of durations.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Times(Vec<Duration>);

impl Times {
    /// Adds a duration.
    pub fn push(&mut self, time: Duration) {
        self.0.push(time);
        self.0.sort();
    }

    /// Adds all durations of another list.
    pub fn extend(&mut self, other: &Times) {
        self.0.extend(&other.0);
        self.0.sort();
    }

    /// Returns a percentile by the nearest-rank method, zero if the list is empty.
    pub fn percentile(&self, percent: usize) -> Duration {
        let rank = (self.0.len() * percent).div_ceil(100).max(1);
        self.0.get(rank - 1).copied().unwrap_or_default()
    }

    /// Returns the number of durations.
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Formats the median and the 99th percentile: `p50 12 ms, p99 30 ms of 20`.
    pub fn summary(&self) -> String {
        let at = |percent| self.percentile(percent).as_millis();
        format!("p50 {} ms, p99 {} ms of {}", at(50), at(99), self.count())
    }
}

impl FromIterator<Duration> for Times {
    fn from_iter<I: IntoIterator<Item = Duration>>(times: I) -> Times {
        let mut times: Vec<Duration> = times.into_iter().collect();
        times.sort();
        Times(times)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_use_the_nearest_rank() {
        let mut times = Times::default();
        for millis in (1..=20).rev() {
            times.push(Duration::from_millis(millis));
        }
        assert_eq!(times.percentile(50), Duration::from_millis(10));
        assert_eq!(times.percentile(99), Duration::from_millis(20));
        assert_eq!(times.summary(), "p50 10 ms, p99 20 ms of 20");
    }
}
